"""The data types that all packages share.

They are frozen dataclasses, and msgspec structs for what changes with each observation.
This package does no I/O, reads no clock and uses no library but msgspec.
"""
