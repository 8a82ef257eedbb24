"""The platforms that can run a cluster, one folder each. `console/model/platform.py` finds them by their names."""
