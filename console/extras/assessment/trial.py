"""Tests each failure mode on a simulated cluster, and compares the diagnosis with the expected one.

Modes without a single expected diagnosis have a dedicated check, which verifies the console's observations during the
failure and the absence of false alarms.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from random import Random
from typing import TYPE_CHECKING

from msgspec import Struct

from console.model.diagnosis import SEVERITIES
from console.model.listed_rows import TrialOutcome
from console.model.vocabulary import FaultWord
from console.sim.evaluate import eval_case, harness
from console.sim.evaluate.flight import FlightResult
from console.sim.evaluate.score import FlightScore, score_flight
from console.sim.evaluate.staged_faults import ACT_BY_NAME, choose_targets
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.world import World
from console.sim.scenarios import Scenario

from .attacks import ATTACKS
from .service import is_critical

if TYPE_CHECKING:
    from console.demo.tape.world_lab import WorldLab
    from console.session.live import Session

SETTLE_S = 8.0
MIN_MEMORY_SHARE = 0.9  # fraction of the memory limit at which a store is close to an OOM kill
MEMORY_LIMIT_FACTOR = 1.09  # the new memory limit as a multiple of current usage
CLOCK_SKEW_S = 37.0
MAX_HEARTBEAT_AGE_S = 10.5  # a heartbeat is due every ten seconds
DNS_TIMEOUT_S = 30.0
MIN_LEADER_SHARE = 0.45  # fraction of all regions, in a three-store cluster
_OUTCOME_BY_DEFENCE = {True: TrialOutcome.DEFENDED, False: TrialOutcome.FAILED, None: TrialOutcome.NOT_CHECKABLE}


class SpecialCheckResult(Struct, frozen=True):
    """The result of a dedicated check or attack test."""

    defended: bool | None  # None if the check cannot run here
    evidence: str  # one sentence about what was observed


class _Stage(Struct, frozen=True):
    session: Session
    lab: WorldLab
    world: World
    chance: Random

    def find_container(self, target: str) -> SimContainer:
        """Return the first container that matches a target selector."""
        return choose_targets(self.world, target, self.chance)[0]

    async def wait(self, seconds: float) -> None:
        """Wait in virtual time, and advance the world."""
        await asyncio.sleep(seconds)
        self.lab.advance_world()

    def is_diagnosed(self, fault: str) -> bool:
        """Return whether an incident has this diagnosis."""
        return any(j.diagnosis.fault == fault for j in self.session.diagnosed)

    @property
    def alarms(self) -> list[str]:
        """The confirmed incidents with a severity of warning or higher."""
        grave = SEVERITIES.index("warning")
        confirmed_incidents = [
            j for j in self.session.diagnosed if j.incident.sure and SEVERITIES.index(j.diagnosis.severity) >= grave
        ]
        return [f"{j.diagnosis.fault} of {j.diagnosis.component}" for j in confirmed_incidents]


async def _check_memory_tight(stage: _Stage) -> SpecialCheckResult:
    """Check that a store near its memory limit stands out in the metrics without raising an alarm."""
    hit = stage.find_container("store")
    before = stage.session.view().cluster.instances[hit.service].stats
    limit = int((before.mem if before is not None else 1 << 29) * MEMORY_LIMIT_FACTOR)
    stage.world.calls.update(hit, {"memory": limit, "memory_swap": limit})
    await stage.wait(SETTLE_S)
    instances = stage.session.view().cluster.instances
    memory_shares = {
        n: b.stats.mem / b.stats.mem_limit for n, b in instances.items() if b.stats is not None and b.stats.mem_limit
    }
    near_limit = [n for n, share in memory_shares.items() if share >= MIN_MEMORY_SHARE]
    observation = (
        f"{hit.service} is running at {memory_shares.get(hit.service, 0):.0%} of its memory limit; no other store is "
        "close"
    )
    return _build_result(near_limit == [hit.service], observation, stage)


async def _check_unbalanced_leaders(stage: _Stage) -> SpecialCheckResult:
    """Check that a store with most of the leaders is visible but is not diagnosed as a fault."""
    hit = stage.find_container("store")
    node = stage.world.find_store(hit)
    assert node is not None
    for region in list(stage.world.raft.regions.values()):
        stage.world.raft.transfer_leader(region, node.id)
    largest_share = 0.0  # track the peak, because PD rebalances quickly
    for _ in range(int(SETTLE_S * 2)):
        await stage.wait(0.5)
        stores = stage.session.view().cluster.stores
        leaders_by_store = {n: s.pd.leaders or 0 for n, s in stores.items() if s.pd is not None}
        largest_share = max(
            largest_share, leaders_by_store.get(hit.service, 0) / max(1, sum(leaders_by_store.values()))
        )
    return _build_result(
        largest_share > MIN_LEADER_SHARE, f"{hit.service} led {largest_share:.0%} of all regions", stage
    )


async def _check_client_dns(stage: _Stage) -> SpecialCheckResult:
    """Check that a client DNS failure raises no alarm until the client reconnects, and is then diagnosed."""
    client = stage.find_container("load")
    ACT_BY_NAME[FaultWord.DNS](stage.world, [client], 1.0)
    await stage.wait(SETTLE_S)
    quiet = not stage.alarms
    with stage.world.kernel.change():
        client.attached_at = stage.world.kernel.now  # simulate a network reattach, which closes all connections
    began = stage.session.now()
    while not stage.is_diagnosed(FaultWord.DNS) and stage.session.now() - began < DNS_TIMEOUT_S:
        await stage.wait(1.0)
    after = stage.session.now() - began
    is_named = stage.is_diagnosed(FaultWord.DNS)
    outcome = (
        f"dns {after:.0f}s after the client had to reconnect"
        if is_named
        else f"not diagnosed within {DNS_TIMEOUT_S:.0f}s"
    )
    return SpecialCheckResult(
        quiet and is_named, f"{'silent' if quiet else 'an alarm'} while old connections are open; {outcome}"
    )


async def _read_heartbeat_ages(stage: _Stage) -> list[float]:
    """Wait until the skewed clock no longer makes heartbeats look stale, and return each store's heartbeat age."""
    await stage.wait(CLOCK_SKEW_S + 2 * MAX_HEARTBEAT_AGE_S)
    cluster = stage.session.view().cluster
    return [cluster.t - s.pd.beat_at for s in cluster.stores.values() if s.pd is not None and s.pd.beat_at]


async def _check_clock_skew(stage: _Stage) -> SpecialCheckResult:
    """Check that heartbeat ages recover, without an alarm, after PD's clock jumps forward and back."""
    undo = ACT_BY_NAME[FaultWord.CLOCK_SKEW](stage.world, [stage.find_container("pd-leader")], 0.0)
    ages = await _read_heartbeat_ages(stage)
    undo()
    oldest = max([0.0, *ages, *await _read_heartbeat_ages(stage)])
    observation = (
        f"with the PD clock skewed by +{CLOCK_SKEW_S:.0f}s and restored, heartbeat age peaked at {oldest:.1f}s"
    )
    return _build_result(oldest <= MAX_HEARTBEAT_AGE_S + 2, observation, stage)


def _build_result(seen: bool, observation: str, stage: _Stage) -> SpecialCheckResult:
    """Build a result that passes if the expected symptom was seen and there was no alarm."""
    alarms = stage.alarms
    return SpecialCheckResult(seen and not alarms, f"{observation}; {f'alarm: {alarms[0]}' if alarms else 'no alarm'}")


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
    from console.demo.tape.virtual_session import run_in_virtual_time

    return run_in_virtual_time(_run_check(scenario, seed))


async def _run_check(scenario: str, seed: int) -> SpecialCheckResult:
    from console.demo.tape.virtual_session import get_world_lab, open_virtual_session

    async with open_virtual_session(seed) as session:
        lab = get_world_lab(session)
        stage = _Stage(session, lab, lab.world, Random(f"{scenario}/{seed}"))
        await stage.wait(SETTLE_S)
        return await SPECIAL_CHECKS[scenario](stage)


class TrialVerdict(Struct, frozen=True):
    """The result of one failure mode."""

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
    rows = {f.case.name: score_flight(f, mode) for f in harness.run_flights(cases, progress=progress)}
    return [_build_verdict(s, rows.get(s.id), seed) for s in scenarios]


def _build_verdict(scenario: Scenario, flown: FlightScore | None, seed: int) -> TrialVerdict:
    if flown is not None:
        result, evidence = _evaluate_flight(flown)
    elif scenario.id in CHECKED_APART:
        check = run_check(scenario.id, seed)
        result = _OUTCOME_BY_DEFENCE[check.defended]
        evidence = check.evidence
    else:
        result = TrialOutcome.NOT_CHECKABLE
        evidence = scenario.not_checkable
    return TrialVerdict(scenario.id, is_critical(scenario), result, evidence)


def _evaluate_flight(flown: FlightScore) -> tuple[TrialOutcome, str]:
    wrong = []
    if flown.wanted and flown.detected is None:
        wrong.append("nothing was detected")
    elif flown.wanted and not flown.right:
        diagnosed_text = f"{flown.said} {flown.said_component}"
        injected_text = f"{'/'.join(flown.wanted)} {flown.component}"
        wrong.append(f"diagnosed {diagnosed_text}, expected {injected_text}")
    wrong += [f"false alarm {n}" for n in flown.needless]
    if wrong:
        return TrialOutcome.FAILED, "; ".join(wrong)
    if not flown.wanted:
        return TrialOutcome.DEFENDED, "no alarm, as expected"
    return (
        TrialOutcome.DEFENDED,
        f"{flown.said} {flown.said_component} ({flown.confidence:.2f}) after {flown.detected:.2f}s",
    )
