"""The guarantees and measurements in `docs/safety.md`, with their checkers and the limits that fail a search."""

import math
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from . import checkers, impact_checkers, revert_checkers, verdict_checkers
from .history import History
from .plan import Setup

MIN_SEEDS = 200  # A shorter search need not exercise every promise.


class Promise(NamedTuple):
    """A guarantee, which no run may violate, or a measurement, which has a bound.

    Attributes:
        min_runs: How many runs must exercise it in a search of `MIN_SEEDS` or more.
        max_rate: The largest share of those runs that may violate a measurement.
    """

    check: Callable[[History, Setup], Iterator[str]]
    min_runs: int
    max_rate: float | None = None

    @property
    def name(self) -> str:
        return self.check.__name__


GUARANTEES = (
    Promise(checkers.check_errors, 200),
    Promise(checkers.check_quorum, 10),
    Promise(checkers.check_safe_faults_are_allowed, 20),
    Promise(checkers.check_revert, 10),
    Promise(checkers.check_expiry, 100),
    Promise(revert_checkers.check_requested_reverts, 100),
    Promise(revert_checkers.check_faults_last, 100),
    Promise(revert_checkers.check_watchdog_is_replaced, 1),
    Promise(revert_checkers.check_overdue_is_reported, 1),
    Promise(revert_checkers.check_not_applied, 5),
    Promise(revert_checkers.check_crashing_servers, 1),
    Promise(revert_checkers.check_injections_finish, 30),
    Promise(revert_checkers.check_faults_are_accepted, 30),
    Promise(checkers.check_secrecy, 10),
    Promise(verdict_checkers.check_near_misses, 2),
    Promise(verdict_checkers.check_recovery_bounds, 2),
    Promise(verdict_checkers.check_long_disruptions, 2),
    Promise(verdict_checkers.check_passes_are_tested, 2),
    Promise(verdict_checkers.check_lost_writes, 2),
)
MEASUREMENTS = (
    Promise(checkers.check_causes, 30, 0.01),
    Promise(checkers.check_failures_are_named, 5, 0.01),
    Promise(checkers.check_healthy_cluster, 20, 0.01),
    Promise(checkers.check_listings, 5, 0.01),
    Promise(verdict_checkers.check_failures_are_real, 2, 0.01),
    Promise(impact_checkers.check_outage_floor, 5, 0.06),
    Promise(impact_checkers.check_stalls, 3, 0.05),
    Promise(impact_checkers.check_error_counts, 3, 0.03),
    Promise(impact_checkers.check_down_apps, 5, 0.02),
    Promise(impact_checkers.check_periods, 10, 0.0),
    Promise(impact_checkers.check_views, 10, 0.015),
)
PROMISES = {promise.name: promise for promise in (*GUARANTEES, *MEASUREMENTS)}


def judge_history(history: History, setup: Setup) -> dict[str, str]:
    """Return the promises that a run has exercised, each with its first violation or an empty string."""
    results = {name: list(promise.check(history, setup)) for name, promise in PROMISES.items()}
    return {name: next(filter(None, cases), "") for name, cases in results.items() if cases}


def find_violations(history: History, setup: Setup) -> dict[str, str]:
    """Return the first violation that each checker finds, by the checker's name."""
    return {name: violation for name, violation in judge_history(history, setup).items() if violation}


@dataclass
class Tally:
    """Counts the runs that have exercised and violated each promise. The cases within one run are not independent."""

    exercised: Counter[str] = field(default_factory=Counter)
    violated: Counter[str] = field(default_factory=Counter)

    def add(self, results: dict[str, str]) -> None:
        self.exercised.update(results.keys())
        self.violated.update(name for name, violation in results.items() if violation)

    def list_failures(self, seed_count: int) -> Iterator[str]:
        for name, promise in PROMISES.items():
            runs, violations = self.exercised[name], self.violated[name]
            if violations > (allowed := math.ceil((promise.max_rate or 0) * runs)):
                yield f"{name} was violated in {violations} of {runs} runs, but the limit is {allowed}"
            if seed_count >= MIN_SEEDS and runs < promise.min_runs:
                yield f"{name} was exercised in {runs} runs, but needs {promise.min_runs}. Generate more cases for it."

    def __str__(self) -> str:
        lines = [f"{'Guarantee':32}Exercised  Violated"]
        lines += map(self._format_counts, GUARANTEES)
        lines += ["", f"{'Measurement':32}Exercised  Violated    Rate  Bound"]
        for each in MEASUREMENTS:
            rate = f"{self.violated[each.name] / self.exercised[each.name]:.1%}" if self.exercised[each.name] else "-"
            lines.append(f"{self._format_counts(each)}{rate:>8}{each.max_rate:7.1%}")
        return "\n".join(lines)

    def _format_counts(self, promise: Promise) -> str:
        return f"{promise.name:32}{self.exercised[promise.name]:9}{self.violated[promise.name]:10}"
