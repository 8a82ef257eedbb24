"""Follows each scenario through several cluster tests or app tests, such as before and after a fix."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import pairwise
from typing import Any, NamedTuple

from msgspec import Struct

from console.model.checks import DATA_CHECK, CheckStatus
from console.model.results.checklist import Checklist, ChecklistRow, Facts
from console.model.results.scenario_text import SCENARIO_TEXTS
from console.model.session.tasks import Task
from console.util.formatting import pluralize

ARROW = " → "
WITH_GAPS = "PASS WITH GAPS"
_WORST_FIRST = (CheckStatus.FAIL, CheckStatus.UNKNOWN, CheckStatus.PASS, None)


class Attempt(NamedTuple):
    """One scenario in one test."""

    number: int  # Of the test in its history, from 1.
    result: Checklist
    row: ChecklistRow

    @property
    def is_gap(self) -> bool:
        """Whether the setup could not test the scenario, which does not keep a test from passing."""
        summary = self.result.summary
        return self.row.status is CheckStatus.UNKNOWN and summary is not None and summary.status is CheckStatus.PASS

    def find_data_status(self) -> CheckStatus | None:
        return next((check.status for check in self.row.checks if check.name == DATA_CHECK), None)

    def supersedes(self, earlier: Attempt) -> bool:
        """Return whether this attempt tested everything that decided an earlier one."""
        if self.row.status is None or self.is_gap:
            return earlier.row.status is None
        has_lost_data = earlier.find_data_status() is CheckStatus.FAIL
        return not (has_lost_data and self.row.status is CheckStatus.PASS and self.find_data_status() is None)


class ScenarioHistory(Struct, frozen=True):
    name: str
    attempts: tuple[Attempt, ...]  # Each supersedes the one before it. Only a single one can lack a verdict.

    @property
    def first(self) -> ChecklistRow:
        return self.attempts[0].row

    @property
    def last(self) -> ChecklistRow:
        return self.attempts[-1].row

    @property
    def has_turned_to_pass(self) -> bool:
        return self.last.status is CheckStatus.PASS and any(e.row.status is CheckStatus.FAIL for e in self.attempts)

    def join(self, read: Callable[[ChecklistRow], str]) -> str:
        """Return one cell of each attempt, as in `FAIL → PASS`. Empty if no attempt has it."""
        cells = [read(each.row) for each in self.attempts]
        return ARROW.join(cell or "-" for cell in cells) if any(cells) else ""

    def list_cells(self, titles: Sequence[str]) -> list[str]:
        """Return the deciding figures, and the cells of these columns."""
        return [self.join(lambda row: row.figure), *(self.join(partial(_read_column, title)) for title in titles)]


def _read_column(title: str, row: ChecklistRow) -> str:
    return dict(row.columns).get(title, "")


class Change(NamedTuple):
    """A difference between the setup of a test and that of the previous one."""

    number: int
    label: str
    before: str
    after: str


class ResultHistory(Struct, frozen=True):
    """Finished tests of one cluster or app, in the order in which they count. A scenario's last verdict stands."""

    results: tuple[Checklist, ...]

    @property
    def last(self) -> Checklist:
        return self.results[-1]

    @property
    def task(self) -> Task:
        assert self.last.task is not None
        return self.last.task

    @property
    def heading(self) -> str:
        return f"{self.task.heading} of {self.last.subject}" if self.last.subject else self.task.heading

    @property
    def scenarios(self) -> list[ScenarioHistory]:
        """The planned scenarios: failures first, then those that turned to PASS, and skipped ones last."""
        by_name: dict[str, list[Attempt]] = {}
        for number, result in enumerate(self.results, 1):
            for attempt in (Attempt(number, result, row) for row in result.rows):
                earlier = by_name.get(attempt.row.name, [])
                if not earlier or attempt.supersedes(earlier[-1]):
                    by_name[attempt.row.name] = [*(each for each in earlier if each.row.status), attempt]
        scenarios = [
            ScenarioHistory(name, tuple(attempts))
            for name, attempts in by_name.items()
            # A pass of another cluster or app says nothing about this one.
            if attempts[-1].result.subject == self.last.subject or attempts[-1].row.status is CheckStatus.FAIL
        ]
        return sorted(scenarios, key=lambda each: (_WORST_FIRST.index(each.last.status), not each.has_turned_to_pass))

    @property
    def unselected(self) -> list[str]:
        """The scenarios of a full test that no test planned."""
        planned = {each.name for each in self.scenarios}
        return [name for name in SCENARIO_TEXTS[self.task] if name not in planned]

    @property
    def status(self) -> CheckStatus:
        """The worst of the last test's verdict and every scenario's last verdict."""
        assert self.last.summary is not None
        statuses = [self.last.summary.status or CheckStatus.UNKNOWN]
        for scenario in self.scenarios:
            if not scenario.attempts[-1].is_gap:
                statuses.append(scenario.last.status or CheckStatus.PASS)
            if scenario.last.is_unreached:
                statuses.append(CheckStatus.UNKNOWN)
        return find_worst(statuses)

    @property
    def verdict(self) -> str:
        assert self.last.summary is not None
        if len(self.results) == 1:
            return self.last.summary.verdict
        return describe_verdict([self])

    @property
    def count_titles(self) -> tuple[str, ...]:
        """The columns that count failed requests."""
        return ("errors", "timeouts") if self.task is Task.APP_TEST else ("errors",)

    def list_caveats(self) -> Iterator[str]:
        """Yield what makes a later PASS weaker than it looks."""
        for earlier, later in pairwise(self.results):
            if not _have_same_format(earlier, later):
                yield "An earlier version saved one of the results, so changes to the setup are unknown."
            elif earlier.subject != later.subject:
                first, second = (each.subject or "an unnamed subject" for each in (earlier, later))
                yield f"The runs tested {first}, and then {second}."
            if earlier.limit_s and later.limit_s and later.limit_s > earlier.limit_s:
                yield f"{self.heading}: the limit was raised from {earlier.limit_s:g}s to {later.limit_s:g}s."

    @property
    def changes(self) -> list[Change]:
        changes = []
        for number, results in enumerate(pairwise(self.results), 2):
            if not _have_same_format(*results):
                continue
            before, after = (dict(list_setup(each)) for each in results)
            labels = [label for label in after if label and before.get(label, after[label]) != after[label]]
            changes += [Change(number, label, before[label], after[label]) for label in labels]
        return changes

    @property
    def is_worse(self) -> bool | None:
        """Whether a scenario fails after it had passed. None if that cannot be ruled out, as for a new failure."""
        chains = [[each.row.status for each in scenario.attempts] for scenario in self.scenarios]
        if any(chain[-1] is CheckStatus.FAIL and CheckStatus.PASS in chain for chain in chains):
            return True
        is_new_failure = (
            each.first.status is CheckStatus.FAIL and each.attempts[0].number > 1 for each in self.scenarios
        )
        repeated = [chain for chain in chains if len(chain) > 1]
        is_unclear = any(is_new_failure) or any(chain[-1] is CheckStatus.UNKNOWN for chain in repeated)
        return False if repeated and not is_unclear else None


def find_worst(statuses: Iterable[CheckStatus]) -> CheckStatus:
    return min(statuses, key=_WORST_FIRST.index)


def describe_verdict(histories: Sequence[ResultHistory]) -> str:
    """Return a headline such as `PASS: 3 of 3 scenarios passed, 1 of them after failing at first`."""
    status = find_worst(each.status for each in histories)
    scenarios = [scenario for each in histories for scenario in each.scenarios if scenario.last.status]
    statuses = [each.last.status for each in scenarios]
    parts = [f"{statuses.count(CheckStatus.PASS)} of {pluralize(len(scenarios), 'scenario')} passed"]
    counts = {
        "of them after failing at first": sum(each.has_turned_to_pass for each in scenarios),
        "failed": statuses.count(CheckStatus.FAIL),
        "inconclusive": statuses.count(CheckStatus.UNKNOWN),
    }
    parts += [f"{count} {text}" for text, count in counts.items() if count]
    if status is CheckStatus.UNKNOWN and CheckStatus.UNKNOWN not in statuses:
        parts.append("but a run did not finish")
    last_attempts = (scenario.attempts[-1] for each in histories for scenario in each.scenarios)
    has_gaps = any(
        each.result.verdict == WITH_GAPS and each.row.status is not CheckStatus.PASS for each in last_attempts
    )
    return f"{WITH_GAPS if has_gaps and status is CheckStatus.PASS else status.label}: {', '.join(parts)}"


def _have_same_format(first: Checklist, second: Checklist) -> bool:
    """Results of older versions have no objective or subject, and word their setup differently."""
    return bool(first.objective) == bool(second.objective)


def list_setup(result: Checklist) -> Facts:
    """Return what a test ran on, and what it required. Results of older versions record only the limit."""
    limit = f"{result.figure_title} of at most {result.limit_s:g}s" if result.limit_s else ""
    facts = (
        ("Objective", result.objective or limit),
        *result.setup,
        ("Assumes", dict(result.notes).get("Assumes", "")),
    )
    return tuple((label, text) for label, text in facts if text)


def group_results(results: Sequence[Checklist], *, is_pair: bool = False) -> list[ResultHistory]:
    """Group tests by what they tested. A simulated test never supersedes a real one.

    Args:
        is_pair: The user named one test as before and one as after, so a renamed app or cluster is still compared.
    """
    groups: dict[object, list[Checklist]] = {}
    for result in results:
        key = (result.task, result.mode, None if is_pair else (result.subject, dict(result.setup).get("Requests")))
        groups.setdefault(key, []).append(result)
    return [ResultHistory(tuple(group)) for group in groups.values()]


def to_data(history: ResultHistory) -> dict[str, Any]:
    """Return one element of `tests` in the output of `experiment compare --json`."""
    scenarios = []
    for scenario in history.scenarios:
        attempts = [
            {
                "id": result.id,
                "result": row.verdict,
                "seconds": row.figure_s,
                "is_lower_bound": row.figure.startswith(">"),
                "clients": row.client_impact,
                **{title: _read_column(title, row) or None for title in history.count_titles},
            }
            for _, result, row in scenario.attempts
        ]
        scenarios.append({"name": scenario.name, "attempts": attempts})
    return {
        "test": history.task.value,
        "subject": history.last.subject,
        "mode": history.last.mode,
        "ids": [each.id for each in history.results],
        "verdict": history.verdict,
        "scenarios": scenarios,
        "caveats": list(history.list_caveats()),
        "changes": [each._asdict() for each in history.changes],
        "not_selected": history.unselected,
    }
