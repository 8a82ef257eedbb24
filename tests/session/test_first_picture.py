"""Test which work waits for the first frame, and which observations trigger an update."""

import asyncio

import pytest

from console.model.fault import InjectionRequest, Refusal
from console.model.observation import Observation
from console.session import live
from console.session.factory import open_session
from console.session.options import Options

TIMEOUT_S = 120.0


@pytest.mark.thorough
async def test_preflight_runs_after_first_frame_and_before_injection(tmp_path, monkeypatch):
    """The preflight checks which faults are available. Even a request for an unknown fault type waits for it."""
    monkeypatch.setattr(live, "FIRST_FRAME_TIMEOUT_S", TIMEOUT_S)
    session = await open_session(Options(sim=True, home=tmp_path))
    has_begun, may_end = asyncio.Event(), asyncio.Event()

    async def hold_preflight():
        has_begun.set()
        await may_end.wait()

    monkeypatch.setattr(session.operations, "check_availability", hold_preflight)
    try:
        await session.start(draws_first=True)
        injecting = asyncio.create_task(session.operations.inject(InjectionRequest("explode", "tikv1")))
        await has_begun.wait()
        assert session.cluster.leader is not None  # The first frame is drawn once the PD leader is known.
        assert not injecting.done()

        may_end.set()
        result = await injecting
        assert isinstance(result, Refusal)
        assert result.code == "UNKNOWN_KIND"
    finally:
        await session.close("the test is over")


@pytest.mark.thorough
async def test_region_list_triggers_update_only_on_leader_change(tmp_path):
    session = await open_session(Options(sim=True, home=tmp_path))

    def triggers_update(t, leader, size_mb):
        body = {"count": 1, "regions": [{"id": 7, "leader": leader, "voters": [1, 2, 3], "size_mb": size_mb}]}
        before = session.news  # counts the changes that need a prompt redraw
        session.feed(Observation(t, "pd0", "region-list", {"status": 200, "body": body}))
        return session.news != before

    try:
        assert triggers_update(t=0.1, leader=1, size_mb=10)
        assert not triggers_update(t=0.2, leader=1, size_mb=20)
        assert triggers_update(t=0.3, leader=2, size_mb=20)
    finally:
        await session.close("the test is over")
