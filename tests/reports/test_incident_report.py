"""Test incident reports built from a real recording: client impact and timeline."""

from datetime import UTC, datetime
from pathlib import Path

import pytest

from console.monitor.observe.record import FlightRecord, read_record
from console.reports.incident_report import (
    NotRecordedError,
    build_incident_report,
)

RECORD_PATH = Path("tests/records/kill_store_leader.jsonl.gz")  # tikv2 is killed at t=15s, under a client workload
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
    (killed,) = (obs for obs in record.iterate_source("lab") if obs.kind == "inject")  # "lab" logs the injections
    report = build_incident_report(
        record, to_wall_time(killed.t), over_wall=None, components=["tikv0", "tikv1", "tikv2"]
    )
    assert report.diagnosis.fault == "kill"
    assert abs(report.began_wall - to_wall_time(killed.t)) < 2
    assert report.impact.source == "client"  # measured from the workload's log
    _, first_injector_event = report.injector[0]
    assert "injected" in first_injector_event


@pytest.mark.thorough
def test_gaps_of_a_record_are_reported(record: FlightRecord) -> None:
    with pytest.raises(NotRecordedError, match="the recording covers a different time range"):
        build_incident_report(record, to_wall_time(-3600), over_wall=None, components=[])
    with pytest.raises(NotRecordedError, match="found no such incident"):  # the right time, but pd0 did not fail
        build_incident_report(record, to_wall_time(15), over_wall=None, components=["pd0"])
    with pytest.raises(NotRecordedError, match="has no start time"):  # an empty recording
        build_incident_report(FlightRecord(RECORD_PATH), began_wall=0.0, over_wall=None, components=[])
