"""Recovers rows from a corrupt database page by page, without relying on its schema, indexes or header.

Each table leaf page is read independently, and each row is assigned to a table by the number and types of its values.
This works because the tables are STRICT and all have different shapes. The sqlite3 shell's `.recover` does the same,
but is missing from some builds, including Debian's. File format: https://sqlite.org/fileformat2.html 1.5 to 2.1.
"""

from __future__ import annotations

import sqlite3
import struct
from collections.abc import Iterator
from dataclasses import dataclass, field

from msgspec import Struct

from console.model.fault import InjectionState
from console.util.formatting import pluralize

from .migrations import MIGRATION_STEPS
from .snapshot import read_page_size
from .transaction import hold_transaction

_LEAF_PAGE = 0x0D  # the page type of a table b-tree leaf
_INTEGER_BYTES = {1: 1, 2: 2, 3: 3, 4: 4, 5: 6, 6: 8}  # integer size in bytes, by serial type
_FIRST_BLOB_TYPE = 12  # from this serial type on, even types are blobs and odd types are text
_PYTHON_TYPES: dict[str, tuple[type, ...]] = {"TEXT": (str,), "INTEGER": (int,), "REAL": (float, int)}
_MAX_ROW_BYTES = 1 << 28  # a larger row size indicates corruption
_SKIPPED_TABLES = ("leases",)  # leases are transient, so losing them is harmless
_CLOSED_STATES = {s.value for s in InjectionState if not s.live}
Value = int | float | str | bytes | None


class SchemaColumn(Struct, frozen=True):
    """A column of a table."""

    type: str
    nullable: bool
    default: Value  # the value for rows that predate the column; None if it has no default
    is_row_number: bool


@dataclass
class Salvaged:
    """The salvaged rows by table."""

    rows: dict[str, list[tuple[Value, ...]]] = field(default_factory=dict)
    lost: tuple[str, ...] = ()  # IDs of unreverted injections whose row could not be read

    def __str__(self) -> str:
        count = len(self.rows.get("injections", ()))
        read = f"{pluralize(count, 'injection')} could be read from it"
        return f"{read}, and only the name of {', '.join(self.lost)}" if self.lost else read


def read_schema() -> dict[str, tuple[SchemaColumn, ...]]:
    """Return the columns of every table in the current schema."""
    memory_db = sqlite3.connect(":memory:")
    for step in MIGRATION_STEPS:
        memory_db.executescript(step)
    names = [str(r[0]) for r in memory_db.execute("SELECT name FROM sqlite_schema WHERE type = 'table'")]
    columns = {name: memory_db.execute(f"PRAGMA table_info({name})").fetchall() for name in names}
    memory_db.close()
    return {name: tuple(_parse_column(c, rows) for c in rows) for name, rows in columns.items()}


def _parse_column(
    row: tuple[int, str, str, int, str | None, int], rows: list[tuple[int, str, str, int, str | None, int]]
) -> SchemaColumn:
    _, _, kind, required, default, key = row
    single_key = sum(bool(r[5]) for r in rows) == 1
    before: str | float | None
    if default is None:
        before = None
    elif kind == "TEXT":
        before = default.strip("'")
    else:
        before = float(default)
    is_row_number = bool(key) and kind == "INTEGER" and single_key
    return SchemaColumn(type=kind, nullable=not (required or key), default=before, is_row_number=is_row_number)


def salvage_rows(image: bytes | bytearray) -> Salvaged:
    """Return all readable rows of a database image. Corrupt data never raises an exception."""
    schema = read_schema()
    salvaged = Salvaged()
    for number, values in _read_records(bytes(image)):
        for name, columns in schema.items():
            row = _fit_row(columns, number, values)
            if row is not None:
                salvaged.rows.setdefault(name, []).append(row)
                break
    read_ids = {row[0] for row in salvaged.rows.get("injections", ())}
    steps = salvaged.rows.get("steps", [])
    orphaned_steps = [step for step in steps if step[0] not in read_ids]
    salvaged.lost = _list_unreverted_ids(orphaned_steps)
    salvaged.rows["steps"] = [step for step in steps if step[0] in read_ids]
    return salvaged


def _list_unreverted_ids(steps: list[tuple[Value, ...]]) -> tuple[str, ...]:
    """Return the sorted IDs of the injections whose last step is not in a closed state."""
    last_steps: dict[str, tuple[int, str]] = {}  # (seq, state) by injection ID
    for injection, seq, state, *_ in steps:
        injection_id = str(injection)
        step = (int(str(seq)), str(state))
        last_steps[injection_id] = max(last_steps.get(injection_id, (-1, "")), step)
    unreverted = [injection_id for injection_id, (_, state) in last_steps.items() if state not in _CLOSED_STATES]
    return tuple(sorted(unreverted))


def insert_rows(target: sqlite3.Connection, salvaged_data: Salvaged) -> None:
    """Insert the rows into an empty database. Raises sqlite3.Error."""
    # If an injection has two copies, prefer the live one, because reverting twice is harmless.
    salvaged_data.rows.get("injections", []).sort(key=lambda row: row[5] in _CLOSED_STATES)
    target.execute("PRAGMA foreign_keys=OFF")  # referenced rows may have been lost
    with hold_transaction(target):
        for name, rows in salvaged_data.rows.items():
            if rows and name not in _SKIPPED_TABLES:
                marks = ", ".join("?" * len(rows[0]))
                target.executemany(f"INSERT OR IGNORE INTO {name} VALUES ({marks})", rows)  # noqa: S608 - the name is from our schema
    target.execute("PRAGMA foreign_keys=ON")


def _fit_row(columns: tuple[SchemaColumn, ...], number: int, values: list[Value]) -> tuple[Value, ...] | None:
    """Return the record as a row of the table, or None if it does not fit the columns."""
    if len(values) > len(columns):
        return None
    row: list[Value] = []
    for column, value in zip(columns, values, strict=False):
        if column.is_row_number and value is None:
            row.append(number)
        elif (value is None and column.nullable) or isinstance(value, _PYTHON_TYPES[column.type]):
            row.append(value)
        else:
            return None
    defaults = [column.default for column in columns[len(values) :]]
    if None in defaults:
        return None
    return (*row, *defaults)


def _read_records(image: bytes) -> Iterator[tuple[int, list[Value]]]:
    """Yield the row ID and values of every readable row on every table leaf page."""
    size = read_page_size(image)
    usable = size - (image[20] if image.startswith(b"SQLite format 3\0") else 0)
    for start in range(0, len(image), size):
        header = start + (100 if start == 0 else 0)
        if len(image) < header + 8 or image[header] != _LEAF_PAGE:
            continue
        for place in range(int.from_bytes(image[header + 3 : header + 5], "big")):
            pointer = image[header + 8 + 2 * place : header + 10 + 2 * place]
            try:
                yield _read_cell(image, start + int.from_bytes(pointer, "big"), size, usable)
            except (IndexError, ValueError, KeyError, struct.error):
                continue  # skip the corrupt row


def _read_cell(image: bytes, offset: int, size: int, usable: int) -> tuple[int, list[Value]]:
    length, offset = _parse_varint(image, offset)
    number, offset = _parse_varint(image, offset)
    if length > _MAX_ROW_BYTES:
        raise ValueError(length)
    local = _count_local_bytes(length, usable)
    payload = bytearray(image[offset : offset + local])
    next_page = int.from_bytes(image[offset + local : offset + local + 4], "big") if length > local else 0
    while len(payload) < length:
        start = (next_page - 1) * size
        if next_page == 0 or start + 4 >= len(image):
            raise ValueError(next_page)
        payload += image[start + 4 : start + min(usable, 4 + length - len(payload))]
        next_page = int.from_bytes(image[start : start + 4], "big")
    return number, _parse_values(bytes(payload))


def _count_local_bytes(length: int, usable: int) -> int:
    """Return how many bytes of a payload are stored on the leaf page. The rest is on overflow pages."""
    max_local = usable - 35
    if length <= max_local:
        return length
    min_local = (usable - 12) * 32 // 255 - 23
    local = min_local + (length - min_local) % (usable - 4)
    return local if local <= max_local else min_local


def _parse_values(payload: bytes) -> list[Value]:
    end, at = _parse_varint(payload, 0)
    body = end
    values = list[Value]()
    while at < end:
        kind, at = _parse_varint(payload, at)
        value, body = _parse_value(payload, kind, body)
        values.append(value)
    return values


def _parse_value(payload: bytes, kind: int, offset: int) -> tuple[Value, int]:
    if kind == 0:
        return None, offset
    if kind in (8, 9):
        return kind - 8, offset
    if kind == 7:
        return float(struct.unpack_from(">d", payload, offset)[0]), offset + 8
    size = (kind - _FIRST_BLOB_TYPE) // 2 if kind >= _FIRST_BLOB_TYPE else _INTEGER_BYTES[kind]
    raw = payload[offset : offset + size]
    if len(raw) < size:
        raise ValueError(kind)
    if kind < _FIRST_BLOB_TYPE:
        return int.from_bytes(raw, "big", signed=True), offset + size
    is_text = kind % 2 == 1
    if is_text:
        return raw.decode("utf-8", "replace"), offset + size
    return raw, offset + size


def _parse_varint(data: bytes, offset: int) -> tuple[int, int]:
    """Parse a SQLite varint of one to nine bytes, and return its value and the next offset."""
    value = 0
    for place in range(8):
        byte = data[offset + place]
        value = value << 7 | byte & 0x7F
        if byte < 0x80:
            return value, offset + place + 1
    return value << 8 | data[offset + 8], offset + 9
