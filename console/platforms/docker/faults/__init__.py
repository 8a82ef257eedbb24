"""Docker faults: injection, verification and revert."""
