"""The evaluation: faults staged in simulated worlds, and the diagnoses scored by the truth, faster than real time."""
