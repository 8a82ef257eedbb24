"""Serves the simulated world over the real protocols, using only loopback and Unix sockets."""
