"""The simulated TiKV cluster.

`physics` is a deterministic, seeded model without I/O. `wire` exposes that model over the real protocols, and `server`
runs both. `evaluate` scores detection and diagnosis against the failure modes in `scenarios`. The console's observers
and faults never import this package. They reach the simulator through its sockets.
"""
