"""Predicts what a fault will do, for its preview."""
