"""A deterministic model of the cluster, without I/O or a real clock.

The same seed and the same commands at the same simulated times always produce the same state.
"""
