"""An executor for `asyncio.to_thread` that keeps hung calls from blocking a revert or process exit.

The default executor has one queue and as few as five threads, and Python joins them at exit. A few reads from a dead
mount would block every other call. Here each function has its own queue and thread limit (the bulkhead pattern). Calls
made during a revert use separate queues and threads.
"""

import asyncio
import threading
from collections import Counter, defaultdict, deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import Context
from functools import partial
from typing import Any

from .revert_priority import is_reverting

MAX_THREADS_PER_FUNCTION = 8
SHUTDOWN_TIMEOUT_S = 10.0  # how long to wait at exit for calls whose callers were canceled
_QueueKey = tuple[str, bool]  # the function name, and whether the call is part of a revert
_Call = tuple[Future[Any], Callable[[], Any]]


def install_thread_pool() -> None:
    """Replace the default executor of the running event loop."""
    asyncio.get_running_loop().set_default_executor(_BulkheadExecutor())


class _BulkheadExecutor(ThreadPoolExecutor):
    """Runs calls in daemon threads, with a separate queue and thread limit for each function.

    It subclasses `ThreadPoolExecutor` only because asyncio requires that type for its default executor.
    """

    def __init__(self) -> None:
        super().__init__()
        self._changed = threading.Condition()
        self._queues: defaultdict[_QueueKey, deque[_Call]] = defaultdict(deque)
        self._thread_counts: Counter[_QueueKey] = Counter()

    def submit[**P, T](self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        key = (_get_function_name(function), is_reverting())
        future: Future[T] = Future()
        with self._changed:
            if self._thread_counts[key] < MAX_THREADS_PER_FUNCTION:
                threading.Thread(target=self._run_queue, args=(key,), name=key[0], daemon=True).start()
                self._thread_counts[key] += 1
            # Calls that timed out would otherwise accumulate behind hung ones.
            self._queues[key] = deque(call for call in self._queues[key] if not call[0].cancelled())
            self._queues[key].append((future, partial(function, *args, **kwargs)))
        return future

    def shutdown(self, wait: bool = True, **_: bool) -> None:
        if wait:
            with self._changed:
                self._changed.wait_for(lambda: not self._thread_counts.total(), SHUTDOWN_TIMEOUT_S)

    def _run_queue(self, key: _QueueKey) -> None:
        while True:
            with self._changed:
                if not self._queues[key]:
                    self._thread_counts[key] -= 1
                    self._changed.notify_all()
                    return
                future, work = self._queues[key].popleft()
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(work())
                except BaseException as error:  # noqa: BLE001 - re-raised in the caller
                    future.set_exception(error)


def _get_function_name(function: Callable[..., Any]) -> str:
    """Return the name of the underlying function. `asyncio.to_thread` submits `partial(context.run, function)`."""
    while isinstance(function, partial):
        is_context_run = isinstance(getattr(function.func, "__self__", None), Context)
        function = function.args[0] if is_context_run else function.func
    return getattr(function, "__qualname__", type(function).__qualname__)
