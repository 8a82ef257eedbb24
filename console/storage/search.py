"""Full-text search over tickets, ticket history, reports, the audit log, repository events and advisor questions."""

from __future__ import annotations

import re

from msgspec import Struct

from console.model.session.listed_rows import FoundIn, SearchResult
from console.util.safe_output import clean_line

from .connection import StorageError
from .database import Database
from .search_index import (
    ADVICE_INDEX,
    AUDIT_INDEX,
    EVENT_INDEX,
    HISTORY_INDEX,
    REPORT_INDEX,
    TICKET_INDEX,
    IndexedTable,
)

MAX_RESULTS = 20  # per result type
SNIPPET_WORDS = 14  # the length of a snippet
_WORD_PATTERN = re.compile(r"[^\W_]+")
_JSON_MARKS = str.maketrans("", "", '"{}[]')  # removed from snippets of JSON columns


class _SearchedTable(Struct, frozen=True):
    """A searchable table. `name`, `title` and `at` are SQL expressions, in which the table's alias is `t`."""

    where: FoundIn
    indexed: IndexedTable
    name: str
    title: str
    at: str


_SEARCHED_TABLES = (
    _SearchedTable(FoundIn.TICKET, TICKET_INDEX, "t.id", "t.component || ': ' || t.symptom", "t.last_wall"),
    _SearchedTable(FoundIn.HISTORY, HISTORY_INDEX, "t.ticket", "t.what || ' by ' || t.who", "t.at_wall"),
    _SearchedTable(FoundIn.REPORT, REPORT_INDEX, "t.run", "t.experiment", "t.at_wall"),
    _SearchedTable(FoundIn.AUDIT, AUDIT_INDEX, "t.seq", "t.action || ' by ' || t.actor", "t.at_wall"),
    _SearchedTable(FoundIn.REPOSITORY, EVENT_INDEX, "t.number", "t.kind || ' in ' || t.repository", "t.at_wall"),
    _SearchedTable(FoundIn.QUESTION, ADVICE_INDEX, "t.number", "COALESCE(NULLIF(t.question, ''), t.mode)", "t.at_wall"),
)


def split_words(text: str) -> tuple[str, ...]:
    """Split a query into words the way the index does, dropping quotes and operators."""
    return tuple(_WORD_PATTERN.findall(text))


async def search_texts(db: Database, text: str, limit: int = MAX_RESULTS) -> list[SearchResult]:
    """Return the records that contain every word of the query as a word prefix. Raises StorageError."""
    match = " ".join(f'"{w}"*' for w in split_words(text))
    if not match:
        return []
    results: list[SearchResult] = []
    for place in _SEARCHED_TABLES:
        results += await _search_table(db, place, match, limit)
    return results


async def _search_table(db: Database, p: _SearchedTable, match: str, limit: int) -> list[SearchResult]:
    index = p.indexed.index
    # Sort by row ID, because sorting by rank would read every match before returning the first result.
    sql = (
        f"SELECT {p.name}, {p.title}, snippet({index}, -1, '', '', '…', {SNIPPET_WORDS}), {p.at}"  # noqa: S608 - names of our own
        f" FROM {index} JOIN {p.indexed.table} AS t ON t.{p.indexed.number} = {index}.rowid"
        f" WHERE {index} MATCH ? ORDER BY {index}.rowid DESC LIMIT ?"
    )
    try:
        rows = await db.fetch_rows(sql, (match, limit))
    except StorageError as error:
        if "no such" in str(error):
            raise StorageError(f"{p.where.label} records cannot be searched: no search index ({error})") from error
        raise
    marks = _JSON_MARKS if p.where in (FoundIn.TICKET, FoundIn.AUDIT) else {}
    return [
        SearchResult(p.where, str(r[0]), clean_line(r[1], 200), clean_line(r[2].translate(marks), 400), r[3])
        for r in rows
    ]
