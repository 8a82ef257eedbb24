"""Tests each failure mode on a simulated cluster, and compares the diagnosis with the expected one.

Modes without a single expected diagnosis have a dedicated check, which verifies the console's observations during the
failure and the absence of false alarms.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from random import Random

from msgspec import Struct

from console.model.incidents.diagnosis import SEVERITIES
from console.model.session.listed_rows import TrialOutcome
from console.model.vocabulary import FaultType
from console.sim.evaluate import eval_case, harness
from console.sim.evaluate.flight import FlightResult
from console.sim.evaluate.score import FlightScore, score_flight
from console.sim.evaluate.staged_faults import ACT_BY_NAME, choose_targets
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.world import World
from console.sim.scenarios import Scenario
lazy from console.demo.tape.virtual_session import get_world_lab, open_virtual_session, run_in_virtual_time
lazy from console.session.live import Session
lazy from console.session.simulation.world_lab import WorldLab

from .attacks import ATTACKS
from .service import is_critical

SETTLE_S = 8.0
MIN_MEMORY_SHARE = 0.9  # fraction of the memory limit at which a store is close to an OOM kill
MEMORY_LIMIT_FACTOR = 1.09  # the new memory limit as a multiple of current usage
FALLBACK_MEMORY_BYTES = 512 * 2**20  # assumed usage of a store that has no stats yet
CLOCK_SKEW_S = 37.0
MAX_HEARTBEAT_AGE_S = 10.5  # a heartbeat is due every ten seconds
DNS_TIMEOUT_S = 30.0
MIN_LEADER_SHARE = 0.45  # fraction of all regions, in a three-store cluster
_OUTCOME_BY_DEFENCE = {True: TrialOutcome.DEFENDED, False: TrialOutcome.FAILED, None: TrialOutcome.NOT_CHECKABLE}


class SpecialCheckResult(Struct, frozen=True):
    defended: bool | None  # None if the check cannot run here
    evidence: str  # one sentence about what was observed


class _Stage(Struct, frozen=True):
    """The simulated cluster and session that a dedicated check runs against."""

    session: Session
    lab: WorldLab
    world: World
    rng: Random

    def find_container(self, target: str) -> SimContainer:
        """Return the first container that matches a target selector."""
        return choose_targets(self.world, target, self.rng)[0]

    async def wait(self, seconds: float) -> None:
        """Sleep in virtual time, and then bring the simulated cluster up to date."""
        await asyncio.sleep(seconds)
        self.lab.advance_world()

    def is_diagnosed(self, fault: str) -> bool:
        """Return whether an incident has this diagnosis."""
        return any(diagnosed.diagnosis.fault == fault for diagnosed in self.session.diagnosed)

    @property
    def alarms(self) -> list[str]:
        """The confirmed incidents with a severity of warning or higher."""
        min_severity = SEVERITIES.index("warning")
        alarms = []
        for diagnosed in self.session.diagnosed:
            diagnosis = diagnosed.diagnosis
            if diagnosed.incident.is_confirmed and SEVERITIES.index(diagnosis.severity) >= min_severity:
                alarms.append(f"{diagnosis.fault} of {diagnosis.component}")
        return alarms


async def _check_memory_tight(stage: _Stage) -> SpecialCheckResult:
    """Check that a store near its memory limit stands out in the metrics without raising an alarm."""
    target = stage.find_container("store")
    stats = stage.session.view().cluster.instances[target.service].stats
    used_bytes = stats.mem if stats is not None else FALLBACK_MEMORY_BYTES
    limit = int(used_bytes * MEMORY_LIMIT_FACTOR)
    stage.world.calls.update(target, {"memory": limit, "memory_swap": limit})
    await stage.wait(SETTLE_S)

    memory_shares = {}
    for name, instance in stage.session.view().cluster.instances.items():
        if instance.stats is not None and instance.stats.mem_limit:
            memory_shares[name] = instance.stats.mem / instance.stats.mem_limit
    near_limit = [name for name, share in memory_shares.items() if share >= MIN_MEMORY_SHARE]
    target_share = memory_shares.get(target.service, 0)
    observation = f"{target.service} is running at {target_share:.0%} of its memory limit; no other store is close"
    return _build_result(near_limit == [target.service], observation, stage)


async def _check_unbalanced_leaders(stage: _Stage) -> SpecialCheckResult:
    """Check that a store with most of the leaders is visible but is not diagnosed as a fault."""
    target = stage.find_container("store")
    node = stage.world.find_store(target)
    assert node is not None
    for region in list(stage.world.raft.regions.values()):
        stage.world.raft.transfer_leader(region, node.id)

    largest_share = 0.0  # track the peak, because PD rebalances quickly
    for _ in range(int(SETTLE_S * 2)):
        await stage.wait(0.5)
        stores = stage.session.view().cluster.stores
        leaders_by_store = {name: store.pd.leaders or 0 for name, store in stores.items() if store.pd is not None}
        share = leaders_by_store.get(target.service, 0) / max(1, sum(leaders_by_store.values()))
        largest_share = max(largest_share, share)

    observation = f"{target.service} led {largest_share:.0%} of all regions"
    return _build_result(largest_share > MIN_LEADER_SHARE, observation, stage)


async def _check_client_dns(stage: _Stage) -> SpecialCheckResult:
    """Check that a client DNS failure raises no alarm until the client reconnects, and is then diagnosed."""
    client = stage.find_container("load")
    ACT_BY_NAME[FaultType.DNS](stage.world, [client], 1.0)
    await stage.wait(SETTLE_S)
    was_silent = not stage.alarms

    with stage.world.kernel.change():
        client.attached_at = stage.world.kernel.now  # simulate a network reattach, which closes all connections
    began = stage.session.now()
    while not stage.is_diagnosed(FaultType.DNS) and stage.session.now() - began < DNS_TIMEOUT_S:
        await stage.wait(1.0)
    elapsed_s = stage.session.now() - began
    is_diagnosed = stage.is_diagnosed(FaultType.DNS)

    before_reconnect = "silent" if was_silent else "an alarm"
    if is_diagnosed:
        outcome = f"dns {elapsed_s:.0f}s after the client had to reconnect"
    else:
        outcome = f"not diagnosed within {DNS_TIMEOUT_S:.0f}s"
    evidence = f"{before_reconnect} while old connections are open; {outcome}"
    return SpecialCheckResult(was_silent and is_diagnosed, evidence)


async def _read_heartbeat_ages(stage: _Stage) -> list[float]:
    """Wait until the skewed clock no longer makes heartbeats look stale, and return each store's heartbeat age."""
    await stage.wait(CLOCK_SKEW_S + 2 * MAX_HEARTBEAT_AGE_S)
    cluster = stage.session.view().cluster
    return [cluster.t - s.pd.beat_at for s in cluster.stores.values() if s.pd is not None and s.pd.beat_at]


async def _check_clock_skew(stage: _Stage) -> SpecialCheckResult:
    """Check that heartbeat ages recover, without an alarm, after PD's clock jumps forward and back."""
    undo = ACT_BY_NAME[FaultType.CLOCK_SKEW](stage.world, [stage.find_container("pd-leader")], 0.0)
    skewed_ages = await _read_heartbeat_ages(stage)
    undo()
    restored_ages = await _read_heartbeat_ages(stage)

    oldest = max([0.0, *skewed_ages, *restored_ages])
    observation = (
        f"with the PD clock skewed by +{CLOCK_SKEW_S:.0f}s and restored, heartbeat age peaked at {oldest:.1f}s"
    )
    return _build_result(oldest <= MAX_HEARTBEAT_AGE_S + 2, observation, stage)


def _build_result(seen: bool, observation: str, stage: _Stage) -> SpecialCheckResult:
    """Build a result that passes if the expected symptom was seen and there was no alarm."""
    alarms = stage.alarms
    if alarms:
        return SpecialCheckResult(defended=False, evidence=f"{observation}; alarm: {alarms[0]}")
    return SpecialCheckResult(defended=seen, evidence=f"{observation}; no alarm")


SPECIAL_CHECKS: Mapping[str, Callable[[_Stage], Awaitable[SpecialCheckResult]]] = {
    "store-memory-tight": _check_memory_tight,
    "leaders-unbalanced": _check_unbalanced_leaders,
    "client-dns": _check_client_dns,
    "clock-skew": _check_clock_skew,
}


CHECKED_APART = frozenset({*SPECIAL_CHECKS, *ATTACKS})


def run_check(scenario: str, seed: int) -> SpecialCheckResult:
    """Run a dedicated check. This starts its own event loop, so it cannot be called from a running one."""
    if scenario in ATTACKS:
        return SpecialCheckResult(*asyncio.run(ATTACKS[scenario]()))

    return run_in_virtual_time(_run_check(scenario, seed))


async def _run_check(scenario: str, seed: int) -> SpecialCheckResult:
    async with open_virtual_session(seed) as session:
        lab = get_world_lab(session)
        stage = _Stage(session, lab, lab.world, Random(f"{scenario}/{seed}"))
        await stage.wait(SETTLE_S)
        return await SPECIAL_CHECKS[scenario](stage)


class TrialVerdict(Struct, frozen=True):
    id: str
    critical: bool
    result: TrialOutcome
    evidence: str  # one sentence about what was observed, or why it cannot be checked


def run_trials(
    scenarios: Sequence[Scenario],
    seed: int,
    mode: str,
    progress: Callable[[int, int, FlightResult], None] | None = None,
) -> list[TrialVerdict]:
    """Test the failure modes and return their verdicts in the same order.

    This starts its own event loops, so it cannot be called from a running one. Raises `harness.FlightError` if a
    simulated run crashes.

    Args:
        mode: `data-plane` or `host-aware`.
    """
    simulated_scenarios = [s for s in scenarios if not s.not_checkable]
    cases = [
        eval_case.build_case(s, s.stage.severities[-1], s.stage.loads[0], seed * 1000 + s.number)
        for s in simulated_scenarios
    ]
    scores_by_id = {
        flight.case.name: score_flight(flight, mode) for flight in harness.run_flights(cases, progress=progress)
    }
    return [_build_verdict(s, scores_by_id.get(s.id), seed) for s in scenarios]


def _build_verdict(scenario: Scenario, score: FlightScore | None, seed: int) -> TrialVerdict:
    if score is not None:
        result, evidence = _evaluate_flight(score)
    elif scenario.id in CHECKED_APART:
        check = run_check(scenario.id, seed)
        result = _OUTCOME_BY_DEFENCE[check.defended]
        evidence = check.evidence
    else:
        result = TrialOutcome.NOT_CHECKABLE
        evidence = scenario.not_checkable
    return TrialVerdict(scenario.id, is_critical(scenario), result, evidence)


def _evaluate_flight(score: FlightScore) -> tuple[TrialOutcome, str]:
    mistakes = []
    if score.wanted and score.detected is None:
        mistakes.append("nothing was detected")
    elif score.wanted and not score.right:
        diagnosed_text = f"{score.said} {score.said_component}"
        injected_text = f"{'/'.join(score.wanted)} {score.component}"
        mistakes.append(f"diagnosed {diagnosed_text}, expected {injected_text}")
    mistakes += [f"false alarm {alarm}" for alarm in score.needless]
    if mistakes:
        return TrialOutcome.FAILED, "; ".join(mistakes)
    if not score.wanted:
        return TrialOutcome.DEFENDED, "no alarm, as expected"
    return (
        TrialOutcome.DEFENDED,
        f"{score.said} {score.said_component} ({score.confidence:.2f}) after {score.detected:.2f}s",
    )
