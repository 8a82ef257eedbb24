"""Faults on Kubernetes: Chaos Mesh causes them, by an object for each injection."""
