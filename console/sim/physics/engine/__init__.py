"""The simulated container engine: containers, networks, limits, events, resource usage and logs."""
