"""Test the built-in workload in virtual time, on a simulated cluster without go-ycsb.

The workload is the component `load`. It writes RECORDS keys that contain ".user", and then runs a YCSB mix on them.
`is_raw` declares the cluster RawKV-only, which permits those writes. `world.raw.committed` is the cluster's data.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from console.demo.guided_demo import GuidedDemo
from console.demo.script import find_script
from console.demo.stage import PlayOptions
from console.demo.tape import virtual_session
from console.demo.tape.virtual_session import get_world_lab, open_virtual_session, run_in_virtual_time
from console.experiments.runs.harness import RunHarness
from console.experiments.runs.run_load import needs_builtin_load, start_builtin_load
from console.model.clients.builtin_load import RECORDS, LoadRequest, parse_load_request
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.observation import BUILTIN_LOAD, DOCKER, Observation
from console.monitor.state.fold import fold_all
from console.session.live import Session
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World
from tests.experiments.fake_world import build_experiment

from .labs import remove_generator

RATE = 60  # ops/s
RAW_LOAD = LoadRequest(rate=RATE, is_raw=True)
RunScenario = Callable[[Callable[[Session], Awaitable[None]]], None]


@pytest.fixture
def run_scenario(monkeypatch: pytest.MonkeyPatch) -> RunScenario:
    """Return a function that runs a scenario in virtual time, on a cluster without a load generator."""
    monkeypatch.setattr(virtual_session, "World", lambda spec: remove_generator(World(spec)))

    async def open_and_run(scenario: Callable[[Session], Awaitable[None]]) -> None:
        async with open_virtual_session(seed=1, cluster=ClusterSpec()) as session:
            await asyncio.sleep(3)
            await scenario(session)

    return lambda scenario: run_in_virtual_time(open_and_run(scenario))


def list_counts(session: Session) -> list[int]:
    """Return the number of completed operations in each one-second interval."""
    return [interval.count for interval in session.view().cluster.workload.intervals]


async def inject(session: Session, kind: str, target: str, **params: float) -> None:
    result = await session.operations.inject(InjectionRequest(kind, target, params))
    assert not isinstance(result, Refusal), result


async def revert(session: Session) -> None:
    (result,) = await session.operations.revert_all("enough", disarm=False)
    assert result.outcome is Outcome.COMPLETE, result.detail


@pytest.mark.thorough
@pytest.mark.parametrize(("workload", "write_fraction"), [("a", 0.5), ("b", 0.05), ("c", 0.0)])
def test_load_keeps_its_rate_and_mix_and_leaves_no_key(
    run_scenario: RunScenario, workload: str, write_fraction: float
) -> None:
    async def scenario(session: Session) -> None:
        world = get_world_lab(session).world
        message = await session.operations.set_load(on=True, request=LoadRequest(workload, RATE, is_raw=True))
        assert message.startswith(f"load on: YCSB {workload.upper()}")
        assert len(world.raw.committed) == RECORDS

        # Record whether each request for a workload key is a write.
        writes = []
        serve = world.raw.serve

        def count_writes(store: int, request: Any, *more: Any) -> None:
            if b".user" in request.start:
                writes.append(bool(request.changes))
            serve(store, request, *more)

        world.raw.serve = count_writes
        await asyncio.sleep(5.5)

        assert list_counts(session) == pytest.approx([RATE] * 5, abs=2)
        assert sum(writes) / len(writes) == pytest.approx(write_fraction, rel=0.5)
        assert session.view().load_on is True
        assert session.view().cluster.workload.counted_by == "client"

        message = await session.operations.toggle_load()

        assert message == "load off: records deleted"
        assert world.raw.committed == {}
        assert session.view().load_on is None  # False would mean a workload that exists but is stopped.
        assert not await session.resources.actor.db.fetch_rows("SELECT 1 FROM check_keys")  # the pending cleanups

    run_scenario(scenario)


@pytest.mark.thorough
def test_stall_is_not_followed_by_a_catch_up(run_scenario: RunScenario) -> None:
    async def scenario(session: Session) -> None:
        await session.builtin_load.start(RAW_LOAD)
        await asyncio.sleep(10)

        # A paused store stalls the workload.
        await inject(session, "pause", "tikv1")
        await asyncio.sleep(6)
        assert list_counts(session)[-4:] == [0] * 4

        # Afterward, it resumes at its normal rate, and the stall shows as latency.
        await revert(session)
        await asyncio.sleep(10)
        assert max(list_counts(session)) <= 1.25 * RATE
        assert list_counts(session)[-1] == pytest.approx(RATE, abs=2)
        assert max(each.mean_us or 0 for each in session.view().cluster.workload.intervals) > 300_000

    run_scenario(scenario)


@pytest.mark.thorough
def test_workload_pause_is_an_incident_but_start_and_stop_are_not(run_scenario: RunScenario) -> None:
    async def scenario(session: Session) -> None:
        await session.builtin_load.start(RAW_LOAD)
        await asyncio.sleep(10)
        await session.builtin_load.stop()
        await asyncio.sleep(50)
        await session.builtin_load.start(LoadRequest(rate=20))
        await asyncio.sleep(10)

        assert session.view().incidents == ()

        await inject(session, "client-paused", "load")
        assert "revert it first" in await session.operations.toggle_load()

        await asyncio.sleep(8)
        assert [(each.fault, each.component) for each in session.view().verdicts.values()] == [
            ("client-paused", "load")
        ]

        await revert(session)
        await asyncio.sleep(3)
        assert list_counts(session)[-2:] == pytest.approx([20, 20], abs=2)

    run_scenario(scenario)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("kind", "params", "has_hot_key"),
    [("overload", {"threads": 8, "rate": 400}, False), ("hot-keys", {"threads": 1}, True)],
)
def test_second_client_is_excluded_from_workload_metrics(
    run_scenario: RunScenario, kind: str, params: Any, has_hot_key: bool
) -> None:
    """Both faults add a second client. The stores get its requests, but the reported rate stays the same."""

    async def count_requests(world: World) -> Counter[bytes]:
        """Count the requests per key that reach the stores in one second."""
        keys = Counter[bytes]()
        serve = world.raw.serve

        def count(store: int, request: Any, *more: Any) -> None:
            if b".user" in request.start:
                keys[request.start] += 1
            serve(store, request, *more)

        world.raw.serve = count
        await asyncio.sleep(1)
        world.raw.serve = serve
        return keys

    async def scenario(session: Session) -> None:
        world = get_world_lab(session).world
        await session.builtin_load.start(RAW_LOAD)
        await inject(session, kind, "load", **params)
        keys = await count_requests(world)

        assert keys.total() > 3 * RATE
        assert (max(keys.values()) > keys.total() / 2) is has_hot_key
        assert list_counts(session)[-1] == pytest.approx(RATE, abs=2)

        await revert(session)
        assert (await count_requests(world)).total() == pytest.approx(RATE, abs=2)

    run_scenario(scenario)


def register_tidb(world: World) -> None:
    world.pd.registered[b"/tidb/ddl"] = b"{}"


def remove_opt_in_label(world: World) -> None:
    del world.find_container("tikv2").labels["chaos-console.allow"]


@pytest.mark.parametrize(
    ("prepare", "is_raw", "reason"),
    [
        pytest.param(lambda _: None, False, "`:load raw`", id="not declared RawKV-only"),
        pytest.param(register_tidb, True, "TiDB is registered", id="raw writes would corrupt TiDB data"),
        pytest.param(remove_opt_in_label, True, "chaos-console.allow", id="one store has not opted in"),
    ],
)
def test_load_writes_nothing_without_consent(
    run_scenario: RunScenario, prepare: Callable[[World], None], is_raw: bool, reason: str
) -> None:
    async def scenario(session: Session) -> None:
        world = get_world_lab(session).world
        prepare(world)

        message = await session.operations.set_load(on=True, request=LoadRequest(is_raw=is_raw))

        assert reason in message
        assert world.raw.committed == {}
        assert session.builtin_load.state is None

    run_scenario(scenario)


@pytest.mark.thorough
def test_experiment_on_idle_cluster_starts_workload_or_shows_fix(run_scenario: RunScenario) -> None:
    async def scenario(session: Session) -> None:
        assert await needs_builtin_load(RunHarness(session, Path("/nowhere")), build_experiment())

        refusal = await start_builtin_load(session, print)
        assert "--raw" in refusal.reason

        session.resources.settings.safety.raw = True
        assert await start_builtin_load(session, print) is None  # no refusal
        assert not await needs_builtin_load(RunHarness(session, Path("/nowhere")), build_experiment())

    run_scenario(scenario)


def test_workload_is_refused_if_project_has_load_generator() -> None:
    async def scenario() -> None:
        async with open_virtual_session(seed=1) as session:  # Without `run_scenario`, the cluster runs go-ycsb.
            assert "has its own load generator, ycsb" in await session.operations.set_load(on=True, request=RAW_LOAD)
            assert session.builtin_load.state is None

    run_in_virtual_time(scenario())


@pytest.mark.parametrize(
    ("tick", "counts"),
    [({"seconds": 1, "count": 7}, [7]), ({"seconds": 0}, []), ({"seconds": 1, "count": -1}, []), ("no tick", [])],
    ids=["valid tick", "zero length", "negative count", "wrong type"],
)
def test_workload_state_survives_container_list_update(tick: Any, counts: list[int]) -> None:
    """The workload is not a container, so an empty list must not remove it. A valid tick becomes an interval."""
    cluster = fold_all(
        [
            Observation(1.0, BUILTIN_LOAD, "state", {"run": "1-load", "phase": "running"}),
            Observation(2.0, BUILTIN_LOAD, "state", {"run": "1-load", "phase": "running", "tick": tick}),
            Observation(2.5, DOCKER, "containers", []),
        ]
    )
    assert [interval.count for interval in cluster.workload.intervals] == counts
    assert cluster.instances["load"].state == "running"


def test_load_request_is_parsed() -> None:
    assert parse_load_request("500 raw B") == LoadRequest("b", 500, is_raw=True)


@pytest.mark.parametrize("text", ["d", "0", "10001", "-5", "²"])
def test_invalid_load_request_is_rejected(text: str) -> None:
    """The workloads are a, b and c, and the rate is 1 to 10,000 in ASCII digits."""
    with pytest.raises(ValueError, match="rate"):
        parse_load_request(text)


@pytest.mark.longest
def test_demo_suggests_raw_setting_in_config_file(run_scenario: RunScenario) -> None:
    """`demo` has no --raw option, so its refusals must not suggest one."""

    async def scenario(session: Session) -> None:
        lines = list[str]()
        options = PlayOptions(lambda _, line: lines.append(line), auto=True)
        await GuidedDemo(session, find_script("store-kill"), options).run()

        refusals = [line for line in lines if "RawKV-only" in line]
        assert len(refusals) == 2  # the workload and the consistency check
        assert all(line.endswith("RawKV-only, set `raw = true` under [safety] in the config file") for line in refusals)

    run_scenario(scenario)
