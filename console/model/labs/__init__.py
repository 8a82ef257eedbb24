"""The size, readiness and leftovers of a lab."""
