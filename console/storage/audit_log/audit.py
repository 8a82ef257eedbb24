"""The append-only audit log. Each row is written once.

A row's `hash` covers its fields and the previous row's hash, so the rows form a chain. A row is *sealed* if its hash is
an HMAC under the data directory's key. Rows that predate the key are *unsealed*, and have a plain SHA-256 hash.

`verify` uses the files in `audit_anchor.py` to detect a log that was modified, truncated, rewritten or deleted.
"""

import asyncio
import getpass
import hashlib
import json
import logging
import math
import os
import sys
import time
from collections.abc import AsyncIterator, Callable, Mapping
from functools import cache
from sqlite3 import Connection
from typing import Any

from msgspec import Struct

from console.storage.connection import StorageError
from console.storage.database import Database
from console.storage.deferred.backlog import Backlog
from console.storage.migrations import AUDIT_TABLE
from console.util.correlation import get_correlation_id
from console.util.safe_output import clean_structure

from .audit_anchor import GENESIS_HASH, KEY_FILE, Anchor, AnchorError, Anchors, AuditKey, is_same_log

LOG = logging.getLogger(__name__)
PAGE_ROWS = 1000  # rows that a scan of the whole log holds in memory
_RENUMBER_OFFSET = 1 << 40  # larger than any row number


@cache
def read_login() -> dict[str, str]:
    """Return details of the current login. The result is cached per process.

    The keys are `user` and, if known, `sudo` (the invoking user), `tty` and `ssh` (the value of SSH_CONNECTION).
    """
    try:
        user = getpass.getuser()
    except KeyError, OSError:
        user = str(os.getuid())
    login = {
        "user": user,
        "sudo": os.environ.get("SUDO_USER", ""),
        "tty": _find_tty(),
        "ssh": os.environ.get("SSH_CONNECTION", ""),
    }
    return {name: value for name, value in login.items() if value}


def _find_tty() -> str:
    for stream in (sys.__stdin__, sys.__stderr__, sys.__stdout__):
        try:
            if stream is not None:
                return os.ttyname(stream.fileno())
        except OSError, ValueError:
            continue  # the stream is a pipe, a file or closed
    return ""


class AuditRow(Struct, frozen=True):
    seq: int
    at_wall: float  # Unix seconds
    actor: str
    action: str
    data: str  # canonical JSON, including the correlation ID and login
    previous: str  # the hash of the previous row
    hash: str

    def compute_hash(self, key: AuditKey | None) -> str:
        """Return the expected hash of this row. Pass None as `key` for rows that predate the key."""
        return _hash_row(key, self.seq, self.at_wall, self.actor, self.action, self.data, self.previous)


class AuditCheck(Struct, frozen=True):
    rows: int
    fault: str | None  # the problem that was found (not an injected fault), or None if the log is intact
    unsealed: int = 0  # the number of rows that predate the key


def _hash_row(key: AuditKey | None, *fields: object) -> str:
    text = json.dumps(fields, separators=(",", ":"), default=repr)
    return key.seal(text) if key is not None else hashlib.sha256(text.encode()).hexdigest()


class _Entry(Struct, frozen=True):
    at_wall: float
    actor: str
    action: str
    data: str


async def append(
    db: Database,
    actor: str,
    action: str,
    data: Mapping[str, Any],
    check: Callable[[Connection], None] | None = None,
    *,
    is_urgent: bool = False,
) -> None:
    """Append a row, with secrets redacted from its string values. Raises StorageError.

    Args:
        check: Runs first in the same transaction, and raises an exception to prevent the row.
        is_urgent: Do not wait for a locked database, but use the backlog, unless there is a check.
    """
    entry = _Entry(round(time.time(), 3), actor, action, _encode_data(data))
    try:
        await AUDIT_BACKLOG.flush(db, is_urgent=is_urgent)
        await _write_entry(db, entry, is_urgent=is_urgent, check=check)
    except StorageError as error:
        if check or not (is_urgent and db.is_locked):
            raise
        await AUDIT_BACKLOG.add(db, entry, error)


async def _write_entry(
    db: Database,
    entry: _Entry,
    receipt: str = "",
    *,
    is_urgent: bool = True,
    check: Callable[[Connection], None] | None = None,
) -> None:
    anchors = Anchors(db.path.parent)

    def add_row(connection: Connection) -> tuple[AuditKey, Anchor, str]:
        """Insert the row. Returns the key, the anchor of the new row, and the hash of the row before it."""
        if check is not None:
            check(connection)
        rows = connection.execute("SELECT seq, hash FROM audit ORDER BY seq DESC LIMIT 1").fetchall()
        last_seq, previous_hash = rows[0] if rows else (0, GENESIS_HASH)
        key = anchors.ensure_key(last_seq)
        seq = last_seq + 1
        fields = (seq, entry.at_wall, entry.actor, entry.action, entry.data, previous_hash)
        row_hash = _hash_row(key, *fields)
        connection.execute(
            "INSERT INTO audit (seq, at_wall, actor, action, data, previous, hash) VALUES (?, ?, ?, ?, ?, ?, ?)",
            (*fields, row_hash),
        )
        return key, Anchor(seq, row_hash, entry.at_wall), previous_hash

    try:
        key, new_head, previous_hash = await db.transact(add_row, is_urgent=is_urgent, receipt=receipt)
        await asyncio.to_thread(anchors.advance_head, key, new_head, previous_hash)
    except (AnchorError, OSError) as error:
        raise StorageError(f"{db.path.parent}: {error}") from error


AUDIT_BACKLOG = Backlog("audit", _Entry, _write_entry)


def _encode_data(data: Mapping[str, Any]) -> str:
    """Return a row's data as canonical JSON, with the login and correlation ID added and secrets redacted."""
    correlation_id = get_correlation_id()
    fields = {**data, "login": read_login()}
    if correlation_id:
        fields["correlation"] = correlation_id
    return json.dumps(clean_structure(fields), sort_keys=True, default=str, separators=(",", ":"))


class AuditTrail:
    """Appends audit rows on behalf of one actor.

    The log must not block actions that protect the cluster. This therefore waits for no lock, and reports a write
    failure to the `failed` callback instead of raising it.
    """

    def __init__(self, db: Database, actor: str) -> None:
        self._db = db
        self._actor = actor
        self.failed: Callable[[str], None] = lambda why: LOG.error("failed to write the audit log: %s", why)

    async def append(self, action: str, data: Mapping[str, Any]) -> bool:
        """Append a row, and return whether it was written to the log or its backlog."""
        try:
            await append(self._db, self._actor, action, data, is_urgent=True)
        except StorageError as error:
            self.failed(str(error))
            return False
        return True


async def read_rows(db: Database, limit: int | None = None) -> list[AuditRow]:
    """Return all rows, or the latest `limit` rows, oldest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT * FROM (SELECT seq, at_wall, actor, action, data, previous, hash FROM audit ORDER BY seq DESC LIMIT ?)"
        " ORDER BY seq",
        (-1 if limit is None else limit,),
    )
    return [AuditRow(*r) for r in rows]


async def read_rows_after(db: Database, seq: float, limit: int) -> list[AuditRow]:
    """Return up to `limit` rows after `seq`, oldest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT seq, at_wall, actor, action, data, previous, hash FROM audit WHERE seq > ? ORDER BY seq LIMIT ?",
        (seq, limit),
    )
    return [AuditRow(*r) for r in rows]


async def iterate_pages(db: Database) -> AsyncIterator[list[AuditRow]]:
    """Yield the whole log in pages, oldest first. Raises StorageError."""
    seq = -math.inf
    while rows := await read_rows_after(db, seq, PAGE_ROWS):
        seq = rows[-1].seq
        yield rows


async def verify(db: Database) -> AuditCheck:
    """Verify that the log is intact and was sealed with this data directory's key.

    Problems are reported in the result rather than raised.
    """
    anchors = Anchors(db.path.parent)
    key = problem = None
    has_key_error = False
    try:
        key = await asyncio.to_thread(anchors.read_key)
    except AnchorError as error:
        problem, has_key_error = str(error), True
    hashes: list[str] = []
    try:
        async for rows in iterate_pages(db):
            problem = problem or _check_chain(rows, key, hashes)
            hashes += (str(row.hash) for row in rows)
    except StorageError as error:
        return AuditCheck(0, f"failed to read the log: {str(error).rpartition(': ')[2]}")
    count = len(hashes)
    if has_key_error:
        return AuditCheck(count, problem)
    try:
        if key is None:
            if anchors.exist or problem:
                problem = f"{KEY_FILE} is missing, so the seals of this log cannot be checked"
            return AuditCheck(count, problem, count)
        problem = problem or await asyncio.to_thread(_check_anchors, hashes, anchors, key)
    except AnchorError as error:
        return AuditCheck(count, str(error))
    return AuditCheck(count, problem, min(key.rows_before, count))


def _check_anchors(hashes: list[str], anchors: Anchors, key: AuditKey) -> str | None:
    """Describe the first mismatch between the hashes of all rows and the anchors, or return None."""
    head = anchors.read_head(key)
    if head is None and len(hashes) > key.rows_before:
        return "audit.head is missing, so the expected row count is unknown"
    stored_anchors = anchors.read_anchors(key)
    all_anchors = [head, *stored_anchors] if head else stored_anchors
    for anchor in all_anchors:
        if anchor.count > len(hashes):
            missing = anchor.count - len(hashes)
            truncation = "the last one is missing" if missing == 1 else f"the last {missing} are missing"
            message = "the database was deleted or replaced" if not hashes else truncation
            return f"expected {anchor.count} rows, found {len(hashes)}: {message}"
        if not is_same_log(anchor, hashes):
            return f"row {anchor.count} does not match the original: the log was replaced"
    return None


def _check_chain(rows: list[AuditRow], key: AuditKey | None, earlier_hashes: list[str]) -> str | None:
    """Describe the first row of a page that breaks the hash chain, or return None.

    Sealed rows are checked with the key, and unsealed rows without it. After `accept_loss`, the rows that predate the
    new key are known to be damaged, so only their numbering is checked.
    """
    unsealed_rows = math.inf if key is None else key.rows_before
    accepted_rows = key.rows_before if key is not None and key.accepted_reason else 0
    previous = earlier_hashes[-1] if earlier_hashes else GENESIS_HASH
    for number, row in enumerate(rows, len(earlier_hashes) + 1):
        if row.seq != number:
            return f"row {number} is missing (the next one is {row.seq})"
        if number <= accepted_rows:
            previous = row.hash
            continue
        if row.previous != previous:
            return f"row {row.seq} does not follow the row before it"
        row_key = None if number <= unsealed_rows else key
        if row.compute_hash(row_key) != row.hash:
            return f"row {row.seq} was modified or forged"
        previous = row.hash
    return None


async def accept_loss(db: Database, actor: str, reason: str) -> AuditCheck:
    """Acknowledge a failed verification and restart the hash chain. Raises StorageError.

    The remaining rows are kept and a new key is generated. The first row under the new key records the problem and who
    accepted it. Returns the original verification result. If the log is intact, nothing is changed.
    """
    verification = await verify(db)
    if verification.fault is None:
        return verification
    anchors = Anchors(db.path.parent)

    def restart_chain(connection: Connection) -> None:
        _renumber_rows(connection)
        (count,) = connection.execute("SELECT count(*) FROM audit").fetchone()
        anchors.set_aside()
        anchors.ensure_key(count, reason)

    try:
        await db.transact(restart_chain)
    except (AnchorError, OSError) as error:
        raise StorageError(f"{db.path.parent}: {error}") from error
    await append(db, actor, "accept", {"reason": reason, "fault": verification.fault, "rows": verification.rows})
    return verification


def _renumber_rows(connection: Connection) -> None:
    """Number the remaining rows from 1, and create the table if it is missing."""
    if not connection.execute("SELECT 1 FROM sqlite_schema WHERE name = 'audit'").fetchall():
        connection.execute(AUDIT_TABLE)
    connection.execute("UPDATE audit SET seq = seq + ?", (_RENUMBER_OFFSET,))  # avoids collisions with the new numbers
    numbers = [r[0] for r in connection.execute("SELECT seq FROM audit ORDER BY seq")]
    connection.executemany("UPDATE audit SET seq = ? WHERE seq = ?", list(enumerate(numbers, 1)))
