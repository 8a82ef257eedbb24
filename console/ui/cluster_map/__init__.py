"""Cluster map: `nodes.py` builds the content; `boxes.py` or `stack.py` draws it on a `Canvas`."""
