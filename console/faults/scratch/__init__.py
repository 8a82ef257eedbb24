"""Scratch labs: disposable clusters created by the console, the only ones that allow data-destroying faults."""
