"""Test request coalescing: an error reaches every waiting caller and is not cached.

`lab.request_once(key, send)` runs `send` in its own task, and shares the result among all callers with that key.
"""

import asyncio
from typing import Any

import pytest

from console.model.platform import PlatformError
from console.platforms.docker.lab import DockerLab


async def test_error_after_caller_cancels_is_not_cached_or_logged(lab: DockerLab) -> None:
    loop_errors: list[dict[str, Any]] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: loop_errors.append(context))
    answered = asyncio.Event()

    async def fail() -> str:
        await answered.wait()
        raise PlatformError("no answer")

    async def succeed() -> str:
        return "an answer"

    caller = asyncio.create_task(lab.request_once("a question", fail))
    await asyncio.sleep(0)  # Let the request start.
    caller.cancel()
    with pytest.raises(asyncio.CancelledError):
        await caller

    # The request fails after its only caller has left.
    answered.set()
    await asyncio.sleep(0.01)

    assert await lab.request_once("a question", succeed) == "an answer"
    assert await lab.request_once("a question", fail) == "an answer"  # A success is cached.
    assert not loop_errors  # such as "Task exception was never retrieved"


async def test_error_reaches_every_waiting_caller(lab: DockerLab) -> None:
    async def fail() -> str:
        await asyncio.sleep(0)
        raise PlatformError("no answer")

    answers = await asyncio.gather(*(lab.request_once("another", fail) for _ in range(3)), return_exceptions=True)
    assert [str(response) for response in answers] == ["no answer"] * 3
