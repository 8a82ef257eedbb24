"""Data types shared by all packages, and pure functions that operate on them.

Values are frozen msgspec structs. This package does no I/O, never reads a clock and depends only on msgspec.
"""
