"""The map of the cluster: `nodes.py` decides what it shows, and `boxes.py` or `stack.py` draws that on a `Canvas`."""
