"""Test in virtual time that each oracle finds its planted bug and reports no false positives.

An oracle checks one cluster invariant alongside the linearizability check: equal replicas, recovery after the fault
(SETTLED), increasing timestamps, or fresh follower reads. A planted bug is a deliberate defect in the simulator.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest

from console.demo.tape.virtual_session import SETTLE_S, LoopClock, run_in_virtual_time
from console.model.consistency import CheckPhase, CheckState, Verdict
from console.model.oracles import Oracle
from console.model.platform import PlatformError
from console.model.vocabulary import FaultType
from console.session.simulation.world_clients import WorldRecorder
from console.session.simulation.world_lab import WorldLab
from console.settings import Settings
from console.sim.physics.kernel.kernel import ClusterSpec, PlantedBug
from console.sim.physics.world import World
from console.sim.server import SimServer
from console.storage import Database
from console.tikv.grpc_channel import Endpoint
from console.tikv.timestamp_client import TimestampClient
from console.util.structs import replace
from console.workloads.consistency.config import CONCLUDE_LINE, build_config
from tests.support.marks import parametrize_first_quick

from .staged_faults import FAULT_S, SIMULATED_FAULTS, TARGETS_BY_ACT, count_zones, keep_advancing, stage_fault

Check = Callable[..., CheckState]


@pytest.fixture
def run_check(tmp_path: Path) -> Check:
    """Return a function that runs one fault, on tikv1 by default, under a slow check with all oracles.

    With `concludes=False`, the check stops without being asked for oracle results, as when its console dies.
    """

    async def scenario(fault: str, target: str, spec: ClusterSpec, *, reverts: bool, concludes: bool) -> CheckState:
        world = World(spec)
        world.advance(SETTLE_S)
        lab = WorldLab(world, LoopClock(spec.epoch + SETTLE_S))
        db = Database.open_in_memory(tmp_path)
        ticking = asyncio.create_task(keep_advancing(lab))
        config = build_config(lab, db.path, Settings(), "run", spec.stores)
        recorder = WorldRecorder(lab, db, replace(config, oracles=tuple(Oracle), settle_s=90, check_rate=10))
        states = recorder.follow_states()
        while (await anext(states)).analysis.checked < 20:
            continue

        names = (world.pd.elections.leader,) if target == "pd-leader" else TARGETS_BY_ACT.get(fault, ("tikv1",))
        revert = await stage_fault(lab, fault, names)
        await asyncio.sleep(FAULT_S)
        if reverts:
            await revert()
        await asyncio.sleep(2)

        if concludes:
            recorder.send_line(CONCLUDE_LINE)
        recorder.stop()
        final_state = [state async for state in states][-1]
        ticking.cancel()
        await db.close()

        assert final_state.phase == CheckPhase.ENDED
        assert final_state.error == ""
        assert world.raw.committed == {}  # The check has removed its keys.
        return final_state

    def run(
        fault: str, target: str = "", *, reverts: bool = True, concludes: bool = True, **spec: object
    ) -> CheckState:
        return run_in_virtual_time(scenario(fault, target, ClusterSpec(**spec), reverts=reverts, concludes=concludes))

    return run


@pytest.mark.thorough
@parametrize_first_quick(
    "fault", sorted(SIMULATED_FAULTS), longest=SIMULATED_FAULTS - {"kill", "pause", "partition", "isolate-peers"}
)
def test_faults_cause_no_false_positives(run_check: Check, fault: str) -> None:
    results = run_check(fault, zones=count_zones(fault)).oracles
    assert {result.oracle: result.violations for result in results} == dict.fromkeys(Oracle, 0), results


@pytest.mark.thorough
def test_timestamps_are_followed_across_a_change_of_the_leader(run_check: Check) -> None:
    results = {result.oracle: result for result in run_check(FaultType.KILL, "pd-leader").oracles}
    result = results[Oracle.TIMESTAMPS]
    assert result.violations == 0
    assert " and pd" in result.message  # The message names two PD members.


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("bug", "target", "oracle", "message"),
    [
        (PlantedBug.LOST_ROW, "tikv1", Oracle.REPLICAS, "hold 50 keys with the checksum"),
        (PlantedBug.STALE_FOLLOWER, "tikv1", Oracle.FOLLOWER_READS, "had acknowledged its write"),
        (PlantedBug.TIMESTAMP_FALLBACK, "pd-leader", Oracle.TIMESTAMPS, "had issued"),
        (PlantedBug.LEADERS_STAY_AWAY, "tikv1", Oracle.SETTLED, "after 90s, tikv1 leads"),
    ],
)
def test_a_planted_bug_is_found_by_its_oracle_alone(
    run_check: Check, bug: PlantedBug, target: str, oracle: Oracle, message: str
) -> None:
    regions = 36 if oracle is Oracle.SETTLED else 6  # SETTLED tolerates leader counts that differ by up to 10.
    state = run_check(FaultType.KILL, target, bug=bug, regions=regions)
    (violated,) = (result for result in state.oracles if result.violations != 0)
    assert violated.oracle == oracle
    assert violated.violations  # None would mean untested.
    assert message in violated.message
    assert state.analysis.verdict is Verdict.VALID  # The linearizability check alone misses the bug.


@pytest.mark.thorough
def test_absent_store_leaves_the_cluster_unsettled_and_its_replicas_untested(run_check: Check) -> None:
    results = {result.oracle: result for result in run_check(FaultType.KILL, reverts=False).oracles}
    assert "regions with a lagging replica" in results[Oracle.SETTLED].message
    assert results[Oracle.REPLICAS].violations is None


@pytest.mark.thorough
def test_orphaned_check_removes_keys_and_skips_oracles(run_check: Check) -> None:
    assert run_check("nothing", concludes=False).oracles == ()


async def test_only_pd_leader_serves_timestamps() -> None:
    with SimServer(seed=3, warmup=30.0) as server:
        pd = server.call(lambda world: world.pd)
        members = pd.members
        leader = pd.elections.leader
        follower = min(members.keys() - {leader})

        async def find_endpoint(member: str) -> Endpoint:
            return Endpoint(member, "127.0.0.1", members[member].container.ports[2379], ())

        client = TimestampClient(find_endpoint)
        cluster_id = pd.id
        try:
            first = await client.fetch_timestamp(leader, cluster_id)
            second = await client.fetch_timestamp(leader, cluster_id)
            assert first < second

            with pytest.raises(PlatformError, match="not leader"):
                await client.fetch_timestamp(follower, cluster_id)
        finally:
            client.close()
