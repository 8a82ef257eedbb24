"""Test evaluation cases, scores and reports, using synthetic results and a few simulated runs.

A flight is one simulated run of a case. A control is a case that must raise no alarm. In data-plane mode, the diagnosis
cannot see Docker's commands. `*_top1` says whether the top hypothesis has the correct fault type, component or both.
"""

import json
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.sim.evaluate import eval_report, harness
from console.sim.evaluate.eval_case import EvalCase, build_case, build_control, build_suite
from console.sim.evaluate.flight import FlightResult, ModeResult, run_flight
from console.sim.evaluate.matching import ScoredIncident
from console.sim.evaluate.score import (
    calculate_poisson_bound,
    calculate_wilson_interval,
    score_flight,
    summarize_flights,
)
from console.sim.scenarios import load_scenarios

ALL_SCENARIOS = load_scenarios()
# Kills one store, so "kill" is the correct diagnosis. `load="target"` is the default rate of 3,000 ops/s.
CRASH_CASE = build_case(ALL_SCENARIOS["store-crash"], severity="full", load="target", seed=11)


def build_store_case(name: str, act: str, **fields: Any) -> EvalCase:
    """Build a case that applies `act` to one store. `faults` and `component` give the correct diagnosis."""
    return EvalCase(name, act, target="store", severity="full", load="target", **fields)


def build_flight(case: EvalCase, *incidents: ScoredIncident, target: str = "tikv1") -> FlightResult:
    result = ModeResult(incidents, live_ranked=incidents[0].ranked if incidents else ())
    return FlightResult(case, target, {"data-plane": result}, baselines={}, simulated_s=120.0)


def build_incident(
    fault: str, component: str, *, opened: float, confidence: float = 0.9, severity: str = "critical"
) -> ScoredIncident:
    """Build an incident that opens `opened` seconds after the injection."""
    ranked = ((fault, component, confidence),)
    return ScoredIncident(
        opened, began=opened - 0.1, ended=None, detected={"probe": opened}, severity=severity, ranked=ranked
    )


def test_at_least_two_fifths_of_the_cases_are_controls() -> None:
    for quick in (False, True):
        cases = build_suite(ALL_SCENARIOS.values(), [1, 2, 3], quick=quick)
        assert sum(case.control for case in cases) >= 0.4 * len(cases)
        assert len({(case.name, case.seed, case.severity, case.load) for case in cases}) == len(cases)


def test_uncheckable_scenarios_are_never_run() -> None:
    uncheckable = {scenario.id for scenario in ALL_SCENARIOS.values() if scenario.not_checkable}
    assert not uncheckable & {case.name for case in build_suite(ALL_SCENARIOS.values(), [1])}


def test_correct_diagnosis_is_scored_as_right() -> None:
    incident = build_incident("kill", "tikv1", opened=0.2)
    score = score_flight(build_flight(CRASH_CASE, incident), "data-plane")
    assert score.right
    assert score.detected == 0.2
    assert score.false_alarms == 0


def test_wrong_component_still_scores_the_fault_type() -> None:
    incident = build_incident("kill", "tikv2", opened=0.2)
    score = score_flight(build_flight(CRASH_CASE, incident), "data-plane")
    assert score.fault_top1 is True
    assert score.component_top1 is False


def test_fault_without_incident_is_missed() -> None:
    score = score_flight(build_flight(CRASH_CASE), "data-plane")
    assert score.detected is None


def test_incident_before_the_injection_is_a_false_alarm() -> None:
    incident = build_incident("kill", "tikv1", opened=-8.0)
    score = score_flight(build_flight(CRASH_CASE, incident), "data-plane")
    assert score.detected is None
    assert score.false_alarms == 1


@pytest.mark.parametrize(
    ("fault", "severity", "false_alarms"), [("leader-transfer", "info", 0), ("kill", "critical", 1)]
)
def test_info_incident_for_planned_operation_is_not_false_alarm(fault: str, severity: str, false_alarms: int) -> None:
    case = build_case(ALL_SCENARIOS["pd-leader-moved"], severity="full", load="target", seed=3)
    incident = build_incident(fault, "pd0", opened=1.0, severity=severity)
    score = score_flight(build_flight(case, incident, target="pd0"), "data-plane")
    assert score.false_alarms == false_alarms


def test_missed_fault_has_infinite_detection_time_and_sums_are_right() -> None:
    detected = build_flight(CRASH_CASE, build_incident("kill", "tikv1", opened=0.2, confidence=0.8))
    missed = build_flight(CRASH_CASE)
    control = build_control(number=0, seed=1)
    false_alarm = build_flight(control, build_incident("kill", "tikv1", opened=5.0, confidence=0.7), target="")
    rows = [score_flight(flight, "data-plane") for flight in (detected, missed, false_alarm)]

    summary = summarize_flights(rows)

    assert summary["recall"] == 0.5  # 1 of 2 faults was detected.
    assert summary["precision"] == 0.5  # 1 of 2 alarms was real.
    # The missed fault makes both percentiles infinite, which is reported as None.
    assert summary["time_to_detect_s"]["crash"] == {"n": 2, "median": None, "p95": None, "missed": 1}
    assert summary["brier"] == pytest.approx(0.04)  # (1 - 0.8) ** 2
    assert summary["false_alarms_in_controls"] == 1


@given(st.integers(0, 40), st.integers(1, 40))
def test_wilson_interval_contains_observed_proportion(successes: int, failures: int) -> None:
    trials = successes + failures
    interval = calculate_wilson_interval(successes, trials)
    assert interval is not None
    low, high = interval
    assert low <= successes / trials <= high


@given(st.integers(0, 60))
def test_poisson_bound_lies_above_the_count(n: int) -> None:
    """The 95% upper bound is within four standard deviations of the count, plus a margin for small counts."""
    assert n < calculate_poisson_bound(n) < n + 4 + 4 * n**0.5


def test_poisson_bound_of_zero_events_is_three() -> None:
    """This is the "rule of three": -ln(0.05) is about 3."""
    assert calculate_poisson_bound(0) == pytest.approx(3.0, abs=0.01)


@pytest.mark.longest
def test_flight_is_deterministic() -> None:
    first = run_flight(CRASH_CASE)
    second = run_flight(CRASH_CASE)
    assert first.results_by_mode == second.results_by_mode
    assert first.baselines == second.baselines
    assert first.target == second.target


@pytest.mark.thorough
def test_sham_fault_raises_no_incident() -> None:
    """A sham fault installs harmless rules and serves as a control."""
    sham = run_flight(build_store_case("sham", act="sham", seed=4, lasts_s=20.0, control=True))
    assert all(view.incidents == () for view in sham.results_by_mode.values())


@pytest.mark.longest
@pytest.mark.parametrize(("staged", "fault"), [("cut", "partition"), ("pause", "pause")])
def test_direct_probe_distinguishes_a_partition_from_a_pause(staged: str, fault: str) -> None:
    """Both accept connections at the published port and never answer (docs/facts/diagnosis.md 3.2)."""
    reported = run_flight(
        build_store_case(staged, act=staged, seed=6, lasts_s=12.0, component="target", faults=(fault,))
    )
    assert score_flight(reported, "data-plane").right


@pytest.mark.thorough
def test_flight_error_identifies_its_case() -> None:
    broken = build_store_case("odd", act="no such act", seed=1, lasts_s=10.0)
    with pytest.raises(harness.FlightError, match="odd full target seed 1"):
        harness.run_flights([broken], processes=1)


@pytest.mark.longest
def test_report_is_rendered_and_thresholds_are_checked() -> None:
    cases = [
        CRASH_CASE,
        build_case(ALL_SCENARIOS["store-paused"], severity="full", load="full", seed=12),
        build_control(number=1, seed=1),
    ]
    result = harness.build_result(harness.run_flights(cases, processes=1), seeds=[1])

    json.dumps(result)  # must be serializable
    page = eval_report.render_markdown(result)
    assert "## data-plane" in page
    assert "chance" in page  # the random-guess baseline
    assert eval_report.list_violations(result) == []

    result["modes"]["data-plane"]["both_top1"] = 0.1
    assert eval_report.list_violations(result) == ["data-plane: both_top1 is 0.10, below 0.96"]


@pytest.mark.longest
def test_command_writes_json_and_markdown(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    arguments = ["dev", "eval", "--quick", "--blind", "--scenario", "store-crash", "--json", "--processes", "1"]
    assert run([*arguments, "--out", str(tmp_path)]) == ExitCode.OK
    printed = json.loads(capsys.readouterr().out)
    assert list(printed["modes"]) == ["data-plane"]
    assert json.loads((tmp_path / "eval.json").read_text()) == printed
    assert (tmp_path / "eval.md").read_text().startswith("# Evaluation")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--scenario", "nonsense"], "scenario 'nonsense' not found"),
        (["--scenario", "clock-skew"], "clock-skew is not checkable"),
        (["--records", "/nowhere.jsonl"], "/nowhere.jsonl"),
    ],
)
def test_bad_argument_is_a_one_line_error(
    arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["dev", "eval", *arguments]) == ExitCode.USAGE
    stderr = capsys.readouterr().err
    assert message in stderr
    assert stderr.count("\n") == 1
