"""Blocking work in daemon threads, for an event loop: a call that hangs is abandoned and never delays the exit."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


async def run_in_thread(name: str, work: Callable[[], T]) -> T:
    """Return the result of blocking work, done in a thread of this name. Raises what the work raises."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()

    def deliver(result: T | None, error: BaseException | None) -> None:
        if future.done():
            return
        if error is not None:
            future.set_exception(error)
        else:
            future.set_result(result)  # type: ignore[arg-type] # None only where T is None

    def run() -> None:
        result = None
        error = None
        try:
            result = work()
        except Exception as caught:  # noqa: BLE001 - it is raised in the caller
            error = caught
        try:
            loop.call_soon_threadsafe(deliver, result, error)
        except RuntimeError:
            return  # the loop is closed, so nobody waits for the result

    threading.Thread(target=run, name=name, daemon=True).start()
    return await future
