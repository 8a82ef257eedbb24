"""Runs console commands as subprocesses, as an operator's script would."""

import asyncio
import json
import os
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from console.platforms.docker.engine.endpoint import DEADLINE_VARIABLE
from tests.cli.console_process import NO_ENGINE

from .environment import LabEnv
from .journal_file import stop_watchdog

ROOT = Path(__file__).resolve().parents[2]
COMMAND_S = 90.0
ENGINE_DEADLINE_S = 30


@dataclass(frozen=True)
class CommandResult:
    """The exit code and output of a command."""

    code: int
    out: str
    err: str

    @property
    def data(self) -> Any:
        """Standard output, parsed as JSON."""
        return json.loads(self.out)


@dataclass(frozen=True)
class Shell:
    """Runs console commands with `home` as their state directory."""

    lab_env: LabEnv
    home: Path

    @property
    def database(self) -> Path:
        """The path of the journal database."""
        return self.home / "console.db"

    @property
    def env(self) -> dict[str, str]:
        """The subprocess environment, with a longer engine timeout for overloaded hosts."""
        own = {"CHAOS_CONSOLE_HOME": str(self.home), "PYTHONPATH": str(ROOT)}
        return {DEADLINE_VARIABLE: str(ENGINE_DEADLINE_S), **os.environ, **own}

    @property
    def cluster_options(self) -> list[str]:
        """The command-line options that select the test cluster."""
        return ["--project", self.lab_env.project, "--docker-host", self.lab_env.docker_host]

    async def start(self, *words: str) -> asyncio.subprocess.Process:
        """Start a Python process in the repository root, with separate stdout and stderr pipes."""
        pipe = asyncio.subprocess.PIPE
        env = {"DOCKER_HOST": NO_ENGINE, **self.env} if "revert" in words else self.env
        return await asyncio.create_subprocess_exec(
            sys.executable, *words, cwd=ROOT, env=env, stdin=asyncio.subprocess.DEVNULL, stdout=pipe, stderr=pipe
        )

    async def run(self, *words: str, module: str = "console") -> CommandResult:
        """Run `chaos-console ...` to completion. Set `module` to run a different entry point."""
        process = await self.start("-m", module, *words)
        async with asyncio.timeout(COMMAND_S):
            out, err = await process.communicate()
        said = CommandResult(process.returncode or 0, out.decode(), err.decode())
        assert "Traceback" not in said.err, said.err
        return said


@asynccontextmanager
async def open_shell(lab_env: LabEnv, home: Path) -> AsyncIterator[Shell]:
    """Yield a shell, and on exit stop any watchdog that its commands started."""
    try:
        yield Shell(lab_env, home)
    finally:
        await stop_watchdog(home / "console.db")
