"""Evaluation: injects simulated faults and scores diagnoses against ground truth, faster than real time."""
