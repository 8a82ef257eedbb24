"""The full-text index: one FTS5 table per searchable table, kept up to date by triggers.

The index holds no content of its own, so it can be rebuilt at any time. If it is missing or outdated, the next search
builds it, because that takes seconds and must not delay a revert. If SQLite lacks FTS5, searches report an error.

Chinese, Japanese and Thai have no spaces, so no tokenizer finds their words. The index therefore marks the rows that
contain any script without case, and `search.py` looks for substrings in those.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager

from msgspec import Struct

from .transaction import hold_transaction, is_busy

# The ranges of characters from Hebrew to the scripts of Southeast Asia, and from CJK on.
CASELESS_RANGES = (("\u0590", "\u1cff"), ("\u2e80", "\U0010ffff"))
CASELESS_COLUMN = "is_caseless"  # 1 or 0


class IndexedTable(Struct, frozen=True):
    """A searchable table, with its row ID column and its indexed columns."""

    table: str
    number: str
    columns: tuple[str, ...]
    json_columns: tuple[str, ...] = ()

    @property
    def index(self) -> str:
        """The name of the FTS5 table."""
        return f"search_{self.table}"

    @property
    def view(self) -> str:
        """The name of the view that has the row IDs and the indexed text."""
        return f"{self.index}_text"

    def build_definitions(self) -> Iterator[tuple[str, str, str]]:
        """Yield the types, names and definitions of the view, the FTS5 table and its triggers."""
        column_list = ", ".join((*self.columns, CASELESS_COLUMN))
        select = f"SELECT {self._list_values(self.table)} FROM {self.table}"  # noqa: S608 - our names
        yield "VIEW", self.view, f"CREATE VIEW {self.view} ({self.number}, {column_list}) AS {select}"
        tokens = "tokenize='unicode61 remove_diacritics 2'"
        content = f"content='{self.view}', content_rowid='{self.number}'"
        yield "TABLE", self.index, f"CREATE VIRTUAL TABLE {self.index} USING fts5({column_list}, {content}, {tokens})"
        into = f"INSERT INTO {self.index}"
        add = f"{into}(rowid, {column_list}) VALUES ({self._list_values('new')});"
        drop = f"{into}({self.index}, rowid, {column_list}) VALUES ('delete', {self._list_values('old')});"
        for event, work in (("INSERT", add), ("DELETE", drop), ("UPDATE", f"{drop} {add}")):
            name = f"{self.index}_{event.lower()}"
            yield "TRIGGER", name, f"CREATE TRIGGER {name} AFTER {event} ON {self.table} BEGIN {work} END"

    def _list_values(self, row: str) -> str:
        texts = [_unescape(f"{row}.{c}") if c in self.json_columns else f"{row}.{c}" for c in self.columns]
        ranges = "".join(f"{first}-{last}" for first, last in CASELESS_RANGES)
        is_caseless = f"({' || '.join(texts)}) GLOB '*[{ranges}]*'"
        return ", ".join((f"{row}.{self.number}", *texts, is_caseless))


def _unescape(column: str) -> str:
    """Return SQL that decodes the escapes in JSON text, by dropping its quotes and reading the rest as one string.

    Triggers can use only SQLite's own functions, because other programs write to the database too.
    """
    unquoted = rf"""replace(replace(replace({column}, '\\', '\u005c'), '\"', ''), '"', '')"""
    string = f"""'"' || {unquoted} || '"'"""
    return rf"iif(instr({column}, '\') AND json_valid({string}), json_extract({string}, '$'), {column})"


TICKET_INDEX = IndexedTable(
    "tickets",
    "number",
    ("component", "symptom", "evidence", "diagnosis", "injection", "run"),
    ("evidence", "diagnosis"),
)
HISTORY_INDEX = IndexedTable("ticket_entries", "number", ("who", "what", "text"))
REPORT_INDEX = IndexedTable("reports", "number", ("experiment", "text"))
AUDIT_INDEX = IndexedTable("audit", "seq", ("actor", "action", "data"), ("data",))
EVENT_INDEX = IndexedTable("repository_events", "number", ("repository", "kind", "text", "who"))
ADVICE_INDEX = IndexedTable("advice", "number", ("question", "text"))
ALL_INDEXES = (TICKET_INDEX, HISTORY_INDEX, REPORT_INDEX, AUDIT_INDEX, EVENT_INDEX, ADVICE_INDEX)


def list_outdated_indexes(connection: sqlite3.Connection) -> list[IndexedTable]:
    """Return the tables whose index is missing, incomplete or from another version."""
    rows = connection.execute("SELECT name, sql FROM sqlite_schema WHERE name GLOB 'search_*' AND sql IS NOT NULL")
    have = dict(rows.fetchall())
    return [each for each in ALL_INDEXES if any(have.get(name) != sql for _, name, sql in each.build_definitions())]


def prepare_indexes(connection: sqlite3.Connection) -> None:
    """Build the outdated indexes of empty tables, and detach the others, whose triggers could make writes fail.

    A full disk, a missing table or a SQLite without FTS5 is ignored, so that the rest of the database stays usable.
    """
    for indexed in list_outdated_indexes(connection):
        with _skip_unless_locked():
            if connection.execute(f"SELECT 1 FROM {indexed.table} LIMIT 1").fetchall():  # noqa: S608 - our names
                for object_type, name, _ in indexed.build_definitions():
                    if object_type == "TRIGGER":
                        connection.execute(f"DROP TRIGGER IF EXISTS {name}")
            else:
                _create_index(connection, indexed)


def ensure_indexes(connection: sqlite3.Connection) -> None:
    """Build each outdated index in its own transaction. One that cannot be built is skipped."""
    for indexed in list_outdated_indexes(connection):
        with _skip_unless_locked():
            _create_index(connection, indexed)


@contextmanager
def _skip_unless_locked() -> Iterator[None]:
    """Ignore an index that cannot be changed. A lock is raised, or the caller would wait for it once per index."""
    try:
        yield
    except sqlite3.OperationalError as error:
        if is_busy(error):
            raise


def _create_index(connection: sqlite3.Connection, indexed: IndexedTable) -> None:
    definitions = list(indexed.build_definitions())
    with hold_transaction(connection):
        for object_type, name, _ in reversed(definitions):
            connection.execute(f"DROP {object_type} IF EXISTS {name}")
        for _, _, sql in definitions:
            connection.execute(sql)
        connection.execute(f"INSERT INTO {indexed.index}({indexed.index}) VALUES ('rebuild')")  # noqa: S608 - our names
