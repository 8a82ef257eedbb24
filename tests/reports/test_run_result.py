"""Test the wording of an experiment's result."""

from console.model.experiment import CriterionVerdict, Status
from console.model.fault import Injection, Outcome
from console.model.injections.fault_record import FaultRecord, list_injected_since
from console.reports.run_result import build_run_result, describe_criterion
from tests.support.results import build_stored_run


def summarize(*outcome, records=(), **facts):
    return build_run_result(build_stored_run(*outcome, **facts), records).summary


def test_client_impact_comes_from_the_records_of_this_run() -> None:
    injections = (Injection("x1", "lab", "kill", ()),)
    records = [
        FaultRecord("kill pd0", 10, injections),  # before the run, whose first sample is at 100s
        FaultRecord("kill tikv1", 110, injections, reverted=150, healthy=152),
    ]
    impact = summarize(records=list_injected_since(records, 100)).client_impact

    assert impact.startswith("kill tikv1: ")
    assert impact.endswith("healthy 2.0s after the revert")


def test_incomplete_revert_is_the_first_next_step() -> None:
    summary = summarize(Status.FAILED, Outcome.PARTIAL)
    assert summary.label == "REVERT PARTIAL"
    assert "chaos-console revert" in summary.next_steps[0]


def test_health_levels_are_words() -> None:
    """Experiment files name levels by color. The summary says "healthy" for GREEN and "degraded" for YELLOW."""
    verdict = CriterionVerdict("level >= YELLOW", "GREEN", passed=False, meaning="worst level")
    assert describe_criterion(verdict) == ("level >= degraded", "healthy (worst level)", False)


def test_settings_are_not_shown_without_their_rollout_steps() -> None:
    """Advice over 240 characters is reduced to its goal, because a setting is unsafe without the steps after it."""
    advice = "shorten elections: set a=1. " + "Restart first. " * 30
    assert summarize(advice=[advice]).next_steps == (
        "Shorten elections.",
        "Read the report: `chaos-console experiment report r1`",
    )
