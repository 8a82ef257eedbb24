"""Test composite faults: rolling restart, quorum loss and game master.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session. `sessions()` starts a console.
"""

import pytest

from console.faults.cross_platform import process
from console.faults.load_generator import Summary
from console.model.fault import InjectionRequest, Outcome, Refusal
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Injector, InjectorFactory, Sessions, read_monitored_cluster
from tests.faults.journal_file import map_states


@pytest.mark.thorough
async def test_rolling_restart_takes_one_store_at_a_time(lab_env: LabEnv, open_injector: InjectorFactory) -> None:
    """The stores restart in order, and at most one is down at a time."""
    injector = await open_injector()
    services = ("tikv0", "tikv1", "tikv2")
    before = {service: (await lab_env.inspect(service))["State"]["StartedAt"] for service in services}
    began = await lab_env.read_time()

    injections = await injector.actor.inject(
        InjectionRequest("rolling-restart", "all-stores", {"grace": 1}), read_monitored_cluster
    )

    assert not isinstance(injections, Refusal), injections
    assert [injection.component for injection in injections] == [*services]
    after = {service: (await lab_env.inspect(service))["State"]["StartedAt"] for service in services}
    assert all(after[service] > before[service] for service in services)

    # Replay the engine events to count the stores that are down at each moment.
    steps = [change for change in await lab_env.list_changes(began) if change.split()[0] in ("die", "start")]
    down: set[str] = set()
    for step in steps:
        action, name = step.split()
        down = down | {name} if action == "die" else down - {name}
        assert len(down) <= 1, steps
    assert set(map_states(injector.database).values()) == {"reverted"}


@pytest.mark.thorough
async def test_rolling_restart_stops_while_the_clients_stall(
    lab_env: LabEnv, injector: Injector, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If clients stall after the first restart, the remaining stores are skipped and the result reports it."""

    timeout_s = 30.0 if lab_env.kind == "real" else 5.0  # the store itself has to recover within it

    async def read_stuck_client(_: object) -> list[Summary]:
        """Report a baseline of 100 ops/s. No newer summary ever follows, which counts as 0 ops/s."""
        return [Summary(seconds=10.0, operations=1000), Summary(seconds=20.0, operations=2000)]

    monkeypatch.setattr(process, "read_summaries", read_stuck_client)
    monkeypatch.setattr(process, "RECOVERY_TIMEOUT_S", timeout_s)
    skipped = {service: await lab_env.snapshot_service(service) for service in ("tikv1", "tikv2")}
    before = {service: (await lab_env.inspect(service))["State"]["StartedAt"] for service in ("tikv0", *skipped)}
    began = await lab_env.read_time()

    refused = await injector.inject("rolling-restart", "all-stores", grace=1)

    assert isinstance(refused, Refusal)
    reason = "throughput is 0 ops/s (baseline 100)"
    assert f"tikv0 has not recovered within {timeout_s:g}s: {reason}" in refused.reason
    assert "tikv1, tikv2: skipped" in refused.reason

    assert {service: await lab_env.snapshot_service(service) for service in skipped} == skipped
    after = {service: (await lab_env.inspect(service))["State"]["StartedAt"] for service in before}
    assert [service for service in before if after[service] != before[service]] == ["tikv0"]
    if lab_env.kind != "real":  # a real engine remembers its last 256 events only
        died = [change for change in await lab_env.list_changes(began) if change.startswith("die ")]
        assert died == [f"die {lab_env.name('tikv0')}"]


@pytest.mark.thorough
async def test_a_rolling_restart_starts_a_client_again_that_does_not_reconnect(
    lab_env: LabEnv, injector: Injector, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def read_start(service: str) -> str:
        return str((await lab_env.inspect(service))["State"]["StartedAt"])

    before = {each: await read_start(each) for each in ("tikv0", "tikv1", "ycsb")}
    summaries = [Summary(seconds=0.0, operations=0)]

    async def read_old_client(_: object) -> list[Summary]:
        """Report 100 ops/s, but only 6 from tikv0's restart until the client's own restart."""
        is_stuck = await read_start("tikv0") != before["tikv0"] and await read_start("ycsb") == before["ycsb"]
        seconds, count = summaries[-1]
        summaries.append(Summary(seconds + 1, count + (6 if is_stuck else 100)))
        return summaries

    monkeypatch.setattr(process, "read_summaries", read_old_client)
    monkeypatch.setattr(process, "MIN_STUCK_S", 0.0)  # Restart a stuck client without the usual 30s wait.

    request = InjectionRequest("rolling-restart", "tikv0,tikv1", {"grace": 1})
    injections = await injector.actor.inject(request, read_monitored_cluster)

    assert not isinstance(injections, Refusal), injections
    for service, started_at in before.items():
        assert await read_start(service) != started_at, f"{service} was not restarted"
    assert "did not reconnect and was restarted" in repr(injections[0])


@pytest.mark.thorough
async def test_quorum_loss_needs_permission_and_a_wide_limit(lab_env: LabEnv, open_injector: InjectorFactory) -> None:
    """Quorum loss must be requested, allowed and within the blast radius. All targets are reverted."""
    narrow, wide = await open_injector(limit=1), await open_injector(limit=2)

    async def inject_quorum_loss(injector: Injector, target: str, allow: bool) -> object:
        request = InjectionRequest("quorum-loss", target, duration_s=60, allow_quorum_loss=allow)
        return await injector.actor.inject(request, read_monitored_cluster)

    # This fault pauses a PD majority: 2 of the 3 members.
    not_allowed = await inject_quorum_loss(wide, "majority", allow=False)
    over_limit = await inject_quorum_loss(narrow, "majority", allow=True)
    single_member = await inject_quorum_loss(wide, "pd1", allow=True)
    assert all(isinstance(result, Refusal) for result in (not_allowed, over_limit, single_member))
    assert not_allowed.code == "QUORUM"
    assert over_limit.code == "BLAST_RADIUS"
    assert single_member.code == "WRONG_TARGET"

    snapshots = {service: await lab_env.snapshot_service(service) for service in ("pd0", "pd1", "pd2")}
    injections = await inject_quorum_loss(wide, "majority", allow=True)
    assert not isinstance(injections, Refusal), injections

    states = [(await lab_env.inspect(service))["State"]["Status"] for service in ("pd0", "pd1", "pd2")]
    assert sorted(states) == ["paused", "paused", "running"]

    results = await wide.actor.revert_all("enough", disarm=False)
    assert [result.outcome for result in results] == [Outcome.COMPLETE] * 2, results
    assert {service: await lab_env.snapshot_service(service) for service in snapshots} == snapshots


@pytest.mark.thorough
async def test_game_master_hides_the_fault_until_its_revert(lab_env: LabEnv, sessions: Sessions) -> None:
    """No view, event or response reveals the fault until it is reverted."""
    session = await sessions(seed=7)
    assert await session.wait_until(
        lambda: bool(session.view().cluster.instances and session.view().cluster.leader), seconds=20
    )
    await session.operations.check_availability()
    earlier_event_count = len(session.timeline.events)

    injections = await session.operations.inject(InjectionRequest("game-master", "random", duration_s=60))
    assert not isinstance(injections, Refusal), injections

    # Only the actor knows the real fault.
    (real,) = session.resources.actor.live  # type: ignore[union-attr]
    (shown,) = session.view().active
    assert injections[0].kind == "hidden"
    assert shown.kind == "hidden"
    assert shown.component == "hidden"
    assert real.component not in repr((injections, shown, session.view().latest_record))
    operator_events = [e.text for e in session.timeline.events[earlier_event_count:] if e.source == "operator"]
    assert operator_events
    assert not any(real.kind in text or real.component in text for text in operator_events)

    # The revert reveals it.
    await session.operations.revert(real.id)
    assert f"hidden fault: {real.kind} on {real.component}" in [event.text for event in session.timeline.events]
    assert session.view().injections[-1].kind == real.kind
