"""A seeded simulation that searches for violations of the promises in `docs/safety.md`.

`plan.py` turns a seed into steps. `simulation.py` runs them: real commands, sessions and watchdogs of several users
share one simulated cluster in virtual time. `history.py` records what really happened and what the users were told, and
`checkers.py` compares the two. Run it with `make simulate`.
"""
