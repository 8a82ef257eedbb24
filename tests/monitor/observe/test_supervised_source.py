"""Test the tasks that sources and sessions run, and their health reports."""

import asyncio
from types import SimpleNamespace

import pytest

from console.monitor.observe.supervised_source import HealthReporter, Tasks


async def test_stop_propagates_caller_cancellation() -> None:
    """`stop` suppresses the stopped task's cancellation, but not one that hits its caller at the same time."""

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


def test_a_longer_polling_period_is_reported_immediately() -> None:
    """Staleness is judged by the reported period, so only an increase is urgent.

    The clock is frozen, which rules out periodic reports. That leaves the first report and the first increase to 8s.
    """
    reports = []
    health = HealthReporter("pd0", reports.append, SimpleNamespace(now=lambda: 5.0), period_s=2.0)
    for period_s in (2.0, 2.0, 8.0, 2.0, 8.0):
        health.period_s = period_s
        health.report_ok()
    assert [report.data["period_s"] for report in reports] == [2.0, 8.0]
