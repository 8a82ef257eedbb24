"""Test the score for causes that were stated with confidence on the way to the last diagnosis."""

import pytest

from console.monitor.observe.record import read_record
from console.reports.incident_report import replay_observations
from console.sim.evaluate.matching import ExpectedFault, ScoredIncident
from console.sim.evaluate.record_score import (
    RecordExpectation,
    format_result,
    score_record,
    summarize_records,
    to_json,
)
from console.sim.evaluate.shown_causes import ShownCause, ShownScore, WatchedPipeline, score_shown
from tests.conftest import RECORDS

FLAPPING = ExpectedFault(("flapping",), "tikv1", began=10.0, until=40.0)


def show(cause: str, since: float, until: float, *, is_fact: bool = False) -> ShownCause:
    fault, component = cause.split()
    incident = ScoredIncident(since, since, None, {}, "warning", ranked=((fault, component, 0.8),))
    return ShownCause(incident, since, until, is_fact)


def test_wrong_cause_counts_although_the_last_diagnosis_is_correct() -> None:
    shown = [show("partition tikv1", 14, 16), show("partition tikv1", 20, 23), show("flapping tikv1", 23, 45)]

    assert score_shown(FLAPPING, [FLAPPING], shown) == ShownScore(("partition tikv1",), wrong_s=5, confident_s=13)


def test_correct_type_on_another_component_is_wrong() -> None:
    assert score_shown(FLAPPING, [FLAPPING], [show("flapping tikv2", 14, 16)]) == ShownScore(("flapping tikv2",), 2)


def test_reported_fact_is_not_a_wrong_cause() -> None:
    crash_loop = ExpectedFault(("crash-loop",), "tikv1", began=10.0, until=40.0)
    shown = [show("kill tikv1", 10, 14, is_fact=True), show("crash-loop tikv1", 14, 45, is_fact=True)]

    assert score_shown(crash_loop, [crash_loop], shown) == ShownScore(confident_s=4)


def test_overlapping_faults_each_get_their_own_causes() -> None:
    cap = ExpectedFault(("bandwidth",), "tikv2", began=12.0, until=40.0)
    shown = [show("partition tikv1", 14, 16), show("latency tikv2", 15, 20), show("bandwidth tikv2", 20, 45)]

    assert score_shown(FLAPPING, [FLAPPING, cap], shown) == ShownScore(("partition tikv1",), wrong_s=2)
    assert score_shown(cap, [FLAPPING, cap], shown) == ShownScore(("latency tikv2",), wrong_s=5, confident_s=8)


def test_report_names_the_wrong_cause_and_its_duration() -> None:
    record = score_record("night", 60, RecordExpectation((FLAPPING,)), [], [show("partition tikv1", 14, 16.5)])
    result = {**summarize_records([record]), "records": [to_json(record)]}

    assert result["shown"] == {"n": 1, "wrong": 1, "wrong_s": 2.5, "confident": 0, "confident_median_s": None}
    text = format_result({"host-aware": result})
    assert "wrong cause shown at 60% or more: 1 of 1 faults, for 2.5s in total" in text
    assert "night 10s: flapping tikv1, shown as partition tikv1 for 2.5s" in text


@pytest.mark.thorough
def test_cause_is_shown_from_its_diagnosis_until_its_incident_ends() -> None:
    """The store was killed at 15.2s, and started at 75.7s."""
    record = read_record(RECORDS / "kill_store_leader.jsonl.gz")
    pipeline = WatchedPipeline(sparse=record.sparse)
    for _ in replay_observations(record, pipeline):
        pass

    (cause,) = pipeline.list_shown(origin_t=15.2)
    assert (cause.incident.fault, cause.incident.component, cause.is_fact) == ("kill", "tikv2", True)
    assert cause.since == pytest.approx(0, abs=0.5)
    assert 60.5 < cause.until <= record.duration - 15.2
