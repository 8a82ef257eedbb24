"""Reusable widgets and drawing helpers: lists, logs, charts, bars and the header."""
