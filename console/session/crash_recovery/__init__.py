"""Reverts the faults that no console holds any longer: at startup, when they are due, and from the command line."""
