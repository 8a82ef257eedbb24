"""Every abort and criterion metric is triggered by a simulated fault, and not by a healthy cluster.

A session's `actor.live` holds its active faults. A `PlantedBug` is a deliberate defect in the simulated cluster.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import patch

import pytest

from console.demo.tape.virtual_session import get_world_lab, open_virtual_session, run_in_virtual_time
from console.experiments.criteria import parse_criterion
from console.experiments.criterion_metrics import CRITERION_METRICS
from console.experiments.parser import ExperimentDocument
from console.experiments.runs.experiment import run_experiment
from console.experiments.runs.harness import RunHarness
from console.experiments.validation import check_experiment
from console.model.experiment import Experiment
from console.model.fault import InjectionRequest
from console.model.injections.abort_conditions import UNITS_BY_METRIC, parse_condition
from console.model.observation import Observation
from console.monitor.observe.supervised_source import run_concurrently
from console.session.live import Session
from console.settings import ApplicationSettings
from console.sim.evaluate.simulated_observer import SimObserver
from console.sim.evaluate.staged_faults import ACT_BY_NAME
from console.sim.physics.kernel.kernel import ClusterSpec, PlantedBug
from console.workloads.app.verify_command import VerifyAttempt, VerifyCommand

from .stored_runs import load_experiment

WARMUP_S = 15


class Scenario(NamedTuple):
    """A fault on a simulated cluster. The default fault is harmless, so the cluster stays healthy."""

    kind: str = "scheduling-stopped"
    target: str = "pd-leader"
    duration_s: float = 30
    params: Mapping[str, float] = {}
    cluster: ClusterSpec = ClusterSpec()
    app: ApplicationSettings | None = None
    side_effect: Callable[[Session], Awaitable[None]] | None = None  # starts after the injection


async def lose_monitoring(session: Session) -> None:
    with patch.object(SimObserver, "emit"):
        while session.resources.actor.live:
            session.feed(Observation(session.now(), "console", "tick", {"lag_ms": 0}))
            await asyncio.sleep(1)


async def log_password(session: Session) -> None:
    session.feed(Observation(session.now(), "ycsb", "line", "[2026/01/01] retry with password=hunter2222"))


async def damage_app_data(_: Session) -> None:
    """Make the verify command fail. `open_scenario` has replaced it with a mock."""
    VerifyCommand.run.return_value = VerifyAttempt("exit code 1")


async def crash_store(session: Session) -> None:
    world = get_world_lab(session).advance_world()
    world.crash(world.find_container("tikv2"))


async def lose_quorum(session: Session) -> None:
    world = get_world_lab(session).advance_world()
    for name in ("tikv1", "tikv2"):
        world.crash(world.find_container(name))


async def lose_quorum_after_peak(session: Session) -> None:
    await asyncio.sleep(20)
    await lose_quorum(session)


async def delay_stores(session: Session) -> None:
    world = get_world_lab(session).advance_world()
    for name in ("tikv0", "tikv1", "tikv2"):
        ACT_BY_NAME["latency"](world, [world.find_container(name)], 1.0)


APP = ApplicationSettings("sim:healthy", verify="audit")
SCENARIOS = {
    "healthy": Scenario(),
    "healthy-app": Scenario(app=APP),
    "healthy-ramp": Scenario("overload", "load", duration_s=15),
    "store-kill": Scenario("kill", "tikv1"),
    "store-pause": Scenario("pause", "tikv1"),
    "store-partition": Scenario("partition", "tikv1"),
    # PD marks tikv1 as Down after 40s, and moves its replicas to the remaining stores.
    "store-repair": Scenario("stop", "tikv1", duration_s=120, params={"down_time": 40}, cluster=ClusterSpec(stores=4)),
    "store-crash": Scenario(side_effect=crash_store),
    "spare-store": Scenario("kill", "tikv1", cluster=ClusterSpec(stores=4)),
    "pd-kill": Scenario("kill", cluster=ClusterSpec(bug=PlantedBug.TIMESTAMP_FALLBACK)),
    "quorum-loss": Scenario(duration_s=60, side_effect=lose_quorum),
    "latency": Scenario("latency", "tikv1"),
    "cpu-limit": Scenario("cpu", "tikv1"),
    "monitoring-loss": Scenario(side_effect=lose_monitoring),
    "logged-password": Scenario(side_effect=log_password),
    "stuck-app": Scenario("pause", app=ApplicationSettings("sim:stuck")),
    "damaged-app": Scenario(app=APP, side_effect=damage_app_data),
    "slow-ramp": Scenario("overload", "load", duration_s=15, side_effect=delay_stores),
    "failing-ramp": Scenario("overload", "load", duration_s=58, side_effect=lose_quorum_after_peak),
    "double-swap": Scenario("kill", "tikv1", cluster=ClusterSpec(bug=PlantedBug.DOUBLE_SWAP)),  # CAS applied twice
    "lost-row": Scenario("kill", "tikv1", cluster=ClusterSpec(bug=PlantedBug.LOST_ROW)),  # A follower loses a key.
    "stale-follower": Scenario("kill", "tikv1", cluster=ClusterSpec(bug=PlantedBug.STALE_FOLLOWER)),
    "leaders-stay-away": Scenario("kill", "tikv1", cluster=ClusterSpec(bug=PlantedBug.LEADERS_STAY_AWAY, regions=36)),
}

# Each abort condition, with a scenario that trips it.
ABORT_CASES = [
    ("leaderless > 0", "store-kill"),
    ("leaderless > 0", "store-pause"),
    ("leaderless > 0", "store-partition"),
    ("leaderless > 0 for 30s", "quorum-loss"),
    ("errors > 5%", "quorum-loss"),
    ("throughput < 30% for 5s", "store-kill"),
    ("throughput < 100/s", "store-kill"),
    ("latency > 20ms", "latency"),
    ("latency > 0.2s", "store-kill"),
    ("stores < 3", "store-kill"),
    ("members < 3", "pd-kill"),
    ("affected > 0", "store-kill"),
    ("rebalance > 40%", "store-repair"),  # spread of replica counts across stores
    ("moving > 1s", "store-kill"),  # time that PD spends rebalancing
    ("cpu > 30%", "cpu-limit"),
    ("stale > 15s", "monitoring-loss"),  # age of the monitoring data
]


class CriterionCase(NamedTuple):
    criterion: str
    fails_in: str
    passes_in: str = "healthy"  # another scenario if the metric needs a fault, an app or load steps


CRITERION_CASES = [
    CriterionCase("detection < 1s", "latency", passes_in="store-kill"),
    CriterionCase("recovery < 5s", "store-kill"),
    CriterionCase("outage < 5s", "store-kill"),
    CriterionCase("app_lag <= 10s", "stuck-app", passes_in="healthy-app"),  # app downtime on an available cluster
    CriterionCase("verify_failures = 0", "damaged-app", passes_in="healthy-app"),
    CriterionCase("throughput >= 50%", "latency"),
    CriterionCase("throughput_min >= 50%", "store-kill"),
    CriterionCase("throughput_after >= 50%", "quorum-loss"),
    CriterionCase("errors < 5%", "quorum-loss"),
    CriterionCase("latency < 200ms", "store-kill"),
    CriterionCase("latency_late < 10ms", "latency"),  # `_late` metrics cover the second half of the fault.
    CriterionCase("steps_latency < 20ms", "slow-ramp", passes_in="healthy-ramp"),
    CriterionCase("steps_errors = 0%", "failing-ramp", passes_in="healthy-ramp"),
    CriterionCase("steps_reached >= 60%", "failing-ramp", passes_in="healthy-ramp"),
    CriterionCase("coverage >= 100%", "store-kill"),  # regions that have a leader
    CriterionCase("coverage >= 90%", "store-partition"),
    CriterionCase("coverage_late >= 90%", "quorum-loss"),
    CriterionCase("coverage_late >= 100%", "quorum-loss", passes_in="store-kill"),
    CriterionCase("rebalance < 10%", "store-repair"),
    CriterionCase("moving < 1s", "store-kill"),
    CriterionCase("cpu < 30%", "cpu-limit"),
    CriterionCase("stores >= 3", "store-kill"),
    CriterionCase("spare_stores >= 1", "store-kill", passes_in="spare-store"),
    CriterionCase("short_regions = 0", "store-crash"),  # under-replicated at the end; nothing restarts tikv2
    CriterionCase("lost_replicas = 0", "store-kill", passes_in="store-repair"),  # still on a down store
    CriterionCase("logged_secrets = 0", "logged-password"),
    CriterionCase("members >= 3", "pd-kill"),
    CriterionCase("level = GREEN", "store-kill"),
    CriterionCase("incidents = 0", "store-kill"),
    CriterionCase("affected = 0", "store-crash"),  # tikv2 is not the fault's target.
    CriterionCase("violations = 0", "double-swap"),
    CriterionCase("write_gap < 5s", "store-kill"),
    CriterionCase("unequal_replicas = 0", "lost-row"),
    CriterionCase("unsettled = 0", "leaders-stay-away"),  # convergence problems at the end
    CriterionCase("falling_timestamps = 0", "pd-kill"),
    CriterionCase("stale_follower_reads = 0", "stale-follower"),
]
CRITERION_SCENARIOS = sorted({name for case in CRITERION_CASES for name in (case.fails_in, case.passes_in)})


@contextlib.asynccontextmanager
async def open_scenario(scenario: Scenario) -> AsyncIterator[Session]:
    async def apply_side_effect() -> None:
        while not session.resources.actor.live:  # noqa: ASYNC110 - virtual time
            await asyncio.sleep(1)
        await asyncio.sleep(2)
        if scenario.side_effect is not None:
            await scenario.side_effect(session)

    with patch.object(VerifyCommand, "run", return_value=VerifyAttempt()):  # A process cannot run in virtual time.
        async with open_virtual_session(seed=1, cluster=scenario.cluster, application=scenario.app) as session:
            session.resources.db = session.resources.actor.db
            await asyncio.sleep(WARMUP_S)
            async with run_concurrently("side effect", apply_side_effect()):
                yield session


async def list_tripped(scenario: Scenario, *conditions: str) -> list[str]:
    request = InjectionRequest(
        scenario.kind, scenario.target, scenario.params, scenario.duration_s, abort_if=conditions
    )
    async with open_scenario(scenario) as session:
        injections = await session.operations.inject(request)
        assert isinstance(injections, tuple), injections
        while session.resources.actor.live:  # A virtual session has no supervisor that runs due reverts.
            await asyncio.sleep(0.5)
            await session.resources.actor.revert_loop.poll()
            await asyncio.gather(*session.operations.collect_due_reverts())
        return [str(tripped.condition) for tripped in session.operations.tripped.values()]


def build_method(scenario: Scenario) -> list[dict[str, Any]]:
    if scenario.kind == "overload":
        peak, revert, step, *_ = load_experiment("load-ramp").raw["method"]
        return [peak, revert, {**step, "pauses": {"after": scenario.duration_s}}]
    (action,) = load_experiment("domain-n-1").raw["method"]
    arguments = {
        "kind": scenario.kind,
        "target": scenario.target,
        "duration": scenario.duration_s,
        "params": scenario.params,
    }
    return [{**action, "provider": {**action["provider"], "arguments": arguments}}]


async def evaluate_criteria(scenario: Scenario, criteria: list[str], home: Path) -> dict[str, bool | None]:
    template = load_experiment("domain-n-1").raw
    extension = {
        **template["extensions"][0],
        "success_criteria": criteria,
        "duration": scenario.duration_s,
        "recovery_s": 30,
    }
    document = {**template, "method": build_method(scenario), "extensions": [extension]}
    experiment = check_experiment(ExperimentDocument("metrics.yaml", document))
    assert isinstance(experiment, Experiment), experiment
    async with open_scenario(scenario) as session:
        run = await run_experiment(RunHarness(session, home), experiment, lambda *_: None)
    passed = {parse_criterion(verdict.criterion): verdict.passed for verdict in run.verdicts}
    return {text: passed[parse_criterion(text)] for text in criteria}


def test_every_abort_metric_and_unit_has_a_case() -> None:
    conditions = [parse_condition(text) for text, _ in ABORT_CASES]
    supported = {(metric, unit) for metric, units in UNITS_BY_METRIC.items() for unit in units}
    assert {(condition.metric, condition.unit) for condition in conditions} == supported


def test_every_criterion_metric_has_a_case() -> None:
    assert {parse_criterion(case.criterion).metric for case in CRITERION_CASES} == set(CRITERION_METRICS)


@pytest.mark.thorough
@pytest.mark.parametrize(("condition", "name"), ABORT_CASES)
def test_fault_trips_abort_condition(condition: str, name: str) -> None:
    assert run_in_virtual_time(list_tripped(SCENARIOS[name], condition)) == [condition]


@pytest.mark.thorough
def test_healthy_cluster_trips_no_abort_condition() -> None:
    conditions = [condition for condition, _ in ABORT_CASES]
    assert run_in_virtual_time(list_tripped(SCENARIOS["healthy"], *conditions)) == []


@pytest.mark.longest
@pytest.mark.parametrize("name", CRITERION_SCENARIOS)
def test_criterion_verdicts(name: str, tmp_path: Path) -> None:
    cases = [case for case in CRITERION_CASES if name in (case.fails_in, case.passes_in)]
    expected = {case.criterion: name == case.passes_in for case in cases}

    verdicts = run_in_virtual_time(evaluate_criteria(SCENARIOS[name], list(expected), tmp_path))

    assert verdicts == expected
