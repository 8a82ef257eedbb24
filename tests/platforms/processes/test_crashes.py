"""Test that a bare process crash is reported from its log and distinguished from a kill.

`servers` runs mock processes for pd0 and tikv0 to tikv2. `hosts` is a mock `tiup cluster` deployment behind a local
sshd. `wait_for_name` asserts that the console diagnoses the given fault on the given server.
Each `*_PANIC` is a sample panic log, and the matching `*_WORDS` is its message and source line.
"""

import asyncio
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from console.platforms.processes import log_files
from console.platforms.processes.local.discovery import identify_process
from console.platforms.processes.local.process_watch import ExitStatus, OomCounter, ProcessWatch
from console.platforms.processes.shell import Shell
from console.session.live import Session
from tests.tikv.crash_logs import GO_PANIC, GO_WORDS, SNAPSHOT_PANIC, SNAPSHOT_WORDS

from .conftest import DEADLINE_S, MockServers, inject, open_console, revert, wait_for_name


def crash(servers: MockServers, name: str, file: str, output_text: str) -> None:
    """Append text to one of the server's output files, then kill the server."""
    with (servers.folder[name] / file).open("a") as output:
        output.write(output_text)
    servers.find(name).kill()


async def wait_for_log_offsets(session: Session) -> None:
    """Wait until the console knows where the output of each running process begins."""
    files = session.resources.actor.lab.log_files

    def are_offsets_confirmed() -> bool:
        running = [instance for instance in session.sources.directory.instances.values() if instance.pid]
        return all(getattr(files._find_mark(instance), "is_confirmed", False) for instance in running)

    assert await session.wait_until(are_offsets_confirmed, DEADLINE_S)


async def list_summaries(session: Session) -> list[str]:
    """Return the session's crashes. A plain SIGKILL does not count as one."""
    return [crash.summary for crash in await session.list_crashes(since=0.0, allows_kills=True)]


@pytest.mark.thorough
async def test_a_panic_is_a_crash_and_the_next_kill_is_not(servers: MockServers) -> None:
    servers.start()
    async with open_console(f"local://{servers.id}") as session:
        await wait_for_log_offsets(session)
        crash(servers, "tikv0", "tikv.log", SNAPSHOT_PANIC)
        await wait_for_name(session, "crash", "tikv0")
        assert session.diagnosed[0].diagnosis.narrative.startswith(f"tikv0 crashed: {SNAPSHOT_WORDS}.")

        # Restart the store and kill it. The old panic is still in its log.
        await session.resources.actor.lab.start(f"store@{servers.address['tikv0']}")
        servers.wait()
        assert await session.wait_until(lambda: session.view().cluster.instances["tikv0"].started, DEADLINE_S)
        await inject(session, "kill", "tikv0")
        await wait_for_name(session, "kill", "tikv0")
        assert await list_summaries(session) == [f"tikv0 crashed: {SNAPSHOT_WORDS}"]
        await revert(session)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("last_output", "diagnosis", "summaries"),
    [(GO_PANIC, "crash", [f"tikv2 crashed: {GO_WORDS}"]), ("", "kill", [])],
    ids=["new panic", "only the earlier panic"],
)
async def test_go_panic_is_read_from_stderr(
    servers: MockServers, last_output: str, diagnosis: str, summaries: list[str]
) -> None:
    """The stderr file already holds an earlier process's panic, which must not be attributed to this one."""
    errors = servers.folder["tikv2"] / "errors"
    errors.write_text(GO_PANIC.replace("nil map", "a map of an earlier process"))
    servers.start("pd0", "tikv0", "tikv1")
    with errors.open("a") as output:
        subprocess.Popen(servers.build_command("tikv2"), cwd=servers.folder["tikv2"], stderr=output)
    servers.wait()
    async with open_console(f"local://{servers.id}") as session:
        crash(servers, "tikv2", "errors", last_output)
        await wait_for_name(session, diagnosis, "tikv2")
        assert await list_summaries(session) == summaries


@pytest.mark.thorough
async def test_crash_before_the_session_is_reported(servers: MockServers) -> None:
    servers.start()
    async with open_console(f"local://{servers.id}"):
        pass  # an earlier session saves the server list, so that the next one knows the dead store
    crash(servers, "tikv1", "tikv.log", SNAPSHOT_PANIC)
    async with open_console(f"local://{servers.id}") as session:
        await wait_for_name(session, "crash", "tikv1")


@pytest.mark.thorough
async def test_systemd_unit_panic_is_read_from_its_host(hosts: MockServers) -> None:
    async with open_console("tiup://lab") as session:
        await wait_for_log_offsets(session)
        crash(hosts, "tikv1", "tikv_stderr.log", GO_PANIC)
        await wait_for_name(session, "crash", "tikv1")
        assert await list_summaries(session) == [f"tikv1 crashed: {GO_WORDS}"]


def test_oom_counter_detects_new_kill(tmp_path: Path) -> None:
    events = tmp_path / "memory.events"
    events.write_text("oom 3\noom_kill 1\n")
    counter = OomCounter()
    counter.record_baseline(str(tmp_path))
    assert not counter.has_risen()

    events.write_text("oom 4\noom_kill 2\n")
    assert counter.has_risen()


@pytest.mark.thorough
@pytest.mark.skipif(sys.platform != "linux", reason="it needs Linux")
async def test_process_watch_detects_pause_and_exit() -> None:
    with subprocess.Popen(["sleep", "600"]) as sleeper:
        process = psutil.Process(sleeper.pid)
        watch = ProcessWatch()
        watch.watch([identify_process(process)])
        assert watch.poll() == (False, set())  # (has_exit, paused_pids)

        process.suspend()
        os.waitpid(sleeper.pid, os.WUNTRACED)
        assert watch.poll() == (False, {sleeper.pid})

        process.kill()
        await asyncio.wait_for(watch.wait_for_exit(10 * DEADLINE_S), DEADLINE_S)  # must return before its own timeout
        assert watch.poll().has_exit
        watch.close()


@pytest.mark.skipif(sys.platform != "linux", reason="it needs Linux")
@pytest.mark.parametrize("is_reaped", [False, True])
def test_exit_signal_is_read_without_reaping_process(is_reaped: bool) -> None:
    with subprocess.Popen(["sleep", "600"]) as sleeper:
        status = ExitStatus(identify_process(psutil.Process(sleeper.pid)), os.geteuid())
        assert status.read_code() is None

        sleeper.terminate()
        os.waitid(os.P_PID, sleeper.pid, os.WEXITED | (0 if is_reaped else os.WNOWAIT))
        kernel = tuple(int(number) for number in re.findall(r"\d+", os.uname().release)[:2])
        # Only Linux 6.15 and later keep the exit status of a reaped process.
        assert status.read_code() == (None if is_reaped and kernel < (6, 15) else 128 + signal.SIGTERM)
        status.close()


@pytest.mark.thorough
@pytest.mark.skipif(sys.platform != "linux", reason="it needs Linux")
async def test_sigabrt_is_reported_as_crash(servers: MockServers) -> None:
    servers.start("pd0", "tikv0", "tikv1")
    with subprocess.Popen(servers.build_command("tikv2"), cwd=servers.folder["tikv2"]) as server:
        servers.wait()
        async with open_console(f"local://{servers.id}") as session:
            os.kill(server.pid, signal.SIGABRT)
            await wait_for_name(session, "crash", "tikv2")
            assert "SIGABRT" in (await list_summaries(session))[0]


async def test_long_remote_log_is_read_in_pages(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_files, "PAGE_BYTES", 4)
    (tmp_path / "log").write_text("0123456789\nabc")

    tail = await log_files.read_remote_tail(Shell(), str(tmp_path / "log"), offset=1, max_bytes=99)

    assert tail.text == "123456789\nabc"
