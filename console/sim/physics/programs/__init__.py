"""Simulated container programs: shell commands, the `chx` fault helper, the go-ycsb shell and a duplicate store."""
