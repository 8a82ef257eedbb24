"""Test the event loop that runs sessions in virtual time."""

from __future__ import annotations

import asyncio

import pytest

from console.demo.tape.virtual_session import run_in_virtual_time


@pytest.mark.parametrize("delay_s", [1e-15, 1e-12, 1e-9, 0.5])
def test_any_positive_sleep_advances_the_clock(delay_s: float) -> None:
    async def measure_sleep() -> float:
        loop = asyncio.get_running_loop()
        await asyncio.sleep(300)
        began = loop.time()
        await asyncio.sleep(delay_s)
        return loop.time() - began

    assert delay_s <= run_in_virtual_time(measure_sleep()) < delay_s + 1e-6
