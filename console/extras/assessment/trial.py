"""Tests every failure mode on a simulated cluster, and compares detection and diagnosis with what is expected."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from console.model.listed_rows import TrialOutcome
from console.sim.evaluate import eval_case, harness
from console.sim.evaluate.flight import FlightResult
from console.sim.evaluate.score import FlightScore, score_flight
from console.sim.scenarios import Scenario

from .desk import is_critical
from .special_checks import CHECKED_APART, run_check

_OUTCOME_BY_DEFENCE = {True: TrialOutcome.DEFENDED, False: TrialOutcome.FAILED, None: TrialOutcome.NOT_CHECKABLE}


@dataclass(frozen=True, slots=True)
class TrialVerdict:
    """The result of one failure mode. `evidence`: one sentence about what was observed, or why it cannot be checked."""

    id: str
    critical: bool
    result: TrialOutcome
    evidence: str


def run_trials(
    chosen: Sequence[Scenario], seed: int, mode: str, progress: Callable[[int, int, FlightResult], None] | None = None
) -> list[TrialVerdict]:
    """Test the modes in the given order. `mode`: data-plane or host-aware. Raises harness.Broken. It runs its own event
    loops, so it cannot be called within one."""
    simulated = [s for s in chosen if not s.not_checkable]
    cases = [
        eval_case.build_case(s, s.stage.severities[-1], s.stage.loads[0], seed * 1000 + s.number) for s in simulated
    ]
    rows = {f.case.name: score_flight(f, mode) for f in harness.run_flights(cases, progress=progress)}
    return [_build_verdict(s, rows.get(s.id), seed) for s in chosen]


def _build_verdict(scenario: Scenario, flown: FlightScore | None, seed: int) -> TrialVerdict:
    if flown is not None:
        result, evidence = _judge_flight(flown)
    elif scenario.id in CHECKED_APART:
        check = run_check(scenario.id, seed)
        result, evidence = _OUTCOME_BY_DEFENCE[check.defended], check.evidence
    else:
        result, evidence = TrialOutcome.NOT_CHECKABLE, scenario.not_checkable
    return TrialVerdict(scenario.id, is_critical(scenario), result, evidence)


def _judge_flight(flown: FlightScore) -> tuple[TrialOutcome, str]:
    wrong = []
    if flown.wanted and flown.detected is None:
        wrong.append("nothing was detected")
    elif flown.wanted and not flown.right:
        diagnosed, injected = f"{flown.said} {flown.said_component}", f"{'/'.join(flown.wanted)} {flown.component}"
        wrong.append(f"diagnosed {diagnosed}, it was {injected}")
    wrong += [f"false alarm {n}" for n in flown.needless]
    if wrong:
        return TrialOutcome.FAILED, "; ".join(wrong)
    if not flown.wanted:
        return TrialOutcome.DEFENDED, "no alarm, as expected"
    return (
        TrialOutcome.DEFENDED,
        f"{flown.said} {flown.said_component} ({flown.confidence:.2f}) after {flown.detected:.2f} s",
    )
