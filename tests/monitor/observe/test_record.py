"""Test writing and reading recordings. A corrupt file yields a one-line error or its readable rows.

A recording is JSON Lines: an optional header with the format version in `flight_record`, then one observation per line.
`steady.jsonl.gz` is a sample recording whose first half has more than 50 observations.
"""

import gzip
import json
import os
import stat
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from console.model.observation import LAB, Observation
from console.monitor.observe.record import RecordError, RecordWriter, read_record
from console.settings import MAX_RECORD_MB
from console.util.input import caps
from console.util.input.caps import Cap
from console.util.safe_output import clean_structure
from tests.conftest import RECORDS


def observe(t: float, data: Any, kind: str = "event", src: str = "docker") -> Observation:
    return Observation(t, src, kind, data)


json_data = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**53), 2**53) | st.text(max_size=30),
    lambda x: st.lists(x, max_size=3) | st.dictionaries(st.text(max_size=8), x, max_size=3),
    max_leaves=8,
)


@pytest.mark.thorough
@settings(max_examples=60)
@given(st.lists(st.tuples(st.integers(0, 10**6), json_data), min_size=1, max_size=20))
def test_record_survives_the_round_trip(tmp_path_factory: pytest.TempPathFactory, rows: list[tuple[int, Any]]) -> None:
    path = tmp_path_factory.mktemp("r") / "a.jsonl"
    written = sorted((observe(t / 1000, d) for t, d in rows), key=lambda o: o.t)
    writer = RecordWriter(path, {"started_at": "2026-01-01T00:00:00Z"})
    for o in written:
        writer.write(o)
    writer.close()
    record = read_record(path)

    # Recordings are untrusted, so their text is sanitized.
    assert record.observations == [observe(o.t, clean_structure(o.data)) for o in written]
    assert record.header["started_at"] == "2026-01-01T00:00:00Z"


def test_recording_has_owner_only_permissions(tmp_path: Path) -> None:
    RecordWriter(tmp_path / "d" / "a.jsonl", {}).close()
    assert stat.S_IMODE(os.stat(tmp_path / "d" / "a.jsonl").st_mode) == 0o600
    assert stat.S_IMODE(os.stat(tmp_path / "d").st_mode) == 0o700


def test_a_record_is_bounded_and_keeps_its_newest_parts(tmp_path: Path) -> None:
    writer = RecordWriter(tmp_path / "a.jsonl", {}, max_bytes=2000, max_parts=2)
    for n in range(200):
        writer.write(observe(n / 10, {"n": n}))
    writer.close()
    files = sorted(tmp_path.glob("*.jsonl"))

    assert len(files) == 3, "the first part, which has the beginning, and the newest two"
    assert all(f.stat().st_size < 2500 for f in files)  # a part may exceed `max_bytes` by its last line
    last = max(read_record(f).observations[-1].data["n"] for f in files)
    assert last == 199


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "not a recording"),
        (b"hello\n", "not a recording"),
        (b'{"flight_record": 2}\n{"t":1,"src":"a","kind":"b"}\n', "version 2"),  # only version 1 is supported
        (b'{"flight_record": 1, \n', "line 1"),  # a truncated header
        (b"\x1f\x8b\x08\x00garbage", "compressed data"),  # a gzip header without valid data
        (b"\x00" * 100, "not a recording"),
        (b'{"t":"one","src":"a","kind":"b"}\n', "not a recording"),
        pytest.param(gzip.compress(b"\x00" * 9_000_000), "not a recording", id="bomb"),
        (b'{"t":1,"src":"a","kind":"b","data":' + b"[" * 60 + b"]" * 60 + b"}", "nested deeper"),
        (b'{"t":1,"src":"a","kind":"b","data":1e300}', "a number that exceeds 64 bits"),
        (b'{"t":1e9,"src":"a","kind":"b"}', "not a valid time"),  # 31 years into the session
    ],
)
def test_bad_file_is_a_one_line_error(tmp_path: Path, content: bytes, message: str) -> None:
    path = tmp_path / "x.jsonl"
    path.write_bytes(content)
    with pytest.raises(RecordError) as error:
        read_record(path)

    assert message in str(error.value)
    assert str(path) in str(error.value)
    assert "\n" not in str(error.value)


@pytest.mark.parametrize("name", ["nowhere.jsonl", ".", "/dev/zero"], ids=["missing", "directory", "endless device"])
def test_unreadable_path_is_a_one_line_error(tmp_path: Path, name: str) -> None:
    with pytest.raises(RecordError, match=str(tmp_path / name)):
        read_record(tmp_path / name)


def test_fifo_is_rejected_without_blocking(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(RecordError, match="not a file"):
        read_record(tmp_path / "pipe")


def test_bad_lines_are_counted_and_the_rest_is_read(tmp_path: Path) -> None:
    path = tmp_path / "x.jsonl"
    good = json.dumps({"t": 1.0, "src": "a", "kind": "b", "data": 1})
    bad = ["not json", '{"t": 2}', "[1]", '{"t":null,"src":"a","kind":"b"}']
    path.write_text("\n".join([good, *bad, good]) + "\n")
    record = read_record(path)

    assert len(record.observations) == 2
    assert record.bad_lines == 4
    assert record.skipped[0].startswith("line 2")


def test_truncated_compressed_record_is_read_up_to_the_cut(tmp_path: Path) -> None:
    whole = (RECORDS / "steady.jsonl.gz").read_bytes()
    path = tmp_path / "cut.jsonl.gz"
    path.write_bytes(whole[: len(whole) // 2])
    record = read_record(path)
    assert len(record.observations) > 50
    assert record.bad_lines >= 1


def test_damaged_compressed_record_is_read_up_to_the_damage(tmp_path: Path) -> None:
    whole = bytearray((RECORDS / "steady.jsonl.gz").read_bytes())
    whole[len(whole) // 2 :] = b"\xff" * (len(whole) // 2)
    path = tmp_path / "damaged.jsonl.gz"
    path.write_bytes(whole)
    record = read_record(path)

    assert len(record.observations) > 50
    assert record.skipped[-1].endswith("file truncated")


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("RECORD_PART", Cap(most_bytes=2000), "a recording of more than 2,000 bytes"),
        ("RECORD_PART", Cap(most_bytes=10**6, most_items=10), "a recording of more than 10 lines"),
        ("MAX_SOURCES", 5, "more than 5 sources"),
    ],
)
def test_oversized_record_is_read_up_to_the_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, value: object, message: str
) -> None:
    """The file has 500 lines of about 40 bytes, each from its own source, so every limit is reached before line 100."""
    path = tmp_path / "x.jsonl"
    path.write_text("".join(json.dumps({"t": t, "src": f"a{t}", "kind": "b"}) + "\n" for t in range(500)))
    monkeypatch.setattr(caps, name, value)
    record = read_record(path)
    assert 1 <= len(record.observations) < 100
    assert message in record.skipped[0]


def test_lines_out_of_order_are_put_in_order(tmp_path: Path) -> None:
    path = tmp_path / "x.jsonl"
    path.write_text("".join(json.dumps({"t": t, "src": "a", "kind": "b"}) + "\n" for t in (3, 1, 2)))
    assert [observation.t for observation in read_record(path).observations] == [1, 2, 3]


def test_gzip_and_plain_read_alike(tmp_path: Path) -> None:
    packed = RECORDS / "steady.jsonl.gz"
    plain = tmp_path / "steady.jsonl"
    plain.write_bytes(gzip.decompress(packed.read_bytes()))
    assert read_record(plain).observations == read_record(packed).observations


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "utf-32"])
def test_a_record_may_have_been_saved_on_windows(encoding: str, tmp_path: Path) -> None:
    rows = [{"t": t, "src": "docker", "kind": "event", "data": "Störung"} for t in range(3)]
    text = "\r\n".join(json.dumps(row, ensure_ascii=False) for row in rows)
    for name, raw in (("a.jsonl", text.encode(encoding)), ("a.jsonl.gz", gzip.compress(text.encode(encoding)))):
        (tmp_path / name).write_bytes(raw)
        assert [observation.data for observation in read_record(tmp_path / name).observations] == ["Störung"] * 3


def test_iterate_source_filters_observations(tmp_path: Path) -> None:
    path = tmp_path / "x.jsonl"
    path.write_text("".join(json.dumps({"t": t, "src": s, "kind": "lab"}) + "\n" for t, s in ((1, "a"), (2, "lab"))))
    assert [o.t for o in read_record(path).iterate_source(LAB)] == [2]  # LAB is the source "lab"


def test_every_written_part_fits_reader_limits(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The reader accepts all that the writer may write: many small lines, and parts of the largest allowed size."""
    monkeypatch.setattr(caps, "RECORD_PART", caps.Cap(caps.RECORD_PART.most_bytes, most_items=10))
    writer = RecordWriter(tmp_path / "a.jsonl", {}, max_parts=9)
    for n in range(25):
        writer.write(Observation(float(n), "pd0", "ping", {"n": n}))
    writer.close()
    records = [read_record(part) for part in sorted(tmp_path.iterdir())]

    assert sum(len(record.observations) for record in records) == 25
    assert not any(record.skipped for record in records)
    # The largest configurable part, plus the line that overflows it, is within the reader's size limit.
    assert MAX_RECORD_MB * 1_000_000 + caps.RECORD_LINE.most_bytes <= caps.RECORD_PART.most_bytes
