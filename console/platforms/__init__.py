"""Cluster platforms, one package each. `console/model/platform.py` discovers them by name."""
