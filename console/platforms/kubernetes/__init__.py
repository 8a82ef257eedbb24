"""Kubernetes as a platform: the pods of one namespace, broken by Chaos Mesh."""
