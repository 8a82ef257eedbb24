"""Test the lab supervisor's lease, journal polling and fault expiry, with no delay between ticks."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Coroutine
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from console.faults.actor import Actor
from console.faults.lab_control import Policy
from console.faults.platform import Orphan
from console.model.fault import DETACHED_OWNER, Injection, InjectionState, Outcome, Revert, Target
from console.model.session_events import Noted, Reverted, SessionEvent
from console.platforms.docker.engine import EngineError
from console.platforms.docker.faults import orphans
from console.session import lab_supervisor
from console.session.lab_supervisor import LabSupervisor, LeaseHeldError
from console.storage import Database, StorageError, leases
from console.storage.leases import CONSOLE_LEASE, acquire_lease, find_holder, release_lease

LAB_ID, OWN_CONSOLE, OTHER_CONSOLE = "engine/lab", "console a", "console b"
MAX_BEATS = 30  # beats: enough for all consequences of one


def build_injection(id_: str, owner: str) -> Injection:
    target = Target("tikv1", "c" * 64, "lab-tikv1-1", "2026-01-01T00:00:00Z")
    return Injection(id_, LAB_ID, "kill", (target,), state=InjectionState.VERIFIED, owner=owner)


def build_lab() -> Any:
    lab = SimpleNamespace(id=LAB_ID, platform="docker", own_platform=None, hosts=("",))
    lab.at_host = lambda host: lab
    return lab


@dataclass
class Hands:
    """The parts of an actor that the keeper needs; it notes its calls."""

    live: tuple[Injection, ...] = ()
    policy: Policy = field(default_factory=lambda: Policy("tester", OWN_CONSOLE))
    refreshed: int = 0
    fail: Callable[[], Exception | None] = lambda: None
    reverted: list[str] = field(default_factory=list)
    lab: Any = field(default_factory=build_lab)

    async def refresh(self) -> None:
        self.refreshed += 1
        if (error := self.fail()) is not None:
            raise error

    async def ensure_leftovers_watched(self) -> None:
        return

    async def revert_injections(self, ids: list[str], reason: str) -> tuple[Revert, ...]:
        self.reverted += ids
        return tuple(Revert(i, "kill", "tikv1", Outcome.COMPLETE, "back") for i in ids)


@dataclass
class Kept:
    """A fake session that keeps its events and starts what is due."""

    reported: list[SessionEvent] = field(default_factory=list)
    work: list[Coroutine[Any, Any, object]] = field(default_factory=list)
    begun: list[str] = field(default_factory=list)

    def now(self) -> float:
        return 7.0

    def emit(self, event: SessionEvent) -> None:
        self.reported.append(event)

    def collect_due_reverts(self) -> list[Coroutine[Any, Any, object]]:
        due, self.work = self.work, []
        return due

    def start_task(self, name: str, work: Coroutine[Any, Any, object]) -> None:
        self.begun.append(name)
        work.close()

    @property
    def notes(self) -> list[tuple[str, str]]:
        return [(e.tone, e.text) for e in self.reported if isinstance(e, Noted)]


@pytest.fixture
async def db(tmp_path: Path) -> AsyncIterator[Database]:
    database = await Database.open_in(tmp_path)
    yield database
    await database.close()


def create_ticket_writer(db: Database, hands: Hands) -> LabSupervisor:
    return LabSupervisor(cast(Actor, hands), db)


async def run_beats(
    supervisor: LabSupervisor, kept: Kept, monkeypatch: pytest.MonkeyPatch, done: Callable[[], bool]
) -> None:
    """Let the keeper beat until `done` returns true, without waiting for a clock."""
    count = 0
    monkeypatch.setattr("console.session.lab_supervisor.RENEW_EVERY_S", 0.0)

    async def count_beat(_: float) -> None:
        nonlocal count
        count += 1
        if done() or count > MAX_BEATS:
            raise asyncio.CancelledError

    monkeypatch.setattr(lab_supervisor, "asyncio", SimpleNamespace(sleep=count_beat))
    with pytest.raises(asyncio.CancelledError):
        await supervisor.run(kept)
    assert done(), f"not within {MAX_BEATS} beats; reported: {kept.reported}"


async def find_owner(db: Database) -> str | None:
    present = await find_holder(db, LAB_ID, CONSOLE_LEASE)
    return present.name if present else None


async def test_lab_lease_is_exclusive(db: Database) -> None:
    await create_ticket_writer(db, Hands()).claim_lease()
    assert await find_owner(db) == OWN_CONSOLE
    second = create_ticket_writer(db, Hands(policy=Policy("other", OTHER_CONSOLE)))
    with pytest.raises(LeaseHeldError) as held:
        await second.claim_lease()
    refused = str(held.value)
    assert refused.startswith(f"this lab is locked by {OWN_CONSOLE} (process {os.getpid()} of ")
    assert "`q` in that console" in refused
    assert "`chaos-console revert`" in refused
    await second.release_lease()
    assert await find_owner(db) == OWN_CONSOLE, "only the owner can release the lease"


async def test_released_lease_is_free(db: Database) -> None:
    mine = create_ticket_writer(db, Hands())
    await mine.claim_lease()
    await mine.release_lease()
    assert await find_owner(db) is None
    await mine.release_lease()


async def test_unreleased_lease_expires(db: Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    mine = create_ticket_writer(db, Hands())
    await mine.claim_lease()
    await db.close()
    await mine.release_lease()
    reopened = await Database.open_in(tmp_path)
    second = create_ticket_writer(reopened, Hands(policy=Policy("other", OTHER_CONSOLE)))
    try:
        with pytest.raises(LeaseHeldError, match=f"^this lab is locked by {OWN_CONSOLE}"):
            await second.claim_lease()
        monkeypatch.setattr(leases, "read_boot_clock", lambda: 1e12)  # long after its end
        await second.claim_lease()
        assert await find_owner(reopened) == OTHER_CONSOLE
    finally:
        await reopened.close()


async def test_faults_of_earlier_consoles_are_reverted(db: Database) -> None:
    """Faults of earlier consoles are reverted at the start, but not this console's or detached ones."""
    live = (
        build_injection("old", OTHER_CONSOLE),
        build_injection("mine", OWN_CONSOLE),
        build_injection("left", DETACHED_OWNER),
    )
    hands, kept = Hands(live=live), Kept()
    mine = create_ticket_writer(db, hands)
    await mine.claim_lease()
    await mine.revert_leftovers(kept)
    assert hands.reverted == ["old"]
    assert kept.notes == [("warn", "reverting 1 injection from an earlier session")]
    assert [e.result.injection for e in kept.reported if isinstance(e, Reverted)] == ["old"]


async def test_read_only_console_reverts_nothing(db: Database) -> None:
    await create_ticket_writer(db, Hands(policy=Policy("other", OTHER_CONSOLE))).claim_lease()
    hands, kept = Hands(live=(build_injection("old", OTHER_CONSOLE),)), Kept()
    looking = create_ticket_writer(db, hands)
    with pytest.raises(LeaseHeldError):
        await looking.claim_lease()
    await looking.revert_leftovers(kept)
    await looking.sweep_leftovers(kept)
    assert (hands.reverted, kept.reported) == ([], [])
    assert hands.refreshed == 1


async def test_lost_lease_is_reported_as_conflict(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    hands, kept = Hands(), Kept()
    mine = create_ticket_writer(db, hands)
    await mine.claim_lease()
    await release_lease(db, LAB_ID, CONSOLE_LEASE, OWN_CONSOLE)
    assert await acquire_lease(db, LAB_ID, CONSOLE_LEASE, OTHER_CONSOLE, 60) is None
    await run_beats(mine, kept, monkeypatch, lambda: hands.refreshed > 2)
    assert hands.lease_conflict.startswith(f"this lab is locked by {OTHER_CONSOLE} (process {os.getpid()} ")
    assert [(tone, text.partition(" (")[0]) for tone, text in kept.notes] == [
        ("bad", f"the lab was taken over by {OTHER_CONSOLE}")
    ], "said once"
    await mine.release_lease()
    assert await find_owner(db) == OTHER_CONSOLE


async def test_a_lease_is_renewed(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    hands, kept = Hands(), Kept()
    mine = create_ticket_writer(db, hands)
    await mine.claim_lease()
    await release_lease(db, LAB_ID, CONSOLE_LEASE, OWN_CONSOLE)  # as if the lease had expired
    await run_beats(mine, kept, monkeypatch, lambda: hands.refreshed > 1)
    assert await find_owner(db) == OWN_CONSOLE
    assert kept.reported == []


async def test_journal_is_reloaded_after_external_write(
    db: Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Checking for changes is cheap and reloading is not. An unchanged journal is reloaded every 5s."""
    hands, kept, count = Hands(), Kept(), 0
    mine, other = create_ticket_writer(db, hands), await Database.open_in(tmp_path)
    refreshed = []

    def count_refreshes() -> bool:
        nonlocal count
        count += 1
        refreshed.append(hands.refreshed)
        return count > 4

    await run_beats(mine, kept, monkeypatch, count_refreshes)
    assert refreshed[-1] == 1, "the first time, and not again"
    assert await acquire_lease(other, LAB_ID, "watch", OTHER_CONSOLE, 60) is None
    count = 0
    await run_beats(mine, kept, monkeypatch, count_refreshes)
    assert refreshed[-1] == 2
    await other.close()


async def test_due_reverts_do_not_block_supervisor_loop(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each expired injection is reverted in a separate task."""
    kept = Kept()

    async def put_back() -> None:
        raise AssertionError("the keeper waits for nobody")

    kept.work = [put_back(), put_back()]
    await run_beats(create_ticket_writer(db, Hands()), kept, monkeypatch, lambda: len(kept.begun) == 2)
    assert kept.begun == ["revert 0", "revert 1"]


@pytest.mark.parametrize("error", [StorageError("disk full"), EngineError("the engine is away")])
async def test_failed_tick_is_reported_and_loop_continues(
    db: Database, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    failures = [error]
    hands, kept = Hands(fail=lambda: failures.pop() if failures else None), Kept()
    await run_beats(create_ticket_writer(db, hands), kept, monkeypatch, lambda: hands.refreshed == 3)
    assert kept.notes == [("warn", str(error))]


async def test_leftovers_without_a_journal_entry_are_reported(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[tuple[set[str], set[str]]] = []

    async def sweep(lab: Any, live: set[str], targets: set[str]) -> list[tuple[Orphan, str]]:
        asked.append((live, targets))
        return [(Orphan("rules", "c1", "tikv0", "x1"), ""), (Orphan("helper", "c2", "chx"), "it is busy")]

    monkeypatch.setattr(orphans, "sweep", sweep)
    kept, mine = Kept(), create_ticket_writer(db, Hands(live=(build_injection("mine", OWN_CONSOLE),)))
    await mine.claim_lease()
    await mine.sweep_leftovers(kept)
    assert asked == [({"mine"}, {"c" * 64})]
    assert kept.notes == [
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
    kept, mine = Kept(), create_ticket_writer(db, Hands())
    await mine.claim_lease()
    await mine.sweep_leftovers(kept)
    assert kept.notes == [("warn", "failed to scan for leftover faults: no answer")]


async def test_periodic_sweep_removes_late_helpers(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    """An abandoned engine call creates a helper after the first sweep; the second sweep fails, the third finds it."""
    looks = iter((EngineError("no answer"), [(Orphan("helper", "c2", "chx"), "")]))
    kept, mine = Kept(), create_ticket_writer(db, Hands())

    async def sweep(*_: Any) -> list[tuple[Orphan, str]]:
        return []

    async def sweep_helpers(*_: Any) -> list[tuple[Orphan, str]]:
        found = next(looks)
        if isinstance(found, Exception):
            raise found
        await mine.release_lease()
        return found

    monkeypatch.setattr(orphans, "sweep", sweep)
    monkeypatch.setattr(orphans, "sweep_helpers", sweep_helpers)
    monkeypatch.setattr(lab_supervisor, "SWEEP_EVERY_S", 0.0)
    await mine.claim_lease()
    await mine.sweep_leftovers(kept)
    await mine.keep_sweeping(kept)
    assert kept.notes == [("warn", "found helper container chx, not used by any active injection; removed")]
