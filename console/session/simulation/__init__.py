"""Connects a session to an embedded simulator, in real or virtual time."""
