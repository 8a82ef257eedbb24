"""Runs blocking calls in daemon threads, so that a hung call can be abandoned and never delays process exit."""

import asyncio
import threading
from collections.abc import Callable


async def run_in_thread[T](name: str, work: Callable[[], T]) -> T:
    """Run `work` in a new daemon thread with the given name, and return its result or raise its exception."""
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
            return  # the loop is closed, so the result is no longer needed

    threading.Thread(target=run, name=name, daemon=True).start()
    return await future
