"""Test the revert loop in virtual time, with a real journal and a mock platform whose link and target can fail."""

import asyncio
import time
from functools import wraps
from itertools import pairwise
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from console.faults.kind import Check, NotConfirmedError
from console.faults.lab import read_loop_time
from console.faults.registry import Registry
from console.faults.revert import own_markers, result_recorder, revert_procedure
from console.faults.revert.loop import RevertLoop
from console.model.fault import DETACHED_OWNER, Injection, InjectionEvent, InjectionState, Target
from console.model.platform import PlatformError
from console.storage import Database
from console.storage.journal import Journal
from console.storage.leases import CONSOLE_LEASE, acquire_lease
from console.util.host_identity import read_boot_id
from console.util.virtual_time import run_in_virtual_time

HOUR_S = 3600


class World:
    """One killed store. It is the lab and the fault type, and starts the processes that host a loop."""

    id = project = "lab"
    controller, hosts, timeout_factor, timeout_hint = "Docker", ("",), 1, ""
    spec = SimpleNamespace(destroys_data=False)
    extra_revert_s, ends_by_itself, outlives_instance = 0, False, False
    is_embedded = True  # PD has no markers to read.

    def __init__(self, db: Database) -> None:
        self.db = db
        self.journal = Journal(db, self.id)
        self.audit = AsyncMock()
        self.folder = Path("unused")
        self.is_cut = self.is_crashing = self.is_running = self.is_pd_cut = False
        self.has_marker = self.is_restored = True
        self.rejection: PlatformError | None = None
        self.warnings: list[str] = []
        self.tries: list[float] = []
        self.starts: list[float] = []
        self.hosts_running: list[asyncio.Task] = []

    def report_wait(self, text: str) -> None:
        self.warnings.append(text)

    def at_host(self, _host: str) -> World:
        return self

    async def list_reachable(self) -> None:
        if self.is_cut:
            raise PlatformError("no response", retryable=True)

    async def inspect_instance(self, _instance: str) -> SimpleNamespace:
        return SimpleNamespace(running=self.is_running, paused=False, stopping=False)

    async def find_end(self, *_) -> str:
        return ""

    async def revert(self, *_) -> None:
        self.tries.append(read_loop_time())
        await self.list_reachable()
        if self.rejection:
            raise self.rejection
        self.is_restored = True
        if not self.is_running:
            self.starts.append(read_loop_time())
            self.is_running = not self.is_crashing

    async def verify(self, *_) -> list[Check]:
        await self.list_reachable()
        return [Check(self.is_running and self.is_restored, "its state", final=False)]

    async def release_markers(self, *_) -> bool:
        self.has_marker &= self.is_cut or self.is_pd_cut
        return not self.has_marker

    async def inject(self, seconds: float, owner: str = DETACHED_OWNER) -> None:
        injection = Injection(
            id="x1",
            lab=self.id,
            kind="kill",
            targets=(Target("tikv0", "c0", "tikv0", ""),),
            state=InjectionState.VERIFIED,
            owner=owner,
            boot=read_boot_id(),
            expires_boot=read_loop_time() + seconds,
            undo={"service": "tikv0", "container": "c0"},
        )
        await self.journal.begin(injection)

    def start_host(self, owner: str = DETACHED_OWNER) -> asyncio.Task:
        """Run a loop until nothing is unfinished."""
        registry = Registry(Journal(self.db, self.id))
        loop = RevertLoop(self, self.db, registry, self.audit, owner)

        async def run() -> None:
            try:
                await registry.read_journal()
                while await loop.poll():
                    await asyncio.sleep(1)
                    await registry.read_journal()
            finally:
                await loop.aclose()

        self.hosts_running.append(asyncio.create_task(run()))
        return self.hosts_running[-1]

    async def read_state(self, after_s: float) -> str:
        await asyncio.sleep(after_s)
        return (await self.journal.get("x1")).state.value


@pytest.fixture
def world(tmp_path, monkeypatch):
    world = World(Database.open_in_memory(tmp_path))
    monkeypatch.setattr(time, "clock_gettime", lambda _: read_loop_time())
    monkeypatch.setattr(revert_procedure, "find_kind", lambda *_: world)
    monkeypatch.setattr(revert_procedure, "build_identity", lambda _: AsyncMock())
    monkeypatch.setattr(revert_procedure, "release_markers", world.release_markers)
    monkeypatch.setattr(result_recorder, "find_kind", lambda *_: world)
    monkeypatch.setattr(result_recorder, "release_markers", world.release_markers)
    monkeypatch.setattr(own_markers, "release_markers", world.release_markers)
    monkeypatch.setattr(own_markers, "mark_answered", AsyncMock())
    return world


def in_virtual_time(test):
    return wraps(test)(lambda **arguments: run_in_virtual_time(test(**arguments)))


@pytest.mark.parametrize(
    ("cut_s", "max_gap_s"), [(0.5, 15), (40, 15), (200, 15), pytest.param(2 * HOUR_S, 60, marks=pytest.mark.thorough)]
)
@in_virtual_time
async def test_requested_revert_outlasts_a_cut_link(world, cut_s, max_gap_s) -> None:
    await world.inject(600)
    world.is_cut = True
    await revert_procedure.request_revert(world.journal, await world.journal.get("x1"), "kill switch")
    host = world.start_host()
    assert await world.read_state(after_s=cut_s) == "reverting"

    world.is_cut = False
    assert await world.read_state(after_s=max_gap_s + 3) == "reverted"
    assert all(later - earlier <= (15 if later < HOUR_S else 60) for earlier, later in pairwise(world.tries))
    assert (await world.journal.get("x1")).note == "reverted and verified; reason: kill switch"
    assert world.audit.append.await_count == 1  # Retries that change nothing are not audited.
    assert len(await world.db.fetch_rows("SELECT 1 FROM steps")) == 4
    await host


@in_virtual_time
async def test_retry_after_a_cut_does_not_undo_a_newer_fault(world) -> None:
    await world.inject(1)
    world.start_host()
    await asyncio.sleep(1.5)
    world.is_cut = True
    await asyncio.sleep(200)
    world.is_running = world.is_cut = False
    assert await world.read_state(after_s=200) == "partial"
    assert len(world.starts) == 1


@in_virtual_time
async def test_revert_of_a_partial_injection_starts_the_server_again_despite_a_cut(world) -> None:
    world.is_crashing = True
    await world.inject(1)
    world.start_host()
    assert await world.read_state(after_s=60) == "partial"
    world.is_crashing, world.is_cut = False, True
    await revert_procedure.request_revert(world.journal, await world.journal.get("x1"), "kill switch")
    await asyncio.sleep(60)
    world.is_cut = False
    assert await world.read_state(after_s=15) == "reverted"


@in_virtual_time
async def test_undo_that_did_not_last_is_repeated_on_a_running_target(world) -> None:
    """For example, another user's revert has moved the PD leader again."""
    await world.inject(1)
    world.start_host()
    await asyncio.sleep(1.5)
    world.is_restored = False
    assert await world.read_state(after_s=42) == "partial"
    assert await world.read_state(after_s=15) == "reverted"


@in_virtual_time
async def test_cut_during_verification_is_not_a_failed_revert(world) -> None:
    await world.inject(1)
    world.start_host()
    await asyncio.sleep(1.5)
    world.is_cut = True
    assert {await world.read_state(after_s=5) for _ in range(20)} == {"reverting"}
    world.is_cut = False
    assert await world.read_state(after_s=15) == "reverted"


@in_virtual_time
async def test_crashing_server_is_started_once_and_cleared_once_healthy(world) -> None:
    world.is_crashing = True
    await world.inject(1)
    host = world.start_host()
    assert await world.read_state(after_s=400) == "partial"

    host.cancel()
    world.start_host()
    assert await world.read_state(after_s=60) == "partial"
    world.is_running = True
    assert await world.read_state(after_s=15) == "reverted"
    assert len(world.starts) == 1


@pytest.mark.parametrize(
    ("error", "state"), [(PlatformError("denied", 403), "failed"), (NotConfirmedError("no controller"), "partial")]
)
@pytest.mark.parametrize("is_repaired_manually", [False, True])
@in_virtual_time
async def test_rejected_undo_is_repeated_until_the_target_is_healthy(world, error, state, is_repaired_manually) -> None:
    world.rejection = error
    await world.inject(1)
    world.start_host()
    assert {await world.read_state(after_s=7) for _ in range(30)} == {state}
    if is_repaired_manually:
        world.is_running = True
    else:
        world.rejection = None
    assert await world.read_state(after_s=15) == "reverted"


@in_virtual_time
async def test_two_hosts_take_turns_only_if_one_stops(world) -> None:
    await acquire_lease(world.db, world.id, CONSOLE_LEASE, "console a", seconds=HOUR_S)
    await world.inject(5, owner="console a")
    world.is_cut = True
    console = world.start_host("console a")
    world.start_host()
    await asyncio.sleep(25)
    assert [each - world.tries[0] for each in world.tries[:6]] == [0, 0.25, 0.75, 1.75, 3.75, 5.75]

    console.cancel()  # Its process still runs, like a suspended one.
    world.is_cut = False
    await asyncio.sleep(15)
    assert world.is_running


@pytest.mark.parametrize(("has_console", "state"), [(True, "verified"), (False, "reverted")])
@in_virtual_time
async def test_fault_ends_with_its_console(world, has_console, state) -> None:
    await acquire_lease(world.db, world.id, CONSOLE_LEASE, "console a" if has_console else "console b", HOUR_S)
    await world.inject(600, owner="console a")
    world.start_host()
    assert await world.read_state(after_s=5) == state
    assert not own_markers.mark_answered.called  # Only the owner checks an active fault.


@pytest.mark.parametrize("end", ["forget", "delete"])
@in_virtual_time
async def test_user_can_end_the_attempts(world, monkeypatch, end) -> None:
    await world.inject(1)
    world.is_cut = True
    host = world.start_host()
    await asyncio.sleep(40)
    assert not host.done()
    if end == "forget":
        await world.journal.transition(await world.journal.get("x1"), InjectionEvent.FORGOTTEN)
    else:
        monkeypatch.setattr(Database, "is_deleted", True)
    await asyncio.sleep(30)
    assert host.done()
    assert bool(world.warnings) == (end == "delete")
    assert "COMPLETE" not in str(world.audit.mock_calls)


@in_virtual_time
async def test_fault_gets_one_attempt_after_its_data_directory_is_deleted(world, monkeypatch) -> None:
    monkeypatch.setattr(Database, "is_deleted", True)
    await world.inject(30)
    await world.start_host()
    assert len(world.starts) == 1


@pytest.mark.parametrize(("is_link_cut", "has_marker"), [(True, False), (False, True)])
@in_virtual_time
async def test_marker_is_deleted_after_a_cut_unless_only_pd_is_unreachable(world, is_link_cut, has_marker) -> None:
    world.is_pd_cut = True
    await world.inject(1)
    host = world.start_host()
    assert await world.read_state(after_s=4) == "reverted"
    world.is_cut = is_link_cut
    await asyncio.sleep(400)
    assert host.done() is not is_link_cut

    world.is_cut = world.is_pd_cut = False
    await host
    assert world.has_marker is has_marker
