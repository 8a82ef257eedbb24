"""Draws a result document on the dashboard, in a terminal or in a file."""
