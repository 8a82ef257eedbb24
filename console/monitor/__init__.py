"""Turns what the console sees into a diagnosis: `observe`, `state`, `detect`, `diagnose` and `impact`."""
