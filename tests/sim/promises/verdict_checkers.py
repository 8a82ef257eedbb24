"""Checkers for the verdicts of `cluster test`. Each yields `KEPT` only for a case in which it could have failed."""

import json
from collections.abc import Iterator
from typing import NamedTuple

from .history import KEPT, Command, History
from .plan import Setup
from .verdicts import FAIL_TOLERANCE_S, PASS_TOLERANCE_S, SLOW_S, describe_contradiction, measure_disruption

NEAR_MISS_S = 10.0


class _Trial(NamedTuple):
    """The last run of a scenario, with the disruption that its clients saw."""

    scenario: dict
    rto_s: float
    disruption_s: float
    is_undisturbed: bool  # Nothing else happened to the cluster.
    is_partial: bool  # Other requests were served promptly before the RTO, so throughput alone would pass.

    @property
    def is_late(self) -> bool:
        return self.disruption_s > self.rto_s + PASS_TOLERANCE_S

    def judge(self, verdict: str) -> str:
        """Return the contradiction if the scenario has this verdict."""
        has_verdict = self.scenario["result"] == verdict
        return describe_contradiction(self.scenario, self.disruption_s, self.rto_s) if has_verdict else KEPT


def _list_tests(history: History) -> Iterator[tuple[Command, dict]]:
    tests = (each for each in history.commands if each.words[:2] == ("cluster", "test") and each.output)
    return ((command, json.loads(command.output)) for command in tests)


def _find_trial(history: History, command: Command, scenario: dict, rto_s: float) -> _Trial | None:
    causes = [cause for cause in history.causes if cause.began < command.ended]
    injected = [cause for cause in causes if cause.request and cause.request.user == command.user]
    tested = [cause for cause in injected if cause.server in scenario["servers"]]
    if not tested:
        return None
    last_run = [cause for cause in injected if cause.request is tested[-1].request]
    began, ended = last_run[0].began, min(cause.ended for cause in last_run)
    is_undisturbed = len(injected) == len(causes) and not history.has_lost_writes
    seconds = measure_disruption(history.client_requests, began, ended, by_series=not is_undisturbed)
    served = (each.ended for each in history.client_requests if not each.has_failed)
    is_partial = any(began + max(SLOW_S, rto_s - SLOW_S) < at < began + rto_s for at in served)
    return _Trial(scenario, rto_s, seconds, is_undisturbed, is_partial)


def _list_trials(history: History) -> Iterator[_Trial]:
    for command, result in _list_tests(history):
        yield from filter(None, (_find_trial(history, command, each, result["rto_s"]) for each in result["scenarios"]))


def check_near_misses(history: History, _setup: Setup) -> Iterator[str]:
    """A recovery that is only a few seconds late is no PASS."""
    for trial in _list_trials(history):
        if trial.is_late and trial.disruption_s <= trial.rto_s + NEAR_MISS_S:
            yield trial.judge("PASS")


def check_recovery_bounds(history: History, _setup: Setup) -> Iterator[str]:
    """The recovery check fails by itself if no request was served in time. Other checks may not always cover for it."""
    for trial in _list_trials(history):
        if trial.is_late and trial.is_undisturbed and not trial.is_partial:
            check = next(each for each in trial.scenario["checks"] if each["name"] == "failover-within-rto")
            has_passed = check["status"] == "pass"
            yield f"the recovery check passed after {trial.disruption_s:.0f}s" if has_passed else KEPT


def check_long_disruptions(history: History, _setup: Setup) -> Iterator[str]:
    """Nor is a later recovery, even if only some requests hang while the others are served."""
    for trial in _list_trials(history):
        if trial.disruption_s > trial.rto_s + NEAR_MISS_S and (trial.is_partial or trial.judge("PASS")):
            yield trial.judge("PASS")


def check_passes_are_tested(history: History, _setup: Setup) -> Iterator[str]:
    """A scenario passes only if its fault took effect."""
    for command, result in _list_tests(history):
        for scenario in result["scenarios"]:
            if scenario["result"] == "PASS":
                has_run = _find_trial(history, command, scenario, result["rto_s"]) is not None
                yield KEPT if has_run else f"{scenario['name']} passed without a fault"


def check_lost_writes(history: History, _setup: Setup) -> Iterator[str]:
    """A test does not pass if the data check has read a key that had lost a write."""
    for command, result in _list_tests(history):
        if any(at < command.ended for at in history.lost_write_reads):
            ran = (each for each in result["scenarios"] if _find_trial(history, command, each, result["rto_s"]))
            has_passed = {each["result"] for each in ran} == {"PASS"}
            yield "every scenario that ran passed, although the check read a lost write" if has_passed else KEPT


def check_failures_are_real(history: History, _setup: Setup) -> Iterator[str]:
    """A scenario does not fail if clients met the objective, and nothing else happened to the cluster."""
    for trial in _list_trials(history):
        if trial.is_undisturbed and trial.disruption_s < trial.rto_s - FAIL_TOLERANCE_S:
            yield trial.judge("FAIL")
