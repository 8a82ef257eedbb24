"""Recovers rows from a corrupt database page by page, without relying on its schema, indexes or header.

Each table leaf page is read independently, and each row is assigned to a table by the number and types of its values.
This works because the tables are STRICT and all have different shapes. The sqlite3 shell's `.recover` does the same,
but is missing from some builds, including Debian's. File format: https://sqlite.org/fileformat2.html 1.5 to 2.1.
"""

import sqlite3
import struct
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from msgspec import Struct

from console.model.fault import InjectionState
from console.storage.migrations import MIGRATION_STEPS
from console.storage.transaction import hold_transaction
from console.util.formatting import pluralize

from .snapshot import read_page_size

_FILE_MAGIC = b"SQLite format 3\0"
_FILE_HEADER_BYTES = 100  # at the start of the first page
_RESERVED_BYTES_OFFSET = 20  # in the file header: the number of unused bytes at the end of each page
_LEAF_PAGE = 0x0D  # the page type of a table b-tree leaf
_LEAF_HEADER_BYTES = 8  # followed by one pointer per cell
_CELL_COUNT_OFFSET = 3  # in the page header
_CELL_POINTER_BYTES = 2
_PAGE_NUMBER_BYTES = 4

# A record has a serial type for each value, which gives its type and size.
_NULL_TYPE = 0
_INTEGER_BYTES = {1: 1, 2: 2, 3: 3, 4: 4, 5: 6, 6: 8}  # integer size in bytes, by serial type
_FLOAT_TYPE = 7
_CONSTANT_BY_TYPE = {8: 0, 9: 1}  # these integers take no space
_FIRST_BLOB_TYPE = 12  # from this serial type on, even types are blobs and odd types are text

_INJECTION_STATE_INDEX = 5  # the position of `state` in the `injections` table
_PYTHON_TYPES: dict[str, tuple[type, ...]] = {"TEXT": (str,), "INTEGER": (int,), "REAL": (float, int)}
_MAX_ROW_BYTES = 1 << 28  # a larger row size indicates corruption
_SKIPPED_TABLES = ("leases",)  # leases are transient, so losing them is harmless
_CLOSED_STATES = {state.value for state in InjectionState if not state.live}
Value = int | float | str | bytes | None


class SchemaColumn(Struct, frozen=True):
    type: str
    nullable: bool
    default: Value  # the value for rows that predate the column; None if it has no default
    is_row_number: bool


class _ColumnInfo(NamedTuple):
    """A row of `PRAGMA table_info`."""

    position: int
    name: str
    type: str
    not_null: int
    default_sql: str | None
    key_position: int  # 0 if the column is not part of the primary key


@dataclass
class Salvaged:
    """The salvaged rows by table."""

    rows: dict[str, list[tuple[Value, ...]]] = field(default_factory=dict)
    lost: tuple[str, ...] = ()  # IDs of unreverted injections whose row could not be read

    def __str__(self) -> str:
        count = len(self.rows.get("injections", ()))
        summary = f"{pluralize(count, 'injection')} could be read from it"
        if self.lost:
            summary += f", and only the name of {', '.join(self.lost)}"
        return summary


def read_schema() -> dict[str, tuple[SchemaColumn, ...]]:
    """Return the columns of every table in the current schema."""
    memory_db = sqlite3.connect(":memory:")
    for step in MIGRATION_STEPS:
        memory_db.executescript(step)
    tables = [str(name) for (name,) in memory_db.execute("SELECT name FROM sqlite_schema WHERE type = 'table'")]

    schema = {}
    for table in tables:
        columns = [_ColumnInfo(*row) for row in memory_db.execute(f"PRAGMA table_info({table})")]
        key_size = sum(1 for column in columns if column.key_position)
        schema[table] = tuple(_parse_column(column, key_size) for column in columns)
    memory_db.close()
    return schema


def _parse_column(column: _ColumnInfo, key_size: int) -> SchemaColumn:
    default: str | float | None
    if column.default_sql is None:
        default = None
    elif column.type == "TEXT":
        default = column.default_sql.strip("'")
    else:
        default = float(column.default_sql)

    is_key = bool(column.key_position)
    # SQLite stores a single INTEGER primary key as the row ID, and NULL in the record.
    is_row_number = is_key and key_size == 1 and column.type == "INTEGER"
    nullable = not column.not_null and not is_key
    return SchemaColumn(type=column.type, nullable=nullable, default=default, is_row_number=is_row_number)


def salvage_rows(image: bytes | bytearray) -> Salvaged:
    """Return all readable rows of a database image. Corrupt data never raises an exception."""
    schema = read_schema()
    salvaged = Salvaged()
    for row_id, values in _read_records(bytes(image)):
        for name, columns in schema.items():
            row = _fit_row(columns, row_id, values)
            if row is not None:
                salvaged.rows.setdefault(name, []).append(row)
                break

    # The first column of both tables is the injection ID.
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
    salvaged_data.rows.get("injections", []).sort(key=lambda row: row[_INJECTION_STATE_INDEX] in _CLOSED_STATES)
    target.execute("PRAGMA foreign_keys=OFF")  # referenced rows may have been lost
    with hold_transaction(target):
        for name, rows in salvaged_data.rows.items():
            if rows and name not in _SKIPPED_TABLES:
                marks = ", ".join("?" * len(rows[0]))
                target.executemany(f"INSERT OR IGNORE INTO {name} VALUES ({marks})", rows)  # noqa: S608 - the name is from our schema
    target.execute("PRAGMA foreign_keys=ON")


def _fit_row(columns: tuple[SchemaColumn, ...], row_id: int, values: list[Value]) -> tuple[Value, ...] | None:
    """Return the record as a row of the table, or None if it does not fit the columns."""
    if len(values) > len(columns):
        return None
    row: list[Value] = []
    for column, value in zip(columns, values, strict=False):
        if column.is_row_number and value is None:
            row.append(row_id)
        elif _accepts_value(column, value):
            row.append(value)
        else:
            return None

    # A row that predates a migration lacks the newer columns.
    defaults = [column.default for column in columns[len(values) :]]
    if None in defaults:
        return None
    return (*row, *defaults)


def _accepts_value(column: SchemaColumn, value: Value) -> bool:
    if value is None and column.nullable:
        return True
    return isinstance(value, _PYTHON_TYPES[column.type])


def _read_records(image: bytes) -> Iterator[tuple[int, list[Value]]]:
    """Yield the row ID and values of every readable row on every table leaf page."""
    page_size = read_page_size(image)
    usable_size = page_size
    if image.startswith(_FILE_MAGIC):
        usable_size -= image[_RESERVED_BYTES_OFFSET]

    for page_start in range(0, len(image), page_size):
        header = _FILE_HEADER_BYTES if page_start == 0 else page_start
        pointers = header + _LEAF_HEADER_BYTES
        if len(image) < pointers or image[header] != _LEAF_PAGE:
            continue
        cell_count = _read_unsigned(image, header + _CELL_COUNT_OFFSET, size=2)
        for index in range(cell_count):
            cell_offset = _read_unsigned(image, pointers + index * _CELL_POINTER_BYTES, _CELL_POINTER_BYTES)
            try:
                yield _read_cell(image, page_start + cell_offset, page_size, usable_size)
            except IndexError, ValueError, KeyError, struct.error:
                continue  # skip the corrupt row


def _read_cell(image: bytes, offset: int, page_size: int, usable_size: int) -> tuple[int, list[Value]]:
    """Return the row ID and values of one row, following its chain of overflow pages."""
    length, offset = _parse_varint(image, offset)
    row_id, offset = _parse_varint(image, offset)
    if length > _MAX_ROW_BYTES:
        raise ValueError(length)

    local_bytes = _count_local_bytes(length, usable_size)
    payload = bytearray(image[offset : offset + local_bytes])
    next_page = 0  # Page numbers start at 1, and 0 ends the chain.
    if length > local_bytes:
        next_page = _read_unsigned(image, offset + local_bytes, _PAGE_NUMBER_BYTES)

    while len(payload) < length:
        # An overflow page holds the number of the next page, followed by data.
        page_start = (next_page - 1) * page_size
        data_start = page_start + _PAGE_NUMBER_BYTES
        if next_page == 0 or data_start >= len(image):
            raise ValueError(next_page)
        data_size = min(usable_size - _PAGE_NUMBER_BYTES, length - len(payload))
        payload += image[data_start : data_start + data_size]
        next_page = _read_unsigned(image, page_start, _PAGE_NUMBER_BYTES)
    return row_id, _parse_values(bytes(payload))


def _read_unsigned(image: bytes, offset: int, size: int) -> int:
    return int.from_bytes(image[offset : offset + size], "big")


def _count_local_bytes(length: int, usable: int) -> int:
    """Return how many bytes of a payload are stored on the leaf page. The rest is on overflow pages.

    The formulas and their constants are from section 1.6 of the file format.
    """
    max_local = usable - 35
    if length <= max_local:
        return length
    min_local = (usable - 12) * 32 // 255 - 23
    local = min_local + (length - min_local) % (usable - 4)
    return local if local <= max_local else min_local


def _parse_values(payload: bytes) -> list[Value]:
    """Parse a record, which is a header with its own size and the serial types, followed by the values."""
    header_size, type_offset = _parse_varint(payload, 0)
    value_offset = header_size
    values = list[Value]()
    while type_offset < header_size:
        serial_type, type_offset = _parse_varint(payload, type_offset)
        value, value_offset = _parse_value(payload, serial_type, value_offset)
        values.append(value)
    return values


def _parse_value(payload: bytes, serial_type: int, offset: int) -> tuple[Value, int]:
    """Parse one value, and return it and the next offset."""
    if serial_type == _NULL_TYPE:
        return None, offset
    if serial_type in _CONSTANT_BY_TYPE:
        return _CONSTANT_BY_TYPE[serial_type], offset
    if serial_type == _FLOAT_TYPE:
        return float(struct.unpack_from(">d", payload, offset)[0]), offset + 8

    size = (serial_type - _FIRST_BLOB_TYPE) // 2 if serial_type >= _FIRST_BLOB_TYPE else _INTEGER_BYTES[serial_type]
    raw = payload[offset : offset + size]
    if len(raw) < size:
        raise ValueError(serial_type)
    if serial_type < _FIRST_BLOB_TYPE:
        return int.from_bytes(raw, "big", signed=True), offset + size
    is_text = serial_type % 2 == 1
    if is_text:
        return raw.decode("utf-8", "replace"), offset + size
    return raw, offset + size


def _parse_varint(data: bytes, offset: int) -> tuple[int, int]:
    """Parse a SQLite varint of one to nine bytes, and return its value and the next offset.

    Each byte holds seven bits, and has its top bit set if another byte follows. A ninth byte holds eight bits.
    """
    value = 0
    for index in range(8):
        byte = data[offset + index]
        value = (value << 7) | (byte & 0x7F)
        if byte < 0x80:
            return value, offset + index + 1
    return (value << 8) | data[offset + 8], offset + 9
