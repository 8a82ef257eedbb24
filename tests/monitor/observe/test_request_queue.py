"""Test that polls run sequentially while responses are fast, and that a slow poll blocks no others."""

import asyncio
from collections.abc import Callable

import pytest

from console.demo.tape.virtual_session import run_in_virtual_time
from console.monitor.observe.clock import Clock
from console.monitor.observe.pace import LEARNING_ANSWERS, Pace, PollRate
from console.monitor.observe.request_queue import RequestQueue

HEALTHY_ANSWER, SILENT_ANSWER = {"status": 200, "rtt_ms": 1.2}, {"error": "ReadTimeout", "rtt_ms": 500.0}


def build_calm_pace() -> Pace:
    """Return a poll scheduler that has seen enough healthy responses to slow down from the full rate."""
    pace = Pace(count_processes=lambda: 3)
    for n in range(3 * LEARNING_ANSWERS):
        pace.note_response(f"tikv{n % 3}", HEALTHY_ANSWER)
    return pace


async def test_next_poll_waits_for_the_previous_response() -> None:
    queue = RequestQueue()
    in_flight = 0
    max_in_flight = 0

    async def send_request() -> None:
        nonlocal in_flight, max_in_flight
        turn = await queue.wait_for_turn(due=0.0)
        assert turn is not None

        in_flight += 1
        max_in_flight = max(max_in_flight, in_flight)
        await asyncio.sleep(0)
        in_flight -= 1
        queue.end_turn(turn)

    await asyncio.gather(*(send_request() for _ in range(9)))
    assert in_flight == 0
    assert max_in_flight == 1


def test_polls_run_in_due_order_and_never_early() -> None:
    queue = RequestQueue()
    asked_at_ms = list[int]()

    async def send_request(start: float, due_ms: int) -> None:
        turn = await queue.wait_for_turn(start + due_ms / 1000)
        assert turn is not None

        asked_at_ms.append(round(1000 * (asyncio.get_running_loop().time() - start)))
        queue.end_turn(turn)

    async def ask_all() -> None:
        start = asyncio.get_running_loop().time()
        await asyncio.gather(*(send_request(start, due_ms) for due_ms in (40, 20, 60, 5)))

    run_in_virtual_time(ask_all())
    assert asked_at_ms == [5, 20, 40, 60]


async def test_silent_or_cancelled_poll_blocks_no_other() -> None:
    queue = RequestQueue()
    assert await queue.wait_for_turn(due=0.0) is not None  # never ended, so the queue moves on after 10ms

    canceled = asyncio.create_task(queue.wait_for_turn(due=0.0))
    last = asyncio.create_task(queue.wait_for_turn(due=0.0))
    await asyncio.sleep(0)
    canceled.cancel()
    async with asyncio.timeout(30):
        assert await last is not None


async def test_failed_poll_does_not_block_queue() -> None:
    pace = build_calm_pace()
    order = asyncio.Queue[str]()
    polling_continued = asyncio.Event()

    async def raise_error() -> None:
        order.put_nowait("fails")
        if order.qsize() > 1:  # the first poll bypasses the queue, so fail on the second, which holds a turn
            raise ValueError("no answer")

    async def count_answer() -> None:
        order.put_nowait("answers")
        if order.qsize() > 8:  # several polls after the failure
            polling_continued.set()

    failing = asyncio.create_task(pace.repeat(Clock(), period_s=lambda: 0.02, once=raise_error))
    answering = asyncio.create_task(pace.repeat(Clock(), period_s=lambda: 0.02, once=count_answer))
    async with asyncio.timeout(30):
        await asyncio.wait((failing,))
        await polling_continued.wait()
    assert isinstance(failing.exception(), ValueError)
    answering.cancel()


@pytest.mark.parametrize(
    "wake",
    [lambda pace: pace.note_response("tikv1", SILENT_ANSWER), Pace.resume_full_pace],
    ids=["bad response", "event"],
)
async def test_first_bad_response_and_events_wake_idle_pollers(wake: Callable[[Pace], None]) -> None:
    pace = build_calm_pace()
    requested = asyncio.Queue[None]()

    async def send_request() -> None:
        requested.put_nowait(None)

    poller = asyncio.create_task(
        pace.repeat(
            Clock(), lambda: 0.25 if PollRate.FULL in (pace.poll_rate, pace.get_rate("tikv1")) else 3600.0, send_request
        )
    )
    async with asyncio.timeout(30):
        await requested.get()  # the next poll would come in an hour
        await asyncio.sleep(0.01)
        wake(pace)
        await requested.get()
    poller.cancel()
