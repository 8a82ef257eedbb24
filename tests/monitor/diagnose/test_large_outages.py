"""Test that a second failure is named with the first, using recordings of real three-host clusters."""

from pathlib import Path

import pytest

from console.model.health.cluster_level import evaluate_level
from console.model.health.component_health import list_failing
from console.model.view import Mode, View
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.impact.cluster_status import build_cluster_status, evaluate_shown_regions
from console.monitor.observe.record import read_record


def replay_until(records: Path, t: float, name: str = "two_hosts_lost") -> DiagnosisPipeline:
    pipeline = DiagnosisPipeline()
    for obs in read_record(records / "link" / f"{name}.jsonl.gz").observations:
        if obs.t <= t:
            pipeline.feed(obs)
    return pipeline


@pytest.mark.thorough
def test_second_lost_zone_is_a_quorum_loss_that_names_both(records: Path) -> None:
    pipeline = replay_until(records, 100)
    first, second = (each.diagnosis for each in pipeline.diagnosed if each.incident.ended is None)

    assert first.fault == "partition"
    assert first.narrative.startswith("zone c has been down or cut off")
    assert not first.risks, "nothing is known about its processes"
    assert second.fault == "quorum-loss"
    assert second.narrative.startswith("The stores have been without quorum")
    assert "The cluster lost zone c, then zone b." in second.narrative
    assert second.action.startswith("Bring back zone b first.")

    cluster = pipeline.cluster
    incidents = tuple(each.incident for each in pipeline.diagnosed)
    verdicts = {each.incident.id: each.diagnosis for each in pipeline.diagnosed}
    view = View(
        seq=0,
        now=cluster.t,
        wall=0.0,
        mode=Mode.LIVE,
        project="lab",
        cluster=cluster,
        level=evaluate_level(cluster, incidents),
        incidents=incidents,
        verdicts=verdicts,
    )
    assert build_cluster_status(view).pd_leader is None
    assert {region.leader for region in evaluate_shown_regions(view)} == {None}


@pytest.mark.longest
def test_both_diagnoses_are_kept_after_the_recovery(records: Path) -> None:
    first, second = (each.diagnosis for each in replay_until(records, 148).diagnosed[:2])
    assert (first.fault, first.place) == ("partition", "zone:c")
    assert second.narrative.startswith("The stores were without quorum")


@pytest.mark.thorough
def test_stopped_hosts_are_down_or_cut_off(records: Path) -> None:
    *_, first, second = (each.diagnosis for each in replay_until(records, 85, "two_hosts_stopped").diagnosed)

    assert first.narrative.startswith("zone c has been down or cut off")
    assert second.fault == "quorum-loss"
    assert "The cluster lost zone c, then zone b." in second.narrative


@pytest.mark.thorough
@pytest.mark.parametrize("t", [17, 30])
def test_firewall_that_rejects_the_console_is_no_confident_failure(records: Path, t: float) -> None:
    pipeline = replay_until(records, t, "two_hosts_stopped")

    assert all(each.diagnosis.confidence < 0.6 for each in pipeline.diagnosed)
    assert all(each.doubt is not None for each in list_failing(pipeline.cluster))
