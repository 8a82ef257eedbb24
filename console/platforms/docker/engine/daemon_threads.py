"""Blocking work in daemon threads, for an event loop: a call that hangs is abandoned and never delays the exit."""

from __future__ import annotations

import asyncio
import queue
import threading
from collections.abc import AsyncGenerator, Callable, Iterable
from typing import Any, TypeVar

T = TypeVar("T")
MAX_WAITING_ITEMS = 2000  # items read but not yet taken; then the thread waits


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


async def iterate_in_thread(
    name: str, produce: Callable[[], Iterable[T]], stop: threading.Event
) -> AsyncGenerator[T, None]:
    """Yield the items of a blocking iterable, in order, read in a thread of this name until `stop` is set.

    Raises what the iterable raises.
    """
    items: queue.Queue[T | Exception | None] = queue.Queue(MAX_WAITING_ITEMS)
    ready = asyncio.Event()
    loop = asyncio.get_running_loop()

    def pump() -> None:
        last: Exception | None = None
        try:
            for item in produce():
                if not _offer(items, item, stop):
                    return
                _wake(loop, ready)
        except Exception as error:  # noqa: BLE001 - it is raised where the items are taken
            last = error
        finally:
            _offer(items, last, stop)
            _wake(loop, ready)

    threading.Thread(target=pump, name=name, daemon=True).start()
    try:
        while True:
            await ready.wait()
            ready.clear()
            while not items.empty():
                item = items.get_nowait()
                if item is None:
                    return
                if isinstance(item, Exception):
                    raise item
                yield item
    finally:
        stop.set()


def _offer(items: queue.Queue[Any], item: Any, stop: threading.Event) -> bool:
    while not stop.is_set():
        try:
            items.put(item, timeout=0.5)
        except queue.Full:
            continue
        return True
    return False


def _wake(loop: asyncio.AbstractEventLoop, ready: asyncio.Event) -> None:
    try:
        loop.call_soon_threadsafe(ready.set)
    except RuntimeError:
        return  # the loop is closed, and with it the reader
