"""Kubernetes faults: Chaos Mesh objects and pod deletion."""
