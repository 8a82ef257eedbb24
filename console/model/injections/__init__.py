"""The records, refusals and abort conditions of injections."""
