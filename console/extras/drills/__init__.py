"""Drills: a simulated cluster has a fault, and the learner finds out which one."""
