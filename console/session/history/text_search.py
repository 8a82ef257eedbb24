"""Full-text search over stored data, component logs and built-in documentation."""

import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import cache

from console.faults.platform import load_platform
from console.model.session.listed_rows import FoundIn, SearchResult
from console.model.session.session_api import UnavailableError
from console.storage import Database, StorageError, advice, tickets, watch_news
from console.storage.search import cut_snippet, search_texts, split_words
from console.util.formatting import format_utc_second
from console.util.safe_output import clean_lines, clean_structure
lazy from console.sim.scenarios import ScenarioError, load_scenarios

from .run_reports import Reports

LogReader = Callable[[], Awaitable[Mapping[str, Sequence[str]]]]  # returns log lines by component
MAX_LOG_LINES = 20  # maximum number of log matches
_MAX_LINE_LENGTH = 1000


@cache
def load_texts() -> dict[tuple[FoundIn, str], tuple[str, str]]:
    """Return the built-in fault and scenario descriptions as (title, text), keyed by (type, name)."""
    texts = {}
    for name, kind in load_platform().kinds.items():
        spec = kind.spec
        parts = (spec.help, f"How: {spec.mechanism}", f"Looks like: {spec.signature}")
        texts[FoundIn.FAULT, str(name)] = (spec.title, "\n".join(parts))

    try:
        catalogue = load_scenarios()
    except ScenarioError:
        return texts  # `chaos-console catalogue` reports the error
    for name, scenario in catalogue.items():
        symptoms = [f"{where}: {text}" for where, text in scenario.signature.items()]
        look_alikes = [f"Not {other}: {text}" for other, text in scenario.look_alikes.items()]
        texts[FoundIn.SCENARIO, name] = (scenario.name, "\n".join((scenario.action, *symptoms, *look_alikes)))
    return texts


def search_manual(question: str) -> list[SearchResult]:
    """Return the built-in texts in which every query word matches the start of a word."""
    question_words = [word.lower() for word in split_words(question)]
    results = []
    for (where, name), (title, text) in load_texts().items():
        text_words = [word.lower() for word in split_words(f"{name} {title} {text}")]
        if question_words and all(_has_prefix(text_words, word) for word in question_words):
            results.append(SearchResult(where, name, title, cut_snippet(text, question_words[0])))
    return results


def _has_prefix(words: Sequence[str], prefix: str) -> bool:
    return any(word.startswith(prefix) for word in words)


async def read_no_logs() -> Mapping[str, Sequence[str]]:
    """Return no logs, for sessions without a cluster."""
    return {}


class TextSearch:
    """Searches tickets, runs, the audit log and the manual. Implements `SearchApi`.

    Without a database, it searches only the built-in texts.

    Args:
        secret: Hide audit log results, because they would reveal a game master fault.
        read_logs: Returns the logs to search.
    """

    def __init__(
        self, db: Database | None = None, *, secret: bool = False, read_logs: LogReader = read_no_logs
    ) -> None:
        self._db = db
        self._secret = secret
        self._read_logs = read_logs

    async def find(self, question: str, *, logs: bool = False) -> tuple[SearchResult, ...]:
        """Return matches from stored data, logs if requested, and built-in texts. Raises UnavailableError."""
        try:
            stored_results = await search_texts(self._db, question) if self._db is not None else []
        except StorageError as error:
            raise UnavailableError(str(error)) from error
        if self._secret and any(result.where is FoundIn.AUDIT for result in stored_results):
            stored_results = [result for result in stored_results if result.where is not FoundIn.AUDIT]
            stored_results.append(
                SearchResult(FoundIn.AUDIT, "", "hidden", "hidden while a game master fault is active")
            )
        from_logs = await self._search_logs(question) if logs else []
        return (*stored_results, *from_logs, *search_manual(question))

    async def read_logs(self) -> Mapping[str, Sequence[str]]:
        """Return the searchable log lines, by component."""
        return await self._read_logs()

    async def _search_logs(self, question: str) -> list[SearchResult]:
        """Return the log lines that contain all words, grouped by component and newest first within each."""
        words = question.casefold().split()
        if not words:
            return []
        results = []
        for component, lines in (await self._read_logs()).items():
            for line in reversed(lines):
                folded_line = line.casefold()
                if all(word in folded_line for word in words):
                    results.append(SearchResult(FoundIn.LOG, component, "its log", line))
        return results[:MAX_LOG_LINES]

    async def read_result(self, found: SearchResult) -> tuple[str, ...]:
        """Return the full text of a result."""
        if found.where is FoundIn.REPORT:
            return await Reports(self._db).read_report(found.name)
        if found.where is FoundIn.LOG:
            logs = await self._read_logs()
            return tuple(logs.get(found.name, ())) or (found.snippet,)
        if found.where in (FoundIn.TICKET, FoundIn.HISTORY) and self._db is not None:
            return await self._format_ticket(self._db, found.name)
        if found.name and self._db is not None:  # For these types, the name is a row number.
            if found.where is FoundIn.AUDIT:
                return await self._format_audit_row(self._db, int(found.name))
            if found.where is FoundIn.REPOSITORY:
                return await self._format_event(self._db, int(found.name))
            if found.where is FoundIn.QUESTION:
                return await self._format_turn(self._db, int(found.name))

        built_in = load_texts().get((found.where, found.name))
        if built_in is None:
            return (found.snippet,)
        _, text = built_in
        return clean_lines(text.splitlines(), _MAX_LINE_LENGTH)

    async def _format_ticket(self, db: Database, name: str) -> tuple[str, ...]:
        try:
            ticket = await tickets.find_ticket(db, name)
            entries = await tickets.list_entries(db, name)
        except StorageError as error:
            return (str(error),)
        if ticket is None:
            return ("this row no longer exists",)
        narrative = str(ticket.diagnosis.get("narrative") or "")
        history = [f"{format_utc_second(each.at_wall)} {each.label}: {each.text} ({each.who})" for each in entries]
        return clean_lines([*ticket.evidence, narrative, ticket.injection, *history], _MAX_LINE_LENGTH)

    async def _format_event(self, db: Database, number: int) -> tuple[str, ...]:
        try:
            event = await watch_news.find_event(db, number)
        except StorageError as error:
            return (str(error),)
        if event is None:
            return ("this event no longer exists",)
        return clean_lines(
            [f"{format_utc_second(event.at_wall)} {event.kind} by {event.who}", event.text, event.url], _MAX_LINE_LENGTH
        )

    async def _format_turn(self, db: Database, number: int) -> tuple[str, ...]:
        try:
            turn = await advice.find_turn(db, number)
        except StorageError as error:
            return (str(error),)
        if turn is None:
            return ("this question no longer exists",)
        head = f"answered by {turn.author} at {format_utc_second(turn.at_wall)}:"
        return clean_lines([turn.question, head, *turn.text.splitlines()], _MAX_LINE_LENGTH)

    async def _format_audit_row(self, db: Database, number: int) -> tuple[str, ...]:
        try:
            rows = await db.fetch_rows("SELECT data FROM audit WHERE seq = ?", (number,))
            fields = clean_structure(json.loads(rows[0]["data"])) if rows else None
            data = json.dumps(fields, indent=2, ensure_ascii=False) if rows else "it no longer exists"
        except (StorageError, ValueError) as error:
            data = str(error)
        return clean_lines(data.splitlines(), _MAX_LINE_LENGTH)
