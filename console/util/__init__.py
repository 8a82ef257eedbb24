"""General utilities: text cleaning, secret redaction, formatting, number parsing, and process and file helpers.

This is the lowest layer, so it imports no other package of the console.
"""
