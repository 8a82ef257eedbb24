"""Runs a command of the user: without a shell, without the rights of `sudo`, and no longer than the console."""

from __future__ import annotations

import asyncio
import contextlib
import os
import pwd
import signal
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from .output import ProgramOutput

GUARDIAN_FILE = Path(__file__).with_name("guardian.py")
STOP_DEADLINE_S = 6.0  # more than the guardian's grace period
PIECE_BYTES = 65_536
FLOOD_PAUSE_S = 0.05  # after a whole piece, so that a flood of output cannot starve the console


class ProgramError(Exception):
    """A command cannot be run; the message is one line."""


class Program:
    """One process of a command, below its guardian. `start_program` makes it."""

    def __init__(self, guardian: asyncio.subprocess.Process) -> None:
        self._guardian = guardian
        self.output = ProgramOutput()
        self._ending = asyncio.create_task(self._read_until_end(), name="output of a program")

    @property
    def exit_code(self) -> int | None:
        """Its exit code, once it has ended and all its output is read."""
        return self._guardian.returncode if self._ending.done() else None

    async def wait(self) -> None:
        """Wait until it has ended."""
        await asyncio.wait({self._ending})

    async def stop(self) -> None:
        """End it with all its descendants."""
        assert self._guardian.stdin is not None
        self._guardian.stdin.close()
        await asyncio.wait({self._ending}, timeout=STOP_DEADLINE_S)
        self._ending.cancel()

    async def _read_until_end(self) -> None:
        assert self._guardian.stdout is not None
        while piece := await self._guardian.stdout.read(PIECE_BYTES):
            self.output.add_bytes(piece)
            await asyncio.sleep(FLOOD_PAUSE_S * len(piece) / PIECE_BYTES)
        await self._guardian.wait()


async def start_program(command: Sequence[str], variables: Mapping[str, str]) -> Program:
    """Start a command in the working directory, with these variables beside the user's own. Raises ProgramError."""
    user, environment = choose_user(os.environ)
    try:
        guardian = await asyncio.create_subprocess_exec(
            *(sys.executable, "-I", "-S", str(GUARDIAN_FILE), user, *command),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            env={**environment, **variables},
            start_new_session=True,
        )
    except (OSError, ValueError) as error:
        raise ProgramError(f"{command[0]} cannot be started: {error}") from error
    return Program(guardian)


def choose_user(environment: Mapping[str, str]) -> tuple[str, dict[str, str]]:
    """Return the guardian's USER and the environment of whoever has called `sudo`. Raises ProgramError."""
    caller = environment.get("SUDO_UID", str(os.geteuid()))
    if caller == str(os.geteuid()):
        return "", dict(environment)
    remedy = "start the application yourself, and probe it with --url"
    if os.geteuid() != 0:
        raise ProgramError(f"the console cannot give up the user that sudo has lent it; {remedy}")
    try:
        account = pwd.getpwuid(int(caller))
    except (KeyError, ValueError, OverflowError):
        raise ProgramError(f"the user who has called sudo has no account here; {remedy}") from None
    groups = ",".join(map(str, os.getgrouplist(account.pw_name, account.pw_gid)))
    own_variables = {name: value for name, value in environment.items() if not name.startswith("SUDO_")}
    own_variables |= {"HOME": account.pw_dir, "USER": account.pw_name, "LOGNAME": account.pw_name}
    return f"{account.pw_uid}:{account.pw_gid}:{groups}", own_variables


def describe_exit(code: int) -> str:
    """Return `exit code 1`, or the name of the signal that a code above 128 stands for."""
    with contextlib.suppress(ValueError):
        return f"signal {signal.Signals(code - 128 if code > 0 else -code).name}"
    return f"exit code {code}"
