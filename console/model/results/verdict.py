"""Gives the verdict and the exit code of a cluster test, an app test, or a comparison of several tests.

A single test is a comparison of one. The rules are in docs/reference/cluster-checks.md.
"""

from collections.abc import Iterable, Iterator, Sequence

from msgspec import Struct

from console.model.checks import CheckResult, CheckStatus, choose_exit_code, merge_results
from console.model.exit_codes import ExitCode
from console.model.session.tasks import Task
from console.util.formatting import join_words, pluralize

from .checklist import Checklist, Skip
from .scenario_history import ScenarioHistory, group_results, trace_scenarios

MAX_NAMED_SCENARIOS = 3


class Verdict(Struct, frozen=True, kw_only=True):
    status: CheckStatus
    exit_code: ExitCode
    reason: str  # The headline after the status, such as `1 of 3 scenarios failed; store-kill lost writes`.
    scenarios: tuple[ScenarioHistory, ...]  # Worst first.
    is_worse: bool | None  # Whether the later tests are worse than the first. None if that cannot be ruled out.
    gate_code: ExitCode  # The exit code of `--fail-if-worse`, which accepts a failure that the first test had too.

    @property
    def headline(self) -> str:
        return f"{self.status.label}: {self.reason}"


def judge(results: Iterable[Checklist]) -> Verdict:
    """Judge finished tests from their checks. Their order does not matter, because each has its start time.

    The verdict is PASS only if at least one scenario passed, and every other one passed or is not applicable.
    """
    groups = group_results(results)
    scenarios = sorted((each for group in groups for each in trace_scenarios(group)), key=_rank_scenario)
    latest = [group[-1] for group in groups]

    open_checks = [check for result in latest for check in result.checks if check.status is not CheckStatus.PASS]
    checks = [CheckResult(each.name, each.status) for each in scenarios if each.status is not None]
    status = merge_results([*checks, *open_checks]).status
    exit_code = choose_exit_code(status, (result.rollback for result in latest))
    if exit_code is ExitCode.NOT_RUN and any(each.last.row.skip is Skip.REFUSED for each in scenarios):
        exit_code = ExitCode.REFUSED

    is_worse = _compare_with_first(scenarios, open_checks)
    failing_code = ExitCode.CHECK_FAILED if status is CheckStatus.FAIL else ExitCode.NOT_RUN
    clauses = [_count_scenarios(scenarios, groups), *_list_findings(scenarios), *(each.label for each in open_checks)]
    return Verdict(
        status=status,
        exit_code=exit_code,
        reason="; ".join(filter(None, clauses)),
        scenarios=tuple(scenarios),
        is_worse=is_worse,
        gate_code=ExitCode.OK if is_worse is False else failing_code,
    )


def _rank_scenario(scenario: ScenarioHistory) -> tuple[int, bool]:
    return [*reversed(CheckStatus), None].index(scenario.status), not scenario.has_failed


def _compare_with_first(scenarios: Sequence[ScenarioHistory], open_checks: Sequence[CheckResult]) -> bool | None:
    if any(each.has_regressed for each in scenarios):
        return True
    is_clear = all(each.status in (CheckStatus.PASS, None) or each.is_known_failure for each in scenarios)
    names = [(test.task, test.mode, row.name) for each in scenarios for _, test, row in each.attempts if row.status]
    is_any_repeated = len(names) > len(set(names))
    return False if is_clear and is_any_repeated and not open_checks else None


def _count_scenarios(scenarios: Sequence[ScenarioHistory], groups: Sequence[Sequence[Checklist]]) -> str:
    """Return text such as `3 of 15 scenarios failed, 1 inconclusive, 2 not tested`."""
    failed, passed, unknown = (
        [each for each in scenarios if each.status is status]
        for status in (CheckStatus.FAIL, CheckStatus.PASS, CheckStatus.UNKNOWN)
    )
    requested = len(failed) + len(passed) + len(unknown)
    outcome = "failed" if failed else "passed"
    match groups:
        case [[Checklist(task=Task.CLUSTER_TEST, limit_s=rto_s)]] if rto_s:
            if all(each.last.row.measured and not each.has_lost_writes for each in failed):
                outcome = f"{'missed' if failed else 'met'} the {rto_s:g}s RTO"
    parts = [f"{len(failed or passed)} of {pluralize(requested, 'scenario')} {outcome}"] if failed or passed else []

    not_run = sum(each.last.row.status is None for each in unknown)
    counts = {"inconclusive": len(unknown) - not_run, "not run": not_run, "not tested": len(scenarios) - requested}
    for word, count in counts.items():
        if count:
            parts.append(f"{count if parts else pluralize(count, 'scenario')} {word}")
    return ", ".join(parts) or "no scenarios ran"


def _list_findings(scenarios: Sequence[ScenarioHistory]) -> Iterator[str]:
    """Yield what the counts do not show, with lost writes first. Scenarios with the same finding share a clause."""
    titles_by_finding: dict[str, dict[str, None]] = {}
    for scenario in sorted(scenarios, key=lambda each: not each.has_lost_writes):
        if scenario.finding:
            titles_by_finding.setdefault(scenario.finding, {})[scenario.title] = None
    for finding, titles in titles_by_finding.items():
        subject = join_words(list(titles)) if len(titles) <= MAX_NAMED_SCENARIOS else f"{len(titles)} scenarios"
        yield f"{subject} {finding}"
