"""Consistency check: records a client operation history and checks it for violations."""
