"""The request cache and cleanup tasks of a `Lab`."""

import asyncio
import math
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, NamedTuple

CLEANUP_TIMEOUT_S = 8.0  # time for a canceled query to remove its helper container


class _CachedRequest(NamedTuple):
    """A pending or completed request, shared by all callers that use the same key."""

    sent_at: float  # event loop time
    task: asyncio.Task[Any]


class SharedRequests:
    """Runs each request in its own task, so that concurrent callers share it and none of them can cancel it."""

    timeout_factor = 1.0  # multiplies the timeouts of work on a platform that the user has declared slow

    def __init__(self) -> None:
        self._cached_requests: dict[str, _CachedRequest] = {}
        self._cleanups: set[asyncio.Task[Any]] = set()  # tasks that remove helper containers

    async def request_once[T](
        self, question: str, send_request: Callable[[], Coroutine[Any, Any, T]], keep_s: float = math.inf
    ) -> T:
        """Send a request, and share its result with callers that use the same `question` key within `keep_s` seconds.

        Errors are raised but not cached.
        """
        loop = asyncio.get_running_loop()
        request = self._cached_requests.get(question)
        if request is None or request.task.cancelled() or loop.time() - request.sent_at > keep_s:
            request = _CachedRequest(loop.time(), asyncio.create_task(send_request(), name=question))
            self._cached_requests[question] = request
            request.task.add_done_callback(partial(self._forget_error, question))

        await asyncio.wait({request.task})  # `shield` would log the error if the caller was canceled
        response: T = request.task.result()
        return response

    def _forget_error(self, question: str, task: asyncio.Task[Any]) -> None:
        """Remove a failed request from the cache, even if no caller is still waiting for it."""
        if task.cancelled() or task.exception() is None:
            return
        request = self._cached_requests.get(question)
        if request is not None and request.task is task:  # A newer task may have replaced this one.
            self.forget(question)

    def forget(self, question: str) -> None:
        """Remove a cached response, so that the next caller sends a new request."""
        self._cached_requests.pop(question, None)

    def forget_answers(self) -> None:
        """Remove all cached responses. Call this when the cluster has been replaced."""
        self._cached_requests.clear()

    def start_cleanup[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Start a task that removes a helper container. `close` waits for it even if the caller was canceled."""
        task = asyncio.create_task(work)
        self._cleanups.add(task)
        task.add_done_callback(self._cleanups.discard)
        return task

    async def close(self) -> None:
        """Cancel pending requests, and wait until they have removed their helper containers."""
        pending_tasks = [request.task for request in self._cached_requests.values() if not request.task.done()]
        for task in pending_tasks:
            task.cancel()
        cleanups = list(self._cleanups)

        if pending_tasks:
            await asyncio.wait(pending_tasks, timeout=CLEANUP_TIMEOUT_S * self.timeout_factor)
        if cleanups:
            await asyncio.wait(cleanups, timeout=CLEANUP_TIMEOUT_S * self.timeout_factor)
