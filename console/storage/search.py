"""The full-text search over tickets, their history, reports, the audit log, repository events and questions."""

from __future__ import annotations

import re

from msgspec import Struct

from console.model.listed_rows import FoundIn, SearchResult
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

MAX_RESULTS = 20  # results of each kind
SNIPPET_WORDS = 14  # words in a snippet
_WORD_PATTERN = re.compile(r"[^\W_]+")
_JSON_MARKS = str.maketrans("", "", '"{}[]')  # marks that are removed from JSON columns in snippets


class _SearchedTable(Struct, frozen=True):
    """A searched table and how its rows are shown. The last three fields are SQL over `t`, the table itself."""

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
    """Return the words of a query as the index knows them, without quotes and operators."""
    return tuple(_WORD_PATTERN.findall(text))


async def search_texts(db: Database, text: str, limit: int = MAX_RESULTS) -> list[SearchResult]:
    """Return the texts that contain all words, each as the beginning of a word. Raises StorageError."""
    match = " ".join(f'"{w}"*' for w in split_words(text))
    if not match:
        return []
    results: list[SearchResult] = []
    for place in _SEARCHED_TABLES:
        results += await _search_table(db, place, match, limit)
    return results


async def _search_table(db: Database, p: _SearchedTable, match: str, limit: int) -> list[SearchResult]:
    index = p.indexed.index
    # Sorted by number, because sorting by rank would read every matching row before the first result.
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
