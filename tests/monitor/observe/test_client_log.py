"""Test reading the load generator's log: read failures and log floods."""

import asyncio
from collections.abc import AsyncIterator
from unittest.mock import Mock

import pytest

from console.model.observation import Observation
from console.model.platform import PlatformError
from console.monitor.observe import ycsb
from console.monitor.observe.buffer import MAX_WAITING, ObservationBuffer
from console.monitor.observe.clock import Clock
from console.monitor.observe.ycsb import YcsbSource
from console.util.structs import replace
from tests.faults.containers import build_container


class MockLogs:
    """The log of one container cannot be read, every other one has a line."""

    def __init__(self, unreadable: str) -> None:
        self.unreadable = unreadable
        self.requested = list[str]()

    async def follow_log(self, container: str, tail: int) -> AsyncIterator[str]:
        del tail
        self.requested.append(container)
        if container == self.unreadable:
            raise PlatformError("configured logging driver does not support reading", 501)
        yield "a line of the client"
        await asyncio.Event().wait()


async def test_log_failure_is_reported_once_and_the_next_container_is_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ycsb, "HEALTH_REPEAT_S", 0.01)
    client = replace(build_container("ycsb"), id="first", log_driver="none")
    get_client = Mock(return_value=client)
    logs = MockLogs(unreadable="first")
    reported = asyncio.Event()
    line_seen = asyncio.Event()
    health_reports = list[tuple[bool, str]]()

    def emit(observation: Observation) -> None:
        if observation.kind == "source/ycsb":
            health_reports.append((observation.data["ok"], observation.data.get("error", "")))
            reported.set()
        elif observation.kind == "line":
            line_seen.set()

    source = asyncio.create_task(YcsbSource(logs, get_client, Clock(), emit).run())
    async with asyncio.timeout(10):
        await reported.wait()
    reason = "its log driver is none (configured logging driver does not support reading)"
    assert health_reports == [(False, f"failed to read the workload log: {reason}")]

    get_client.return_value = replace(client, id="second")  # the container is recreated
    async with asyncio.timeout(10):
        await line_seen.wait()
    assert logs.requested == ["first", "second"]
    source.cancel()


@pytest.mark.parametrize("line", ["region is unavailable", ""])
async def test_a_log_flood_lets_other_tasks_run(line: str) -> None:
    """The mock log never awaits, so this test regains control midway only if the source yields voluntarily."""
    lines = iter([line] * 500_000)

    class Flood:
        async def follow_log(self, container: str, tail: int) -> AsyncIterator[str]:
            for each in lines:
                yield each

    source = asyncio.create_task(YcsbSource(Flood(), lambda: build_container("ycsb"), Clock(), lambda _: None).run())
    await asyncio.sleep(0)
    source.cancel()
    await asyncio.wait({source})

    unread_count = len(list(lines))
    assert 0 < unread_count < 500_000


def test_a_flood_of_summaries_is_dropped_and_counted() -> None:
    line = "READ   - Takes(s): 1.0, Count: 9, OPS: 9.0, Avg(us): 1, Min(us): 1, Max(us): 1, 99th(us): 1"
    thinner = ycsb.LogThinner()

    # Each call returns the observations to emit: one for a line that is kept, and none for a dropped one.
    first_second = [thinner.filter_line(now=0.5, line=line) for _ in range(600)]
    assert sum(map(len, first_second)) == ycsb.MAX_SUMMARY_LINES_PER_S

    # The first line of the next second is preceded by the number of dropped lines.
    dropped_count, next_line = thinner.filter_line(now=1.5, line=line)
    assert dropped_count.data == 100  # 600 lines, with a limit of 500
    assert next_line.data == line


async def test_a_flood_leaves_a_bounded_backlog_and_loses_nothing() -> None:
    flood = [Observation(0.0, "ycsb", "line", str(n)) for n in range(3 * MAX_WAITING)]
    emitted = list[Observation]()
    buffer = ObservationBuffer(emitted.append)
    for observation in flood:
        buffer.add(observation)
    assert len(flood) - len(emitted) <= MAX_WAITING

    buffer.flush()
    assert emitted == flood
