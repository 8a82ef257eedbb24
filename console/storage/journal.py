"""The injection journal. Each row is written before its fault is applied, and each change is a transaction.

Journal corruption is reported until a user acknowledges it, because a lost injection may still be active in a cluster.
"""

import contextlib
import json
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import lru_cache
from itertools import pairwise
from sqlite3 import Connection, Row
from typing import Any, NamedTuple, TypedDict, Unpack

from msgspec import Struct, to_builtins

from console.model.fault import LIVE_CONDITION, UNTIL_REVERTED, Injection, InjectionEvent, InjectionState, Target
from console.util.formatting import format_utc
from console.util.structs import replace

from .connection import StorageError
from .database import Database
from .deferred.injection_change import JOURNAL_BACKLOG, ConcurrentUpdateError, InjectionChange, add_step, write_change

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


class RevertSteps(Struct, frozen=True):
    """The reason and timing of an injection's last revert. Times are Unix seconds."""

    reason: str
    began_wall: float
    ended_wall: float


class _Step(NamedTuple):
    state: str
    at_wall: float
    note: str


class InjectionChanges(TypedDict, total=False):
    """The fields of an injection that can change along with its state."""

    pending_until_boot: float  # see `Injection`
    verified: tuple[str, ...]


class Journal:
    """The write-ahead log of the injections in one lab.

    `begin` commits an injection and its revert plan before the fault is applied. `transition` records each state
    change, including the result of the revert. Consoles, commands and the watchdog each create their own `Journal` on
    the shared database, which is how they find faults that a crashed process left behind::

        leftovers = await Journal(db, lab.id).list_live()

    The steps of a revert never wait for a lock. They go to the backlog, which all reads include.
    """

    def __init__(self, db: Database, lab: str) -> None:
        self._db = db
        self.lab = lab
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
            add_step(db, injection.id, injection.state, time.time(), injection.note)

        await self._db.transact(add_rows)

    async def transition(
        self, injection: Injection, event: InjectionEvent, note: str = "", **changes: Unpack[InjectionChanges]
    ) -> Injection:
        """Durably record a state transition and `changes`, and return the updated injection.

        Raises:
            ConcurrentUpdateError: The event is not allowed in the journaled state, or another process has already
                reverted the injection.
            StorageError: The journal is not writable. The step of a revert is then kept in memory.
        """
        after = replace(injection, state=event.after, note=note or injection.note, **changes)
        change = InjectionChange(
            injection.id,
            time.time(),
            state=after.state,
            note=after.note,
            step_note=note,
            require_state=event.before,
            # A change between live states must not reopen an injection that another process has closed.
            require_live=True if after.state.live and injection.state.live else None,
            **changes,
        )
        if event.is_by_owner:  # The fault must not be applied unless it is journaled.
            await self._write_now(change)
        else:
            await self._write_soon(change)
        return after if after.state.live else _remove_secrets(after)

    async def hand_over(self, injection: Injection, owner: str, note: str) -> Injection:
        """Transfer an injection to a new owner, and return the updated injection.

        Raises:
            ConcurrentUpdateError: The journaled state differs from that of `injection`.
            StorageError: The journal is not writable.
        """
        state = injection.state
        await self._write_now(
            InjectionChange(injection.id, time.time(), state, note, step_note=note, owner=owner, require_state=state)
        )
        return replace(injection, owner=owner, note=note)

    async def set_pending(self, injection_id: str, until_boot: float) -> None:
        """Change `pending_until_boot` of an ended injection. Raises StorageError."""
        change = InjectionChange(injection_id, time.time(), pending_until_boot=until_boot, require_live=False)
        with contextlib.suppress(ConcurrentUpdateError):
            await self._write_soon(change)

    async def _write_now(self, change: InjectionChange, *, is_urgent: bool = False) -> None:
        await JOURNAL_BACKLOG.flush(self._db, is_urgent=is_urgent)
        await write_change(self._db, change, is_urgent=is_urgent)

    async def _write_soon(self, change: InjectionChange) -> None:
        try:
            return await self._write_now(change, is_urgent=True)
        except ConcurrentUpdateError:
            raise
        except StorageError as error:
            cause = error
        stored = None
        with contextlib.suppress(StorageError):
            stored = await self.get(change.id)
        if stored is not None:
            change.check(stored.state)
        await JOURNAL_BACKLOG.add(self._db, change, cause)
        if change.require_state is InjectionState.INTENT:  # Its owner may be starting it at this moment.
            request = InjectionChange(change.id, change.at_wall, InjectionState.REVERTING, require_live=True)
            await JOURNAL_BACKLOG.add(self._db, request, cause)
        return None

    def get_latest(self, injection: Injection) -> Injection:
        """Return the injection with the changes that are in the backlog."""
        return _apply_changes(injection, JOURNAL_BACKLOG.read(self._db))

    async def list_live(self) -> list[Injection]:
        """Return the injections that may still affect the system, oldest first. Raises StorageError."""
        injections = await self._read_injections(f"AND {LIVE_CONDITION} ORDER BY began_wall, id")
        return [injection for injection in injections if injection.state.live]  # The backlog may have ended one.

    async def list_unfinished(self) -> list[Injection]:
        """Return the live injections, and the ended ones that may still have a marker. Raises StorageError."""
        injections = await self._read_injections(f"AND ({LIVE_CONDITION} OR lands_boot != 0) ORDER BY began_wall, id")
        return [injection for injection in injections if injection.state.live or injection.pending_until_boot]

    async def list_recent(self, limit: int = 50) -> list[Injection]:
        """Return the newest injections, live or not, newest first. Raises StorageError."""
        return await self._read_injections("ORDER BY began_wall DESC, id DESC LIMIT ?", limit)

    async def get(self, injection_id: str) -> Injection | None:
        """Return an injection by ID, or None. Raises StorageError."""
        injections = await self._read_injections("AND id=?", injection_id)
        return injections[0] if injections else None

    async def _read_injections(self, clauses: str, *values: Any) -> list[Injection]:
        sql = f"SELECT * FROM injections WHERE lab=? {clauses}"  # noqa: S608 - clauses of our own
        changes = JOURNAL_BACKLOG.read(self._db)
        rows = await self._db.fetch_rows(sql, (self.lab, *values))
        return [_apply_changes(self._parse_row(row), changes) for row in rows]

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
        try:
            return _find_reason(await self._list_steps(injection_id))
        except StorageError:
            return ""

    async def find_revert_steps(self, injection_id: str) -> RevertSteps | None:
        """Return an injection's last revert, or None if it has none. Raises StorageError."""
        steps = await self._list_steps(injection_id)
        starts = [step.at_wall for step in steps if step.state == InjectionState.REVERTING.value]
        return RevertSteps(_find_reason(steps), starts[-1], steps[-1].at_wall) if starts else None

    async def _list_steps(self, injection_id: str) -> list[_Step]:
        changes = [change for change in JOURNAL_BACKLOG.read(self._db) if change.id == injection_id]
        sql = "SELECT state, at_wall, note FROM steps WHERE injection=? ORDER BY seq"
        steps = [_Step(*row) for row in await self._db.fetch_rows(sql, (injection_id,))]
        return steps + [_Step(each.state.value, each.at_wall, each.step_note) for each in changes if each.state]


class PastInjection(NamedTuple):
    """An injection whose platform call has started, with what its steps say."""

    injection: Injection
    was_applied: bool
    ended_wall: float  # when its last revert began, or else its last state change
    reason: str  # of that revert


async def list_past_injections(
    db: Database, since: float, until: float, ids: Sequence[str] = ()
) -> list[PastInjection]:
    """Return the injections of all labs that were active in a period, and those in `ids`. Raises StorageError."""
    selection = (
        "SELECT * FROM injections i WHERE id IN (SELECT value FROM json_each(?3)) OR (began_wall < ?2 AND"  # noqa: S608 - a constant
        f" ({LIVE_CONDITION} OR began_wall >= ?1 OR (SELECT max(at_wall) FROM steps WHERE injection = i.id) >= ?1))"
    )
    rows = await db.fetch_rows(selection, (since, until, json.dumps(list(ids))))
    steps_by_id = defaultdict[str, list[_Step]](list)
    for injection_id, *step in await db.fetch_rows(
        "SELECT injection, state, at_wall, note FROM steps WHERE injection IN (SELECT value FROM json_each(?))"
        " ORDER BY injection, seq",
        (json.dumps([row["id"] for row in rows]),),
    ):
        steps_by_id[injection_id].append(_Step(*step))
    changes = JOURNAL_BACKLOG.read(db)
    past = []
    for row in rows:
        steps = steps_by_id[row["id"]]
        at_wall_by_state = {step.state: step.at_wall for step in steps}
        if InjectionState.APPLYING in at_wall_by_state or InjectionState.APPLIED in at_wall_by_state:
            injection = _apply_changes(_parse_injection(row), changes)
            ended_wall = at_wall_by_state.get(InjectionState.REVERTING, steps[-1].at_wall)
            past.append(
                PastInjection(injection, InjectionState.APPLIED in at_wall_by_state, ended_wall, _find_reason(steps))
            )
    return past


def _find_reason(steps: list[_Step]) -> str:
    """The step that enters the state has the reason. Later ones have the results of retries."""
    entries = [step for previous, step in pairwise(steps) if previous.state != step.state]
    reasons = [step.note for step in entries if step.state == InjectionState.REVERTING.value and step.note]
    return reasons[-1] if reasons else ""


def _apply_changes(injection: Injection, changes: list[InjectionChange]) -> Injection:
    for change in changes:
        if change.id == injection.id:
            with contextlib.suppress(ConcurrentUpdateError):
                injection = change.apply(injection)
    return injection


def _remove_secrets(injection: Injection) -> Injection:
    undo = {name: value for name, value in injection.undo.items() if name != UNTIL_REVERTED}
    return replace(injection, undo=undo)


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
