"""The faults on Kubernetes: objects of Chaos Mesh, and the deletion of a pod."""
