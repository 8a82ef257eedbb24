"""Marks the work done for a revert, so that shared pools can serve it from reserved capacity."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_IS_REVERTING = ContextVar("is_reverting", default=False)


@contextmanager
def prioritize_revert() -> Iterator[None]:
    """Mark the block, and the tasks that it starts, as part of a revert."""
    token = _IS_REVERTING.set(True)
    try:
        yield
    finally:
        _IS_REVERTING.reset(token)


def is_reverting() -> bool:
    """Return whether the caller is part of a revert."""
    return _IS_REVERTING.get()
