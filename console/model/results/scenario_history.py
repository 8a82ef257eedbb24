"""Follows each scenario through several tests, and decides whether a later pass has replaced a failure."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise, starmap
from typing import NamedTuple

from msgspec import Struct

from console.model.checks import CheckStatus
from console.model.fault import Outcome
from console.model.session.tasks import Task
from console.util.formatting import join_words

from .checklist import Checklist, ChecklistRow, Skip

MAX_GROWTH = 1.5  # A failure that lasts this many times as long is worse.
MAX_QUOTED_VALUE_LENGTH = 24
REPORTED_CHANGE = "reported change"
_FLAKY_STEP = "If you fixed something that the console cannot see, rerun the test with `--change 'what you changed'`."
_SAME_TERMS_STEP = "Rerun the test with the objective and workload of the failed run, or leave that run out."
_UNDONE_STEP = "Apply the change again and rerun the test, or leave the last run out."
_LOST_WRITES_STEP = "A passing rerun cannot rule out lost writes. Once their cause is fixed, leave that run out."


class Attempt(NamedTuple):
    """One scenario in one test."""

    number: int  # Of the test in its group, from 1.
    result: Checklist
    row: ChecklistRow


class Change(NamedTuple):
    """A difference between two tests."""

    number: int  # Of the later test.
    label: str
    before: str
    after: str

    def summarize(self) -> str:
        if self.label == REPORTED_CHANGE:
            return f"the reported change “{self.after}”"
        if max(len(self.before), len(self.after)) > MAX_QUOTED_VALUE_LENGTH:
            return f"a change to {self.label}"
        return f"{self.label} changed from {self.before} to {self.after}"


class ScenarioHistory(Struct, frozen=True):
    """The attempts at one scenario, in one location and with one command."""

    attempts: tuple[Attempt, ...]  # Oldest first.
    status: CheckStatus | None  # None if it is not applicable.
    finding: str = ""  # What the headline must add, as a predicate such as `lost writes in run 1`.
    next_step: str = ""  # How to settle a failure that a later pass did not replace.

    @property
    def last(self) -> Attempt:
        return self.attempts[-1]

    @property
    def name(self) -> str:
        return self.last.row.name

    @property
    def title(self) -> str:
        location = self.last.row.location
        return f"{self.name} ({location})" if location else self.name

    @property
    def has_failed(self) -> bool:
        return any(each.row.status is CheckStatus.FAIL for each in self.attempts)

    @property
    def has_lost_writes(self) -> bool:
        return any(each.row.data_status is CheckStatus.FAIL for each in self.attempts)

    @property
    def has_regressed(self) -> bool:
        """Whether it still fails, and one attempt was worse than the previous one."""
        judged = [each.row for each in self.attempts if each.row.status in (CheckStatus.PASS, CheckStatus.FAIL)]
        return self.status is CheckStatus.FAIL and any(starmap(_is_worse, pairwise(judged)))

    @property
    def is_known_failure(self) -> bool:
        """Whether it missed the same objective in the first test and in every repeat, and did no other harm."""
        first, *repeats = self.attempts
        is_alike = (
            row.status is CheckStatus.FAIL
            and row.rollback is Outcome.COMPLETE
            and result.limit_s == first.result.limit_s
            for _, result, row in self.attempts
        )
        return first.number == 1 and bool(repeats) and all(is_alike) and not self.has_lost_writes


def _is_worse(earlier: ChecklistRow, later: ChecklistRow) -> bool:
    if _list_failed_checks(later) - _list_failed_checks(earlier):
        return True
    if later.status is CheckStatus.PASS or not (earlier.measured and later.measured and earlier.measured.at_most_s):
        return False
    return not later.measured.is_within(MAX_GROWTH * earlier.measured.at_most_s)


def _list_failed_checks(row: ChecklistRow) -> set[str]:
    return {check.name for check in row.checks if check.status is CheckStatus.FAIL}


def group_results(results: Iterable[Checklist]) -> list[list[Checklist]]:
    """Group tests by cluster and app, oldest first. A test says nothing about those in other groups."""
    groups: dict[object, list[Checklist]] = {}
    for result in sorted(results, key=lambda each: (each.began_wall, each.id)):
        groups.setdefault((result.task, result.mode, result.tested.cluster, result.tested.app), []).append(result)
    return list(groups.values())


def trace_scenarios(group: Sequence[Checklist]) -> list[ScenarioHistory]:
    """Return the history of each scenario that a group of tests planned."""
    attempts_by_key: dict[tuple[str, str, str], list[Attempt]] = {}
    for number, result in enumerate(group, 1):
        for row in result.rows:
            name = row.rerun_as or row.name
            # An attempt that ended before it chose a location is settled by a later one in any location.
            unlocated = attempts_by_key.get((name, "", row.command_id), ())
            is_open = all(each.row.status is not CheckStatus.FAIL and each.number < number for each in unlocated)
            if row.location and is_open:
                attempts_by_key.pop((name, "", row.command_id), None)
            attempts_by_key.setdefault((name, row.location, row.command_id), []).append(Attempt(number, result, row))
    return [_judge_attempts(attempts, group) for attempts in attempts_by_key.values()]


def _judge_attempts(planned: Sequence[Attempt], group: Sequence[Checklist]) -> ScenarioHistory:
    attempts = tuple(each for each in planned if each.row.skip is not Skip.NOT_APPLICABLE)
    if not attempts:
        return ScenarioHistory((planned[-1],), None)
    status = attempts[-1].row.status or CheckStatus.UNKNOWN
    failures = [each for each in attempts if each.row.status is CheckStatus.FAIL]
    if not failures:
        is_stale = status is CheckStatus.PASS and attempts[-1].number < len(group)
        return ScenarioHistory(attempts, status, "did not run again" if is_stale else "")

    for number, result, row in failures:
        if row.data_status is CheckStatus.FAIL:
            loss = "failed the check for lost or duplicated writes" if result.task is Task.APP_TEST else "lost writes"
            finding = f"{loss} in run {number}" if len(group) > 1 else loss
            return ScenarioHistory(attempts, CheckStatus.FAIL, finding, _LOST_WRITES_STEP if len(group) > 1 else "")

    rerun = [each for each in attempts if each.row.status in (CheckStatus.PASS, CheckStatus.FAIL)][-1]
    if rerun.row.status is CheckStatus.FAIL:
        is_left_behind = rerun.row.location and rerun.number < len(group)
        next_step = f"Rerun {rerun.row.rerun_as} with `--location {rerun.row.location}`." if is_left_behind else ""
        return ScenarioHistory(attempts, CheckStatus.FAIL, "did not run again" if is_left_behind else "", next_step)
    for failure in failures:
        if concessions := list(_list_concessions(failure.result, rerun)):
            finding = f"passed only with {join_words(concessions)}"
            return ScenarioHistory(attempts, CheckStatus.FAIL, finding, _SAME_TERMS_STEP)
        fixes = _list_fixes(group, failure.number, rerun.number)
        if fixes and {e.label for e in fixes}.isdisjoint(
            e.label for e in _list_fixes(group, failure.number, len(group))
        ):
            finding = "passed only with a change that the last run does not have"
            return ScenarioHistory(attempts, CheckStatus.FAIL, finding, _UNDONE_STEP)
        if not fixes:
            finding = "failed, and then passed with no recorded change (flaky)"
            return ScenarioHistory(attempts, CheckStatus.FAIL, finding, _FLAKY_STEP)
    changes = join_words([each.summarize() for each in fixes])
    return ScenarioHistory(attempts, status, f"failed at first, and passed after {changes}")


def _list_concessions(failed: Checklist, rerun: Attempt) -> Iterator[str]:
    """Yield each way in which a passing rerun was easier than the failed test, or may have been."""
    before, after = failed.tested, rerun.result.tested
    if not before.workload or before.workload != after.workload:
        is_known = before.workload and after.workload
        yield "another workload" if is_known else "a setup that cannot be compared with that of an earlier version"
    timeout_s = after.client_timeout_s
    if timeout_s is not None and (before.client_timeout_s is None or timeout_s < before.client_timeout_s):
        yield f"the assumption that clients time out after {timeout_s:g}s"
    limit_s, new_limit_s = failed.limit_s, rerun.result.limit_s
    if limit_s and new_limit_s and new_limit_s > limit_s:
        durations = [check.measured for check in rerun.row.checks if check.measured]
        if not durations or not all(each.is_within(limit_s) for each in durations):
            yield f"a weaker objective ({new_limit_s:g}s instead of {limit_s:g}s)"


def _list_fixes(group: Sequence[Checklist], first: int, second: int) -> list[Change]:
    """Return the recorded changes between two tests, by number. A setting counts only if both tests know it."""
    before = dict(group[first - 1].tested.settings)
    changes = [
        Change(second, key, before[key], value)
        for key, value in group[second - 1].tested.settings
        if before.get(key, value) != value
    ]
    reported = [result.tested.change for result in group[:second]]
    new_texts = dict.fromkeys(text for text in reported[first:] if text and text not in reported[:first])
    return changes + [Change(second, REPORTED_CHANGE, "", text) for text in new_texts]


def list_changes(group: Sequence[Checklist]) -> list[Change]:
    """Return how each test differs from the previous one, including its objective, assumption and workload."""
    changes = []
    for number, results in enumerate(pairwise(group), 2):
        before, after = map(_map_terms, results)
        changes += [
            Change(number, key, before[key], text) for key, text in after.items() if before.get(key, text) != text
        ]
        changes += _list_fixes(group, number - 1, number)
    return changes


def _map_terms(result: Checklist) -> dict[str, str]:
    tested = result.tested
    terms = {
        "objective": f"{result.figure_title} of at most {result.limit_s:g}s" if result.limit_s else "",
        "assumed client timeout": "none" if tested.client_timeout_s is None else f"{tested.client_timeout_s:g}s",
        "workload": tested.workload,
    }
    return {key: text for key, text in terms.items() if text}
