"""Shares active faults with the consoles of other users and data directories."""
