"""Test recording retention by count, age and size. Open or referenced recordings are kept.

By default, recordings are kept for 30 days. `keep` counts the recording that is about to start, so `keep=2` leaves one.
"""

from __future__ import annotations

import os
import time
from pathlib import Path

import pytest

from console.model.observation import Observation
from console.monitor.observe import record
from console.monitor.observe.record import RecordWriter, list_parts, read_record
from console.session.history import flight_recorder
from console.session.history.flight_recorder import Recording, compress_ended_records, lock_record, remove_old_records
from console.settings import RecordSettings
from console.storage import Database
from console.storage.runs import list_needed_records
from console.storage.tickets import IncidentSnapshot, record_incident

DAY_S = 86_400


def set_age(path: Path, seconds: float) -> None:
    modified = time.time() - seconds
    os.utime(path, (modified, modified))


def write_records(folder: Path, days_old: dict[str, float], size: int = 1) -> None:
    for name, days in days_old.items():
        path = folder / f"{name}.jsonl"
        path.write_bytes(b"x" * size)
        set_age(path, days * DAY_S)


def list_records(folder: Path) -> list[str]:
    return sorted(path.stem for path in folder.iterdir())


@pytest.mark.parametrize(
    ("settings", "remaining"),
    [
        (RecordSettings(), ["20260103", "20260104", "20260104.1"]),
        (RecordSettings(days=100), ["20260101", "20260102", "20260103", "20260104", "20260104.1"]),
        (RecordSettings(days=100, keep=2), ["20260104", "20260104.1"]),
        (RecordSettings(days=100, total_megabytes=2), ["20260104", "20260104.1"]),
    ],
    ids=["older than 30 days", "no limit reached", "count limit", "size limit"],
)
def test_oldest_recordings_are_removed_with_all_parts(
    tmp_path: Path, settings: RecordSettings, remaining: list[str]
) -> None:
    """20260104.1 is the second part of 20260104. Together they take 1.8 MB."""
    ages = {"20260101": 60.0, "20260102": 40, "20260103": 20, "20260104": 10, "20260104.1": 9}
    write_records(tmp_path, ages, size=900_000)
    remove_old_records(tmp_path, settings, needed=())
    assert list_records(tmp_path) == remaining


def test_open_or_referenced_recording_is_kept(tmp_path: Path) -> None:
    recording = Recording(tmp_path, "lab", {}, megabytes=1)
    set_age(recording.path, 60 * DAY_S)
    write_records(tmp_path, days_old={"20260101": 60, "20260102": 60})
    referenced = {"20260101.jsonl"}

    remove_old_records(tmp_path, RecordSettings(), referenced)
    assert list_records(tmp_path) == ["20260101", recording.path.stem]

    recording.close()
    set_age(recording.path, 60 * DAY_S)
    remove_old_records(tmp_path, RecordSettings(), needed=())
    assert list_records(tmp_path) == []


async def test_ticket_pins_its_recording(tmp_path: Path) -> None:
    db = await Database.open_in(tmp_path)
    try:
        snapshot = IncidentSnapshot(
            "lab",
            "project",
            "live",
            "tikv1",
            "exited",
            "critical",
            began_wall=1.0,
            now_wall=2.0,
            evidence=[],
            diagnosis={},
            record="/records/a.jsonl",
        )
        await record_incident(db, "somebody", snapshot)
        assert await list_needed_records(db) == {"a.jsonl"}
    finally:
        await db.close()


def write_record(folder: Path, name: str, count: int, age_s: float) -> Path:
    """Write a record of several parts, last modified `age_s` ago."""
    writer = RecordWriter(folder / f"{name}.jsonl", {}, max_bytes=4000, max_parts=50)
    for t in range(count):
        writer.write(Observation(float(t), "console", "tick", {"lag_ms": 0.0}))
    writer.close()
    for part in list_parts(writer.path):
        set_age(part, age_s)
    return writer.path


def test_finished_recordings_are_compressed_and_open_by_old_name(tmp_path: Path) -> None:
    """A recording is finished if no process has locked it and it has not changed for 600s."""
    ended = write_record(tmp_path, "a", count=200, age_s=900)
    locked = write_record(tmp_path, "b", count=200, age_s=900)
    fresh = write_record(tmp_path, "c", count=200, age_s=0)
    before = [list(read_record(part).observations) for part in list_parts(ended)]
    lock = lock_record(locked)
    (tmp_path / ".a.jsonl.part").write_bytes(b"x" * 9000)  # left by an interrupted compression

    compress_ended_records(tmp_path)
    os.close(lock)

    assert len(before) > 1
    assert {part.suffix for part in list_parts(ended)} == {".gz"}
    assert {part.suffix for part in list_parts(locked)} == {".jsonl"}
    assert {part.suffix for part in list_parts(fresh)} == {".jsonl"}
    assert [list(read_record(part.with_suffix("")).observations) for part in list_parts(ended)] == before
    assert [p.name for p in record.list_records(tmp_path)] == ["a.jsonl.gz", "b.jsonl", "c.jsonl"]
    assert not list(tmp_path.glob(".*"))

    # A reference to the uncompressed name still protects the recording.
    remove_old_records(tmp_path, RecordSettings(keep=1), {ended.name})
    assert [p.name for p in record.list_records(tmp_path)] == ["a.jsonl.gz"]


def test_open_recording_compresses_full_parts_and_is_kept(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # Compress synchronously instead of in a background thread.
    monkeypatch.setattr(flight_recorder, "_start_thread", lambda work, _delay_s=0: work())
    recording = flight_recorder.Recording(tmp_path, "lab", {}, megabytes=1)
    for t in range(300):  # 1.2 MB, which fills one part
        recording.write(Observation(float(t), "ycsb", "line", "x" * 4000), cleaned=True)
    remove_old_records(tmp_path, RecordSettings(keep=1), needed=())

    assert [path.suffix for path in list_parts(recording.path)] == [".gz", ".jsonl"]
    recording.close()
