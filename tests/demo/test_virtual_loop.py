"""Test the event loop that runs sessions in virtual time."""

import asyncio

import pytest

from console.demo.tape.virtual_session import run_in_virtual_time


@pytest.mark.parametrize("delay_s", [1e-15, 1e-12, 1e-9, 0.5])
def test_any_positive_sleep_advances_the_clock(delay_s: float) -> None:
    """asyncio would run a timer that is due within 1ns without advancing the clock, so the loop rounds delays up."""

    async def measure_sleep() -> float:
        loop = asyncio.get_running_loop()
        await asyncio.sleep(300)  # At this clock value, adding 1e-15 is lost to float rounding.
        began = loop.time()
        await asyncio.sleep(delay_s)
        return loop.time() - began

    assert delay_s <= run_in_virtual_time(measure_sleep()) < delay_s + 1e-6
