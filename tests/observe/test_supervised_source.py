"""Test the set of tasks that sources and sessions run."""

from __future__ import annotations

import asyncio

import pytest

from console.observe.supervised_source import Tasks


async def test_a_caller_that_is_cancelled_while_it_stops_a_task_ends() -> None:
    async def work() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            caller.cancel()

    tasks = Tasks()
    tasks.start("work", work())
    caller = asyncio.create_task(tasks.stop("work"))
    with pytest.raises(asyncio.CancelledError):
        await caller


async def test_a_closed_set_starts_no_task() -> None:
    tasks = Tasks()
    await tasks.close()
    tasks.start("late", asyncio.Event().wait())
    assert "late" not in tasks
