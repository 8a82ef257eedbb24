"""The data types that all packages share, and pure functions over them.

Values are frozen msgspec structs. This package does no I/O, reads no clock and uses no library but msgspec.
"""
