"""Writes that can wait outside a locked database."""
