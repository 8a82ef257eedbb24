"""Correlation IDs, which link the log lines and audit log entries that belong to the same operation.

The ID is stored in a context variable, so new tasks and threads that copy the context inherit it.
"""

import uuid
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import wraps
from typing import Any

_CURRENT_ID: ContextVar[str] = ContextVar("correlation", default="")


def get_correlation_id() -> str:
    """Return the current correlation ID, or an empty string if there is none."""
    return _CURRENT_ID.get()


@contextmanager
def use_correlation_id(correlation_id: str = "") -> Iterator[str]:
    """Set the correlation ID for a block. The default is the current ID, or a new one if there is none."""
    current_id = correlation_id or _CURRENT_ID.get() or uuid.uuid4().hex[:12]
    token = _CURRENT_ID.set(current_id)
    try:
        yield current_id
    finally:
        _CURRENT_ID.reset(token)


def correlate_call[**P, T](work: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Decorate a coroutine function so that each call runs with a correlation ID."""

    @wraps(work)
    async def run_correlated(*args: P.args, **kwargs: P.kwargs) -> T:
        with use_correlation_id():
            return await work(*args, **kwargs)

    return run_correlated
