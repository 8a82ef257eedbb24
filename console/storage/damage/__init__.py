"""Reads a database that SQLite cannot open."""
