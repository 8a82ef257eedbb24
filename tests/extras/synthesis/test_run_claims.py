"""Test the contradictions between operator, rules, PD and report about a run."""

from typing import Any

import pytest

from console.extras.synthesis.run_claims import find_contradictions
from console.storage.runs import StoredRun

# `intended` is the operator's target, `deviated` what the report found affected, `seen_s` the time to detect by source,
# and `explained` the rule-based diagnosis, marked against the injected fault.
AGREEING_FACTS = {
    "criteria": [{"criterion": "throughput >= 50%", "actual": "80%", "passed": True}],
    "intended": ["tikv1"], "deviated": ["tikv1"], "seen_s": {"probe": 0.3, "pd": 15.0},
    "explained": "seen after 0.0 s, called kill of tikv1, 98%: kind ✓ component ✓",
}  # fmt: skip


def build_run(status: str = "HYPOTHESIS_CONFIRMED", **facts: Any) -> StoredRun:
    journal = {
        "experiment": {"steady-state-hypothesis": {"title": "clients notice nothing"}},
        "chaos-console": {**AGREEING_FACTS, **facts},
    }
    return StoredRun(
        "r1", "A store lost", source="", type="infra", scope="", max_targets=1, status=status, rollback="COMPLETE",
        why="why", project="lab", mode="LIVE", began_wall=0.0, ended_wall=9.0, detection_s=0.3, recovery_s=5.0,
        folder="/r1", journal=journal,
    )  # fmt: skip


def test_consistent_run_has_no_contradiction() -> None:
    assert find_contradictions(build_run()) == []


@pytest.mark.parametrize(
    ("given", "about", "first", "second"),
    [
        ({"seen_s": {"probe": 0.3}}, "the health of tikv1", "PD", "the console's probes"),
        ({"deviated": ["tikv1", "tikv2"]}, "the blast radius", "operator", "report"),
        ({"explained": "called pause of tikv1, 60%: kind ✗ component ✓"}, "the failed component", "rules", "operator"),
        (
            {"status": "HYPOTHESIS_REJECTED", "criteria": [{"criterion": "p99 < 5", "actual": "9", "passed": False}]},
            "the hypothesis", "operator", "report",
        ),
    ],
    ids=["PD missed the fault", "another store was affected", "wrong diagnosis", "criterion failed"],
)  # fmt: skip
def test_contradiction_has_both_sides_and_a_deciding_test(
    given: dict[str, Any], about: str, first: str, second: str
) -> None:
    (contradiction,) = find_contradictions(build_run(**given))

    assert contradiction.about == about
    assert contradiction.first.source == first
    assert contradiction.second.source == second
    assert contradiction.test  # how to find out who is right
    assert contradiction.result  # The run's own measurements already settle it.


@pytest.mark.parametrize("block", [None, [], {"seen_s": [], "intended": 3, "criteria": None, "explained": 7}])
def test_foreign_journal_yields_no_contradictions(block: Any) -> None:
    stored = build_run()
    stored.journal["chaos-console"] = block
    assert find_contradictions(stored) == []
