"""Test recording retention by count, age and size. Open or referenced recordings are kept.

By default, recordings are kept for 30 days. `keep` counts the recording that is about to start, so `keep=2` leaves one.
"""

import asyncio
import os
import subprocess
import time
from pathlib import Path

import pytest

from console.model.incidents.ticket import TicketAct
from console.model.observation import Observation
from console.model.results.checklist import Checklist
from console.model.session.tasks import Task
from console.monitor.observe import record
from console.monitor.observe.record import RecordWriter, list_parts, read_record
from console.session.history import flight_recorder
from console.session.history.data_usage import check_data_usage
from console.session.history.flight_recorder import Recording, compress_ended_records, lock_record
from console.session.history.retention import RecordUses, read_record_uses, remove_old_records
from console.settings import RecordSettings
from console.storage import Database
from console.storage.checklists import save_checklist
from console.storage.database import open_database
from console.storage.runs import store_start
from console.storage.tickets import IncidentSnapshot, apply_act, find_ticket, record_end, record_incident
from console.workloads.consistency.config import mark_violation, remove_old_histories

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
    remove_old_records(tmp_path, settings, RecordUses())
    assert list_records(tmp_path) == remaining


def test_open_or_referenced_recording_is_kept(tmp_path: Path) -> None:
    recording = Recording(tmp_path, "lab", {}, megabytes=1)
    set_age(recording.path, 60 * DAY_S)
    write_records(tmp_path, days_old={"20260101": 60, "20260102": 60})
    referenced = RecordUses(needed={"20260101.jsonl"})

    remove_old_records(tmp_path, RecordSettings(), referenced)
    assert list_records(tmp_path) == ["20260101", recording.path.stem]

    recording.close()
    set_age(recording.path, 60 * DAY_S)
    remove_old_records(tmp_path, RecordSettings(), RecordUses())
    assert list_records(tmp_path) == []


async def write_old_recording(home: Path, *, is_legacy: bool = False, is_packed: bool = False) -> Path:
    async with open_database(home) as db:
        await store_start(db)
    recording = Recording(home / "records", "lab", {}, megabytes=1)
    recording.close()
    if is_legacy:
        recording.path.write_text('{"flight_record":1}\n')
    set_age(recording.path, 60 * DAY_S)
    if is_packed:
        compress_ended_records(recording.path.parent)
    return recording.path


async def open_ticket(db: Database, path: Path, mode: str = "LIVE") -> str:
    snapshot = IncidentSnapshot("lab", "lab", mode, "tikv1", "exited", "critical", 1.0, 2.0, [], {}, str(path))
    return await record_incident(db, "somebody", snapshot)


@pytest.mark.parametrize("is_packed", [False, True])
@pytest.mark.parametrize(
    ("mode", "history", "is_legacy", "is_kept"),
    [
        ("LIVE", "open", False, True),
        ("LIVE", "resolved", False, False),
        ("LIVE", "annotated", False, True),
        ("SIMULATED", "open", False, False),
        ("SIMULATED", "annotated", False, False),
        ("SIMULATED", "resolved", True, True),
    ],
)
async def test_ticket_keeps_its_recording_or_says_that_it_expired(
    tmp_path, mode, history, is_legacy, is_kept, is_packed
) -> None:
    path = await write_old_recording(tmp_path, is_legacy=is_legacy, is_packed=is_packed)
    async with open_database(tmp_path) as db:
        ticket = await open_ticket(db, path, mode)
        if history != "open":
            await record_end(db, "somebody", ticket, 3.0, "it ended")
        if history == "annotated":
            await apply_act(db, "somebody", ticket, TicketAct.NOTE, "see the chart")
        remove_old_records(path.parent, RecordSettings(), await read_record_uses(db))

        assert record.find_file(path).exists() == is_kept
        assert ("expired" not in (await find_ticket(db, ticket)).describe_record().removeprefix(str(path))) == is_kept


@pytest.mark.parametrize("mode", ["LIVE", "SIMULATED"])
async def test_saved_result_of_a_real_cluster_keeps_its_recording(tmp_path: Path, mode: str) -> None:
    path = await write_old_recording(tmp_path)
    save_checklist(
        tmp_path,
        Checklist(id="a", task=Task.CLUSTER_TEST, project="lab", mode=mode, began_wall=1.0, recording=path.name),
    )
    (tmp_path / "test-results" / "damaged.json").write_text("{")
    async with open_database(tmp_path) as db:
        remove_old_records(path.parent, RecordSettings(), await read_record_uses(db))
    assert path.exists() == (mode == "LIVE")


@pytest.mark.parametrize("content", [None, b"", b"not a database" * 100], ids=["deleted", "truncated", "corrupt"])
async def test_replaced_database_deletes_only_later_recordings(tmp_path: Path, content: bytes | None) -> None:
    if content is not None:
        (tmp_path / "console.db").write_bytes(content)
    folder = tmp_path / "records"
    folder.mkdir()
    write_records(folder, {"20200101T000000-lab": 60})
    for _ in range(2):  # The second console must not trust the new database either.
        async with open_database(tmp_path, repair=True) as db:
            await write_old_recording(tmp_path)
            remove_old_records(folder, RecordSettings(), await read_record_uses(db))
        assert list_records(folder) == ["20200101T000000-lab"]


@pytest.mark.parametrize("is_violated", [False, True])
async def test_violation_keeps_its_history_and_recording(tmp_path: Path, is_violated: bool) -> None:
    path = await write_old_recording(tmp_path)
    history = tmp_path / "histories" / "run"
    history.mkdir(parents=True)
    if is_violated:
        mark_violation(history, path.name)
    for each in (*history.iterdir(), history):
        set_age(each, 60 * DAY_S)
    async with open_database(tmp_path) as db:
        remove_old_histories(db.path, RecordSettings())
        remove_old_records(path.parent, RecordSettings(), await read_record_uses(db))
    assert history.exists() == path.exists() == is_violated


async def test_doctor_prints_a_command_that_frees_the_kept_recordings(tmp_path: Path) -> None:
    home = tmp_path / "my data"
    path = await write_old_recording(home)
    write_records(path.parent, {"recent": 29})
    async with open_database(home) as db:
        await open_ticket(db, path)
        check = await check_data_usage(db, path.parent, RecordSettings())
        assert check.ok is None
        assert "keep 1 recording" in check.message

        await asyncio.to_thread(subprocess.run, ["sh", "-c", check.remedy.partition("run: ")[2]], check=True)
        assert list_records(path.parent) == ["recent"]
        assert (await check_data_usage(db, path.parent, RecordSettings())).ok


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
    remove_old_records(tmp_path, RecordSettings(keep=1), RecordUses(needed={ended.name}))
    assert [p.name for p in record.list_records(tmp_path)] == ["a.jsonl.gz"]


def test_open_recording_compresses_full_parts_and_is_kept(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # Compress synchronously instead of in a background thread.
    monkeypatch.setattr(flight_recorder, "_start_thread", lambda work, _delay_s=0: work())
    recording = flight_recorder.Recording(tmp_path, "lab", {}, megabytes=1)
    for t in range(300):  # 1.2 MB, which fills one part
        recording.write(Observation(float(t), "ycsb", "line", "x" * 4000), cleaned=True)
    remove_old_records(tmp_path, RecordSettings(keep=1), RecordUses())

    assert [path.suffix for path in list_parts(recording.path)] == [".gz", ".jsonl"]
    recording.close()
