"""When and how faults are reverted. The watchdog's entry point is `faults/watchdog.py`."""
