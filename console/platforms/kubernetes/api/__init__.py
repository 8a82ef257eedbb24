"""Kubernetes: its API server as this console asks it, and the pods of one cluster."""
