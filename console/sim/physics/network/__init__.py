"""The simulated container network: connectivity and per-namespace packet rules."""
