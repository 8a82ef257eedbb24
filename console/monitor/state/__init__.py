"""Folds the observation stream into an immutable `Cluster` snapshot.

`fold(cluster, observation)` returns the next snapshot. It does no I/O and never reads a clock, so replaying a recording
produces the same snapshots as the live session.

Start with `fold.py`, which routes each observation to the module for its source.
"""

from .fold import fold, fold_all

__all__ = ["fold", "fold_all"]
