"""Performance benchmarks. Results are printed, never asserted."""
