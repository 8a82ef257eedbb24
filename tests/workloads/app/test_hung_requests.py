"""Test that a limited number of timed-out probes stay open, and that they are closed when monitoring ends."""

import asyncio
from unittest.mock import Mock

import pytest

from console.model.application import ProbeResult
from console.monitor.observe.clock import Clock
from console.monitor.observe.supervised_source import run_concurrently
from console.monitor.state import fold_all
from console.session.simulation.virtual import LoopClock
from console.util.virtual_time import run_in_virtual_time
from console.workloads.app.hung_requests import MAX_HUNG_REQUESTS, HungRequests
from console.workloads.app.probes import Prober


async def test_timed_out_requests_continue_until_answered_or_closed() -> None:
    hung_requests = HungRequests(Clock())
    answers = [asyncio.Event() for _ in range(MAX_HUNG_REQUESTS + 2)]
    pending = set(answers)

    async def request(answer: asyncio.Event) -> ProbeResult:
        try:
            await answer.wait()
        finally:
            pending.remove(answer)
        return ProbeResult()

    async def settle() -> None:
        for _ in range(5):
            await asyncio.sleep(0)

    # A probe that times out is canceled. Its request stays open, except for the two beyond the limit.
    for answer in answers:
        probe = asyncio.create_task(hung_requests.send(request(answer)))
        await settle()
        probe.cancel()
        await settle()
    assert pending == set(answers[:MAX_HUNG_REQUESTS])

    # One request gets its response.
    answers[0].set()
    await settle()
    assert len(pending) == MAX_HUNG_REQUESTS - 1
    assert hung_requests.oldest_age_s > 0

    await hung_requests.close()
    await settle()
    assert pending == set()
    assert hung_requests.oldest_age_s == 0


@pytest.mark.parametrize("seconds", [7.9, 30.2])
def test_hang_is_measured_until_its_response_and_not_only_until_the_last_report(seconds: float) -> None:
    delays = iter([seconds])

    async def probe(_: str) -> ProbeResult:
        await asyncio.sleep(next(delays, 0))
        return ProbeResult()

    async def run() -> list:
        observations = []
        application = Mock(probe=probe, end="", take_panics=tuple)
        prober = Prober(application, Mock(), 10, LoopClock(0.0), observations.append)
        async with prober.watch_hangs(), run_concurrently("probes", prober.run()):
            await asyncio.sleep(40)
        return observations

    (hang,) = fold_all(run_in_virtual_time(run())).application.hangs
    assert hang.seconds == pytest.approx(seconds, abs=0.01)
