"""Test recording scores: the `expected.toml` format, the scoring rules and the recordings in tests/."""

import json
from pathlib import Path
from typing import Any

import pytest

from console.cli.main import run
from console.monitor.observe.record_truth import RecordedInjection
from console.sim.evaluate.matching import ExpectedFault
from console.sim.evaluate.record_score import (
    ExpectationError,
    RecordExpectation,
    build_expectation,
    read_expectations,
    score_record,
    summarize_records,
)
from tests.conftest import RECORDS
from tests.support.marks import parametrize_first_quick

RECORDING_S = 60.0
EXPECTED_KILL = ExpectedFault(("kill",), "tikv1", began=10.0, until=30.0)


def build_incident(fault: str, component: str, began: float = 10.0, **more: Any) -> dict[str, Any]:
    hypotheses = [{"fault": f, "component": component} for f in (fault, *more.pop("alternatives", ()))]
    reported = {
        "began_s": began,
        "over_s": None,
        "confidence": 0.9,
        "severity": "critical",
        "detected_s": {"probe": began},
    }
    return {"fault": fault, "component": component, "hypotheses": hypotheses, **reported, **more}


def score_incidents(
    *incidents: dict[str, Any], must: ExpectedFault = EXPECTED_KILL, may: tuple[ExpectedFault, ...] = ()
) -> float:
    """Return a score from 0 to 1. The fault `must` has to be reported, and those in `may` are tolerated."""
    return score_against(RecordExpectation((must,), may), *incidents)


def score_against(expectation: RecordExpectation, *incidents: dict[str, Any]) -> float:
    scored = score_record("one", RECORDING_S, expectation, incidents)
    return float(summarize_records([scored])["score"])


def test_points_are_won_for_component_and_kind() -> None:
    """The component earns 0.4. The fault type earns 0.6 as the first hypothesis, and 0.4 as the second."""
    assert score_incidents(build_incident("kill", "tikv1")) == 1.0
    assert score_incidents(build_incident("stop", "tikv1", alternatives=("kill",))) == 0.8
    assert score_incidents(build_incident("stop", "tikv1")) == 0.4
    assert score_incidents(build_incident("kill", "tikv2")) == 0.0  # A wrong component is also a false incident.
    assert score_incidents() == 0.0


def test_false_incident_costs_by_its_confidence() -> None:
    """It costs 1 point above 70% confidence, 0.5 otherwise, and nothing if it is only informational."""
    correct = build_incident("kill", "tikv1")
    assert score_incidents(correct, build_incident("pause", "pd0", began=50.0, confidence=0.9)) == 0.0
    assert score_incidents(correct, build_incident("pause", "pd0", began=50.0, confidence=0.5)) == 0.5
    assert score_incidents(correct, build_incident("pause", "pd0", began=50.0, severity="info")) == 1.0


def test_tolerated_incident_costs_nothing() -> None:
    tolerated = ExpectedFault((), "pd0", began=45.0, until=55.0)  # any fault type
    incidents = [build_incident("kill", "tikv1"), build_incident("pause", "pd0", began=50.0)]
    assert score_incidents(*incidents, may=(tolerated,)) == 1.0


def test_fault_free_recording_scores_only_without_incidents() -> None:
    no_faults = RecordExpectation()
    assert score_against(no_faults) == 1.0
    assert score_against(no_faults, build_incident("kill", "tikv1")) == 0.0


@pytest.mark.parametrize(
    "text",
    [
        "[a",
        '["a.jsonl"]\nmust = [{ fault = "kill" }]',
        '["a.jsonl"]\nmust = ["kill"]',
        '["a.jsonl"]\nshould = []',
        '["a.jsonl"]\nmust = [{ component = "tikv1", from = "soon", until = 3 }]',
        '"a.jsonl" = 3',
    ],
    ids=["invalid TOML", "missing keys", "fault is a string", "unknown list", "time is a string", "not a table"],
)
def test_invalid_expectation_is_one_line_error_with_file_name(tmp_path: Path, text: str) -> None:
    (tmp_path / "expected.toml").write_text(text)
    with pytest.raises(ExpectationError, match=r"expected\.toml") as reported:
        read_expectations(tmp_path)
    assert "\n" not in str(reported.value)


def test_incident_matches_at_most_one_fault() -> None:
    two_kills = RecordExpectation((EXPECTED_KILL, ExpectedFault(("kill",), "tikv1", began=10.2, until=60.0)))
    assert score_against(two_kills, build_incident("kill", "tikv1")) == 0.5


@pytest.mark.parametrize("fault", ["rolling-restart", "planned"])
def test_rolling_restart_is_matched_by_last_incident(fault: str) -> None:
    """Each store has its own incident. The last one covers both targets only if it lists the earlier restart."""
    rolling = ExpectedFault((fault,), "tikv0,tikv1", began=10.0, until=40.0)
    first = build_incident("restart", "tikv0")
    linked = build_incident("restart", "tikv1", began=30.0, restarted_before=["tikv0"])
    unlinked = build_incident("restart", "tikv1", began=30.0)

    assert score_incidents(first, linked, must=rolling) == 1
    assert score_incidents(first, unlinked, must=rolling) < 1


def test_score_lists_excluded_faults() -> None:
    injections = [
        RecordedInjection("kill", "tikv1", 10, 30),  # from 10s to 30s
        RecordedInjection("cpu-stress", "tikv0", 50, 70),  # usually invisible
        RecordedInjection("loss", "pd0", 90),  # never reverted
    ]
    duration_s = 99.0

    def count_left_out(table: RecordExpectation | None) -> dict[str, int]:
        expectation = build_expectation(table, injections, duration_s)
        return summarize_records([score_record("one", duration_s, expectation, [])])["left_out"]

    # Without a table in expected.toml, every injection is scored unless it is usually invisible.
    assert count_left_out(None) == {"usually invisible": 1}

    # This table requires the kill, excuses the loss, and omits the CPU stress.
    table = RecordExpectation((EXPECTED_KILL,), (ExpectedFault(("loss",), "pd0", began=90, until=99, why="too late"),))
    assert count_left_out(table) == {"too late": 1, "injected, and not in expected.toml": 1}


# The points lost per recording in (host-aware, data-plane) mode. Some faults are invisible without Docker's data, or
# unknown without TCP statistics (docs/internals/evaluation.md). A better result fails too, to keep this table current.
LOST_POINTS = {
    "bandwidth_store_leader": (0, 0.6),
    "cpu_quota_leader": (0, 0.6),
    "live_session_busy_host": (0.2, 1.2),
    "live_session_control": (0, 1.6),
    "live_session_grey": (0, 2),
    "overload": (0, 1),
    "stand_ins_back_to_back": (1.2, 5.6),
    "tidb_behind_haproxy": (0.2, 0.2),
    "tikv_bare_processes": (0.4, 2.2),
    "tikv_session_busy_host": (0.6, 2),
    "tikv_session_process_and_network": (0, 0.6),
    "tikv_session_starved_host": (0, 0.2),
}
# The wrong causes that are shown with confidence, in (host-aware, data-plane) mode.
WRONG_CAUSES = {
    "stand_ins_back_to_back": (["quorum-loss tikv"], ["quorum-loss tikv"]),  # packet loss while another store is down
    "tikv_session_process_and_network": ([], ["pause tikv0"]),  # a severe bandwidth cap
}


RECORD_NAMES = sorted(p.name.removesuffix(".jsonl.gz") for p in RECORDS.glob("*.jsonl.gz"))
LONG_RECORDS = [name for name in RECORD_NAMES if "_session" in name or name.endswith(("_host", "back"))]


@pytest.mark.thorough
@parametrize_first_quick("name", RECORD_NAMES, longest=LONG_RECORDS)
def test_record_is_diagnosed_correctly(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    """No observable fault is missed, no false incident is raised, and every exclusion has a reason."""
    run(["dev", "eval", "--records", str(RECORDS / f"{name}.jsonl.gz"), "--json"])

    reported = json.loads(capsys.readouterr().out)
    assert [reported[mode]["false"] for mode in reported] == [0, 0], reported  # false incidents in the two modes
    marks_by_mode = [summary["records"][0]["marks"] for summary in reported.values()]  # one mark per fault
    lost = tuple(sum(1 - mark["points"] for mark in marks) for marks in marks_by_mode)
    assert lost == pytest.approx(LOST_POINTS.get(name, (0, 0))), reported
    wrong = tuple([cause for mark in marks for cause in mark["shown"]["wrong"]] for marks in marks_by_mode)
    assert wrong == WRONG_CAUSES.get(name, ([], []))
    assert not any("expected.toml" in why for why in reported["host-aware"]["left_out"])
