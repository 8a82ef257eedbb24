"""Full-text search over tickets, ticket history, reports, the audit log, repository events and advisor questions."""

import unicodedata
from collections.abc import Sequence
from itertools import groupby

from msgspec import Struct

from console.model.session.listed_rows import FoundIn, SearchResult
from console.util.safe_output import clean_line

from .connection import StorageError
from .database import Database
from .search_index import (
    ADVICE_INDEX,
    AUDIT_INDEX,
    CASELESS_COLUMN,
    CASELESS_RANGES,
    EVENT_INDEX,
    HISTORY_INDEX,
    REPORT_INDEX,
    TICKET_INDEX,
    IndexedTable,
    ensure_indexes,
    list_outdated_indexes,
)

MAX_RESULTS = 20  # per result type
SNIPPET_WORDS = 14  # the length of a snippet
SNIPPET_MARGIN = 60  # characters on either side of the first word
CASELESS_MARGIN = 20  # the same for scripts whose characters are wide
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


def _find_word_type(character: str) -> str:
    if not character.isalnum() and not unicodedata.category(character).startswith("M"):
        return ""
    return "substring" if any(first <= character <= last for first, last in CASELESS_RANGES) else "prefix"


def split_words(text: str) -> tuple[str, ...]:
    """Split a query into words the way the index does, dropping quotes and operators.

    >>> split_words('"重启tikv1" OR café*')
    ('重启', 'tikv1', 'OR', 'café')
    """
    groups = groupby(unicodedata.normalize("NFC", text), _find_word_type)
    return tuple("".join(group) for word_type, group in groups if word_type)


async def search_texts(db: Database, text: str, limit: int = MAX_RESULTS) -> list[SearchResult]:
    """Return the records that contain every word of the query. Raises StorageError.

    A word matches the start of a word. In a record with a script without case, such as Chinese, it matches anywhere.
    """
    words = split_words(text)
    prefixes = " ".join(f'"{word}"*' for word in words if _find_word_type(word[0]) == "prefix")
    substrings = [word for word in words if _find_word_type(word[0]) == "substring"]
    queries = [(f"{CASELESS_COLUMN}: 1", [word.lower() for word in words])] if words else []
    if prefixes:
        queries.append((f"-{CASELESS_COLUMN}: ({prefixes})", substrings))
    await db.use_connection(ensure_indexes)
    outdated = await db.use_connection(list_outdated_indexes)
    results: list[SearchResult] = []
    for place in _SEARCHED_TABLES:
        if place.indexed in outdated:  # It would miss the newest rows.
            raise StorageError(f"{place.where.label} records cannot be searched: failed to build the search index")
        by_number: dict[int, SearchResult] = {}
        for match, parts in queries:
            by_number |= await _search_table(db, place, match, parts, limit)
        results += [by_number[number] for number in sorted(by_number, reverse=True)[:limit]]
    return results


async def _search_table(
    db: Database, p: _SearchedTable, match: str, substrings: Sequence[str], limit: int
) -> dict[int, SearchResult]:
    """Return the newest rows that match an FTS5 query and contain the substrings, by row ID."""
    index = p.indexed.index
    text = " || ' ' || ".join(f"{index}.{column}" for column in p.indexed.columns)
    snippet = text if substrings else f"snippet({index}, -1, '', '', '…', {SNIPPET_WORDS})"
    conditions = f" AND instr(lower({text}), ?)" * len(substrings)
    # Sort by row ID, because sorting by rank would read every match before returning the first result.
    sql = (
        f"SELECT {index}.rowid, {p.name}, {p.title}, {snippet}, {p.at}"  # noqa: S608 - names of our own
        f" FROM {index} JOIN {p.indexed.table} AS t ON t.{p.indexed.number} = {index}.rowid"
        f" WHERE {index} MATCH ?{conditions} ORDER BY {index}.rowid DESC LIMIT ?"
    )
    rows = await db.fetch_rows(sql, (match, *substrings, limit))
    marks = _JSON_MARKS if p.where in (FoundIn.TICKET, FoundIn.AUDIT) else {}
    results = {}
    for number, name, title, found, at_wall in rows:
        shown = found.translate(marks)
        shown = cut_snippet(shown, substrings[0], CASELESS_MARGIN) if substrings else shown
        results[number] = SearchResult(p.where, str(name), clean_line(title, 200), clean_line(shown, 400), at_wall)
    return results


def cut_snippet(text: str, word: str, margin: int = SNIPPET_MARGIN) -> str:
    """Return the text around the first occurrence of the word, or its beginning."""
    flat = " ".join(text.split())
    position = max(0, flat.lower().find(word))
    start = max(0, position - margin)
    end = position + len(word) + margin
    snippet = flat[start:end]
    if start > 0:
        snippet = "…" + snippet
    if end < len(flat):
        snippet += "…"
    return snippet
