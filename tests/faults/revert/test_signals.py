"""Test that faults are reverted when the console or watchdog receives a signal.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `sessions()` starts a console.
`shell` runs `chaos-console` commands.
"""

import asyncio
import os
import signal
from pathlib import Path

import pytest

from tests.faults.environment import LabEnv
from tests.faults.fixtures import Sessions
from tests.faults.journal_file import find_watchdog, kill_watchdog, map_states, stop_watchdog
from tests.faults.shell import Shell
from tests.support import relaxed_timeouts
from tests.ui.terminal.pty_app import Terminal

PAUSE_COMMAND = b":inject pause tikv1\r"


class RunTerminal(Terminal):
    """`chaos-console run` on a pty, with relaxed timeouts for busy machines."""

    program = ("-m", relaxed_timeouts.MODULE_NAME, "run")


async def inject_pause(lab_env: LabEnv, console: RunTerminal) -> None:
    """Pause tikv1 from the command line of the dashboard, and wait until Docker shows the pause.

    Each key is sent once, after the screen that takes it has appeared. The guard refuses faults until the first
    observations have arrived, which the dashboard shows as HEALTHY.
    """
    await asyncio.to_thread(console.read_until, "HEALTHY", 120)
    await asyncio.to_thread(console.send, PAUSE_COMMAND)
    await asyncio.to_thread(console.read_until, "symptoms", 60)  # the preview, which Enter confirms
    await asyncio.to_thread(console.pause)
    await asyncio.to_thread(console.send, b"\r")
    await asyncio.to_thread(console.read_until, "FAULT ACTIVE", 60)
    await lab_env.wait_for_status("tikv1", "paused", seconds=60)


@pytest.mark.thorough
@pytest.mark.parametrize("signum", [signal.SIGTERM, signal.SIGHUP])
async def test_signalled_console_reverts_and_restores_the_terminal(
    lab_env: LabEnv, tmp_path: Path, signum: signal.Signals
) -> None:
    """The console reverts its faults, restores the terminal, and its exit code names the signal."""
    before = await lab_env.snapshot_all()
    home = tmp_path / "state"
    with RunTerminal(
        "--project", lab_env.project, "--docker-host", lab_env.docker_host, CHAOS_CONSOLE_HOME=str(home)
    ) as console:
        await inject_pause(lab_env, console)
        console.signal(signum)
        assert await asyncio.to_thread(console.wait, 60) == 128 + signum
        assert console.restored
    await stop_watchdog(home / "console.db")

    assert await lab_env.snapshot_all() == before
    assert await lab_env.list_helpers() == []
    assert set(map_states(home / "console.db").values()) == {"reverted"}


@pytest.mark.thorough
async def test_watchdog_reverts_for_a_killed_console(lab_env: LabEnv, tmp_path: Path) -> None:
    before = await lab_env.snapshot_all()
    home = tmp_path / "state"
    with RunTerminal(
        "--project", lab_env.project, "--docker-host", lab_env.docker_host, CHAOS_CONSOLE_HOME=str(home)
    ) as console:
        await inject_pause(lab_env, console)

        async def is_journalled() -> bool:
            """Killing the console before this would delay the `reverted` state by a two-minute wait for late calls."""
            return set(map_states(home / "console.db").values()) <= {"applied", "verified"}

        await lab_env.wait_until(is_journalled, "the applied state in the journal")
        console.signal(signal.SIGKILL)
        console.process.wait()

    async def is_reverted() -> bool:
        return set(map_states(home / "console.db").values()) == {"reverted"}

    await lab_env.wait_until(is_reverted, "the watchdog", seconds=60)
    assert await lab_env.snapshot_all() == before
    await stop_watchdog(home / "console.db")


@pytest.mark.thorough
async def test_watchdog_ignores_terminal_signals(lab_env: LabEnv, shell: Shell) -> None:
    """The watchdog ignores SIGHUP and SIGINT, and reverts the fault at its end."""
    before = await lab_env.snapshot_service("tikv1")
    injected = await shell.run("inject", "pause", "tikv1", *shell.cluster_options, "--duration", "6", "--json")
    assert injected.code == 0, injected.err
    pid = find_watchdog(shell.database)
    assert pid is not None

    for signum in (signal.SIGHUP, signal.SIGINT):
        os.kill(pid, signum)

    async def is_reverted() -> bool:
        return map_states(shell.database)[injected.data["id"]] == "reverted"

    await lab_env.wait_until(is_reverted, "the watchdog", seconds=40)
    assert find_watchdog(shell.database) in (pid, None), "no replacement watchdog did the revert"
    assert await lab_env.snapshot_service("tikv1") == before


@pytest.mark.thorough
async def test_next_console_reverts_after_the_watchdog_ended(lab_env: LabEnv, shell: Shell, sessions: Sessions) -> None:
    """A watchdog that is killed leaves the journal as it is, and the next console reverts what is overdue."""
    before = await lab_env.snapshot_service("tikv1")
    injected = await shell.run("inject", "pause", "tikv1", *shell.cluster_options, "--duration", "15", "--json")
    assert injected.code == 0, injected.err
    assert kill_watchdog(shell.database, signal.SIGKILL)

    async def is_gone() -> bool:
        return find_watchdog(shell.database) is None

    await lab_env.wait_until(is_gone, "the watchdog's end")
    assert (await lab_env.inspect("tikv1"))["State"]["Paused"]

    await sessions(record=False)

    async def is_reverted() -> bool:
        return map_states(shell.database)[injected.data["id"]] == "reverted"

    await lab_env.wait_until(is_reverted, "the next console", seconds=60)
    assert await lab_env.snapshot_service("tikv1") == before
