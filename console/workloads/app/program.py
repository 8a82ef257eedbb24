"""Runs a user's command without a shell or `sudo` privileges, and ensures that it does not outlive the console."""

import asyncio
import contextlib
import os
import pwd
import signal
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from console.util.input.cpu_budget import CpuBudget

from .output import LineSink, ProgramOutput

GUARDIAN_FILE = Path(__file__).with_name("guardian.py")
STOP_DEADLINE_S = 6.0  # more than the guardian's grace period
PIECE_BYTES = 8192
MAX_OUTPUT_BYTES_PER_S = 1_300_000
OUTPUT_CPU_SHARE = 0.1  # fraction of one core; many short lines cost more than their size suggests


class ProgramError(Exception):
    """A user command could not be started."""


class Program:
    """A running command, supervised by a guardian process. Create it with `start_program`."""

    def __init__(
        self, guardian: asyncio.subprocess.Process, output_pipe: int, output_budget: CpuBudget, log: LineSink | None
    ) -> None:
        self._output_budget = output_budget
        self._guardian = guardian
        self.output = ProgramOutput(log)
        self._ending = asyncio.create_task(self._read_until_end(output_pipe), name="output of a program")

    @property
    def pid(self) -> int:
        """The PID of the guardian, which is an ancestor of all the program's processes."""
        return self._guardian.pid

    @property
    def exit_code(self) -> int | None:
        """The exit code, or None until the program has exited and all its output has been read."""
        return self._guardian.returncode if self._ending.done() else None

    async def wait(self) -> None:
        await asyncio.wait({self._ending})

    def call_on_exit(self, callback: Callable[[Program], None]) -> None:
        """Call `callback` once the program and all its descendants have exited."""
        self._ending.add_done_callback(lambda _: callback(self))

    def terminate(self) -> None:
        """Ask the guardian to terminate the program and all its descendants."""
        assert self._guardian.stdin is not None
        self._guardian.stdin.close()

    async def stop(self) -> None:
        """Terminate the program, and wait up to `STOP_DEADLINE_S` for it to exit.

        If any of its processes are still running after that, the guardian process keeps trying to kill them.
        """
        self.terminate()
        await asyncio.wait({self._ending}, timeout=STOP_DEADLINE_S)

    async def _read_until_end(self, output_pipe: int) -> None:
        reader = asyncio.StreamReader()
        transport, _ = await asyncio.get_running_loop().connect_read_pipe(
            lambda: asyncio.StreamReaderProtocol(reader), os.fdopen(output_pipe, "rb", buffering=0)
        )
        with contextlib.closing(transport):
            while piece := await reader.read(PIECE_BYTES):
                async with self._output_budget:
                    self.output.add_bytes(piece)
                await asyncio.sleep(len(piece) / MAX_OUTPUT_BYTES_PER_S)
        self.output.add_bytes(b"\n")  # The last line may be unterminated.
        await self._guardian.wait()


async def start_program(
    command: Sequence[str],
    variables: Mapping[str, str],
    *,
    output_budget: CpuBudget | None = None,
    log: LineSink | None = None,
    is_service: bool = False,
) -> Program:
    """Start a command in the working directory, with `variables` added to the user's environment.

    Args:
        is_service: Keep standard input open, and allow the program to daemonize.

    Raises:
        ProgramError: If the command cannot be started.
    """
    user, environment = choose_user(os.environ)
    try:
        with contextlib.ExitStack() as on_exit, contextlib.ExitStack() as on_failure:
            # uvloop would supply a socket. Linux can reopen only a pipe as /dev/stderr, and only for the pipe's owner.
            read_end, write_end = os.pipe()
            on_exit.callback(os.close, write_end)
            on_failure.callback(os.close, read_end)
            give_to_user(write_end)
            guardian = await asyncio.create_subprocess_exec(
                *(sys.executable, "-I", "-S", str(GUARDIAN_FILE), user, "service" if is_service else "command"),
                *command,
                stdin=asyncio.subprocess.PIPE,
                stdout=write_end,
                stderr=write_end,
                env={"PYTHONUNBUFFERED": "1", **environment, **variables},
                start_new_session=True,
            )
            on_failure.pop_all()
    except (OSError, ValueError) as error:
        raise ProgramError(f"failed to start {command[0]}: {error}") from error
    return Program(guardian, read_end, output_budget or CpuBudget(OUTPUT_CPU_SHARE), log)


def give_to_user(descriptor: int) -> None:
    """Under `sudo`, make the invoking user the owner of an open file. Raises OSError and ProgramError."""
    if user := choose_user(os.environ)[0]:
        uid, gid, _ = user.split(":")
        os.fchown(descriptor, int(uid), int(gid))


def choose_user(environment: Mapping[str, str]) -> tuple[str, dict[str, str]]:
    """Return the guardian's USER argument and the environment of the user who invoked `sudo`.

    USER is empty without `sudo`. Raises `ProgramError` if privileges cannot be dropped.
    """
    caller = environment.get("SUDO_UID", str(os.geteuid()))
    if caller == str(os.geteuid()):
        return "", dict(environment)
    remedy = "start the app manually and probe it with --url"
    if os.geteuid() != 0:
        raise ProgramError(f"cannot drop sudo privileges; {remedy}")
    try:
        account = pwd.getpwuid(int(caller))
    except KeyError, ValueError, OverflowError:
        raise ProgramError(f"the invoking sudo user has no account on this host; {remedy}") from None
    groups = ",".join(map(str, os.getgrouplist(account.pw_name, account.pw_gid)))
    own_variables = {name: value for name, value in environment.items() if not name.startswith("SUDO_")}
    own_variables |= {"HOME": account.pw_dir, "USER": account.pw_name, "LOGNAME": account.pw_name}
    return f"{account.pw_uid}:{account.pw_gid}:{groups}", own_variables


def describe_exit(code: int) -> str:
    """Describe an exit code, such as `exit code 1`, or `signal SIGKILL` for 137."""
    signal_number = code - 128 if code > 0 else -code  # Shells report signal N as 128 + N, and Python as -N.
    with contextlib.suppress(ValueError):
        return f"signal {signal.Signals(signal_number).name}"
    return f"exit code {code}"
