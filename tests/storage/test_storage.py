"""Test the database: durable transitions, separate labs, leases, and concurrent processes.

A lab is a cluster under test. Its journal stores each injected fault, which is *live* until it is reverted. An
`InjectionEvent` moves an injection from the state `event.before` (None means any) to `event.after`.
`build_injection()` defaults to the ID "a1", the lab "lab/1" and the initial state, "intent".
"""

import asyncio
import contextlib
import os
import sqlite3
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from console.model.fault import UNTIL_REVERTED, Injection, InjectionEvent, InjectionState
from console.storage import Database, StorageError
from console.storage.audit_log import audit
from console.storage.deferred.injection_change import ConcurrentUpdateError
from console.storage.journal import Journal
from console.storage.labs import (
    EMBEDDED_PREFIX,
    close_ended_simulations,
    list_labs_with_live,
    read_arming,
    remember_lab,
    set_disarmed,
)
from console.storage.leases import CONSOLE_LEASE, acquire_lease, find_holder, release_lease
from console.storage.migrations import MIGRATION_STEPS
from console.storage.watch_log import list_minutes
from console.util.host_identity import read_boot_clock, read_boot_id
from console.util.structs import replace
from tests.faults.journal_file import list_steps

from .builders import build_injection

UNUSED_PID = 2**22 - 3  # just below Linux's maximum


@pytest.fixture
async def db(tmp_path: Path):  # type: ignore[no-untyped-def]
    database = await Database.open(tmp_path / "console.db")
    yield database
    await database.close()


async def test_every_transition_is_stored(db: Database) -> None:
    journal = Journal(db, "lab/1")
    injection = build_injection()
    await journal.begin(injection)
    for event in (
        InjectionEvent.CALL_BEGAN,
        InjectionEvent.CALL_ANSWERED,
        InjectionEvent.EFFECT_FOUND,
        InjectionEvent.REVERT_BEGAN,
    ):
        injection = await journal.transition(injection, event)
        assert [x.state for x in await journal.list_live()] == [event.after]

    injection = await journal.transition(injection, InjectionEvent.RECOVERED, "back", verified=("running",))
    assert await journal.list_live() == []
    assert await journal.get("a1") == injection
    assert list_steps(db.path, "a1") == [
        "intent", "applying", "applied", "verified", "reverting", "reverted",
    ]  # fmt: skip


async def test_stale_revert_does_not_reopen_reverted_injection(db: Database) -> None:
    """A process with stale state can neither restart the revert nor mark the fault as stuck."""
    journal = Journal(db, "lab/1")
    stale = build_injection(state=InjectionState.VERIFIED)
    await journal.begin(stale)
    reverted = await journal.transition(stale, InjectionEvent.RECOVERED)

    for event in (InjectionEvent.REVERT_BEGAN, InjectionEvent.NOT_RECOVERED, InjectionEvent.REVERT_POSTPONED):
        with pytest.raises(ConcurrentUpdateError):
            await journal.transition(stale, event)
    assert await journal.list_live() == []

    assert (await journal.transition(reverted, InjectionEvent.REVERT_BEGAN)).state.live, "a revert can be repeated"


async def test_blocked_event_loop_does_not_hold_database_lock(db: Database) -> None:
    """A write must commit without the event loop's help. Otherwise, the second writer fails with a lock timeout."""
    writing = asyncio.create_task(db.execute("INSERT INTO labs VALUES ('lab', 'unix:///x', 'p', 1.0)"))
    await asyncio.sleep(0)  # it has been sent to its thread
    with contextlib.closing(sqlite3.connect(db.path)) as other:  # blocks this loop, for up to five seconds
        other.execute("DELETE FROM damages")
    assert await writing == 1  # rows inserted


@pytest.mark.parametrize("event", InjectionEvent)
async def test_journal_enforces_transition_table(db: Database, event: InjectionEvent) -> None:
    """An invalid transition raises an error and leaves the state unchanged."""
    journal = Journal(db, "lab/1")
    for before in InjectionState:
        injection = build_injection(before.value, state=before)
        await journal.begin(injection)
        allowed = event.before in (None, before)
        with contextlib.nullcontext() if allowed else pytest.raises(ConcurrentUpdateError):
            assert (await journal.transition(injection, event)).state is event.after
        stored = await journal.get(injection.id)

        assert stored is not None
        assert stored.state is (event.after if allowed else before)


def test_every_state_is_reachable() -> None:
    initial_state = Injection(id="", lab="", kind="", targets=()).state
    assert {initial_state} | {event.after for event in InjectionEvent} == set(InjectionState)


@pytest.mark.parametrize("state", list(InjectionState))
async def test_live_states_match_between_sql_and_model(db: Database, state: InjectionState) -> None:
    journal = Journal(db, "lab/1")
    await journal.begin(build_injection(state=state))
    assert bool(await journal.list_live()) is state.live


async def test_corrupt_state_is_cleared_by_revert(db: Database) -> None:
    """An unreadable state counts as stuck, which blocks new injections only until the fault is reverted."""
    journal = Journal(db, "lab/1")
    await journal.begin(build_injection())
    await db.execute("UPDATE injections SET state = 'reve'")
    (damaged,) = await journal.list_live()
    assert damaged.state.stuck

    await journal.transition(damaged, InjectionEvent.RECOVERED)
    assert await journal.list_live() == []


async def test_labs_do_not_see_each_other(db: Database) -> None:
    await Journal(db, "lab/1").begin(build_injection())
    assert await Journal(db, "lab/2").list_live() == []


async def test_parallel_transitions_do_not_mix(db: Database) -> None:
    journal = Journal(db, "lab/1")
    many = [build_injection(f"i{n}") for n in range(20)]
    await asyncio.gather(*(journal.begin(injection) for injection in many))
    await asyncio.gather(*(journal.transition(injection, InjectionEvent.CALL_BEGAN) for injection in many))
    assert {injection.state for injection in await journal.list_live()} == {InjectionState.APPLYING}
    assert len(await journal.list_live()) == 20


async def test_second_process_sees_a_write_immediately(db: Database) -> None:
    await Journal(db, "lab/1").begin(build_injection())
    other = sqlite3.connect(db.path)
    assert other.execute("SELECT state FROM injections").fetchall() == [("intent",)]
    other.close()


async def test_database_has_owner_only_permissions(db: Database) -> None:
    assert stat.S_IMODE(os.stat(db.path).st_mode) == 0o600


async def test_unwritable_file_is_a_one_line_error(tmp_path: Path) -> None:
    (tmp_path / "dir").mkdir()
    with pytest.raises(StorageError, match="dir"):
        await Database.open(tmp_path / "dir")


@pytest.mark.parametrize("old_version", [3, 6])
async def test_migration_from_released_schema_keeps_data(tmp_path: Path, old_version: int) -> None:
    path = tmp_path / "console.db"
    with contextlib.closing(sqlite3.connect(path)) as connection, connection:
        for step in MIGRATION_STEPS[:old_version]:
            connection.executescript(step)
        connection.execute(f"PRAGMA user_version={old_version}")
        connection.execute("INSERT INTO lever VALUES ('lab/1', 1, 'a demo', 'ann', 7.0)")  # the arming state

    db = await Database.open(path)

    assert (await db.fetch_rows("PRAGMA user_version"))[0][0] == len(MIGRATION_STEPS)
    assert [tuple(row) for row in await db.fetch_rows("SELECT * FROM lever")] == [("lab/1", 1, "a demo", "ann", 7.0)]
    assert await list_minutes(db, since=0.0, until=1e12, mode="LIVE") == []  # queries the current schema
    await db.close()


async def test_newer_schema_is_refused_and_file_is_kept(tmp_path: Path) -> None:
    path = tmp_path / "console.db"
    connection = sqlite3.connect(path)
    connection.execute("PRAGMA user_version=999")
    connection.close()
    with pytest.raises(StorageError, match="newer console"):
        await Database.open(path)

    assert path.exists()


async def test_failed_transaction_is_rolled_back(db: Database) -> None:
    journal = Journal(db, "lab/1")
    await journal.begin(build_injection())
    with pytest.raises(StorageError):
        await journal.begin(build_injection())  # duplicate ID
    assert list_steps(db.path, "a1") == ["intent"]


async def test_arming_state_is_persisted(db: Database) -> None:
    assert not (await read_arming(db, "lab/1")).disarmed
    await set_disarmed(db, "lab/1", disarmed=True, reason="kill switch", actor="ann")
    arming = await read_arming(db, "lab/1")
    assert arming.disarmed is True
    assert arming.reason == "kill switch"
    assert arming.who == "ann"
    assert not (await read_arming(db, "lab/2")).disarmed

    await set_disarmed(db, "lab/1", disarmed=False, reason="checked", actor="bob")
    assert not (await read_arming(db, "lab/1")).disarmed


async def try_lease(db: Database, holder: str, seconds: float = 5) -> str | None:
    """Try to acquire the console lease. Return None on success, or else the current holder's name."""
    current = await acquire_lease(db, "lab/1", CONSOLE_LEASE, holder=holder, seconds=seconds)
    return None if current is None else current.name


async def test_lab_lease_is_exclusive(db: Database) -> None:
    assert await try_lease(db, "one") is None
    assert await try_lease(db, "two") == "one"
    assert await try_lease(db, "one") is None, "the holder can renew its lease"


async def test_only_the_holder_can_release_a_lease(db: Database) -> None:
    await try_lease(db, "one")

    await release_lease(db, "lab/1", CONSOLE_LEASE, "two")
    assert await try_lease(db, "two") == "one"

    await release_lease(db, "lab/1", CONSOLE_LEASE, "one")
    assert await try_lease(db, "two") is None


async def test_expired_or_orphaned_lease_can_be_acquired(db: Database) -> None:
    await try_lease(db, "one", seconds=-1)
    assert await try_lease(db, "two") is None

    # The lease has not expired, but its process is gone.
    await db.execute("UPDATE leases SET pid=?, expires=?", (UNUSED_PID, read_boot_clock() + 100))
    assert await try_lease(db, "three") is None


async def test_lease_holder_from_another_boot_is_dead(db: Database) -> None:
    await try_lease(db, "one")
    await db.execute("UPDATE leases SET boot='another boot'")

    holder = await find_holder(db, "lab/1", CONSOLE_LEASE)

    assert holder is not None
    assert not holder.alive
    assert read_boot_id() != "another boot"


async def test_the_audit_log_has_no_secret(db: Database) -> None:
    for n in range(5):
        await audit.append(db, "ann", "inject", {"n": n, "note": "ANTHROPIC_API_KEY=verysecret1"})
    assert "verysecret1" not in (await audit.read_rows(db))[0].data


async def test_injections_of_an_ended_simulation_are_closed(db: Database) -> None:
    """An embedded simulator ends with its console, so its faults are gone. Those of a real cluster remain."""
    lab = f"{EMBEDDED_PREFIX}1234/sim"
    await remember_lab(db, lab, "unix:///gone.sock", "sim")
    await remember_lab(db, "real/lab", "unix:///var/run/docker.sock", "lab")
    await Journal(db, lab).begin(build_injection("e1", lab))
    await Journal(db, "real/lab").begin(build_injection("r1", "real/lab"))

    await acquire_lease(db, lab, CONSOLE_LEASE, holder="mine", seconds=60)
    assert await close_ended_simulations(db) == 0, "a living console's simulation is left alone"

    await release_lease(db, lab, CONSOLE_LEASE, "mine")
    assert await close_ended_simulations(db) == 1
    assert [lab.id for lab in await list_labs_with_live(db)] == ["real/lab"]


@pytest.mark.thorough
async def test_reader_process_loses_no_write_of_another(tmp_path: Path) -> None:
    """A process that closes the database deletes the WAL unless another process holds a lock on the file.

    Closing any descriptor of a file drops the process's POSIX locks, so the second `open` must not bypass SQLite.
    """
    path = tmp_path / "console.db"
    first = await Database.open(path)
    second = await Database.open(path)
    script = "import asyncio, sys\nfrom pathlib import Path\nfrom console.storage import Database\n"
    script += (
        "async def main():\n    db = await Database.open(Path(sys.argv[1]))\n    await db.close()\nasyncio.run(main())"
    )

    await asyncio.to_thread(subprocess.run, [sys.executable, "-c", script, str(path)], check=True)
    assert path.with_name("console.db-wal").exists(), "the WAL must stay while the database is open"

    await first.execute("INSERT INTO labs VALUES ('lab', 'unix:///x', 'p', 1.0)")
    await first.close()
    await second.close()
    third = await Database.open(path)
    assert len(await third.fetch_rows("SELECT * FROM labs")) == 1
    await third.close()


async def test_revert_erases_secret_from_database_files(tmp_path: Path) -> None:
    """Undo data under UNTIL_REVERTED is erased when the injection ends, here by being withdrawn before it starts."""
    db = await Database.open(tmp_path / "own" / "console.db")
    journal = Journal(db, "lab/1")
    injection = replace(build_injection(), undo={UNTIL_REVERTED: ["--password=hunter2"]})
    await journal.begin(injection)
    await journal.transition(injection, InjectionEvent.WITHDRAWN)
    files_with_secret = [
        file.name for file in (tmp_path / "own").glob("console.db*") if b"hunter2" in file.read_bytes()
    ]
    await db.close()

    assert not files_with_secret
