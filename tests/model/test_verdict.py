"""Test the judge of cluster tests, app tests and comparisons, with examples and seeded properties."""

from collections.abc import Iterator
from itertools import permutations
from random import Random

import pytest

from console.model.checks import CheckStatus
from console.model.fault import Outcome
from console.model.results import scenario_history, verdict
from console.model.results.checklist import Checklist, Skip
from console.model.results.verdict import judge
from console.model.session.tasks import Task
from console.suites.checks import check_test_completed
from console.util.structs import replace
from tests.support.saved_tests import HTTP, build_row, build_test, generate_tests

SEEDS = 1000


def pause(outcome: str, at: float, seconds: float | None = None, **fields) -> Checklist:
    return build_test(build_row("tidb-pause", outcome, seconds), at=at, **fields)


def zone(outcome: str, at: float, location: str, **fields) -> Checklist:
    return build_test(build_row("zone-kill", outcome, location=location), at=at, **fields)


def during(outcome: str, at: float, command_id: str, **fields) -> Checklist:
    return build_test(replace(build_row("maintenance", outcome, command_id=command_id), rerun_as=""), at=at, **fields)


@pytest.mark.parametrize(
    ("outcomes", "headline", "code"),
    [
        (["PASS", "PASS"], "PASS: 2 of 2 scenarios met the 10s RTO", 0),
        (["PASS", Skip.NOT_APPLICABLE], "PASS: 1 of 1 scenario met the 10s RTO, 1 not tested", 0),
        (["PASS", Skip.UNAVAILABLE], "INCONCLUSIVE: 1 of 2 scenarios met the 10s RTO, 1 not run", 6),
        (["PASS", Skip.UNREACHED], "INCONCLUSIVE: 1 of 2 scenarios met the 10s RTO, 1 not run", 6),
        (["PASS", Skip.REFUSED], "INCONCLUSIVE: 1 of 2 scenarios met the 10s RTO, 1 not run", 3),
        (["PASS", "INCONCLUSIVE"], "INCONCLUSIVE: 1 of 2 scenarios met the 10s RTO, 1 inconclusive", 6),
        ([Skip.NOT_APPLICABLE], "INCONCLUSIVE: 1 scenario not tested", 6),
        ([], "INCONCLUSIVE: no scenarios ran", 6),
        (["FAIL", Skip.REFUSED], "FAIL: 1 of 2 scenarios missed the 10s RTO, 1 not run", 1),
        (["LOST", "PASS"], "FAIL: 1 of 2 scenarios failed; s0 lost writes", 1),
    ],
)
def test_single_test(outcomes: list[str], headline: str, code: int) -> None:
    result = judge([build_test(*(build_row(f"s{index}", each) for index, each in enumerate(outcomes)))])
    assert (result.headline, result.exit_code) == (headline, code)


def test_incomplete_revert_decides_the_exit_code() -> None:
    assert judge([build_test(build_row("store-kill", "FAIL", rollback=Outcome.FAILED))]).exit_code == 4


FIXED = {"settings": HTTP}
COMPARISONS = {
    "fixed": ([pause("FAIL", 1), pause("PASS", 2, **FIXED)], "PASS", 0, "proxy.health-check changed from tcp to http"),
    "reported fix": ([pause("FAIL", 1), pause("PASS", 2, change="v2"), pause("PASS", 3)], "PASS", 0, "“v2”"),
    "same report twice": ([pause("FAIL", 1, change="v2"), pause("PASS", 2, change="v2")], "FAIL", 1, "flaky"),
    "flaky": ([pause("FAIL", 1), pause("PASS", 2)], "FAIL", 1, "flaky"),
    "fix undone": ([pause("FAIL", 1), pause("PASS", 2, **FIXED), pause("PASS", 3)], "FAIL", 1, "flaky"),
    "fails with the fix too": (
        [pause("FAIL", 1), pause("FAIL", 2, **FIXED), pause("PASS", 3, **FIXED)],
        "FAIL",
        1,
        "flaky",
    ),
    "setting not recorded": ([pause("FAIL", 1, settings=()), pause("PASS", 2, **FIXED)], "FAIL", 1, "flaky"),
    "regression": ([pause("PASS", 1, **FIXED), pause("FAIL", 2)], "FAIL", 1, "1 of 1 scenario failed"),
    "known failure": ([pause("FAIL", 1), pause("FAIL", 2)], "FAIL", 0, "1 of 1 scenario failed"),
    "failure grows": ([pause("FAIL", 1, 20), pause("FAIL", 2, 31)], "FAIL", 1, "failed"),
    "failure under another objective": ([pause("FAIL", 1, limit_s=5), pause("FAIL", 2)], "FAIL", 1, "failed"),
    "fix undone in another scenario": (
        [pause("FAIL", 1), pause("PASS", 2, **FIXED), zone("PASS", 3, "zone=a")],
        "FAIL",
        1,
        "last run does not have",
    ),
    "nothing compared": ([pause("PASS", 1), pause("PASS", 2, task=Task.APP_TEST)], "PASS", 6, "2 of 2"),
    "known failure loses writes": ([pause("FAIL", 1), pause("LOST", 2)], "FAIL", 1, "lost writes in run 2"),
    "lost writes": ([pause("LOST", 1), pause("PASS", 2, **FIXED)], "FAIL", 1, "tidb-pause lost writes in run 1"),
    "raised limit": ([pause("FAIL", 1), pause("PASS", 2, 30, limit_s=45, **FIXED)], "FAIL", 1, "45s instead of 10s"),
    "raised limit not needed": ([pause("FAIL", 1), pause("PASS", 2, 3, limit_s=45, **FIXED)], "PASS", 0, "after"),
    "assumed timeout": ([pause("FAIL", 1), pause("PASS", 2, client_timeout_s=5, **FIXED)], "FAIL", 1, "after 5s"),
    "other workload": ([pause("FAIL", 1), pause("PASS", 2, workload="idle", **FIXED)], "FAIL", 1, "another workload"),
    "other cluster": ([pause("FAIL", 1), pause("PASS", 2, cluster="staging", **FIXED)], "FAIL", 1, "1 of 2"),
    "simulated": ([pause("FAIL", 1), pause("PASS", 2, mode="SIMULATED", **FIXED)], "FAIL", 1, "1 of 2"),
    "other test": ([pause("FAIL", 1), pause("PASS", 2, task=Task.APP_TEST, **FIXED)], "FAIL", 1, "1 of 2"),
    "other zone": ([zone("FAIL", 1, "zone=a"), zone("PASS", 2, "zone=c", **FIXED)], "FAIL", 1, "1 of 2"),
    "same zone": ([zone("FAIL", 1, "zone=a"), zone("PASS", 2, "zone=a", **FIXED)], "PASS", 0, "zone-kill (zone=a)"),
    "zone reached later": ([zone(Skip.UNREACHED, 1, ""), zone("PASS", 2, "zone=a")], "PASS", 6, "1 of 1"),
    "zone unreached later": ([zone("PASS", 1, "zone=a"), zone(Skip.UNREACHED, 2, "")], "INCONCLUSIVE", 6, "not run"),
    "other command": ([during("FAIL", 1, "a"), during("PASS", 2, "b", **FIXED)], "FAIL", 1, "1 of 2"),
    "same command": ([during("FAIL", 1, "a"), during("PASS", 2, "a", **FIXED)], "PASS", 0, "1 of 1"),
    "inconclusive rerun": ([pause("FAIL", 1), pause("INCONCLUSIVE", 2, **FIXED)], "FAIL", 1, "failed"),
    "no longer applies": ([pause("FAIL", 1), pause(Skip.NOT_APPLICABLE, 2, **FIXED)], "FAIL", 1, "failed"),
    "settled": ([pause("INCONCLUSIVE", 1), pause("PASS", 2)], "PASS", 0, "1 of 1"),
    "interrupted": ([pause("PASS", 1), pause(Skip.UNREACHED, 2)], "INCONCLUSIVE", 6, "not run"),
    "stopped at the end": ([pause("PASS", 1), pause("PASS", 2, stopped="a crash")], "INCONCLUSIVE", 6, "stopped early"),
    "nothing in common": ([pause("PASS", 1), zone("PASS", 2, "zone=a")], "PASS", 6, "tidb-pause did not run again"),
}


@pytest.mark.parametrize(("tests", "label", "gate_code", "text"), COMPARISONS.values(), ids=COMPARISONS)
def test_comparison(tests: list[Checklist], label: str, gate_code: int, text: str) -> None:
    result = judge(reversed(tests))
    assert (result.status.label, result.gate_code) == (label, gate_code)
    assert text in result.reason


def check_order(tests: list[Checklist]) -> bool:
    return all(judge(order) == judge(tests) for order in permutations(tests[:4]))


def iterate_with_less_evidence(tests: list[Checklist]) -> Iterator[list[Checklist]]:
    """Yield the tests with one record of the setup removed, or with one pass that was not established."""
    for index, test in enumerate(tests):
        variants = [
            replace(test, tested=replace(test.tested, settings=())),
            replace(test, tested=replace(test.tested, workload="")),
            replace(test, checks=check_test_completed("interrupted")),
        ]
        if all(each.tested.change != test.tested.change for each in tests[index + 1 :]):
            variants.append(replace(test, tested=replace(test.tested, change="")))
        for number, row in enumerate(test.rows):
            unknown = tuple(replace(check, status=CheckStatus.UNKNOWN) for check in row.checks)
            unmeasured = tuple(replace(check, measured=None) for check in row.checks)
            rows = [replace(row, checks=each) for each in ((), unknown, unmeasured)] + [
                replace(row, skip=Skip.UNREACHED)
            ]
            if row.status is CheckStatus.PASS:
                variants += [replace(test, rows=(*test.rows[:number], each, *test.rows[number + 1 :])) for each in rows]
        yield from ([*tests[:index], variant, *tests[index + 1 :]] for variant in variants)


def check_less_evidence(tests: list[Checklist]) -> bool:
    if judge(tests).status is CheckStatus.PASS:
        return True
    return all(judge(each).status is not CheckStatus.PASS for each in iterate_with_less_evidence(tests))


def check_pass_is_earned(tests: list[Checklist]) -> bool:
    """State the rules for a PASS again, without the judge's own code."""
    if judge(tests).status is not CheckStatus.PASS:
        return judge(tests).exit_code != 0
    attempts = [(test, row) for test in tests for row in test.rows if row.skip is not Skip.NOT_APPLICABLE]

    def is_resolved(test: Checklist, row) -> bool:
        passes = [
            (later, rerun)
            for later, rerun in attempts
            if later.began_wall > test.began_wall and later.tested.cluster == test.tested.cluster
            if rerun.status is CheckStatus.PASS and rerun.name == row.name and row.location in ("", rerun.location)
        ]
        if row.status is not CheckStatus.FAIL:
            return row.status is CheckStatus.PASS or bool(passes)
        return row.data_status is CheckStatus.PASS and any(is_fix(test, *each) for each in passes)

    def is_fix(failed: Checklist, later: Checklist, rerun) -> bool:
        before, after = failed.tested, later.tested
        is_reported = any(e.tested.change for e in tests if failed.began_wall < e.began_wall <= later.began_wall)
        is_as_hard = after.workload == before.workload and after.client_timeout_s in (None, before.client_timeout_s)
        return (
            is_as_hard
            and rerun.measured.seconds <= failed.limit_s
            and (is_reported or after.settings != before.settings)
        )

    return bool(attempts) and not tests[-1].checks and all(is_resolved(*each) for each in attempts)


def check_lost_writes(tests: list[Checklist]) -> bool:
    has_lost = any(row.data_status is CheckStatus.FAIL for test in tests for row in test.rows)
    result = judge(tests)
    return ("lost writes" in result.reason) == has_lost and not (has_lost and result.gate_code == 0)


PROPERTIES = (check_order, check_less_evidence, check_pass_is_earned, check_lost_writes)


def find_counterexample(check) -> int | None:
    return next((seed for seed in range(SEEDS) if not check(generate_tests(Random(seed)))), None)


@pytest.mark.thorough
@pytest.mark.parametrize("check", PROPERTIES)
def test_property_holds(check) -> None:
    assert find_counterexample(check) is None


def drop_location(group):
    rows = [tuple(replace(row, location="") for row in each.rows) for each in group]
    return scenario_history.trace_scenarios([replace(each, rows=own) for each, own in zip(group, rows, strict=True)])


def drop_unjudged_rows(group):
    return scenario_history.trace_scenarios([replace(e, rows=tuple(r for r in e.rows if r.status)) for e in group])


def take_unknown_setting_for_a_change(group, first, second):
    before, after = (group[number - 1].tested.settings for number in (first, second))
    return [scenario_history.Change(second, "settings", "", "")] if before != after else []


PLANTED_BUGS = {
    "trusts the order": (verdict, "group_results", lambda results: [list(results)], check_order),
    "ignores the zone": (verdict, "trace_scenarios", drop_location, check_pass_is_earned),
    "ignores skipped rows": (verdict, "trace_scenarios", drop_unjudged_rows, check_pass_is_earned),
    "accepts luck": (
        scenario_history,
        "_list_fixes",
        lambda *_: [scenario_history.Change(1, "", "", "")],
        check_pass_is_earned,
    ),
    "accepts easier reruns": (scenario_history, "_list_concessions", lambda *_: (), check_pass_is_earned),
    "guesses a change": (scenario_history, "_list_fixes", take_unknown_setting_for_a_change, check_less_evidence),
    "hides lost writes": (verdict, "_list_findings", lambda _: (), check_lost_writes),
}


@pytest.mark.thorough
@pytest.mark.parametrize(("module", "name", "bug", "check"), PLANTED_BUGS.values(), ids=PLANTED_BUGS)
def test_planted_false_pass_is_found(monkeypatch, module, name: str, bug, check) -> None:
    monkeypatch.setattr(module, name, bug)
    assert find_counterexample(check) is not None
