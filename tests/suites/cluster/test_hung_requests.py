"""Test whether a hung request was ended by the cluster or by the load tool's own exit.

If the tool exited for its own reasons, `ended_by` is set, because the request might have hung for longer.
"""

import asyncio
from types import SimpleNamespace

import pytest

from console.model.cluster import Cluster
from console.model.load_tool import LoadToolState, ToolDowntime, ToolFailure, ToolPhase
from console.suites.cluster.hung_requests import HangWatch, RequestWaits
from console.workloads.tools.pending_requests import PendingRequests, Waits

EXIT_AT = 15


class WatchEndedError(Exception):
    """Raised by the fake clock to end the watch's endless loop."""


def watch_tool(monkeypatch, downtime: ToolDowntime, *, hangs: bool) -> RequestWaits:
    """Watch a tool for 30s. One of its connections can hang from the injection until the tool exits."""
    tool = LoadToolState("sysbench", ToolPhase.RUNNING, downtimes=(downtime,))
    session = SimpleNamespace(t=0, load_tool=SimpleNamespace(pid=1), cluster=Cluster(load_tool=tool))
    session.now = lambda: session.t

    async def sleep(seconds: float) -> None:
        session.t += seconds
        if session.t > 30:
            raise WatchEndedError

    def sample(_self, pid: int, now: float, fault_began: float) -> Waits:
        """Return how long the only connection has been waiting. The injection is at time 0."""
        return Waits([now if hangs and now <= EXIT_AT else 0], [])

    monkeypatch.setattr(PendingRequests, "sample", sample)
    watch = HangWatch(SimpleNamespace(session=session, clock=SimpleNamespace(sleep=sleep)))
    with pytest.raises(WatchEndedError):
        asyncio.run(watch.run(fault_began=0))
    return watch.waits


@pytest.mark.parametrize(
    ("failure", "error_codes", "is_ended_by_restart"),
    [
        (ToolFailure("time limit", is_finished=True), (), True),
        (ToolFailure("queue is full", exit_code=1), (), True),
        (ToolFailure("PD timeout", exit_code=1), (("9001", 1),), True),
        # MySQL error 2013 means a closed connection. sysbench can also segfault on one, without printing the error.
        (ToolFailure("lost connection", exit_code=1), (("2013", 1),), False),
        (ToolFailure("crashed while reconnecting", exit_code=139), (), False),
    ],
    ids=["time limit", "tool error", "other SQL error", "lost connection", "segfault"],
)
def test_only_a_closed_connection_counts_as_a_failover(monkeypatch, failure, error_codes, is_ended_by_restart) -> None:
    waits = watch_tool(monkeypatch, ToolDowntime(EXIT_AT, failure, error_codes=error_codes), hangs=True)
    assert waits.hung_until_s == EXIT_AT
    assert waits.hung_count == 0  # None is still hung at the end.
    assert bool(waits.ended_by) == is_ended_by_restart


def test_restart_without_a_pending_request_is_harmless(monkeypatch) -> None:
    restart = ToolDowntime(EXIT_AT, ToolFailure("time limit", is_finished=True))
    assert watch_tool(monkeypatch, restart, hangs=False) == RequestWaits(is_observed=True, connections=1)
