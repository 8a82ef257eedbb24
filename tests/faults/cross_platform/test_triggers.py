"""Test the disk-hang, long-absence and scale-out faults: diagnosis, revert and experiment verdicts.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session. `shell` runs `chaos-console` commands.
"""

import json
import tomllib
from collections.abc import Callable
from pathlib import Path

import pytest

from console.demo.tape.virtual_session import get_world_lab, open_virtual_session, run_in_virtual_time
from console.experiments.runs.experiment import run_experiment
from console.experiments.runs.harness import RunHarness
from console.faults.cross_platform.scale_out import _format_config
from console.faults.kind import RevertUnderWayError
from console.faults.revert.revert_procedure import revert_one
from console.model.cluster import Cluster
from console.model.crash import Crash, CrashLog
from console.model.experiment import Status
from console.model.fault import Injection, InjectionRequest, InjectionState, Outcome, Refusal, Target
from console.model.fault_types import FAULTS
from console.monitor.detect.crashes import ExpectedExit, list_crashes, list_expected_exits
from console.platforms.docker.faults.scale_out import remove_helper
from console.session.live import Session
from console.sim.physics.panics import DAMAGED_LOG_ERROR, SYNC_ERROR
from console.sim.physics.pd.stores import StoreMeta, StoreState
from console.sim.physics.store.snapshots import LIMIT_SETTING
from console.sim.physics.world import World
from console.tikv.crash_log import find_crash_log
from console.util.structs import replace
from tests.experiments.stored_runs import load_experiment
from tests.faults.environment import SimEnv
from tests.faults.fixtures import Injector
from tests.faults.journal_file import map_states
from tests.faults.revert.crash_cases import crash_console, snapshot_cluster, wait_until_restored, wait_until_reverted
from tests.faults.shell import Shell

DEFAULT_LOG_LIMIT = "196608"  # the simulated stores' default Raft log limit, in entries
CRASHES = Path(__file__).parents[2] / "records" / "crashes"


def read_crash_log(name: str) -> CrashLog:
    crash_log = find_crash_log((CRASHES / name).read_text().splitlines())
    assert crash_log is not None
    return crash_log


async def wait_for(session: Session, seconds: float) -> None:
    until = session.now() + seconds
    await session.wait_until(lambda: session.now() > until, seconds + 1)


async def wait_in_world(lab_env: SimEnv, condition: Callable[[World], bool]) -> None:
    async def is_met() -> bool:
        return lab_env.server.call(condition)

    await lab_env.wait_until(is_met, "a state of the simulated world", seconds=60)


def list_diagnoses(session: Session) -> list[tuple[str, str]]:
    return [(diagnosed.diagnosis.fault, diagnosed.diagnosis.component) for diagnosed in session.diagnosed]


# -- a hung disk -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("component", "t", "log", "is_unexpected"),
    [
        ("tikv1", 72, "disk-hang.log", False),
        ("tikv1", 72, "snapshot-panic.log", True),
        ("tikv2", 72, "disk-hang.log", True),
        ("tikv1", 200, "disk-hang.log", True),
    ],
    ids=["own crash", "other message", "other store", "after the fault"],
)
def test_disk_hang_expects_only_its_own_crash(component: str, t: float, log: str, is_unexpected: bool) -> None:
    """TiKV exits on purpose when its disk hangs ("fail-fast" in disk-hang.log). Any other crash is unexpected."""
    crash = Crash(component, t, read_crash_log(log))
    # The fault is active on tikv1 from 10s to 100s.
    hang = ExpectedExit("tikv1", since=10, until=100, expected_crashes=FAULTS["disk-hang"].expected_crashes)
    found = list_crashes(Cluster(crashes=(crash,)), incidents=(), since=0, expected_exits=[hang], allows_kills=False)
    assert found == ((crash,) if is_unexpected else ())


@pytest.mark.parametrize(
    ("message", "is_unexpected"),
    [(SYNC_ERROR, False), (DAMAGED_LOG_ERROR, True)],
    ids=["failed sync", "damaged Raft log"],
)
def test_disk_error_expects_only_sync_crash(message: str, is_unexpected: bool) -> None:
    crash = Crash("tikv1", t=20, log=CrashLog(message))
    injection = Injection("x", "lab", "disk-error", (Target("tikv1", "c", "n", "s"),))
    found = list_crashes(
        Cluster(crashes=(crash,)),
        incidents=(),
        since=0,
        expected_exits=list_expected_exits(injection, since=10),
        allows_kills=False,
    )
    assert bool(found) is is_unexpected


@pytest.mark.thorough
@pytest.mark.parametrize("target", ["tikv1", "pd-leader", "pd-follower"])
def test_disk_hang_is_diagnosed(target: str) -> None:
    async def scenario() -> None:
        async with open_virtual_session(seed=1) as session:
            await wait_for(session, seconds=12)
            injections = await session.operations.inject(InjectionRequest("disk-hang", target))
            assert not isinstance(injections, Refusal), injections

            await wait_for(session, seconds=18)
            assert list_diagnoses(session) == [("disk-hang", injections[0].component)]

    run_in_virtual_time(scenario())


@pytest.mark.thorough
async def test_revert_restarts_store_that_exited(lab_env: SimEnv, injector: Injector) -> None:
    injection = await injector.inject_or_fail("disk-hang", "tikv1")
    await wait_in_world(lab_env, lambda world: not world.find_container("tikv1").alive)
    assert (await lab_env.inspect("tikv1"))["State"]["ExitCode"] == 1  # TiKV's fail-fast exit
    (result,) = await injector.actor.revert_injections([injection.id])
    assert result.outcome is Outcome.COMPLETE, result.detail
    assert await lab_env.probe_port("tikv1") == 200


# -- a long absence --------------------------------------------------------------------------------------------------


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("kind", "entries", "needs_snapshots", "reported"),
    [
        ("long-absence", 20, True, "have sent 12 snapshots so far, and tikv1 has applied 12"),
        ("isolate-peers", 20, True, "have sent 12 snapshots so far, and tikv1 has applied 12"),
        ("long-absence", 100_000, False, "no snapshot was sent"),
    ],
)
def test_the_revert_says_whether_snapshots_were_sent(
    kind: str, entries: int, needs_snapshots: bool, reported: str
) -> None:
    """If tikv1 falls more than `entries` behind, each of the 12 simulated regions must send it a snapshot."""

    async def scenario() -> None:
        async with open_virtual_session(seed=1) as session:
            await wait_for(session, seconds=6)
            first_store, _, last_store = get_world_lab(session).world.stores.values()
            first_store.config[LIMIT_SETTING] = "150000"

            # The injection sets the Raft log limit on the other stores.
            injections = await session.operations.inject(InjectionRequest(kind, "tikv1", {"log_limit": entries}))
            assert not isinstance(injections, Refusal), injections
            assert first_store.config[LIMIT_SETTING] == str(entries)
            assert last_store.config[LIMIT_SETTING] == str(entries)
            await wait_for(session, seconds=22)

            # The revert restores each store's own limit.
            (revert,) = await session.operations.revert_injections([injections[0].id], "the test")
            assert revert.outcome is Outcome.COMPLETE
            assert reported in revert.detail
            assert first_store.config[LIMIT_SETTING] == "150000"
            assert last_store.config[LIMIT_SETTING] == DEFAULT_LOG_LIMIT

            await wait_for(session, seconds=6)
            is_diagnosed = ("long-absence", "tikv1") in list_diagnoses(session)
            assert is_diagnosed == needs_snapshots

    run_in_virtual_time(scenario())


# -- a store that joins and leaves -----------------------------------------------------------------------------------


def list_states(world: World) -> list[StoreState]:
    return [meta.state for meta in world.pd.stores.metas.values()]


def set_repair(lab_env: SimEnv, *, is_on: bool) -> None:
    values = {"schedule.enable-replace-offline-replica": json.dumps(is_on)}
    lab_env.server.call(lambda world: world.pd.config.update_values(values))


@pytest.mark.thorough
async def test_a_store_that_holds_replicas_is_never_stopped(lab_env: SimEnv, injector: Injector) -> None:
    injection = await injector.inject_or_fail("scale-out", "tikv1")
    # The added store has the highest ID.
    await wait_in_world(lab_env, lambda world: world.pd.count_regions(max(world.stores)) > 0)

    # With replica repair off, PD cannot drain the store, so the revert leaves it running.
    set_repair(lab_env, is_on=False)
    lab = injector.actor.lab
    pace = replace(lab_env.pace, undo_s=2, verify_s=0.1)
    result = await revert_one(lab, injector.actor.journal, injection, "the test", pace=pace)
    assert result.outcome == Outcome.PARTIAL, result.detail
    assert "still holds" in result.detail, result.detail
    assert map_states(injector.database) == {injection.id: InjectionState.REVERTING}

    (added_container,) = await lab.engine.list_containers({"chaos-console.store-address": None})
    with pytest.raises(RevertUnderWayError, match="still holds"):  # The orphan sweep also leaves it running.
        await remove_helper(lab, added_container)
    assert (await lab_env.inspect_named(added_container["Id"]))["State"]["Running"]

    # With repair on, the store is drained and removed.
    set_repair(lab_env, is_on=True)
    (result,) = await injector.actor.revert_injections([injection.id])
    assert result.outcome is Outcome.COMPLETE, result.detail
    assert lab_env.server.call(list_states) == [StoreState.UP] * 3
    assert lab_env.server.call(lambda world: {len(region.peers) for region in world.raft.regions.values()}) == {3}
    assert await lab_env.list_helpers() == []


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("has_strict_labels", "started_later_s"), [(False, 0), (True, 3600)], ids=["by label", "by start time"]
)
async def test_revert_keeps_new_store_at_reused_address(
    lab_env: SimEnv, injector: Injector, has_strict_labels: bool, started_later_s: int
) -> None:
    """Someone replaces the added store with store 9001, which the revert must not mistake for its own."""

    def replace_store(world: World) -> None:
        added = world.pd.stores.metas[max(world.stores)]
        added.state = StoreState.TOMBSTONE
        successor = StoreMeta(9001, added.address, added.status_address)
        successor.start_wall = added.start_wall + started_later_s
        world.pd.stores.metas = {9001: successor, **world.pd.stores.metas}

    set_strict_labels(lab_env, is_on=has_strict_labels)
    injection = await injector.inject_or_fail("scale-out", "tikv1")
    lab_env.server.call(replace_store)

    (added_container,) = await injector.actor.lab.engine.list_containers({"chaos-console.store-address": None})
    await remove_helper(injector.actor.lab, added_container)  # as the orphan sweep would
    (result,) = await injector.actor.revert_injections([injection.id])

    assert result.outcome is Outcome.COMPLETE, result.detail
    assert "store 9001 at the same address was kept" in result.verified[-1]
    assert lab_env.server.call(list_states) == [StoreState.UP] * 4  # the original 3 and store 9001


def set_strict_labels(lab_env: SimEnv, *, is_on: bool) -> None:
    """With strict labels, the console cannot label the store that it adds, and identifies it by its start time."""
    values = {"replication.strictly-match-label": json.dumps(is_on)}
    lab_env.server.call(lambda world: world.pd.config.update_values(values))


@pytest.mark.thorough
async def test_unlabeled_added_store_is_found_and_removed(lab_env: SimEnv, injector: Injector) -> None:
    set_strict_labels(lab_env, is_on=True)
    injection = await injector.inject_or_fail("scale-out", "tikv1")
    # The added store, tikv3, has only the location label that it copied from the target.
    assert lab_env.server.call(lambda world: world.pd.stores.metas[max(world.stores)].labels) == {"host": "tikv1"}
    assert (await injector.actor.lab.find_added_store("tikv3:20160")).service == "tikv3"

    (result,) = await injector.actor.revert_injections([injection.id])
    assert result.outcome == Outcome.COMPLETE, result.detail
    assert lab_env.server.call(list_states) == [StoreState.UP] * 3, result.detail


def test_added_store_inherits_security_config() -> None:
    security = {"ca-path": "ca.pem", "cert-allowed-cn": ["tidb"], "redact-info-log": "marker"}
    assert tomllib.loads(_format_config({"security": security}, {}))["security"] == security


async def test_scale_out_is_refused_if_tombstone_exists(lab_env: SimEnv, injector: Injector) -> None:
    """PD can only remove all tombstones at once, so the revert would also remove someone else's."""
    tombstone = StoreMeta(99, "old:20160", "old:20180", state=StoreState.TOMBSTONE)
    lab_env.server.call(lambda world: world.pd.stores.metas.update({99: tombstone}))
    refusal = await injector.inject("scale-out", "tikv1")
    assert isinstance(refusal, Refusal)
    assert "one exists for store 99" in refusal.reason


# -- all three -------------------------------------------------------------------------------------------------------


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ["disk-hang", "long-absence", "scale-out"])
async def test_sigkill_of_the_console_leaves_no_fault(lab_env: SimEnv, shell: Shell, kind: str) -> None:
    before = await snapshot_cluster(lab_env, kind)
    await crash_console(lab_env, shell, (kind, "store", "verified"), watched=True)
    await wait_until_reverted(lab_env, shell)
    await wait_until_restored(lab_env, kind, before)
    nodes = lab_env.server.call(lambda world: list(world.stores.values()))

    assert not any(node.disk.hung for node in nodes)
    assert {node.config.get(LIMIT_SETTING, DEFAULT_LOG_LIMIT) for node in nodes} == {DEFAULT_LOG_LIMIT}
    assert lab_env.server.call(list_states) == [StoreState.UP] * 3


@pytest.mark.thorough
def test_expected_disk_hang_crash_does_not_fail_experiment(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with open_virtual_session(seed=1) as session:
            assert session.resources.actor is not None
            experiment = load_experiment("infra-disk-hang")
            run = await run_experiment(RunHarness(session, tmp_path), experiment, lambda *_: None)

            (crash,) = session.view().cluster.crashes
            assert crash.log.message.startswith("fail-fast")
        assert run.status == Status.CONFIRMED, run.why
        assert run.crashes == (), run.why  # A run lists only unexpected crashes.

    run_in_virtual_time(scenario())
