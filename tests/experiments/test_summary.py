"""Test the wording of an experiment's result."""

from types import SimpleNamespace

from console.experiments.criteria import take_sample
from console.experiments.summary import describe_criterion, summarize_result
from console.model.cluster import Cluster
from console.model.experiment import CriterionVerdict, Run, Status
from console.model.fault import Injection, Outcome
from console.model.fault_record import FaultRecord
from console.util.structs import replace


def build_run(status: Status, rollback: Outcome) -> Run:
    samples = (take_sample(Cluster(), 100, "baseline", (), "GREEN"),)
    return Run(
        "r1",
        SimpleNamespace(on_call=""),
        status,
        rollback,
        why="a reason",
        project="lab",
        mode="LIVE",
        began_wall=0,
        ended_wall=1,
        samples=samples,
    )


def test_client_impact_comes_from_the_records_of_this_run() -> None:
    injections = (Injection("x1", "lab", "kill", ()),)
    records = [
        FaultRecord("kill pd0", 10, injections),  # before the run, whose first sample is at 100s
        FaultRecord("kill tikv1", 110, injections, reverted=150, healthy=152),
    ]
    impact = summarize_result(build_run(Status.CONFIRMED, Outcome.COMPLETE), records).client_impact

    assert impact.startswith("kill tikv1: ")
    assert impact.endswith("healthy 2.0s after the revert")


def test_incomplete_revert_is_the_first_next_step() -> None:
    summary = summarize_result(build_run(Status.FAILED, Outcome.PARTIAL), ())
    assert "revert PARTIAL" in summary.verdict
    assert "chaos-console revert" in summary.next_steps[0]


def test_health_levels_are_words() -> None:
    """Experiment files name levels by color. The summary says "healthy" for GREEN and "degraded" for YELLOW."""
    verdict = CriterionVerdict("level >= YELLOW", "GREEN", passed=False, meaning="worst level")
    assert describe_criterion(verdict) == ("level >= degraded", "healthy (worst level)", False)


def test_settings_are_not_shown_without_their_rollout_steps() -> None:
    """Advice over 240 characters is reduced to its goal, because a setting is unsafe without the steps after it."""
    advice = "shorten elections: set a=1. " + "Restart first. " * 30
    run = replace(build_run(Status.CONFIRMED, Outcome.COMPLETE), advice=(advice,))
    assert summarize_result(run, ()).next_steps == ("shorten elections; see the report for details",)
