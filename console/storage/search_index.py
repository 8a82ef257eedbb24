"""The full-text index: one FTS5 table per searchable table, kept up to date by triggers.

The index holds no content of its own, so it can be rebuilt at any time. It is created when the database is opened, if
it is missing. If SQLite lacks FTS5, there is no index and searches report an error.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import suppress

from msgspec import Struct

from .transaction import hold_transaction


class IndexedTable(Struct, frozen=True):
    """A searchable table, with its row ID column and its indexed columns."""

    table: str
    number: str
    columns: tuple[str, ...]

    @property
    def index(self) -> str:
        """The name of the FTS5 table."""
        return f"search_{self.table}"

    def build_definitions(self) -> Iterator[tuple[str, str]]:
        """Yield names and definitions of the FTS5 table and its triggers."""
        column_list = ", ".join(self.columns)
        tokens = "tokenize='unicode61 remove_diacritics 2'"
        content = f"content='{self.table}', content_rowid='{self.number}'"
        yield self.index, f"CREATE VIRTUAL TABLE {self.index} USING fts5({column_list}, {content}, {tokens})"
        into = f"INSERT INTO {self.index}"
        add = f"{into}(rowid, {column_list}) VALUES ({self._qualify_columns('new')});"
        drop = f"{into}({self.index}, rowid, {column_list}) VALUES ('delete', {self._qualify_columns('old')});"
        for event, work in (("INSERT", add), ("DELETE", drop), ("UPDATE", f"{drop} {add}")):
            name = f"{self.index}_{event.lower()}"
            yield name, f"CREATE TRIGGER {name} AFTER {event} ON {self.table} BEGIN {work} END"

    def _qualify_columns(self, row: str) -> str:
        return ", ".join(f"{row}.{c}" for c in (self.number, *self.columns))


TICKET_INDEX = IndexedTable("tickets", "number", ("component", "symptom", "evidence", "diagnosis", "injection", "run"))
HISTORY_INDEX = IndexedTable("ticket_entries", "number", ("who", "what", "text"))
REPORT_INDEX = IndexedTable("reports", "number", ("experiment", "text"))
AUDIT_INDEX = IndexedTable("audit", "seq", ("actor", "action", "data"))
EVENT_INDEX = IndexedTable("repository_events", "number", ("repository", "kind", "text", "who"))
ADVICE_INDEX = IndexedTable("advice", "number", ("question", "text"))
ALL_INDEXES = (TICKET_INDEX, HISTORY_INDEX, REPORT_INDEX, AUDIT_INDEX, EVENT_INDEX, ADVICE_INDEX)


def ensure_indexes(connection: sqlite3.Connection) -> None:
    """Create each index that is missing or outdated.

    A full disk, a missing table or a SQLite without FTS5 is ignored, so that the rest of the database stays usable.
    """
    rows = connection.execute("SELECT name, sql FROM sqlite_schema WHERE name GLOB 'search_*' AND sql IS NOT NULL")
    have = dict(rows.fetchall())
    for indexed_table in ALL_INDEXES:
        wanted_definitions = dict(indexed_table.build_definitions())
        if any(have.get(name) != sql for name, sql in wanted_definitions.items()):
            with suppress(sqlite3.OperationalError):
                _create_index(connection, indexed_table, wanted_definitions)


def _create_index(
    connection: sqlite3.Connection, indexed_table: IndexedTable, wanted_statements: dict[str, str]
) -> None:
    with hold_transaction(connection):
        for name in reversed(wanted_statements):
            object_type = "TABLE" if name == indexed_table.index else "TRIGGER"
            connection.execute(f"DROP {object_type} IF EXISTS {name}")
        for sql in wanted_statements.values():
            connection.execute(sql)
        connection.execute(f"INSERT INTO {indexed_table.index}({indexed_table.index}) VALUES ('rebuild')")  # noqa: S608 - our names
