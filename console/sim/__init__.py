"""The simulated cluster: `physics` is pure and seeded, `wire` serves it over the real protocols, `server` runs both.

Only `evaluate`, `session` and `cli` may import this package; the others see only its wires.
"""
