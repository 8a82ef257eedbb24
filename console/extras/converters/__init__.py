"""Converts files of Chaos Mesh, LitmusChaos and Toxiproxy into experiments (docs/facts/other-tools.md)."""
