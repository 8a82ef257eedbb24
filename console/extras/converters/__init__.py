"""Converts Chaos Mesh, LitmusChaos and Toxiproxy files into experiments (docs/facts/other-tools.md)."""
