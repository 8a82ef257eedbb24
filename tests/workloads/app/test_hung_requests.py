"""Test that a limited number of timed-out probes stay open, and that they are closed when monitoring ends."""

from __future__ import annotations

import asyncio

from console.model.application import ProbeResult
from console.monitor.observe.clock import Clock
from console.workloads.app.hung_requests import MAX_HUNG_REQUESTS, HungRequests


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
