"""Measures and describes the impact on each SQL app."""
