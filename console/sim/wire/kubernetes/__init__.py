"""A simulated Kubernetes API with pods, logs, port forwarding and Chaos Mesh resources."""
