"""A zone fault has one record, one diagnosis and one row on the dashboard.

`play` simulates its steps (commands, or seconds to wait), and returns one view per second.
Each of the three zones has two stores and a PD member. With `blind`, detection ignores most platform events.
"""

import pytest

from console.monitor.impact.cluster_status import build_cluster_status
from console.ui.panes.faults import list_shown_injections
from tests.ui.playing import play


@pytest.mark.longest
@pytest.mark.parametrize(
    ("kind", "zone", "blind", "summary"),
    [
        ("kill", "b", False, "zone b down"),
        ("kill", "c", True, "zone c down"),
        ("pause", "c", True, "zone c down"),
        ("partition", "b", True, "zone b isolated"),
        ("latency", "b", False, None),  # A slow zone is still up, so its summary is not checked.
    ],
)
def test_zone_fault_is_one_incident(kind: str, zone: str, blind: bool, summary: str | None) -> None:
    views = play(f"{kind} zone:{zone}", 30, "revert", 30, stores=6, zones=3, blind=blind)
    during, after = views[-31], views[-1]  # There is one view per second, so -31 is just before the revert.
    assert [injection.place for injection, _ in list_shown_injections(during)] == [f"zone:{zone}"]
    assert during.fault_records[0].diagnosis.headline.startswith(f"zone {zone} ")

    if summary is not None:
        assert build_cluster_status(during).state.summary == summary

    (record,) = after.fault_records
    (incident,) = [each for each in after.incidents if not each.is_transient]  # Ignore unconfirmed blips.
    assert record.title == f"{kind} zone:{zone}"
    assert record.diagnosis.fault == kind
    assert len(incident.components) == 3
    assert record.healthy is not None
    assert after.diagnosis.score.describe_outcome() == f"{kind} on zone:{zone}, as diagnosed"


@pytest.mark.longest
@pytest.mark.parametrize("zone", "abc")  # one of them holds the PD leader
def test_zone_partition_is_diagnosed_despite_a_pd_failover(zone: str) -> None:
    """From 10s after the injection, the diagnosis never changes."""
    views = play(f"partition zone:{zone}", 45, stores=6, zones=3)
    assert {view.fault_records[0].diagnosis.fault for view in views[-35:]} == {"partition"}


@pytest.mark.thorough
def test_simultaneous_faults_in_different_zones_stay_separate() -> None:
    view = play("kill tikv0", "kill pd1", 15, stores=6, zones=3)[-1]  # zones a and b
    assert sorted(each.component for each in view.incidents if not each.is_transient) == ["pd1", "tikv0"]
    assert all(each.domain is None for each in view.incidents), "no incident is attributed to a zone"
