"""Test with real processes that one of them always finishes a revert, or that the user is told that none will.

`shell` runs `chaos-console` commands, and `sessions()` starts a console. `proxy.shut()` cuts the link to the engine.
"""

import asyncio
import os
import shutil
import signal
import sqlite3
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path

import pytest
import pytest_asyncio

from console.model.fault import InjectionRequest
from console.util.host_identity import is_process_running
from tests.faults.docker.engine_proxy import EngineProxy
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Sessions
from tests.faults.journal_file import find_watchdog, kill_watchdog, map_states
from tests.faults.shell import Shell

pytestmark = pytest.mark.thorough


@pytest_asyncio.fixture
async def proxy(lab_env: LabEnv, tmp_path: Path) -> AsyncIterator[EngineProxy]:
    proxy = EngineProxy(lab_env.docker_host, tmp_path)
    await proxy.open()
    yield proxy
    await proxy.shut()


async def inject_pause(shell: Shell, address: str, duration: str = "600s") -> str:
    options = ("--docker-host", address, "--project", shell.lab_env.project, "--json")
    return (await shell.run("inject", "pause", "tikv1", duration, *options)).data["id"]


async def wait_for_exit(lab_env: LabEnv, pid: int) -> None:
    await lab_env.wait_until(lambda: asyncio.to_thread(lambda: not is_process_running(pid)), "the watchdog's exit")


async def test_kill_switch_outlasts_a_cut_link_and_a_dead_watchdog(lab_env: LabEnv, shell: Shell, proxy) -> None:
    injection = await inject_pause(shell, proxy.url)
    kill_watchdog(shell.database)
    await proxy.shut()
    result = await shell.run("revert")
    assert (result.code, "the watchdog retries" in result.err) == (5, True), result
    assert map_states(shell.database) == {injection: "reverting"}

    await proxy.open()
    await lab_env.wait_until(lambda: asyncio.to_thread(lambda: "reverted" in map_states(shell.database).values()), "it")
    assert (await lab_env.inspect("tikv1"))["State"]["Status"] == "running"


@pytest.mark.parametrize("end", ["forget", "delete"])
async def test_user_can_end_the_attempts(lab_env: LabEnv, shell: Shell, proxy, end: str) -> None:
    injection = await inject_pause(shell, proxy.url)
    pid = find_watchdog(shell.database)
    await proxy.shut()
    if end == "forget":
        result = await shell.run("revert", injection, "--forget")
        assert (result.code, "may still be active" in result.out) == (0, True), result
        assert map_states(shell.database) == {injection: "forgotten"}
    else:
        await shell.run("revert")
        shutil.rmtree(shell.home)
    await wait_for_exit(lab_env, pid)
    await lab_env.run_docker("unpause", lab_env.name("tikv1"))


@pytest.mark.parametrize(
    ("words", "code"), [(["injections"], 4), (["arm", "checked"], 4), (["status"], 1), (["tickets", "list"], 0)]
)
async def test_next_command_has_an_overdue_fault_reverted(lab_env: LabEnv, shell: Shell, words, code: int) -> None:
    await inject_pause(shell, lab_env.docker_host)
    assert "watchdog" not in (await shell.run("injections")).err
    kill_watchdog(shell.database)
    with closing(sqlite3.connect(shell.database)) as db, db:
        db.execute("UPDATE injections SET expires_boot = 1")

    result = await shell.run(*words, *(shell.cluster_options if words == ["status"] else ()))
    assert (result.code, "pause on tikv1 is overdue, and had no watchdog" in result.err) == (code, True), result
    await lab_env.wait_for_status("tikv1", "running")


async def test_next_command_leaves_a_fault_that_is_not_due_to_a_new_watchdog(lab_env: LabEnv, shell: Shell) -> None:
    injection = await inject_pause(shell, lab_env.docker_host)
    kill_watchdog(shell.database)
    result = await shell.run("injections")
    assert (result.code, "pause on tikv1 had no watchdog" in result.err) == (0, True), result
    assert find_watchdog(shell.database) is not None
    assert map_states(shell.database) == {injection: "verified"}


async def test_killed_watchdog_is_restarted_without_any_command(lab_env: LabEnv, shell: Shell) -> None:
    await inject_pause(shell, lab_env.docker_host, "5s")
    os.kill(find_watchdog(shell.database), signal.SIGKILL)
    await lab_env.wait_for_status("tikv1", "running")


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP])
async def test_console_replaces_its_watchdog(lab_env: LabEnv, sessions: Sessions, number: int) -> None:
    session = await sessions(record=False)
    database = session.actor.db.path
    assert await session.wait_until(lambda: len(session.view().cluster.stores) == 3, seconds=20)
    assert isinstance(await session.operations.inject(InjectionRequest("pause", "tikv1")), tuple)
    old_pid = find_watchdog(database)
    kill_watchdog(database, number)
    try:
        assert await session.wait_until(
            lambda: any("a new one was started" in e.text for e in session.timeline.events), 60
        )
        assert find_watchdog(database) not in (None, old_pid)
    finally:
        if number == signal.SIGSTOP:
            os.kill(old_pid, signal.SIGCONT)
    await wait_for_exit(lab_env, old_pid)
    assert list(map_states(database).values()) == ["verified"]
