"""Test with real processes that another process's lock delays no undo, and that its record is written afterward.

The lock is held until the fault is gone, so an undo that waited for it would never happen. `shell` runs `chaos-console`
commands, and `sessions()` starts a console.
"""

import asyncio
import signal
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from console.model.fault import InjectionRequest, Outcome
from console.storage import database
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Sessions
from tests.faults.journal_file import kill_watchdog, list_steps, map_states
from tests.faults.shell import Shell
from tests.storage.locks import hold_lock

pytestmark = pytest.mark.thorough


async def inject_pause(shell: Shell, duration: str = "600s") -> str:
    return (await shell.run("inject", "pause", "tikv1", duration, *shell.cluster_options, "--json")).data["id"]


async def wait_for_record(lab_env: LabEnv, path: Path, injection: str) -> None:
    def count_audit_rows() -> int:
        with closing(sqlite3.connect(path)) as db:
            return db.execute("SELECT count(*) FROM audit WHERE action='revert'").fetchone()[0]

    def has_revert_steps() -> bool:
        return list_steps(path, injection)[-2:] == ["reverting", "reverted"]

    # The audit log and the journal are written in separate transactions, in either order.
    await lab_env.wait_until(lambda: asyncio.to_thread(count_audit_rows), "the audit row")
    await lab_env.wait_until(lambda: asyncio.to_thread(has_revert_steps), "the revert in the journal")
    assert count_audit_rows() == 1


@pytest.mark.parametrize("trigger", ["revert", "expiry", "SIGTERM"])
async def test_watchdog_records_the_revert_once_the_lock_is_gone(lab_env: LabEnv, shell: Shell, trigger: str) -> None:
    injection = await inject_pause(shell, "4s" if trigger == "expiry" else "600s")
    with hold_lock(shell.database):
        if trigger == "revert":
            result = await shell.run("revert")
            assert (result.code, "the results are saved" in result.err) == (0, True), result
        elif trigger == "SIGTERM":
            kill_watchdog(shell.database, signal.SIGTERM)
        await lab_env.wait_for_status("tikv1", "running")

        async def has_ended() -> bool:
            return (await shell.run("injections", "--json")).data == []

        await lab_env.wait_until(has_ended, "the result")
        assert map_states(shell.database) == {injection: "verified"}
    if trigger == "SIGTERM":  # It has exited, so the next command writes the record.
        await shell.run("tickets", "list")
    await wait_for_record(lab_env, shell.database, injection)


@pytest.mark.parametrize("blocks_reads", [False, True])
async def test_no_later_process_repeats_an_unrecorded_undo(lab_env: LabEnv, shell: Shell, blocks_reads: bool) -> None:
    injection = await inject_pause(shell)
    kill_watchdog(shell.database)
    with hold_lock(shell.database, blocks_reads=blocks_reads):
        result = await shell.run("revert")
        assert (result.code, "COMPLETE" in result.out) == (0, True), result
        await lab_env.run_docker("pause", lab_env.name("tikv1"))  # someone else's fault
        assert "COMPLETE" not in (await shell.run("revert")).out
    await wait_for_record(lab_env, shell.database, injection)
    assert (await lab_env.inspect("tikv1"))["State"]["Paused"]
    await lab_env.run_docker("unpause", lab_env.name("tikv1"))
    assert "DISARMED" in (await shell.run("inject", "pause", "tikv2", *shell.cluster_options)).err


@pytest.mark.parametrize("trigger", ["kill switch", "one fault", "expiry", "exit"])
async def test_console_reverts_while_its_other_queries_wait(
    lab_env: LabEnv, sessions: Sessions, monkeypatch: pytest.MonkeyPatch, trigger: str
) -> None:
    session = await sessions(record=False)
    path = session.actor.db.path
    assert await session.wait_until(lambda: len(session.view().cluster.stores) == 3, seconds=20)
    request = InjectionRequest("pause", "tikv1", duration_s=3 if trigger == "expiry" else 600)
    (injection,) = await session.operations.inject(request)
    kill_watchdog(path)
    monkeypatch.setattr(database, "BUSY_TIMEOUT_S", 3600)
    with hold_lock(path):
        write = asyncio.create_task(session.actor.db.execute("DELETE FROM damages"))
        if trigger == "kill switch":
            (result,) = await session.operations.revert_all("kill switch")
            assert result.outcome is Outcome.COMPLETE
        elif trigger == "one fault":
            assert (await session.operations.revert(injection.id)).outcome is Outcome.COMPLETE
        elif trigger == "exit":
            await session.operations.revert_all("exit", disarm=False)
        await lab_env.wait_for_status("tikv1", "running")
        assert not write.done()
    await write
    await wait_for_record(lab_env, path, injection.id)
