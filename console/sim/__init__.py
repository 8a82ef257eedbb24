"""The simulated TiKV cluster.

`physics` is a deterministic, seeded model without I/O. `wire` exposes that model over the real protocols, and `server`
runs both. Only `evaluate`, `session` and `cli` may import this package. All other code reaches the simulator through
its sockets.
"""
