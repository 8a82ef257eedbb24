"""The phases of a run, which `protocol.py` runs in order."""
