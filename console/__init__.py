"""Chaos Console: a terminal UI for chaos testing TiKV."""

__version__ = "0.9.0"
