"""Test the writes that are deferred under a lock. `db` and `other` are the connections of two processes."""

import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from console.model.fault import UNTIL_REVERTED, InjectionEvent, InjectionState
from console.storage import Database, StorageError, database, leases
from console.storage.audit_log import audit
from console.storage.deferred.backlogs import flush_backlogs, has_backlog
from console.storage.deferred.injection_change import ConcurrentUpdateError
from console.storage.journal import Journal
from console.storage.labs import read_arming, set_disarmed
from console.storage.leases import CONSOLE_LEASE, acquire_lease, find_holder, has_watchdog, release_lease
from console.util.data_folder import BACKLOG_FOLDER
from console.util.structs import replace

from .builders import build_injection
from .locks import hold_lock

LAB = "lab/1"
ACTIVE = replace(
    build_injection("a"), state=InjectionState.VERIFIED, undo={"container": "c", UNTIL_REVERTED: ["--secret"]}
)


@pytest.fixture
async def db(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Database]:
    monkeypatch.setattr(database, "URGENT_WAIT_S", 0)
    monkeypatch.setattr(database, "BUSY_TIMEOUT_S", 0)
    opened = await Database.open_in(tmp_path)
    await Journal(opened, LAB).begin(ACTIVE)
    yield opened
    await opened.close()


@pytest.fixture
async def other(db: Database) -> AsyncIterator[Database]:
    opened = await Database.open(db.path)
    yield opened
    await opened.close()


async def run_kill_switch(db: Database) -> None:
    await set_disarmed(db, LAB, disarmed=True, reason="kill switch", actor="ann")
    reverting = await Journal(db, LAB).transition(ACTIVE, InjectionEvent.REVERT_BEGAN, "kill switch")
    await Journal(db, LAB).transition(reverting, InjectionEvent.RECOVERED, "done", verified=("running",))
    assert await audit.AuditTrail(db, "ann").append("revert", {})


async def test_other_processes_see_deferred_writes_and_write_each_once(db: Database, other: Database) -> None:
    folder, copy = db.path.with_name(BACKLOG_FOLDER), db.path.with_name("copy")
    with hold_lock(db.path):
        await run_kill_switch(db)
        assert await Journal(other, LAB).list_unfinished() == []
        assert await Journal(other, LAB).find_revert_reason("a") == "kill switch"
        assert (await read_arming(other, LAB)).disarmed
        with pytest.raises(ConcurrentUpdateError):
            await Journal(other, LAB).transition(ACTIVE, InjectionEvent.REVERT_BEGAN)
    shutil.copytree(folder, copy)
    await flush_backlogs(other)
    await set_disarmed(other, LAB, disarmed=False, reason="checked", actor="ann")

    shutil.copytree(copy, folder, dirs_exist_ok=True)  # as after a crash between the commit and the deletion
    await flush_backlogs(db)
    assert not has_backlog(db)
    assert not (await read_arming(db, LAB)).disarmed
    assert [row[0] for row in await db.fetch_rows("SELECT state FROM steps")] == ["verified", "reverting", "reverted"]
    assert await audit.verify(db) == audit.AuditCheck(1, None)
    stored = await Journal(db, LAB).get("a")
    assert (stored.verified, stored.undo) == (("running",), {"container": "c"})


async def test_deferred_disarming_cannot_overwrite_a_later_arming(db: Database, other: Database) -> None:
    with hold_lock(db.path):
        await run_kill_switch(db)
        with pytest.raises(StorageError, match="locked"):
            await set_disarmed(other, LAB, disarmed=False, reason="checked", actor="ann")
    await set_disarmed(other, LAB, disarmed=False, reason="checked", actor="ann")
    await flush_backlogs(db)
    assert not (await read_arming(db, LAB)).disarmed


@pytest.mark.parametrize("has_started", [False, True])
async def test_deferred_withdrawal_stops_or_reverts_a_starting_fault(
    db: Database, other: Database, has_started: bool
) -> None:
    intent = build_injection("b")
    await Journal(db, LAB).begin(intent)
    with hold_lock(db.path):
        with pytest.raises(StorageError, match="locked"):  # A fault never starts on a deferred write.
            await Journal(other, LAB).transition(intent, InjectionEvent.CALL_BEGAN)
        await Journal(db, LAB).transition(intent, InjectionEvent.WITHDRAWN)
    if has_started:  # The owner's transaction began before the file was written.
        await other.execute("UPDATE injections SET state='applying' WHERE id='b'")
    with pytest.raises(ConcurrentUpdateError):
        await Journal(other, LAB).transition(intent, InjectionEvent.CALL_BEGAN)
    assert (await Journal(other, LAB).get("b")).state.value == ("reverting" if has_started else "reverted")


async def test_lease_outlasts_a_lock_and_retries_do_not_pile_up(db: Database, other: Database) -> None:
    await acquire_lease(db, LAB, CONSOLE_LEASE, "one", seconds=-1)
    with hold_lock(db.path):
        for _ in range(3):
            assert await acquire_lease(db, LAB, CONSOLE_LEASE, "one", 60, is_urgent=True) is None
            await Journal(db, LAB).transition(ACTIVE, InjectionEvent.REVERT_POSTPONED, "no response")
        assert len(list(db.path.with_name(BACKLOG_FOLDER).iterdir())) == 2
        assert (await acquire_lease(other, LAB, CONSOLE_LEASE, "two", 60, is_urgent=True)).name == "one"
    assert (await acquire_lease(other, LAB, CONSOLE_LEASE, "two", 60)).name == "one"
    with hold_lock(db.path):
        await release_lease(db, LAB, CONSOLE_LEASE, "one")
        assert await find_holder(other, LAB, CONSOLE_LEASE) is None


async def test_foreign_or_corrupt_files_are_ignored(db: Database) -> None:
    folder = db.path.with_name(BACKLOG_FOLDER)
    with hold_lock(db.path):
        await run_kill_switch(db)
    folder.chmod(0o777)
    assert not has_backlog(db)
    folder.chmod(0o700)
    (folder / "000000000000-x.journal").write_text("{")
    (folder / "000000000000-y.journal").symlink_to("/nonexistent")
    await flush_backlogs(db)
    assert not has_backlog(db)
    assert await Journal(db, LAB).list_live() == []


@pytest.mark.parametrize("seconds", [60, -1])
async def test_lease_of_another_host_lasts_until_it_expires(
    db: Database, monkeypatch: pytest.MonkeyPatch, seconds: int
) -> None:
    """Its PID and boot clock mean nothing here, and this host may use the same holder name."""
    with monkeypatch.context() as patch:
        patch.setattr(leases, "read_host_id", lambda: "lab-b 0")
        patch.setattr(leases, "read_boot_id", lambda: "other")
        await acquire_lease(db, LAB, leases.WATCHDOG_LEASE, "loop 7", seconds)
    assert await has_watchdog(db, LAB, ["lab-b 0"]) is (seconds > 0)
    assert not await has_watchdog(db, LAB, [leases.read_host_id()])
    rival = await acquire_lease(db, LAB, leases.WATCHDOG_LEASE, "loop 7", 60)
    assert rival.describe_process().endswith("on lab-b") if seconds > 0 else rival is None
