"""Cluster map: `map_reader.py` builds the content; `boxes.py` or `stack.py` draws it on a `Canvas`."""
