"""The interface between a session and the UI."""
