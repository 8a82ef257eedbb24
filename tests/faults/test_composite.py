"""Test composite faults: rolling restart, quorum loss and game master."""

from __future__ import annotations

import pytest

from console.faults import process
from console.faults.load_generator import Summary
from console.model.fault import InjectionRequest, Outcome, Refusal

from .bed import Bed
from .fixtures import Injector, InjectorFactory, Sessions, read_monitored_cluster
from .journal_file import map_states


@pytest.mark.thorough
async def test_rolling_restart_takes_one_store_at_a_time(bed: Bed, open_injector: InjectorFactory) -> None:
    """The stores restart in order, and at most one is down at a time."""
    injector = await open_injector()
    services = ("tikv0", "tikv1", "tikv2")
    before = {s: (await bed.inspect(s))["State"]["StartedAt"] for s in services}
    began = await bed.read_time()
    done = await injector.actor.inject(
        InjectionRequest("rolling-restart", "all-stores", {"grace": 1}), read_monitored_cluster
    )
    assert not isinstance(done, Refusal), done
    assert [i.component for i in done] == [*services]
    after = {s: (await bed.inspect(s))["State"]["StartedAt"] for s in services}
    assert all(after[s] > before[s] for s in services)
    steps = [c for c in await bed.list_changes(began) if c.split()[0] in ("die", "start")]
    down: set[str] = set()
    for step in steps:
        action, name = step.split()
        down = down | {name} if action == "die" else down - {name}
        assert len(down) <= 1, steps
    assert set(map_states(injector.database).values()) == {"reverted"}


@pytest.mark.thorough
async def test_rolling_restart_stops_while_the_clients_stall(
    bed: Bed, injector: Injector, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If clients stall after the first restart, the remaining stores are skipped and the result reports it."""

    timeout_s = 30.0 if bed.kind == "real" else 5.0  # the store itself has to recover within it

    async def read_stuck_client(_: object) -> list[Summary]:
        return [Summary(10.0, 1000), Summary(20.0, 2000)]

    monkeypatch.setattr(process, "read_summaries", read_stuck_client)
    monkeypatch.setattr(process, "RECOVERY_TIMEOUT_S", timeout_s)
    skipped = {s: await bed.snapshot_service(s) for s in ("tikv1", "tikv2")}
    before = {s: (await bed.inspect(s))["State"]["StartedAt"] for s in ("tikv0", *skipped)}
    began = await bed.read_time()
    refused = await injector.inject("rolling-restart", "all-stores", grace=1)
    assert isinstance(refused, Refusal)
    reason = "throughput is 0 ops/s (baseline 100)"
    assert f"tikv0 has not recovered within {timeout_s:g}s: {reason}" in refused.reason
    assert "tikv1, tikv2: skipped" in refused.reason
    assert {s: await bed.snapshot_service(s) for s in skipped} == skipped
    after = {s: (await bed.inspect(s))["State"]["StartedAt"] for s in before}
    assert [s for s in before if after[s] != before[s]] == ["tikv0"]
    if bed.kind != "real":  # a real engine remembers its last 256 events only
        died = [c for c in await bed.list_changes(began) if c.startswith("die ")]
        assert died == [f"die {bed.name('tikv0')}"]


@pytest.mark.thorough
async def test_a_rolling_restart_starts_a_client_again_that_does_not_reconnect(
    bed: Bed, injector: Injector, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def read_start(service: str) -> str:
        return str((await bed.inspect(service))["State"]["StartedAt"])

    before = {s: await read_start(s) for s in ("tikv0", "tikv1", "ycsb")}
    summaries = [Summary(0.0, 0)]

    async def read_old_client(_: object) -> list[Summary]:
        """Report 100 ops/s, but only 6 from tikv0's restart until the client's own restart."""
        is_stuck = await read_start("tikv0") != before["tikv0"] and await read_start("ycsb") == before["ycsb"]
        seconds, count = summaries[-1]
        summaries.append(Summary(seconds + 1, count + (6 if is_stuck else 100)))
        return summaries

    monkeypatch.setattr(process, "read_summaries", read_old_client)
    monkeypatch.setattr(process, "MIN_STUCK_S", 0.0)
    request = InjectionRequest("rolling-restart", "tikv0,tikv1", {"grace": 1})
    done = await injector.actor.inject(request, read_monitored_cluster)
    assert not isinstance(done, Refusal), done
    assert [s for s in before if await read_start(s) == before[s]] == []
    assert "did not reconnect and was restarted" in repr(done[0])


@pytest.mark.thorough
async def test_quorum_loss_needs_permission_and_a_wide_limit(bed: Bed, open_injector: InjectorFactory) -> None:
    """Quorum loss must be requested, allowed and within the blast radius. All targets are reverted."""
    narrow, wide = await open_injector(), await open_injector(limit=2)

    async def inject_quorum_loss(injector: object, target: str, allow: bool) -> object:
        request = InjectionRequest("quorum-loss", target, {}, 60, allow_quorum_loss=allow)
        return await injector.actor.inject(request, read_monitored_cluster)  # type: ignore[attr-defined]

    for injector, target, allow, code in (
        (wide, "majority", False, "QUORUM"),
        (narrow, "majority", True, "BLAST_RADIUS"),
        (wide, "pd1", True, "WRONG_TARGET"),
    ):
        refused = await inject_quorum_loss(injector, target, allow)
        assert isinstance(refused, Refusal)
        assert refused.code == code
    snapshots = {s: await bed.snapshot_service(s) for s in ("pd0", "pd1", "pd2")}
    done = await inject_quorum_loss(wide, "majority", allow=True)
    assert not isinstance(done, Refusal), done
    states = [(await bed.inspect(s))["State"]["Status"] for s in ("pd0", "pd1", "pd2")]
    assert sorted(states) == ["paused", "paused", "running"]
    results = await wide.actor.revert_all("enough", disarm=False)
    assert [r.outcome for r in results] == [Outcome.COMPLETE] * 2, results
    assert {s: await bed.snapshot_service(s) for s in snapshots} == snapshots


@pytest.mark.thorough
async def test_game_master_hides_the_fault_until_its_revert(bed: Bed, sessions: Sessions) -> None:
    """No view, event or response reveals the fault until it is reverted."""
    session = await sessions(seed=7)
    assert await session.wait_until(
        lambda: bool(session.view().cluster.instances and session.view().cluster.leader), 20
    )
    await session.operations.check_availability()
    earlier_event_count = len(session.timeline.events)
    done = await session.operations.inject(InjectionRequest("game-master", "random", duration_s=60))
    assert not isinstance(done, Refusal), done
    (real,) = session.resources.actor.live  # type: ignore[union-attr]
    (shown,) = session.view().active
    assert (done[0].kind, shown.kind, shown.component) == ("hidden", "hidden", "hidden")
    assert real.component not in repr((done, shown, session.view().latest_record))
    operator_events = [e.text for e in session.timeline.events[earlier_event_count:] if e.source == "operator"]
    assert operator_events
    assert not any(real.kind in t or real.component in t for t in operator_events)
    await session.operations.revert(real.id)
    assert f"hidden fault: {real.kind} on {real.component}" in [e.text for e in session.timeline.events]
    assert session.view().injections[-1].kind == real.kind
