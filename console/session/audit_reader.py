"""The audit log for the screen: its newest rows, one row in full, and whether the log is intact."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping
from typing import Any

from console.model.listed_rows import AuditEntry
from console.model.text import clean_line, clean_lines, format_utc, pluralize
from console.storage import Database, StorageError, audit
from console.storage.audit_rows import find_related, format_brief, parse_data

MAX_ROWS = 1000
_UNLISTED_FIELDS = ("login", "correlation", "lab")  # the list leaves them to the full text of a row
_SENTENCE_BY_ACTION = {
    "inject": "injected {kind} on {targets}",
    "refused": "refused {kind} on {target}: {why}",
    "revert": "reverted {kind}, {outcome}: {reason}",
    "revert-all": "reverted all faults, {outcome}: {reason}",
    "disarm": "disarmed the console: {reason}",
    "arm": "armed the console: {reason}",
    "confirm": "confirmed the rollback of run {id}",
    "note": "{text}",
}


class AuditReader:
    """Implements `AuditApi`. `why_none`: the message where there is no log, or none that may be shown."""

    def __init__(self, db: Database | None = None, *, why_none: str = "a record holds no audit log") -> None:
        self._db, self._why_none = db, why_none

    async def list_rows(self) -> tuple[AuditEntry, ...] | str:
        """Return the rows, newest first, or one line why they cannot be read."""
        if self._db is None:
            return self._why_none
        try:
            rows = await audit.read_rows(self._db, MAX_ROWS)
        except StorageError as error:
            return str(error)
        return tuple(
            AuditEntry(
                r.seq,
                r.at_wall,
                clean_line(r.actor, 100),
                clean_line(r.action, 40),
                clean_line(_describe_row(r.action, parse_data(r)), 600),
            )
            for r in reversed(rows)
        )

    async def read_row(self, seq: int) -> tuple[str, ...]:
        """Return a row in full, then the rows of the same intent."""
        if self._db is None:
            return (self._why_none,)
        try:
            rows = await audit.read_rows(self._db)
        except StorageError as error:
            return (str(error),)
        row = next((r for r in rows if r.seq == seq), None)
        if row is None:
            return ("this row no longer exists",)
        head = f"{format_utc(row.at_wall)[:19]}Z  {row.action}  by {row.actor}"
        said = [head, *json.dumps(parse_data(row), indent=2).split("\n")]
        with_it = [
            f"{r.seq}  {format_utc(r.at_wall)[:19]}Z  {r.action}: {format_brief(r)}" for r in find_related(row, rows)
        ]
        return clean_lines([*said, *(["", "rows of the same request:", *with_it] if with_it else [])], 600)

    async def verify_chain(self) -> tuple[str, bool]:
        """Return one line on whether the log is intact, and whether it is."""
        if self._db is None:
            return "", True
        found = await audit.verify(self._db)
        if found.fault is not None:
            return f"BROKEN: {clean_line(found.fault, 300)}", False
        return f"{pluralize(found.rows, 'row')}, verified: none changed or removed", True


def _describe_row(action: str, data: Mapping[str, Any]) -> str:
    """Return what happened, as in `injected kill on tikv1`; for other rows their fields, as in `job weekly`."""
    shown = {k: ", ".join(map(str, v)) if isinstance(v, list) else v for k, v in data.items()}
    with contextlib.suppress(KeyError):
        return _SENTENCE_BY_ACTION[action].format_map(shown)
    shown = {k: v for k, v in shown.items() if k not in _UNLISTED_FIELDS}
    return " · ".join(f"{k} {v}" for k, v in shown.items() if v not in ("", None) and not isinstance(v, dict))
