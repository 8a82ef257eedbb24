"""The faults that act on a process or its host."""
