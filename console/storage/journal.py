"""The injection journal. Each row is written before its fault is applied, and each change is a transaction.

Journal corruption is reported until a user acknowledges it, because a lost injection may still be active in a cluster.
"""

from __future__ import annotations

import json
import logging
import time
from collections.abc import Callable
from functools import lru_cache
from sqlite3 import Connection, Row
from typing import Any, TypedDict, Unpack

from msgspec import Struct, to_builtins

from console.model.fault import UNTIL_REVERTED, Injection, InjectionEvent, InjectionState, Target
from console.util.formatting import format_utc
from console.util.structs import replace

from .connection import StorageError
from .database import Database

LOG = logging.getLogger(__name__)
# Columns that are stored without conversion.
_PLAIN_COLUMNS = (
    "id",
    "lab",
    "kind",
    "began_wall",
    "expires_wall",
    "owner",
    "boot",
    "expires_boot",
    "note",
)
_FIELD_BY_COLUMN = {**{name: name for name in _PLAIN_COLUMNS}, "lands_boot": "pending_until_boot"}
ENDED_CONDITION = "state IN ('reverted', 'gone-with-target', 'forgotten')"
LIVE_CONDITION = f"NOT {ENDED_CONDITION}"  # InjectionState.live, as SQL


class Damage(Struct, frozen=True):
    """A record of corruption found in the journal."""

    at_wall: float  # when it was found, in Unix seconds
    file: str  # the name that the corrupt file was moved to, or empty
    message: str  # what was wrong, and what could be salvaged

    def __str__(self) -> str:
        file_note = f" (kept as {self.file})" if self.file else ""
        return f"the journal was found damaged on {format_utc(self.at_wall)}{file_note}: {self.message}"


async def list_unacknowledged_damages(db: Database) -> list[Damage]:
    """Return the unacknowledged damage records, oldest first. Raises StorageError."""
    rows = await db.fetch_rows("SELECT at_wall, file, said FROM damages WHERE acknowledged = '' ORDER BY at_wall")
    return [Damage(row["at_wall"], row["file"], row["said"]) for row in rows]


async def acknowledge_damages(db: Database, actor: str, reason: str) -> list[Damage]:
    """Record that a user has checked the cluster, and return the newly acknowledged records. Raises StorageError."""
    damages = await list_unacknowledged_damages(db)
    if damages:
        await db.execute("UPDATE damages SET acknowledged = ? WHERE acknowledged = ''", (f"{actor}: {reason}",))
    return damages


_ENDED_STATES = frozenset(state.value for state in InjectionState if not state.live)


class ConcurrentUpdateError(StorageError):
    """Another process changed the injection concurrently."""


class RevertSteps(Struct, frozen=True):
    """The reason and timing of an injection's last revert. Times are Unix seconds."""

    reason: str
    began_wall: float
    ended_wall: float


class InjectionChanges(TypedDict, total=False):
    """The fields of an injection that can change along with its state."""

    pending_until_boot: float  # see `Injection`
    verified: tuple[str, ...]


class Journal:
    """The write-ahead log of the injections in one lab.

    `begin` commits an injection and its revert plan before the fault is applied. `transition` records each state
    change, and `end` the result of the revert. Consoles, commands and the watchdog each create their own `Journal` on
    the shared database, which is how they find faults that a crashed process left behind::

        leftovers = await Journal(db, lab.id).list_live()
    """

    def __init__(self, db: Database, lab: str) -> None:
        self._db = db
        self.lab = lab
        self._unwritten: dict[str, Injection] = {}  # revert results that could not be written to disk
        self._parse_ended = lru_cache(maxsize=128)(_parse_injection)

    @property
    def untrusted(self) -> str:
        """Why the revert plans must not be run, or an empty string."""
        return self._db.untrusted

    async def begin(self, injection: Injection) -> None:
        """Write a new injection and its revert plan. If this raises StorageError, the fault must not be applied."""
        columns = _build_row(injection)
        names = ", ".join(columns)
        marks = ", ".join("?" * len(columns))

        def add_rows(db: Connection) -> None:
            db.execute(f"INSERT INTO injections ({names}) VALUES ({marks})", tuple(columns.values()))  # noqa: S608 - names of our own
            _add_step(db, injection, injection.note)

        await self._db.transact(add_rows)

    async def transition(
        self, injection: Injection, event: InjectionEvent, note: str = "", **changes: Unpack[InjectionChanges]
    ) -> Injection:
        """Durably record a state transition and `changes`, and return the updated injection.

        Raises:
            ConcurrentUpdateError: The event is not allowed in the journaled state, or another process has already
                reverted the injection.
            StorageError: The journal is not writable.
        """
        after = replace(injection, state=event.after, note=note or injection.note, **changes)
        # A change between live states must not reopen an injection that another process has closed.
        stays_live = after.state.live and injection.state.live
        changed_fields = ("state", "note", *changes)
        return await self._write_change(
            after, note, changed_fields, require_state=event.before, require_live=stays_live
        )

    async def hand_over(self, injection: Injection, owner: str, note: str) -> Injection:
        """Transfer an injection to a new owner, and return the updated injection.

        Raises:
            ConcurrentUpdateError: The journaled state differs from that of `injection`.
            StorageError: The journal is not writable.
        """
        after = replace(injection, owner=owner, note=note)
        return await self._write_change(after, note, ("owner", "note"), require_state=injection.state)

    async def set_pending(self, injection_id: str, until_boot: float) -> None:
        """Change `pending_until_boot` of an ended injection. Raises StorageError."""
        sql = f"UPDATE injections SET lands_boot=? WHERE id=? AND {ENDED_CONDITION}"  # noqa: S608 - a constant
        await self._db.execute(sql, (until_boot, injection_id))

    async def _write_change(
        self,
        new_injection: Injection,
        note: str,
        changed_fields: tuple[str, ...],
        *,
        require_state: InjectionState | None = None,
        require_live: bool = False,
    ) -> Injection:
        """Update the changed columns, add a step with `note`, and return the injection as written.

        Secrets are removed from an injection that has ended.

        Args:
            require_state: Raise ConcurrentUpdateError unless this is the journaled state.
            require_live: Raise ConcurrentUpdateError unless the journaled state is live.
        """
        drops_secrets = not new_injection.state.live and _has_secrets(new_injection)
        if drops_secrets:
            new_injection = _remove_secrets(new_injection)
            changed_fields = (*changed_fields, "undo")
        columns = {
            name: value
            for name, value in _build_row(new_injection).items()
            if _FIELD_BY_COLUMN.get(name, name) in changed_fields
        }
        assignments = ", ".join(f"{name}=?" for name in columns)

        condition = "id=?"
        values = [*columns.values(), new_injection.id]
        if require_state is not None:
            condition += " AND state=?"
            values.append(require_state.value)
        if require_live:
            condition += f" AND {LIVE_CONDITION}"
        is_conditional = require_state is not None or require_live

        def change_row(db: Connection) -> None:
            cursor = db.execute(f"UPDATE injections SET {assignments} WHERE {condition}", values)  # noqa: S608 - names of our own
            if is_conditional and not cursor.rowcount:
                raise ConcurrentUpdateError(
                    f"injection {new_injection.id} was changed by another process in the meantime"
                )
            _add_step(db, new_injection, note)

        await self._db.transact(change_row)
        self._unwritten.pop(new_injection.id, None)
        if drops_secrets:
            await self._erase_secrets_from_wal(new_injection)
        return new_injection

    async def _erase_secrets_from_wal(self, ended_injection: Injection) -> None:
        """Truncate the WAL to erase old versions of the row, which hold a command line that may contain secrets.

        `_remove_secrets` removes it only from the current version. Failures are logged rather than raised, because the
        state change is already committed.
        """
        try:
            if not await self._db.truncate_log():
                LOG.warning(
                    "the command of %s stays in the database's log while another process reads", ended_injection.id
                )
        except StorageError as error:
            LOG.warning("the command of %s may stay in the database's log: %s", ended_injection.id, error)

    async def end(
        self, injection: Injection, event: InjectionEvent, note: str, **changes: Unpack[InjectionChanges]
    ) -> None:
        """Record the result of a revert. Raises ConcurrentUpdateError or StorageError.

        If the journal is not writable, the result is kept in memory until `write_pending` succeeds.
        """
        try:
            await self.transition(injection, event, note, **changes)
        except ConcurrentUpdateError:
            raise
        except StorageError:
            self._unwritten[injection.id] = replace(injection, state=event.after, note=note, **changes)
            raise

    @property
    def has_pending_writes(self) -> bool:
        """Whether there are revert results that have not been written yet."""
        return bool(self._unwritten)

    def get_latest(self, injection: Injection) -> Injection:
        """Return the injection, or its newer in-memory state if a write is pending."""
        return self._unwritten.get(injection.id, injection)

    async def write_pending(self) -> None:
        """Retry writing the pending revert results. Raises StorageError if that still fails."""
        for injection in list(self._unwritten.values()):
            try:
                fields = ("state", "note", "pending_until_boot", "verified")
                await self._write_change(injection, injection.note, fields, require_live=injection.state.live)
            except ConcurrentUpdateError:  # Another process has ended it.
                self._unwritten.pop(injection.id, None)

    async def list_live(self) -> list[Injection]:
        """Return the injections that may still affect the system, oldest first. Raises StorageError."""
        injections = await self._read_injections(f"AND {LIVE_CONDITION} ORDER BY began_wall, id")
        return [injection for injection in injections if injection.state.live]  # A pending write may have closed one.

    async def list_unfinished(self) -> list[Injection]:
        """Return the live injections, and the ended ones that may still have a marker. Raises StorageError."""
        return await self._read_injections(f"AND ({LIVE_CONDITION} OR lands_boot != 0) ORDER BY began_wall, id")

    async def list_recent(self, limit: int = 50) -> list[Injection]:
        """Return the newest injections, live or not, newest first. Raises StorageError."""
        return await self._read_injections("ORDER BY began_wall DESC, id DESC LIMIT ?", limit)

    async def get(self, injection_id: str) -> Injection | None:
        """Return an injection by ID, or None. Raises StorageError."""
        injections = await self._read_injections("AND id=?", injection_id)
        return injections[0] if injections else None

    async def _read_injections(self, clauses: str, *values: Any) -> list[Injection]:
        sql = f"SELECT * FROM injections WHERE lab=? {clauses}"  # noqa: S608 - clauses of our own
        rows = await self._db.fetch_rows(sql, (self.lab, *values))
        injections = [self._parse_row(row) for row in rows]
        return [self.get_latest(injection) for injection in injections]

    def _parse_row(self, row: Row) -> Injection:
        """Parse a row. Ended injections are polled again and again, so their unchanged rows are parsed only once."""
        is_live = row["state"] not in _ENDED_STATES
        return _parse_injection(row) if is_live else self._parse_ended(row)

    async def was_applied(self, injection_id: str) -> bool:
        """Return whether the platform completed the call that applies an injection. Raises StorageError."""
        sql = "SELECT 1 FROM steps WHERE injection=? AND state=? LIMIT 1"
        return bool(await self._db.fetch_rows(sql, (injection_id, InjectionState.APPLIED.value)))

    async def find_revert_reason(self, injection_id: str) -> str:
        """Return the reason for an injection's last revert, or an empty string if it is unknown."""
        # The step that enters the state has the reason. Later ones have the results of retries.
        sql = (
            "SELECT step.note FROM steps step JOIN steps previous USING (injection) WHERE injection=? AND step.state=?"
            " AND previous.seq=step.seq - 1 AND previous.state != step.state AND step.note != ''"
            " ORDER BY step.seq DESC LIMIT 1"
        )
        try:
            rows = await self._db.fetch_rows(sql, (injection_id, InjectionState.REVERTING.value))
        except StorageError:
            return ""
        return str(rows[0]["note"]) if rows else ""

    async def find_revert_steps(self, injection_id: str) -> RevertSteps | None:
        """Return an injection's last revert, or None if it has none. Raises StorageError."""
        rows = await self._db.fetch_rows(
            "SELECT state, at_wall FROM steps WHERE injection=? ORDER BY seq", (injection_id,)
        )
        starts = [row["at_wall"] for row in rows if row["state"] == InjectionState.REVERTING.value]
        if not starts:
            return None
        return RevertSteps(await self.find_revert_reason(injection_id), starts[-1], rows[-1]["at_wall"])


def _has_secrets(injection: Injection) -> bool:
    """Return whether the revert plan has the server's full command line, which may contain secrets."""
    return UNTIL_REVERTED in injection.undo


def _remove_secrets(injection: Injection) -> Injection:
    undo = {name: value for name, value in injection.undo.items() if name != UNTIL_REVERTED}
    return replace(injection, undo=undo)


def _add_step(db: Connection, injection: Injection, note: str) -> None:
    """Append the injection's current state to its history. The new step's `seq` is the number of earlier steps.

    Retries can go on for days, so only the first and the latest of consecutive steps in one state are kept.
    """
    sql = "SELECT seq, state FROM steps WHERE injection=? ORDER BY seq DESC LIMIT 2"
    latest = db.execute(sql, (injection.id,)).fetchall()
    if [state for _, state in latest] == [injection.state.value] * 2:
        db.execute("DELETE FROM steps WHERE injection=? AND seq=?", (injection.id, latest[0][0]))
    db.execute(
        "INSERT INTO steps SELECT ?, COUNT(*), ?, ?, ? FROM steps WHERE injection=?",
        (injection.id, injection.state.value, time.time(), note, injection.id),
    )


def _build_row(injection: Injection) -> dict[str, Any]:
    row = {column: getattr(injection, name) for column, name in _FIELD_BY_COLUMN.items()}
    row["state"] = injection.state.value
    row["targets"] = json.dumps([to_builtins(target) for target in injection.targets])
    row["params"] = json.dumps(dict(injection.params))
    row["undo"] = json.dumps(dict(injection.undo))
    row["verified"] = json.dumps(list(injection.verified))
    return row


def _parse_targets(text: str) -> tuple[Target, ...]:
    return tuple(Target(**fields) for fields in json.loads(text))


def _parse_injection(row: Row) -> Injection:
    """Parse a row, using defaults for corrupt columns.

    A live injection with an unreadable revert plan is marked as failed, because it must be reverted manually.
    """
    problems: list[str] = []

    def read_column[T](name: str, parse: Callable[[str], T], default: T) -> T:
        try:
            return parse(row[name])
        except (ValueError, TypeError, AttributeError) as error:  # corrupt, or written by another version
            problems.append(f"{name}: {error}")
            return default

    undo: dict[str, Any] = read_column("undo", lambda text: dict(json.loads(text)), {})
    injection = Injection(
        **{name: row[column] for column, name in _FIELD_BY_COLUMN.items()},
        state=read_column("state", InjectionState, InjectionState.FAILED),
        targets=read_column("targets", _parse_targets, ()),
        params=read_column("params", lambda text: dict(json.loads(text)), {}),
        undo=undo,
        verified=read_column("verified", lambda text: tuple(json.loads(text)), ()),
    )
    if not problems or not injection.state.live:
        return injection
    state = injection.state if undo else InjectionState.FAILED
    return replace(injection, state=state, note=f"its row in the journal is damaged ({'; '.join(problems)})")
