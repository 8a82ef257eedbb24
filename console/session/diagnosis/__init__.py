"""Decides when and how a session diagnoses an incident, and scores the result."""
