"""The oracles that run beside a consistency check, one in each file (docs/consistency.md).

A new one is a member of `Oracle` in `model/oracles.py`, a subclass of `Checker` that `composite_checker.py` lists, a
line of help in `experiments/criteria.py`, and a planted bug in the simulator that `tests/consistency/test_oracles.py`
lets it find.
"""
