"""The base class for a mock cluster in the guest, which tests operate through the console's command line."""

import asyncio
import json
import os
import shlex
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

from tests.faults.docker.owned_cluster import TARGET
from tests.faults.shell import CommandResult

from .guest import Guest

GAUGE = Path(__file__).with_name("gauge.py")
PD = "pd1"
TIMEOUT_S = 300


class Deployment(ABC):
    """One PD member and three stores, each under `gauge.py`. It is an `OwnedTarget` for the store `TARGET`."""

    has_own_networks: bool  # each server has a network namespace, and there is a load generator

    def __init__(self, guest: Guest, *options: str) -> None:
        self.guest = guest
        self.options = options  # select this cluster on the command line

    @abstractmethod
    async def find_pid(self, server: str) -> int:
        """Return the server's PID in the guest, or 0 if it is not running."""

    @abstractmethod
    async def find_address(self, server: str) -> tuple[str, int]:
        """Return the IP address and port to which the other servers connect."""

    @abstractmethod
    async def configure(self, kind: str) -> None:
        """Give the target settings of its own."""

    @abstractmethod
    async def capture(self) -> dict[str, Any]:
        """Return all settings that a fault could change."""

    @abstractmethod
    async def has_timer(self) -> bool:
        """Return whether something in the guest is still waiting to end a fault."""

    @abstractmethod
    async def wait_until_up(self) -> None:
        """Wait until all servers accept connections."""

    @abstractmethod
    async def reboot(self) -> None:
        """Reboot the guest, with the servers set to start at boot."""

    async def ask_gauge(self, server: str, *request: object) -> Any:
        """Return a measurement of `gauge.py`, or None if the server exited during it."""
        socket = f"/proc/{await self.find_pid(server)}/cwd/gauge.sock"
        output = await self.guest.run(f"echo {shlex.quote(json.dumps(request))} | socat -t 120 - UNIX-CONNECT:{socket}")
        return json.loads(output or "null")

    async def request_fault(self, kind: str, params: Mapping[str, float], seconds: int = 600) -> CommandResult:
        """Run `inject` for the target."""
        words = [f"{name}={value}" for name, value in params.items()]
        return await run_console("inject", kind, TARGET, f"{seconds}s", *words, *self.options)


def find_database() -> Path:
    """Return the journal of the current test."""
    return Path(os.environ["CHAOS_CONSOLE_HOME"], "console.db")


async def run_console(*words: str) -> CommandResult:
    """Run `chaos-console` on the host."""
    command = [sys.executable, "-m", "console", *words]
    done = await asyncio.to_thread(
        subprocess.run, command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_S
    )
    print(f"$ {shlex.join(words)}\n{done.stdout}{done.stderr}")
    return CommandResult(done.returncode, done.stdout, done.stderr)


async def wait_until(condition: Callable[[], Awaitable[object]]) -> None:
    """Poll a condition slowly, because each command takes CPU time from the guest."""
    deadline = time.monotonic() + TIMEOUT_S
    while not await condition():
        assert time.monotonic() < deadline, f"timed out waiting for {condition.__name__}"
        await asyncio.sleep(2)
