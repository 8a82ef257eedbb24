"""Headless evaluation of the advisor, drills and failure detection on simulated clusters."""
