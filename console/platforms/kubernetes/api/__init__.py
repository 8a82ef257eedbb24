"""Kubernetes API client: kubeconfig, authentication and port forwarding."""
