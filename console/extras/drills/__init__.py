"""Drills: troubleshooting exercises in which the learner diagnoses a hidden fault in a simulated cluster."""
