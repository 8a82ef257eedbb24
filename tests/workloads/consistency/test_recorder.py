"""Test the consistency check end to end in virtual time: it finds planted bugs and has no false positives.

The check splits off one key range per store and has each store lead one, so that any store fault affects its clients.
A planted bug is a deliberate defect in the simulator (`World`).
"""

import asyncio
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from console.demo.tape.virtual_session import (
    SETTLE_S,
    LoopClock,
    get_world_lab,
    open_virtual_session,
    run_in_virtual_time,
)
from console.model.consistency import (
    MAX_CHECK_RATE,
    MIN_TESTED_OPERATIONS,
    CheckPhase,
    CheckRequest,
    CheckState,
    OperationOutcome,
    Verdict,
)
from console.model.fault import InjectionRequest, Refusal
from console.model.session.session_api import RefusedError
from console.model.vocabulary import FaultType
from console.session.live import Session
from console.session.simulation.world_clients import WorldRawClient, WorldRecorder
from console.session.simulation.world_lab import WorldLab
from console.settings import Settings
from console.sim.physics.kernel.kernel import ClusterSpec, PlantedBug
from console.sim.physics.world import World
from console.storage import Database
from console.tikv import raw_client
from console.util.structs import replace
from console.workloads.consistency import keys
from console.workloads.consistency.config import build_config

from .staged_faults import FAULT_S, SIMULATED_FAULTS, TARGETS_BY_ACT, count_zones, keep_advancing, stage_fault


class CheckRun(NamedTuple):
    state: CheckState
    world: World


Check = Callable[..., CheckRun]


def list_check_leaders(world: World) -> list[int]:
    """Return the leader's store ID for each region that lies within the check's key range."""
    regions = world.raft.regions.values()
    return [
        region.leader for region in regions if region.start.startswith(b"chaos") and region.end.startswith(b"chaos")
    ]


@pytest.fixture
def run_check(tmp_path: Path) -> Check:
    """Return a function that runs one fault for 25s under a check, at a third of the default request rate.

    The target is tikv1, unless TARGETS_BY_ACT lists others. `is_stale` makes the clients use stale reads on purpose.
    """

    async def scenario(fault: str, is_stale: bool, spec: ClusterSpec) -> CheckRun:
        world = World(spec)
        world.advance(SETTLE_S)
        lab = WorldLab(world, LoopClock(spec.epoch))
        db = Database.open_in_memory(tmp_path)
        ticking = asyncio.create_task(keep_advancing(lab))
        config = build_config(lab, db.path, Settings(), f"run{spec.seed}", spec.stores)
        recorder = WorldRecorder(lab, db, replace(config, check_rate=MAX_CHECK_RATE / 3))
        states = recorder.follow_states()
        while (await anext(states)).analysis.checked < 2 * MIN_TESTED_OPERATIONS:
            continue

        revert = await stage_fault(lab, fault, TARGETS_BY_ACT.get(fault, ("tikv1",)))
        recorder.send_line(b"stale" if is_stale else b"fresh")
        await asyncio.sleep(FAULT_S)
        await revert()
        await asyncio.sleep(2)

        recorder.stop()
        final_state = [state async for state in states][-1]
        ticking.cancel()
        await db.close()

        assert final_state.phase == CheckPhase.ENDED
        assert final_state.error == ""
        assert world.raw.committed == {}  # The check has removed its keys.
        return CheckRun(final_state, world)

    return lambda fault, is_stale=False, **spec: run_in_virtual_time(scenario(fault, is_stale, ClusterSpec(**spec)))


@pytest.mark.thorough
@pytest.mark.parametrize("fault", [FaultType.ISOLATE_PEERS, *sorted(SIMULATED_FAULTS - {"isolate-peers"})])
@pytest.mark.sampled(every=3)
def test_faults_cause_no_false_positives(run_check: Check, fault: str) -> None:
    analysis = run_check(fault, zones=count_zones(fault)).state.analysis
    assert analysis.verdict == Verdict.VALID
    assert analysis.reason == ""
    assert analysis.checked > MIN_TESTED_OPERATIONS


@pytest.mark.thorough
def test_disks_that_all_skip_fsync_lose_writes(run_check: Check, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(TARGETS_BY_ACT, FaultType.LYING_DISK, ("tikv0", "tikv1", "tikv2"))
    assert run_check(FaultType.LYING_DISK).state.analysis.verdict is Verdict.VIOLATED


@pytest.mark.thorough
def test_partitioned_leader_leaves_writes_indeterminate_until_election(run_check: Check) -> None:
    state, _ = run_check(FaultType.ISOLATE_PEERS)
    assert state.analysis.unknown > 0
    # Writes resume after the election timeout of about 10s, before the revert.
    assert 8 < state.longest_gap_s < FAULT_S


@pytest.mark.thorough
def test_each_of_five_stores_leads_a_range(run_check: Check) -> None:
    state, world = run_check("nothing", stores=5, regions=20)
    assert sorted(list_check_leaders(world)) == sorted(world.stores)
    assert state.analysis.verdict == Verdict.VALID
    assert state.analysis.unknown == 0


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("bug", "fault", "message"),
    [
        # Any explanation will do here. They have the form "Client N read X, although ...".
        (PlantedBug.LOST_WRITE, FaultType.ISOLATE_PEERS, "although"),
        (PlantedBug.LOST_WRITE, FaultType.KILL, "although"),
        (PlantedBug.DEPOSED_READ, FaultType.ISOLATE_PEERS, "from tikv1"),
        (PlantedBug.DOUBLE_SWAP, "nothing", "only this swap"),
    ],
)
def test_a_planted_bug_is_found(run_check: Check, bug: PlantedBug, fault: str, message: str) -> None:
    analysis = run_check(fault, bug=bug).state.analysis
    assert analysis.verdict is Verdict.VIOLATED
    assert message in analysis.reason
    assert 1 <= len(analysis.evidence) <= 5


def test_a_former_leader_is_remembered_until_it_refuses_a_read() -> None:
    """A late refusal of a write does not show that the store has stopped answering reads."""

    async def scenario() -> None:
        async with open_virtual_session(seed=1) as session:
            lab = get_world_lab(session)
            client = WorldRawClient(lab)
            key = b"key"
            region = await client.find_region(key)
            assert region is not None
            former = region.leader
            await client.get(key)

            # After a transfer, the first read is refused and the second reaches the new leader.
            lab.world.raft.transfer_leader(lab.world.raft.regions[region.id], max(region.peers))
            await asyncio.sleep(1)
            assert (await client.get(key)).outcome is OperationOutcome.NOT_DONE
            assert (await client.get(key)).outcome is OperationOutcome.DONE

            # The former leader refuses a write, and is still remembered.
            region.leader = former  # Make the client's cached route stale.
            assert (await client.put(key, b"1")).outcome is OperationOutcome.NOT_DONE
            assert client.find_former_leader(key) == former

            # It refuses a read, and is forgotten.
            assert (await client.get(key, former)).outcome is OperationOutcome.NOT_DONE
            assert client.find_former_leader(key) is None
            await client.close()

    run_in_virtual_time(scenario())


@pytest.mark.thorough
def test_stale_reads_are_caught(run_check: Check) -> None:
    state, _ = run_check(FaultType.ISOLATE_PEERS, is_stale=True)
    assert state.analysis.verdict is Verdict.VIOLATED
    assert state.analysis.evidence[-1].function == "read"
    assert state.violated_at == max(operation.ended for operation in state.analysis.evidence)


@pytest.mark.longest
def test_check_traffic_opens_no_incident_but_violation_does() -> None:
    """The workload is so light that the check accounts for much of each store's traffic."""

    async def scenario() -> None:
        async with open_virtual_session(seed=1, cluster=ClusterSpec(target=200)) as session:
            await asyncio.sleep(40)
            await session.consistency.start(CheckRequest())
            with pytest.raises(RefusedError, match="already running"):
                await session.consistency.start(CheckRequest())

            # The check's own traffic opens no incident.
            await asyncio.sleep(40)
            assert session.view().incidents == ()
            assert session.consistency.state is not None
            # Each lane is a client's timeline, in which "-" marks a request that had to wait.
            assert "-" not in "".join(lane for tick in session.consistency.state.ticks for lane in tick.lanes)

            # Stale reads violate consistency, which does.
            assert session.consistency.set_stale_reads(on=True)
            assert await session.wait_until(lambda: bool(session.view().verdicts), 30)
            (verdict,) = session.view().verdicts.values()
            assert (verdict.fault, verdict.component) == (FaultType.INCONSISTENCY, "data")
            assert verdict.severity == "critical"
            assert "Clients" not in verdict.narrative

    run_in_virtual_time(scenario())


@pytest.mark.parametrize(
    ("obstacle", "reason"),
    [
        pytest.param("read-only", "read-only", id="read-only session"),
        pytest.param("/topology/tidb/tidb0:4000/info", "TiDB is registered", id="etcd key of a running TiDB"),
        pytest.param("/tidb/ddl/global_schema_version", "TiDB is registered", id="etcd key of a former TiDB"),
        pytest.param("txn", "ycsb uses transactions", id="transactional workload"),
        pytest.param("unknown load", "may hold transactional data", id="workload type hidden in a file"),
        pytest.param("no label", "chaos-console.allow", id="one store has not opted in"),
    ],
)
def test_check_writes_nothing_without_consent(obstacle: str, reason: str) -> None:
    """Declaring the cluster raw overrides the refusal only when the workload type is unknown."""

    async def scenario() -> None:
        spec = ClusterSpec(mode="txn" if obstacle == "txn" else "raw")
        async with open_virtual_session(seed=1, cluster=spec) as session:
            world = get_world_lab(session).world
            actor = session.resources.actor
            assert actor is not None

            if obstacle == "read-only":
                actor.policy = replace(actor.policy, read_only="it was asked for")
            elif obstacle == "unknown load":
                world.load.container.command = ("run", "tikv", "-P", "/workloads/mine")
            elif obstacle == "no label":
                del world.find_container("tikv2").labels["chaos-console.allow"]
            elif obstacle.startswith("/"):
                world.pd.registered[obstacle.encode()] = b"{}"

            with pytest.raises(RefusedError, match=re.escape(reason)):
                await session.consistency.start(CheckRequest())
            assert len(world.raft.regions) == spec.regions  # Nothing was split.
            assert world.raw.committed == {}
            assert session.consistency.state is None

            declared_raw = await session.consistency.preview(CheckRequest(is_raw=True))
            assert (declared_raw.refusal == "") is (obstacle == "unknown load")

    run_in_virtual_time(scenario())


async def wait_for_leaders(session: Session, count: int) -> None:
    """Wait until exactly `count` stores lead the check's regions."""
    world = get_world_lab(session).world
    async with asyncio.timeout(30):
        while len(set(list_check_leaders(world))) != count:  # noqa: ASYNC110
            await asyncio.sleep(0.1)


@pytest.mark.thorough
@pytest.mark.parametrize("may_lead", [True, False])
def test_fault_is_not_tested_unless_store_regains_leaders(monkeypatch: pytest.MonkeyPatch, may_lead: bool) -> None:
    """A fault on a store that leads none of the checked keys proves nothing. `uncovered` lists such stores."""

    async def decline(*_: object) -> None:
        """PD moves no leader."""

    async def scenario() -> CheckState | None:
        async with open_virtual_session(seed=1, cluster=ClusterSpec(target=200)) as session:
            await asyncio.sleep(5)
            check = session.consistency
            await check.start(CheckRequest())
            if not may_lead:
                monkeypatch.setattr(keys, "spread_leaders", decline)

            # Move the check's leaders from tikv0 to tikv1, and give the check time to move them back.
            world = get_world_lab(session).world
            tikv0_id, tikv1_id, _ = sorted(world.stores)
            for region in world.raft.regions.values():
                if region.leader == tikv0_id and region.start.startswith(b"chaos"):
                    world.raft.transfer_leader(region, tikv1_id)
            await wait_for_leaders(session, count=2)
            await asyncio.sleep(6)
            assert check.state.uncovered == (() if may_lead else ("tikv0",))

            # Pause tikv0 for 3s.
            injection = await session.operations.inject(InjectionRequest("pause", "tikv0"))
            assert not isinstance(injection, Refusal)
            await asyncio.sleep(3)
            await session.operations.revert_all("enough", disarm=False)
            return await check.stop()

    analysis = run_in_virtual_time(scenario()).analysis
    assert analysis.verdict is (Verdict.VALID if may_lead else Verdict.NOT_TESTED)
    assert ("pause on tikv0 affected no operations" in analysis.reason) is not may_lead


def test_failed_scan_is_not_an_empty_set(monkeypatch: pytest.MonkeyPatch) -> None:
    async def fail(*_: object) -> Any:
        return raw_client._RAW_MESSAGES["RawScanAnswer"].FromString(b"\x12\x05\x0a\x03\x1a\x01x")  # kvs.error.abort

    async def scenario() -> OperationOutcome:
        async with open_virtual_session(seed=1) as session:
            return (await WorldRawClient(get_world_lab(session)).scan(b"key", 10)).outcome

    monkeypatch.setattr(WorldRawClient, "_exchange", fail)
    assert run_in_virtual_time(scenario()) is OperationOutcome.NOT_DONE


def test_read_probe_follows_a_split_right_after_its_sample() -> None:
    async def scenario() -> list[OperationOutcome]:
        async with open_virtual_session(seed=1) as session:
            client = WorldRawClient(get_world_lab(session))
            region = await client.find_region(b"key")
            leader = region.leader
            region.epoch["version"] -= 1  # as before a split
            client.set_routes([region])
            outcomes = []
            for delay_s in (0, 0, 0.5):  # the attempts of one round
                await asyncio.sleep(delay_s)
                outcomes.append((await client.touch(b"key", leader)).outcome)
            await client.close()
            return outcomes

    first, _, last = run_in_virtual_time(scenario())
    assert (first, last) == (OperationOutcome.NOT_DONE, OperationOutcome.DONE)
