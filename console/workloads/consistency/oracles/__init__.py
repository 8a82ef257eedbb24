"""Oracles: invariant checks that run alongside a consistency check, one per module (docs/reference/consistency.md).

To add one, add a member to `Oracle` in `model/oracles.py`, list a new `Checker` subclass in `composite_checker.py`, and
add its help text to `experiments/criterion_metrics.py`. Then add a bug to the simulator that the oracle detects in
`tests/workloads/consistency/test_oracles.py`.
"""
