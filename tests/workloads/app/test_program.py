"""Test running the user's program as a subprocess: privileges, output capture, and cleanup when the console exits.

Each program runs under a guardian process, which kills all its descendants when the program or the console exits.
"""

import asyncio
import os
import pwd
import subprocess
import sys

import psutil
import pytest
import uvloop

from console.workloads.app.output import MAX_LINE_BYTES, SHOWN_LINES, ProgramOutput
from console.workloads.app.program import Program, ProgramError, choose_user, describe_exit, start_program

# Prints three PIDs: a child, a daemon in its own session that ignores SIGTERM, and the shell itself.
PROCESS_TREE_SCRIPT = """
sleep 600 & echo $!
setsid sh -c 'trap "" TERM; sleep 600 & echo $!'
echo $$; wait
"""
# A minimal console: it starts the script in argv[1], prints those PIDs, and waits to be killed.
CONSOLE_SCRIPT = """
import asyncio, sys
from console.workloads.app.program import start_program

async def main():
    program = await start_program(["sh", "-c", sys.argv[1]], {})
    while len(lines := program.output.list_last_lines()) < 3:
        await asyncio.sleep(0.02)
    print(*lines, flush=True)
    await asyncio.sleep(600)

asyncio.run(main())
"""
on_linux = pytest.mark.skipif(sys.platform != "linux", reason="only Linux hands orphans to the guardian")


async def run_to_end(*command: str, **variables: str) -> Program:
    program = await start_program(command, variables)
    await program.wait()
    await program.stop()
    return program


def read_output(*pieces: bytes) -> ProgramOutput:
    output = ProgramOutput()
    for piece in pieces:
        output.add_bytes(piece)
    return output


async def test_program_gets_unexpanded_arguments_and_environment() -> None:
    program = await run_to_end("echo", "$HOME; `id`", "*")
    assert program.output.list_last_lines() == ("$HOME; `id` *",)

    program = await run_to_end("sh", "-c", "echo $PD_ENDPOINTS >&2; exit 3", PD_ENDPOINTS="a:1,b:2")
    assert program.exit_code == 3
    assert program.output.list_last_lines() == ("a:1,b:2",)


async def test_missing_program_and_fatal_signal_are_reported(tmp_path, monkeypatch) -> None:
    (tmp_path / "unreadable").symlink_to("unreadable")  # Even root cannot search a symlink loop.
    monkeypatch.setenv("PATH", str(tmp_path / "unreadable"), prepend=":")
    missing = await run_to_end("no-such-shop")
    assert missing.output.list_last_lines() == ("no-such-shop: No such file or directory",)
    assert describe_exit(missing.exit_code) == "exit code 127"

    program = await run_to_end("sh", "-c", "kill -KILL $$")
    assert describe_exit(program.exit_code) == "signal SIGKILL"


@on_linux
async def test_child_process_does_not_outlive_program() -> None:
    program = await run_to_end("sh", "-c", "setsid sleep 600 & echo $!")
    assert not psutil.pid_exists(int(program.output.list_last_lines()[0]))


@on_linux
@pytest.mark.thorough
def test_nothing_outlives_a_killed_console() -> None:
    with subprocess.Popen(
        [sys.executable, "-c", CONSOLE_SCRIPT, PROCESS_TREE_SCRIPT], stdout=subprocess.PIPE
    ) as console:
        processes = [psutil.Process(int(word)) for word in console.stdout.readline().split()]
        console.kill()
    assert len(processes) == 3

    _, survivors = psutil.wait_procs(processes, timeout=60)
    assert not survivors


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can become another user")
async def test_a_program_runs_as_the_user_who_called_sudo(monkeypatch: pytest.MonkeyPatch) -> None:
    nobody = pwd.getpwnam("nobody")
    monkeypatch.setenv("SUDO_UID", str(nobody.pw_uid))
    program = await run_to_end("sh", "-c", "id -u; id -ru; id -G >/dev/stdout; echo $HOME $SUDO_UID >/dev/stderr")
    uid = str(nobody.pw_uid)

    # The last line has only $HOME, because the SUDO_ variables are removed.
    assert program.output.list_last_lines() == (uid, uid, str(nobody.pw_gid), nobody.pw_dir)


@pytest.mark.parametrize(
    ("own_uid", "caller"),
    [(1001, "1000"), (0, "4000000123"), (0, "me")],
    ids=["not root", "unknown UID", "invalid UID"],
)
def test_program_is_refused_if_privileges_cannot_be_dropped(
    monkeypatch: pytest.MonkeyPatch, own_uid: int, caller: str
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: own_uid)
    with pytest.raises(ProgramError, match="start the app manually"):
        choose_user({"SUDO_UID": caller})


def test_a_program_can_reopen_its_output_under_uvloop() -> None:
    """By default, uvloop gives a subprocess a socket, which Linux cannot reopen as /dev/stdout."""
    program = uvloop.run(run_to_end("sh", "-c", "echo out >/dev/stdout; echo err >/dev/stderr"))
    assert program.exit_code == 0
    assert program.output.list_last_lines() == ("out", "err")


async def test_python_output_is_not_buffered(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    # `os._exit` does not flush, so a buffered line would be lost.
    program = await run_to_end(sys.executable, "-S", "-c", "import os; print('port 8123'); os._exit(1)")
    assert program.output.list_last_lines() == ("port 8123",)


@on_linux
@pytest.mark.parametrize(
    ("script", "code"),
    [
        # After a start script succeeds, the exit code is its daemon's. After it fails, nothing is awaited.
        ("(while kill -0 $$ 2>/dev/null; do sleep 0.01; done; exit 7) &", 7),
        ("sleep 600 & exit 3", 3),
        ("timeout 0.05 cat", 124),  # the exit code of `timeout`, because stdin stays open
        ("true", 0),
    ],
    ids=["daemon", "failed start script", "open input", "no daemon"],
)
async def test_a_service_behaves_as_in_a_terminal(script: str, code: int) -> None:
    program = await start_program(["sh", "-c", script], {}, is_service=True)
    await program.wait()
    await program.stop()
    assert program.exit_code == code


async def test_a_check_has_no_input() -> None:
    program = await run_to_end("cat")  # It would hang if stdin stayed open.
    assert program.exit_code == 0


async def test_stop_terminates_running_program() -> None:
    program = await start_program(["sh", "-c", "echo $$; exec sleep 600"], {})
    while not (lines := program.output.list_last_lines()):  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    await program.stop()
    assert not psutil.pid_exists(int(lines[0]))


@pytest.mark.parametrize(
    ("text", "panic"),
    [
        (
            b"thread 'tokio-worker' panicked at src/pd/cluster.rs:295:40:\ncalled `Option::unwrap()` on a `None`\n",
            "thread 'tokio-worker' panicked at src/pd/cluster.rs:295:40: called `Option::unwrap()` on a `None`",
        ),
        (b"panic: runtime error: index out of range\n\ngoroutine 1\n", "panic: runtime error: index out of range"),
        (b"12:00 http: panic serving 127.0.0.1:1: nil map\n", "12:00 http: panic serving 127.0.0.1:1: nil map"),
        (b"pyo3_runtime.PanicException: no leader\n", "pyo3_runtime.PanicException: no leader"),
        (b'Exception in thread "main" java.lang.Error\n', 'Exception in thread "main" java.lang.Error'),
    ],
    ids=["Rust", "Go", "Go HTTP handler", "PyO3", "Java"],
)
def test_a_panic_is_quoted_once_however_its_bytes_arrive(text: bytes, panic: str) -> None:
    output = read_output(b"order 1\n", *(bytes([byte]) for byte in text), b"order 2\n")
    assert output.take_panics() == (panic,)
    assert output.take_panics() == ()


def test_ordinary_errors_are_not_panics() -> None:
    assert not read_output(b"recover_panics=true\nERROR the region has no leader\n").take_panics()


def test_output_is_capped_printable_and_redacted() -> None:
    output = read_output(
        b"line\n" * 10_000, b"x" * 100 * MAX_LINE_BYTES, b"\n\x1b[2Jpanic: password=hunter2secret\xff\n"
    )
    lines = output.list_last_lines()
    assert len(lines) == SHOWN_LINES
    for text in (*lines, *output.take_panics()):
        assert text.isprintable()
        assert len(text) <= 300  # the display limit per line
        assert "hunter2secret" not in text
