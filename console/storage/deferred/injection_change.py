"""One change of a journaled injection, which is written to the database immediately or from the backlog."""

import json
import logging
from sqlite3 import Connection

from msgspec import Struct

from console.model.fault import UNTIL_REVERTED, Injection, InjectionState
from console.storage.connection import StorageError
from console.storage.database import Database
from console.util.structs import replace

from .backlog import Backlog

LOG = logging.getLogger(__name__)
_STATE_BY_VALUE = {state.value: state for state in InjectionState}


class ConcurrentUpdateError(StorageError):
    """Another process changed the injection concurrently."""


class InjectionChange(Struct, frozen=True):
    """The new values of an injection's fields. None keeps a value. This is a stored format."""

    id: str
    at_wall: float
    state: InjectionState | None = None  # also adds a step to its history
    note: str | None = None
    step_note: str = ""
    owner: str | None = None
    pending_until_boot: float | None = None
    verified: tuple[str, ...] | None = None
    require_state: InjectionState | None = None
    require_live: bool | None = None  # False requires that it has ended.

    def check(self, state: InjectionState | None) -> None:
        """Raise ConcurrentUpdateError unless the change is allowed in a state. None stands for a missing injection."""
        if self.require_state not in (None, state) or self.require_live not in (None, state is not None and state.live):
            raise ConcurrentUpdateError(f"injection {self.id} was changed by another process in the meantime")

    def apply(self, injection: Injection) -> Injection:
        """Return the changed injection. Raises ConcurrentUpdateError."""
        self.check(injection.state)
        pending = injection.pending_until_boot if self.pending_until_boot is None else self.pending_until_boot
        return replace(
            injection,
            state=self.state or injection.state,
            note=injection.note if self.note is None else self.note,
            owner=injection.owner if self.owner is None else self.owner,
            pending_until_boot=pending,
            verified=injection.verified if self.verified is None else self.verified,
        )


async def write_change(db: Database, change: InjectionChange, receipt: str = "", *, is_urgent: bool = True) -> None:
    """Write a change. The revert plan of an injection that ends loses its secrets.

    Raises StorageError, or ConcurrentUpdateError unless the change comes from the backlog, where it is dropped.
    """
    try:
        had_secrets = await db.transact(lambda each: _change_row(each, change), is_urgent=is_urgent, receipt=receipt)
    except ConcurrentUpdateError:
        if receipt:
            return
        raise
    try:  # The WAL has old versions of the row, with a command line that may contain secrets.
        if had_secrets and not await db.truncate_log():
            LOG.warning("the command of %s stays in the database's log while another process reads", change.id)
    except StorageError as error:  # The change is already committed.
        LOG.warning("the command of %s may stay in the database's log: %s", change.id, error)


def _change_row(db: Connection, change: InjectionChange) -> bool:
    """Return whether secrets were removed."""
    row = db.execute("SELECT state FROM injections WHERE id=?", (change.id,)).fetchone()
    change.check(_STATE_BY_VALUE.get(row[0], InjectionState.FAILED) if row else None)
    if row is None:  # It was lost when a corrupt file was rebuilt.
        return False
    verified = None if change.verified is None else json.dumps(change.verified)
    db.execute(
        "UPDATE injections SET state=coalesce(?, state), note=coalesce(?, note), owner=coalesce(?, owner),"
        " lands_boot=coalesce(?, lands_boot), verified=coalesce(?, verified) WHERE id=?",
        (
            change.state and change.state.value,
            change.note,
            change.owner,
            change.pending_until_boot,
            verified,
            change.id,
        ),
    )
    if change.state is None:
        return False
    add_step(db, change.id, change.state, change.at_wall, change.step_note)
    sql = (
        "UPDATE injections SET undo=json_remove(undo, :key)"
        " WHERE id=:id AND iif(json_valid(undo), json_type(undo, :key), NULL) IS NOT NULL"
    )
    return not change.state.live and db.execute(sql, {"key": f"$.{UNTIL_REVERTED}", "id": change.id}).rowcount > 0


def add_step(db: Connection, injection_id: str, state: InjectionState, at_wall: float, note: str) -> None:
    """Append a state to an injection's history. The new step's `seq` is the number of earlier steps.

    Retries can go on for days, so only the first and the latest of consecutive steps in one state are kept.
    """
    sql = "SELECT seq, state FROM steps WHERE injection=? ORDER BY seq DESC LIMIT 2"
    latest = db.execute(sql, (injection_id,)).fetchall()
    if [each for _, each in latest] == [state.value] * 2:
        db.execute("DELETE FROM steps WHERE injection=? AND seq=?", (injection_id, latest[0][0]))
    db.execute(
        "INSERT INTO steps SELECT ?, COUNT(*), ?, ?, ? FROM steps WHERE injection=?",
        (injection_id, state.value, at_wall, note, injection_id),
    )


def _get_subject(change: InjectionChange) -> InjectionChange:
    """Retries repeat the same changes, with later times."""
    return replace(change, at_wall=0.0, pending_until_boot=change.pending_until_boot and 1.0)


JOURNAL_BACKLOG = Backlog("journal", InjectionChange, write_change, _get_subject)
