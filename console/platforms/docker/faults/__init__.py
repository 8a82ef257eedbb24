"""Faults on Docker engines: how each of the catalogue is caused, shown and reverted there."""
