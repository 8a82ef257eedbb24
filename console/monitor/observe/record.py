"""Reads and writes recordings, the JSON Lines files that sessions produce and `replay` reads (format version 1)."""

import glob
import gzip
import io
import json
import operator
import os
import re
import stat
import zlib
from array import array
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from itertools import pairwise
from pathlib import Path
from typing import IO, Any, cast, overload

import msgspec

from console.model.observation import Observation
from console.util.input import caps, json_text, text_file
from console.util.safe_output import clean_structure

_PART_NAME = re.compile(r"([^.]+)(?:\.(\d{1,9}))?\.jsonl(?:\.gz)?")


class RecordLine(msgspec.Struct):
    """One line of a recording (docs/internals/recording-format.md)."""

    t: float
    src: str
    kind: str
    data: Any = None


decode_line = msgspec.json.Decoder(RecordLine).decode


class PackedObservations(Sequence[Observation]):
    """A sequence of observations stored as encoded lines and decoded on access.

    Items are in insertion order until `sort` is called. It compares equal to any sequence with equal items.
    """

    def __init__(self) -> None:
        self._times = array("d")
        self._lines: list[bytes] = []
        self._sources: set[str] = set()

    def add(self, t: float, src: str, line: bytes) -> bool:
        """Add a validated line. Returns False if it would exceed the limit on distinct sources."""
        if src not in self._sources:
            if len(self._sources) >= caps.MAX_SOURCES:
                return False
            self._sources.add(src)
        self._times.append(t)
        self._lines.append(line)
        return True

    def extend(self, other: PackedObservations) -> None:
        self._sources |= other._sources
        self._times += other._times
        self._lines += other._lines

    def sort(self) -> None:
        """Sort the observations by time. The sort is stable."""
        times = self._times
        if any(earlier > later for earlier, later in pairwise(times)):
            order = sorted(range(len(times)), key=times.__getitem__)
            self._times = array("d", (times[index] for index in order))
            self._lines = [self._lines[index] for index in order]

    def iterate_source(self, src: str) -> Iterator[Observation]:
        """Return the observations of one source, without decoding the others."""
        encoded_src = msgspec.json.encode(src)
        candidates = (_decode_observation(line) for line in self._lines if encoded_src in line)
        return (observation for observation in candidates if observation.src == src)

    def __len__(self) -> int:
        return len(self._lines)

    @overload
    def __getitem__(self, index: int) -> Observation: ...
    @overload
    def __getitem__(self, index: slice) -> list[Observation]: ...
    def __getitem__(self, index: int | slice) -> Observation | list[Observation]:
        if isinstance(index, slice):
            return [_decode_observation(line) for line in self._lines[index]]
        return _decode_observation(self._lines[index])

    def __iter__(self) -> Iterator[Observation]:
        return map(_decode_observation, self._lines)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Sequence) or len(self) != len(other):
            return False
        return all(map(operator.eq, self, other, strict=True))

    __hash__ = None  # type: ignore[assignment] # the sequence can grow


def _decode_observation(line: bytes) -> Observation:
    item = decode_line(line)
    return Observation(item.t, item.src, item.kind, item.data)


FORMAT_VERSION = 1
PACKED_SUFFIX = ".gz"
TIME_DIGITS = 3  # decimal places
MAX_TIME_S = 1e8  # three years, longer than any session
UNPACKED_PIECE_BYTES = 8192
MAX_JOINED_PARTS = 8
MAX_SKIPPED = 20  # messages kept about skipped lines
MAX_UNREADABLE_LINES = 1000  # give up if this many leading lines are all invalid


class RecordError(Exception):
    """A recording is unreadable. The message names the file and the problem."""


@dataclass
class FlightRecord:
    """A recording that has been loaded into memory."""

    path: Path
    header: dict[str, Any] = field(default_factory=dict)
    observations: Sequence[Observation] = ()
    skipped: list[str] = field(default_factory=list)  # reasons for the first `MAX_SKIPPED` skipped lines
    bad_lines: int = 0

    @property
    def duration(self) -> float:
        """The time of the last observation, in seconds."""
        return self.observations[-1].t if self.observations else 0.0

    @property
    def started_wall(self) -> float | None:
        """The start time in Unix seconds, or None if the header has no valid one."""
        try:
            return datetime.fromisoformat(str(self.header.get("started_at"))).timestamp()
        except ValueError, OverflowError, OSError:
            return None

    @property
    def sparse(self) -> bool:
        """Whether repeated responses may be omitted, which is assumed unless the header says `dense`."""
        return not self.header.get("dense", False)

    @property
    def has_ticks(self) -> bool:
        """Whether the recording contains all of the console's periodic clock ticks. If not, a replay must add them."""
        return self.header.get("ticks") is True

    def iterate_source(self, src: str) -> Iterator[Observation]:
        if isinstance(self.observations, PackedObservations):
            return self.observations.iterate_source(src)
        return (observation for observation in self.observations if observation.src == src)

    def skip_line(self, why: str) -> None:
        """Count a skipped line and keep the reason."""
        self.bad_lines += 1
        if len(self.skipped) < MAX_SKIPPED:
            self.skipped.append(why)


class _GzipReader(io.RawIOBase):
    """Decompresses a gzip file in small chunks, because corruption loses the whole chunk that contains it."""

    def __init__(self, packed: io.BufferedReader) -> None:
        self._packed = packed
        self._content = gzip.GzipFile(fileobj=packed)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        piece = self._content.read1(min(len(buffer), UNPACKED_PIECE_BYTES))
        buffer[: len(piece)] = piece
        return len(piece)

    def close(self) -> None:
        self._packed.close()
        super().close()


def find_file(path: Path) -> Path:
    """Resolve a recording path to its compressed file if the original has been replaced by one."""
    packed_path = path.with_name(path.name + PACKED_SUFFIX)
    if not path.exists() and packed_path.exists():
        return packed_path
    return path


def list_parts(first: Path) -> list[Path]:
    """Return the part files of a recording, in order.

    Args:
        first: The first part, with or without `.gz`.
    """
    stem = first.name.removesuffix(PACKED_SUFFIX).removesuffix(".jsonl")
    pattern = re.compile(rf"{re.escape(stem)}(?:\.(\d+))?\.jsonl(?:\.gz)?")
    parts: dict[int, Path] = {}
    for path in sorted(first.parent.glob(f"{glob.escape(stem)}.*")):
        if match := pattern.fullmatch(path.name):
            parts.setdefault(int(match[1] or 0), path)  # prefer the plain file while a part is being compressed
    return [parts[number] for number in sorted(parts)]


def list_records(folder: Path) -> list[Path]:
    """Return the first part of each recording in a directory, oldest first."""
    return [folder / names[0] for names in group_parts(folder).values()]


def group_parts(folder: Path) -> dict[str, list[str]]:
    """Return the file names of each recording's parts, in order, by its uncompressed name. The oldest comes first."""
    parts = defaultdict[str, dict[int, str]](dict)
    for name in sorted(os.listdir(folder)) if folder.is_dir() else ():
        if match := _PART_NAME.fullmatch(name):
            parts[f"{match[1]}.jsonl"].setdefault(int(match[2] or 0), name)  # The plain file sorts first.
    return {name: [each[n] for n in sorted(each)] for name, each in sorted(parts.items()) if 0 in each}


def _open_file(path: Path) -> io.BufferedReader:
    if not stat.S_ISREG(path.stat().st_mode):  # reading a device or a pipe could block forever
        raise RecordError(f"{path}: not a file")
    raw = path.open("rb")
    if raw.peek().startswith(text_file.GZIP_MARK):
        return io.BufferedReader(_GzipReader(raw))
    return raw


def read_lines(path: Path) -> Iterator[bytes]:
    """Yield the lines of a part, compressed or not. Raises RecordError."""
    try:
        with _open_file(find_file(path)) as stream:
            encoding = json.detect_encoding(stream.peek())
            if encoding == "utf-8":
                while line := stream.readline(caps.RECORD_LINE.most_bytes):
                    yield line
                return
            text = io.TextIOWrapper(stream, encoding, errors="replace")
            while characters := text.readline(caps.RECORD_LINE.most_bytes):
                yield characters.encode()
    except (EOFError, gzip.BadGzipFile, zlib.error) as error:
        raise RecordError(f"{path}: compressed data is truncated or corrupt ({error})") from error
    except OSError as error:
        raise RecordError(f"{path}: {error.strerror or error}") from error


def add_later_parts(record: FlightRecord) -> None:
    """Append the parts that follow a recording's first part, up to `MAX_JOINED_PARTS`. Raises RecordError."""
    observations = record.observations
    if record.header.get("part") == 0 and isinstance(observations, PackedObservations):
        for part in list_parts(record.path)[1:MAX_JOINED_PARTS]:
            if (later := read_record(part)).header.get("started_at") == record.header.get("started_at"):
                observations.extend(cast("PackedObservations", later.observations))
        observations.sort()


def read_record(path: Path) -> FlightRecord:
    """Load a recording. Raises RecordError if it contains no valid observations.

    Invalid lines are skipped and reported, and out-of-order lines are sorted. A truncated or oversized recording is
    read up to that point.
    """
    record = FlightRecord(path)
    observations = PackedObservations()
    number = 0
    size = 0
    try:
        for number, raw in enumerate(read_lines(path), 1):
            size += len(raw)
            caps.RECORD_PART.check_size(size)
            caps.RECORD_PART.check_count(number, "lines")
            if line := raw.strip():
                _add_line(record, observations, number, line)
            if not observations and number > MAX_UNREADABLE_LINES:
                break
    except caps.ExcessError as error:
        record.skip_line(f"line {number} onward: a recording of {error}")
    except RecordError:
        if not observations:
            raise
        record.skip_line(f"line {number + 1}: file truncated")

    if not observations:
        hint = f"; {record.skipped[0]}" if record.skipped else ""
        raise RecordError(f"{path}: not a recording (no line with t, src and kind{hint})")
    observations.sort()
    record.observations = observations
    return record


def _add_line(record: FlightRecord, observations: PackedObservations, number: int, line: bytes) -> None:
    if number == 1 and b'"flight_record"' in line:
        record.header = _parse_header(record.path, line)
        return
    try:
        # Estimate the number of JSON values, so that a line with too many is never decoded.
        value_count = line.count(b",") + line.count(b"[") + line.count(b"{")
        caps.RECORD_LINE.check_count(value_count)
        item = decode_line(line)
        json_text.check_value(item.data)
    except (ValueError, RecursionError) as error:
        record.skip_line(f"line {number}: {error}")
        return
    if not 0 <= item.t < MAX_TIME_S:
        record.skip_line(f"line {number}: {item.t:g} is not a valid time")
        return
    if not observations.add(item.t, item.src, line):
        record.skip_line(f"line {number}: more than {caps.MAX_SOURCES:,} sources")


def _parse_header(path: Path, line: bytes) -> dict[str, Any]:
    try:
        header = json_text.decode_json(line, caps.RECORD_LINE)
    except ValueError as error:
        raise RecordError(f"{path}: line 1: {error}") from error
    version = header.get("flight_record") if isinstance(header, dict) else None
    if version != FORMAT_VERSION:
        raise RecordError(f"{path}: unsupported recording version {version}; expected version {FORMAT_VERSION}")
    return dict(header)


class RecordWriter:
    """Writes a session's recording to private (0600), size-limited files.

    The writer starts a new numbered part at `max_bytes`. It keeps the first part, the newest `max_parts`, and those for
    whose start and end time `is_needed` is true, either when the part is complete or when it would be deleted.
    """

    def __init__(
        self,
        path: Path,
        header: dict[str, Any],
        *,
        max_bytes: int = 32_000_000,
        max_parts: int = 4,
    ) -> None:
        self.path = path
        self._header = {"flight_record": FORMAT_VERSION, **clean_structure(header)}
        self._max_bytes = max_bytes
        self._max_parts = max_parts
        self._part = 0
        self._size = 0
        self._line_count = 0
        self.closed_part: Callable[[Path], None] = lambda _: None  # called with each completed part
        self.is_needed: Callable[[float, float], bool] = lambda _start, _end: False
        self._part_start = 0.0
        self._unneeded_spans: dict[int, tuple[float, float]] = {}  # by part number
        self._stream: IO[bytes] | None = None
        self._open_part()

    def _open_part(self) -> None:
        target = self._build_part_path(self._part)
        target.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        descriptor = os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        self._part_path = target
        self._stream = os.fdopen(descriptor, "wb", buffering=64 * 1024)
        self._size = 0
        self._line_count = 0
        self._write_line(msgspec.json.encode({**self._header, "part": self._part}))

    def _rotate(self, t: float) -> None:
        self.close()
        closed_path = self._part_path
        if self._part and not self.is_needed(self._part_start, t):
            self._unneeded_spans[self._part] = (self._part_start, t)
        self._part_start = t
        self._part += 1
        self._open_part()

        expired_part = self._part - self._max_parts
        span = self._unneeded_spans.pop(expired_part, None)
        if span is not None and not self.is_needed(*span):
            find_file(self._build_part_path(expired_part)).unlink(missing_ok=True)
        self.closed_part(closed_path)

    def _build_part_path(self, part: int) -> Path:
        if part == 0:
            return self.path
        return self.path.with_name(f"{self.path.stem}.{part}.jsonl")

    def _write_line(self, line: bytes) -> None:
        if self._stream is None:
            return
        self._stream.write(line + b"\n")
        self._size += len(line) + 1
        self._line_count += 1

    def write(self, obs: Observation, *, cleaned: bool = False) -> None:
        """Write one observation with secrets redacted. Raises OSError if the disk is full.

        Args:
            cleaned: The observation has already been redacted.
        """
        if not cleaned:
            obs = Observation(obs.t, clean_structure(obs.src), clean_structure(obs.kind), clean_structure(obs.data))
        line = {"t": round(obs.t, TIME_DIGITS), "src": obs.src, "kind": obs.kind, "data": obs.data}
        self._write_line(msgspec.json.encode(line, enc_hook=str))
        if self._size >= self._max_bytes or self._line_count >= caps.RECORD_PART.most_items - 1:
            self._rotate(obs.t)

    def flush(self) -> None:
        """Flush buffered lines to the OS."""
        if self._stream is not None:
            self._stream.flush()

    def close(self) -> None:
        """Close the file. Idempotent."""
        if self._stream is not None:
            stream = self._stream
            self._stream = None
            stream.close()
