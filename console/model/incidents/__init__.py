"""Findings, incidents, diagnoses and tickets."""
