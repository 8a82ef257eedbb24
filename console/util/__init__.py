"""General utilities: text cleaning, secret redaction, formatting, process and file helpers, HTTP and untrusted input.

This is the lowest layer, so it imports no other package of the console.
"""
