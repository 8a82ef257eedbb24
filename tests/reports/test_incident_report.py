"""Test incident reports built from a real recording: client impact and timeline."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

import pytest

from console.observe.record import FlightRecord, read_record
from console.reports.incident_report import (
    NotRecordedError,
    build_incident_report,
)

RECORD_PATH = Path("tests/records/kill_store_leader.jsonl.gz")


RECORD_START = datetime(2026, 12, 1, tzinfo=UTC)


@pytest.fixture
def record() -> FlightRecord:
    record = read_record(RECORD_PATH)
    record.header["started_at"] = RECORD_START.isoformat()
    return record


def to_wall_time(t: float) -> float:
    return RECORD_START.timestamp() + t


@pytest.mark.thorough
def test_report_from_real_recording_has_fault_and_onset(record: FlightRecord) -> None:
    (killed,) = (o for o in record.iterate_source("lab") if o.kind == "inject")
    found = build_incident_report(record, to_wall_time(killed.t), None, ["tikv0", "tikv1", "tikv2"])
    assert found.diagnosis.fault == "kill"
    assert abs(found.began_wall - to_wall_time(killed.t)) < 2
    assert found.impact.source == "client"
    assert "injected" in found.injector[0][1]


@pytest.mark.thorough
def test_gaps_of_a_record_are_reported(record: FlightRecord) -> None:
    with pytest.raises(NotRecordedError, match="the recording covers a different time range"):
        build_incident_report(record, to_wall_time(-3600), None, [])
    with pytest.raises(NotRecordedError, match="found no such incident"):
        build_incident_report(record, to_wall_time(15), None, ["pd0"])
    with pytest.raises(NotRecordedError, match="has no start time"):
        build_incident_report(FlightRecord(RECORD_PATH), 0.0, None, [])
