"""A zone fault has one record, one diagnosis and one row on the dashboard."""

from __future__ import annotations

import pytest

from console.impact.cluster_status import build_cluster_status
from console.ui.panes.faults import list_shown_injections

from .playing import play


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("kind", "zone", "blind"),
    [
        ("kill", "b", False),
        ("kill", "c", True),
        ("pause", "c", True),
        ("partition", "b", True),
        ("latency", "b", False),
    ],
)
def test_zone_fault_is_one_incident(kind: str, zone: str, blind: bool) -> None:
    views = play(f"{kind} zone:{zone}", 30, "revert", 30, stores=6, zones=3, blind=blind)
    during, after = views[-31], views[-1]  # There is one view per second, so -31 is just before the revert.
    assert [injection.place for injection, _ in list_shown_injections(during)] == [f"zone:{zone}"]
    assert during.fault_records[0].diagnosis.headline.startswith(f"zone {zone} ")

    if kind != "latency":
        condition = "isolated" if kind == "partition" else "down"
        assert build_cluster_status(during).state.summary == f"zone {zone} {condition}"

    (record,) = after.fault_records
    (incident,) = [each for each in after.incidents if not each.is_transient]
    assert record.title == f"{kind} zone:{zone}"
    assert record.diagnosis.fault == kind
    assert len(incident.components) == 3
    assert record.healthy is not None
    assert after.diagnosis.score.describe_outcome() == f"{kind} on zone:{zone}, as diagnosed"


@pytest.mark.thorough
@pytest.mark.parametrize("zone", "abc")  # one of them holds the PD leader
def test_zone_partition_is_diagnosed_despite_a_pd_failover(zone: str) -> None:
    views = play(f"partition zone:{zone}", 45, stores=6, zones=3)
    assert {view.fault_records[0].diagnosis.fault for view in views[-35:]} == {"partition"}


@pytest.mark.thorough
def test_simultaneous_faults_in_different_zones_stay_separate() -> None:
    view = play("kill tikv0", "kill pd1", 15, stores=6, zones=3)[-1]
    assert sorted(each.component for each in view.incidents if not each.is_transient) == ["pd1", "tikv0"]
    assert all(each.domain is None for each in view.incidents)
