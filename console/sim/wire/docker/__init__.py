"""The Docker Engine API, backed by the simulated engine."""
