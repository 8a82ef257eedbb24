"""Test host failures: a full journal disk, a clock change, a corrupt database and a reboot.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session. `sessions()` starts a console.
"""

import time
from pathlib import Path

import pytest

from console.model.fault import InjectionState, Outcome, Refusal
from console.storage import Database
from console.storage.deferred.backlogs import has_backlog
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Injector, InjectorFactory, Sessions

DAY_S = 86400.0


async def fill_disk(injector: Injector) -> None:
    """Make every further write to the journal fail with SQLite's error for a full disk."""
    for what in ("INSERT ON injections", "UPDATE ON injections"):
        name = what.split()[0].lower()
        raised = "SELECT RAISE(FAIL, 'database or disk is full');"
        await injector.actor.db.execute(f"CREATE TEMP TRIGGER full_{name} BEFORE {what} BEGIN {raised} END")


@pytest.mark.thorough
async def test_full_journal_prevents_injection_but_not_revert(lab_env: LabEnv, open_injector: InjectorFactory) -> None:
    """A fault that cannot be journaled is refused. An active fault is still reverted, and its result is kept."""
    injector = await open_injector(limit=2)  # The target limit must not be what refuses the second fault.
    before = await lab_env.snapshot_service("tikv1")
    injection = await injector.inject_or_fail("pause", "tikv1")
    await fill_disk(injector)

    began = await lab_env.read_time()
    refused = await injector.inject("cpu", "tikv2")
    assert isinstance(refused, Refusal)
    assert refused.code == "NO_JOURNAL"
    assert "full" in refused.reason
    assert await lab_env.list_changes(began) == []

    (result,) = await injector.actor.revert_all("full", disarm=False)
    assert result.injection == injection.id
    assert result.outcome is Outcome.COMPLETE, result.detail
    assert has_backlog(injector.actor.db)
    assert await lab_env.snapshot_service("tikv1") == before


@pytest.mark.thorough
@pytest.mark.parametrize(
    "clock_jump_s", [DAY_S, -DAY_S, 10 * 365 * DAY_S], ids=["a day ahead", "a day back", "ten years ahead"]
)
async def test_wall_clock_change_does_not_affect_expiry(
    lab_env: LabEnv, injector: Injector, monkeypatch: pytest.MonkeyPatch, clock_jump_s: float
) -> None:
    """Expiry uses the boot clock, so setting the wall clock neither ends nor extends a fault."""
    real_time = time.time
    short = await injector.inject_or_fail("pause", "tikv1", duration_s=2)
    monkeypatch.setattr(time, "time", lambda: real_time() + clock_jump_s)
    assert await injector.run_due_steps() == {short.id: "verified"}

    async def is_reverted() -> bool:
        return await injector.run_due_steps() == {short.id: "reverted"}

    await lab_env.wait_until(is_reverted, "the expiry", seconds=10)


async def test_damaged_database_is_set_aside_and_reported(lab_env: LabEnv, sessions: Sessions, tmp_path: Path) -> None:
    """The console starts a new database, keeps the old one, reports it, and waits for the operator to arm it."""
    home = tmp_path / "state"  # the data directory of `sessions()`
    home.mkdir()
    (home / "console.db").write_bytes(b"SQLite format 3\0" + b"\xff" * 8000)
    session = await sessions()

    assert any("the journal was found damaged" in event.text for event in session.timeline.events)
    assert "check the cluster" in session.view().disarmed
    kept = [p for p in home.iterdir() if p.name.startswith("console.db.") and not p.name.endswith(("-wal", "-shm"))]
    assert len(kept) == 1
    assert kept[0].read_bytes().endswith(b"\xff" * 100)


@pytest.mark.thorough
async def test_reboot_makes_all_injections_due(lab_env: LabEnv, open_injector: InjectorFactory) -> None:
    """After a reboot, no process owns the earlier injections, so they are due for a revert before they expire."""
    before_reboot = await open_injector()
    injection = await before_reboot.inject_or_fail("pause", "tikv1", duration_s=300)
    db = await Database.open(before_reboot.database)
    await db.execute("UPDATE injections SET boot = 'an earlier one'")
    await db.close()
    after_reboot = await open_injector()
    assert await after_reboot.run_due_steps() == {injection.id: InjectionState.REVERTED.value}
    assert await after_reboot.actor.journal.find_revert_reason(injection.id) == "the host rebooted"
