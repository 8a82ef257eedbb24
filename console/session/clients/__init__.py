"""Starts and stops the workloads, probes and data check of a session."""
