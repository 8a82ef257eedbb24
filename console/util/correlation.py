"""Correlation ids: one id for all that follows from one intent, in every log line and every row of the audit log.

The id is kept in the context, so tasks that are started and threads that are given the context inherit it.
"""

from __future__ import annotations

import uuid
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import wraps
from typing import Any, ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")

_CURRENT_ID: ContextVar[str] = ContextVar("correlation", default="")


def get_correlation_id() -> str:
    """Return the id of the intent that is being carried out; empty if there is none."""
    return _CURRENT_ID.get()


@contextmanager
def use_correlation_id(correlation_id: str = "") -> Iterator[str]:
    """Give the work within a correlation id: the given one, else the present one, else a new one."""
    current_id = correlation_id or _CURRENT_ID.get() or uuid.uuid4().hex[:12]
    token = _CURRENT_ID.set(current_id)
    try:
        yield current_id
    finally:
        _CURRENT_ID.reset(token)


def correlate_call(work: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Decorate a coroutine function so that all that follows from one call has the same correlation id."""

    @wraps(work)
    async def run_correlated(*args: P.args, **kwargs: P.kwargs) -> T:
        with use_correlation_id():
            return await work(*args, **kwargs)

    return run_correlated
