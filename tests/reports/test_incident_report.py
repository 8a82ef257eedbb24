"""Test the report of an incident: its cost for the clients, and its course in the record of a real cluster."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

import pytest

from console.model.cluster import Interval
from console.observe.record import FlightRecord, read_record
from console.reports.incident_report import (
    ClientImpact,
    NotRecordedError,
    build_incident_report,
    measure_impact,
)

RECORD_PATH = Path("tests/records/kill_store_leader.jsonl.gz")


def build_intervals(*ops: float, seconds: float = 1.0, errors: int = 0) -> list[Interval]:
    """Return one interval a second, from second 1 on."""
    return [Interval((n + 1) * seconds, seconds, int(o), o, 1000.0, errors, None) for n, o in enumerate(ops)]


@pytest.mark.parametrize(
    ("ops", "over", "lost", "felt", "lowest"),
    [
        ([100] * 20, 12.0, 0, 0, 100),
        ([100] * 10 + [0, 0, 50] + [100] * 7, 13.0, 250, 3, 0),
        ([100] * 10 + [0, 0] + [50] * 3 + [100] * 5, 12.0, 350, 5, 0),  # the clients recover after the cluster
        ([100] * 10 + [95] * 10, 15.0, 0, 0, 100),  # within the usual variation
        ([100] * 10 + [0] * 5, None, 500, 5, 0),  # the incident is still open
    ],
    ids=["nothing felt", "a gap", "slowly back", "within the usual", "lasts"],
)
def test_lost_operations_are_measured(
    ops: Sequence[float], over: float | None, lost: float, felt: float, lowest: float
) -> None:
    found = measure_impact(build_intervals(*ops), 10.0, over)
    assert found is not None
    assert (found.lost, found.reduced_s, found.lowest_ops, found.baseline_ops) == (lost, felt, lowest, 100)
    assert found.outage_s == lost / 100


def test_silent_client_counts_as_zero_throughput() -> None:
    before, after = build_intervals(*[100] * 10), build_intervals(*[100] * 20)[15:]
    found = measure_impact([*before, *after], 10.0, 14.0)
    assert found == ClientImpact(100.0, 500.0, 0.0, 5.0, 0)


def test_impact_is_unmeasured_without_a_client() -> None:
    assert measure_impact([], 10.0, 12.0) is None
    assert measure_impact(build_intervals(0, 0, 0, 0), 3.0, 4.0) is None


RECORD_START = datetime(2026, 12, 1, tzinfo=UTC)


@pytest.fixture
def record() -> FlightRecord:
    record = read_record(RECORD_PATH)
    record.header["started_at"] = RECORD_START.isoformat()
    return record


def to_wall_time(t: float) -> float:
    return RECORD_START.timestamp() + t


@pytest.mark.thorough
def test_report_of_a_real_record_names_fault_and_onset(record: FlightRecord) -> None:
    (killed,) = (o for o in record.iterate_source("lab") if o.kind == "inject")
    found = build_incident_report(record, to_wall_time(killed.t), None, ["tikv0", "tikv1", "tikv2"])
    assert found.diagnosis.fault == "kill"
    assert abs(found.began_wall - to_wall_time(killed.t)) < 2
    assert found.impact is not None
    assert found.impact.lost > 0
    assert "injected" in found.injector[0][1]


@pytest.mark.thorough
def test_gaps_of_a_record_are_reported(record: FlightRecord) -> None:
    with pytest.raises(NotRecordedError, match="the recording covers a different time range"):
        build_incident_report(record, to_wall_time(-3600), None, [])
    with pytest.raises(NotRecordedError, match="found no such incident"):
        build_incident_report(record, to_wall_time(15), None, ["pd0"])
    with pytest.raises(NotRecordedError, match="has no start time"):
        build_incident_report(FlightRecord(RECORD_PATH), 0.0, None, [])
