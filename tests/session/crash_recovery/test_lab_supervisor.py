"""Test the lab supervisor's lease, journal polling and fault expiry, with no delay between ticks.

A lab is a cluster under test, and only the console that holds its lease may change it. The supervisor reloads the
injection journal (`refresh`) on its first tick, on every fifth, and after an external write. A sweep removes fault
resources that no active injection uses, and returns each one with its removal error, or "" if it was removed.
"""

import asyncio
import itertools
import os
from collections.abc import AsyncIterator, Callable, Coroutine
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import ANY, AsyncMock

import pytest

from console.faults.actor import Actor
from console.faults.lab_control import Policy
from console.faults.platform import Orphan
from console.model.fault import Injection, InjectionState, Target
from console.model.session.session_events import Noted, SessionEvent
from console.platforms.docker.engine import EngineError
from console.platforms.docker.faults import orphans
from console.session.crash_recovery import lab_supervisor
from console.session.crash_recovery.lab_supervisor import LabSupervisor, LeaseHeldError
from console.storage import Database, StorageError, leases
from console.storage.labs import has_run_in_progress
from console.storage.leases import CONSOLE_LEASE, acquire_lease, find_holder, release_lease

LAB_ID, OWN_CONSOLE, OTHER_CONSOLE = "engine/lab", "console a", "console b"
MAX_TICKS = 30  # ends the loop of a failing test


def build_injection(id_: str, owner: str) -> Injection:
    target = Target("tikv1", "c" * 64, "lab-tikv1-1", "2026-01-01T00:00:00Z")
    return Injection(id_, LAB_ID, "kill", (target,), state=InjectionState.VERIFIED, owner=owner)


def build_lab() -> Any:
    lab = SimpleNamespace(id=LAB_ID, platform="docker", own_platform=None, hosts=("",))
    lab.at_host = lambda host: lab
    return lab


@dataclass
class FakeActor:
    """Records refreshes and reverts. `refresh` raises each of `refresh_errors` once."""

    live: tuple[Injection, ...] = ()
    policy: Policy = field(default_factory=lambda: Policy("tester", OWN_CONSOLE))
    refreshed: int = 0
    refresh_errors: list[Exception] = field(default_factory=list)
    revert_loop: AsyncMock = field(default_factory=AsyncMock)
    lab: Any = field(default_factory=build_lab)

    async def refresh(self) -> None:
        self.refreshed += 1
        if self.refresh_errors:
            raise self.refresh_errors.pop()


@dataclass
class FakeSession:
    """Records events and the names of started tasks, without running the tasks."""

    reported: list[SessionEvent] = field(default_factory=list)
    work: list[Coroutine[Any, Any, object]] = field(default_factory=list)
    started_tasks: list[str] = field(default_factory=list)
    has_run_in_progress: bool = False

    def now(self) -> float:
        return 7.0

    def emit(self, event: SessionEvent) -> None:
        self.reported.append(event)

    def collect_due_reverts(self) -> list[Coroutine[Any, Any, object]]:
        due, self.work = self.work, []
        return due

    def start_task(self, name: str, work: Coroutine[Any, Any, object]) -> None:
        self.started_tasks.append(name)
        work.close()

    @property
    def notes(self) -> list[tuple[str, str]]:
        return [(event.tone, event.text) for event in self.reported if isinstance(event, Noted)]


@pytest.fixture
async def db(tmp_path: Path) -> AsyncIterator[Database]:
    database = await Database.open_in(tmp_path)
    yield database
    await database.close()


def create_supervisor(db: Database, actor: FakeActor) -> LabSupervisor:
    return LabSupervisor(cast(Actor, actor), db)


async def run_ticks(
    supervisor: LabSupervisor, session: FakeSession, monkeypatch: pytest.MonkeyPatch, until: Callable[[], bool]
) -> None:
    """Run the supervisor loop without delays until the condition holds."""
    count = 0
    monkeypatch.setattr("console.session.crash_recovery.lab_supervisor.RENEW_EVERY_S", 0.0)

    async def count_tick(_: float) -> None:
        nonlocal count
        count += 1
        if until() or count > MAX_TICKS:
            raise asyncio.CancelledError

    monkeypatch.setattr(lab_supervisor, "asyncio", SimpleNamespace(sleep=count_tick))
    with pytest.raises(asyncio.CancelledError):
        await supervisor.run(session)
    assert until(), f"not within {MAX_TICKS} ticks; reported: {session.reported}"


async def find_owner(db: Database) -> str | None:
    holder = await find_holder(db, LAB_ID, CONSOLE_LEASE)
    return holder.name if holder else None


async def test_lab_lease_is_exclusive(db: Database) -> None:
    await create_supervisor(db, FakeActor()).claim_lease()
    assert await find_owner(db) == OWN_CONSOLE

    second = create_supervisor(db, FakeActor(policy=Policy("other", OTHER_CONSOLE)))
    with pytest.raises(LeaseHeldError) as raised:
        await second.claim_lease()
    message = str(raised.value)
    assert message.startswith(f"this lab is locked by {OWN_CONSOLE} (process {os.getpid()} of ")
    assert "`q` in that console" in message
    assert "`chaos-console revert`" in message

    await second.release_lease()
    assert await find_owner(db) == OWN_CONSOLE, "only the owner can release the lease"


async def test_released_lease_is_free(db: Database) -> None:
    supervisor = create_supervisor(db, FakeActor())
    await supervisor.claim_lease()
    await supervisor.release_lease()
    assert await find_owner(db) is None
    await supervisor.release_lease()  # A second release is harmless.


async def test_unreleased_lease_expires(db: Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    supervisor = create_supervisor(db, FakeActor())
    await supervisor.claim_lease()
    await db.close()
    await supervisor.release_lease()  # fails silently on the closed database

    reopened = await Database.open_in(tmp_path)
    second = create_supervisor(reopened, FakeActor(policy=Policy("other", OTHER_CONSOLE)))
    try:
        with pytest.raises(LeaseHeldError, match=f"^this lab is locked by {OWN_CONSOLE}"):
            await second.claim_lease()
        monkeypatch.setattr(leases, "read_boot_clock", lambda: 1e12)  # long after the lease has expired
        await second.claim_lease()

        assert await find_owner(reopened) == OTHER_CONSOLE
    finally:
        await reopened.close()


async def test_start_waits_for_the_reverts_that_are_already_due(db: Database) -> None:
    actor = FakeActor()
    supervisor = create_supervisor(db, actor)
    await supervisor.claim_lease()
    await supervisor.revert_leftovers(FakeSession())
    assert [name for name, *_ in actor.revert_loop.mock_calls] == ["poll", "wait"]


async def test_read_only_console_reverts_nothing(db: Database) -> None:
    await create_supervisor(db, FakeActor(policy=Policy("other", OTHER_CONSOLE))).claim_lease()
    actor = FakeActor(live=(build_injection("old", OTHER_CONSOLE),))
    session = FakeSession()
    read_only = create_supervisor(db, actor)
    with pytest.raises(LeaseHeldError):
        await read_only.claim_lease()
    await read_only.revert_leftovers(session)
    await read_only.sweep_leftovers(session)

    assert actor.revert_loop.mock_calls == []
    assert session.reported == []
    assert actor.refreshed == 1  # It still reads the journal.


async def test_lost_lease_is_reported_as_conflict(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    actor = FakeActor()
    session = FakeSession()
    supervisor = create_supervisor(db, actor)
    await supervisor.claim_lease()

    # Another console takes over the lease.
    await release_lease(db, LAB_ID, CONSOLE_LEASE, OWN_CONSOLE)
    assert await acquire_lease(db, LAB_ID, CONSOLE_LEASE, OTHER_CONSOLE, seconds=60) is None  # no other holder

    await run_ticks(supervisor, session, monkeypatch, until=lambda: actor.refreshed > 2)
    assert actor.lease_conflict.startswith(f"this lab is locked by {OTHER_CONSOLE} (process {os.getpid()} ")
    assert len(session.notes) == 1
    tone, text = session.notes[0]
    assert tone == "bad"
    assert text.partition(" (")[0] == f"the lab was taken over by {OTHER_CONSOLE}"

    await supervisor.release_lease()
    assert await find_owner(db) == OTHER_CONSOLE


async def test_a_lease_is_renewed(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    actor = FakeActor()
    session = FakeSession()
    supervisor = create_supervisor(db, actor)
    await supervisor.claim_lease()
    await release_lease(db, LAB_ID, CONSOLE_LEASE, OWN_CONSOLE)  # as if the lease had expired
    await run_ticks(supervisor, session, monkeypatch, until=lambda: actor.refreshed > 1)

    assert await find_owner(db) == OWN_CONSOLE
    assert session.reported == []


async def test_journal_is_reloaded_after_external_write(
    db: Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Checking for changes is cheap and reloading is not."""
    actor = FakeActor()
    session = FakeSession()
    supervisor = create_supervisor(db, actor)
    other_connection = await Database.open_in(tmp_path)

    async def run_four_ticks() -> None:
        """Stop before the fifth tick, which reloads unconditionally."""
        ticks = itertools.count(1)
        await run_ticks(supervisor, session, monkeypatch, until=lambda: next(ticks) >= 5)

    await run_four_ticks()
    assert actor.refreshed == 1, "an unchanged journal is loaded only once"

    # Any write on another connection counts as a change.
    assert await acquire_lease(other_connection, LAB_ID, "watch", OTHER_CONSOLE, seconds=60) is None

    await run_four_ticks()
    assert actor.refreshed == 2
    await other_connection.close()


async def test_due_reverts_do_not_block_supervisor_loop(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each expired injection is reverted in a separate task."""
    session = FakeSession()

    async def revert() -> None:
        raise AssertionError("the supervisor must not await a revert")

    session.work = [revert(), revert()]
    await run_ticks(
        create_supervisor(db, FakeActor()), session, monkeypatch, until=lambda: len(session.started_tasks) == 2
    )

    assert session.started_tasks == ["revert 0", "revert 1"]


@pytest.mark.parametrize("error", [StorageError("disk full"), EngineError("the engine is away")])
async def test_failed_tick_is_reported_and_loop_continues(
    db: Database, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    actor = FakeActor(refresh_errors=[error])
    session = FakeSession()
    await run_ticks(create_supervisor(db, actor), session, monkeypatch, until=lambda: actor.refreshed == 3)
    assert session.notes == [("warn", str(error))]


async def test_leftovers_without_a_journal_entry_are_reported(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    sweep_calls: list[tuple[set[str], set[str]]] = []

    async def sweep(lab: Any, live: set[str], targets: set[str]) -> list[tuple[Orphan, str]]:
        sweep_calls.append((live, targets))
        return [(Orphan("rules", "c1", "tikv0", "x1"), ""), (Orphan("helper", "c2", "chx"), "it is busy")]

    monkeypatch.setattr(orphans, "sweep", sweep)
    release_markers = AsyncMock()
    monkeypatch.setattr("console.session.crash_recovery.lab_supervisor.release_markers", release_markers)
    session = FakeSession()
    supervisor = create_supervisor(db, FakeActor(live=(build_injection("mine", OWN_CONSOLE),)))
    await supervisor.claim_lease()
    await supervisor.sweep_leftovers(session)
    release_markers.assert_awaited_once_with(ANY, {"x1"})

    assert sweep_calls == [({"mine"}, {"c" * 64})]  # the active injection and its container ID
    assert session.notes == [
        (
            "warn",
            "found fault rules in the network namespace of tikv0 (injection x1), "
            "not used by any active injection; removed",
        ),
        ("bad", "found helper container chx, not used by any active injection; not removed: it is busy"),
    ]


async def test_failed_sweep_is_reported(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    async def sweep(*_: Any) -> list[tuple[Orphan, str]]:
        raise EngineError("no answer")

    monkeypatch.setattr(orphans, "sweep", sweep)
    session = FakeSession()
    supervisor = create_supervisor(db, FakeActor())
    await supervisor.claim_lease()
    await supervisor.sweep_leftovers(session)

    assert session.notes == [("warn", "failed to scan for leftover faults: no answer")]


async def test_periodic_sweep_removes_late_helpers(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    """An abandoned engine call creates a helper after the first sweep; the second sweep fails, the third finds it."""
    sweep_results = iter((EngineError("no answer"), [(Orphan("helper", "c2", "chx"), "")]))
    session = FakeSession()
    supervisor = create_supervisor(db, FakeActor())

    async def sweep(*_: Any) -> list[tuple[Orphan, str]]:
        return []

    async def sweep_helpers(*_: Any) -> list[tuple[Orphan, str]]:
        found = next(sweep_results)
        if isinstance(found, Exception):
            raise found
        await supervisor.release_lease()  # ends `keep_sweeping`
        return found

    monkeypatch.setattr(orphans, "sweep", sweep)
    monkeypatch.setattr(orphans, "sweep_helpers", sweep_helpers)
    monkeypatch.setattr(lab_supervisor, "SWEEP_EVERY_S", 0.0)
    await supervisor.claim_lease()
    await supervisor.sweep_leftovers(session)
    await supervisor.keep_sweeping(session)

    assert session.notes == [("warn", "found helper container chx, not used by any active injection; removed")]


async def test_other_processes_see_a_run_only_while_it_lasts(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    supervisor = create_supervisor(db, FakeActor())
    await supervisor.claim_lease()
    for is_running in (True, False):
        session = FakeSession(work=[asyncio.sleep(0)], has_run_in_progress=is_running)
        await run_ticks(supervisor, session, monkeypatch, until=partial(bool, session.started_tasks))
        assert await has_run_in_progress(db, LAB_ID) == is_running
