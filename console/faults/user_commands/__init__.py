"""Runs the command of a demo script as a fault, and its undo as the revert."""
