"""The user's application: its program, which ends with the console, and the probes that measure it."""
