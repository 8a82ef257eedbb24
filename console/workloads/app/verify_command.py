"""Runs the `--verify` command once, and gives it a file that lists the outcome of every probe."""

import asyncio
import shlex
import tempfile
import time
from collections.abc import Sequence
from typing import IO

from msgspec import Struct

from console.model.application import MAX_QUOTED_ERROR_LENGTH
from console.settings import ApplicationSettings
from console.util.formatting import format_utc

from .checks import CheckRunner
from .command_line import PD_VARIABLE, PROBES_VARIABLE, build_command, build_sql_variables
from .logs import MAX_PROBES, ApplicationLogs
from .program import ProgramError, describe_exit, give_to_user

NOT_FOUND_EXIT_CODE = 127


class VerifyAttempt(Struct, frozen=True):
    """The result of one run. `error` is empty if it passed."""

    error: str = ""
    output: tuple[str, ...] = ()
    could_run: bool = True
    has_timed_out: bool = False


class VerifyCommand:
    def __init__(self, settings: ApplicationSettings, logs: ApplicationLogs) -> None:
        self._settings = settings
        self._logs = logs
        self._runner = CheckRunner()

    async def run(self, pd_endpoints: Sequence[str], sql_endpoint: str = "") -> VerifyAttempt:
        if not self._logs.probes.is_complete:
            return VerifyAttempt(f"the probe log is limited to {MAX_PROBES:,} probes", could_run=False)
        try:
            # Under `sudo`, the command's user cannot read the data directory.
            with tempfile.NamedTemporaryFile("w", prefix="chaos-console-probes-", suffix=".txt") as file:
                give_to_user(file.fileno())
                await asyncio.to_thread(self._write_probes, file)
                variables = {PD_VARIABLE: ",".join(pd_endpoints), PROBES_VARIABLE: file.name}
                return await self._run_command(variables | build_sql_variables(sql_endpoint))
        except (OSError, ProgramError) as error:
            return VerifyAttempt(str(error), could_run=False)

    async def stop(self) -> None:
        """Terminate any running command."""
        await self._runner.stop()

    def _write_probes(self, file: IO[str]) -> None:
        file.writelines(self._logs.probes.iter_lines())
        file.flush()

    async def _run_command(self, variables: dict[str, str]) -> VerifyAttempt:
        log = self._logs.verify
        log.add_line(f"--- started {format_utc(time.time())}")
        command = await self._runner.start(build_command(shlex.split(self._settings.verify), variables), variables, log)
        try:
            async with asyncio.timeout(self._settings.verify_timeout):
                await command.wait()
            error = describe_exit(command.exit_code) if command.exit_code else ""
        except TimeoutError:
            error = f"timed out after {self._settings.verify_timeout:g}s"
        finally:
            command.terminate()
        log.add_line(f"--- {error or 'passed'}")
        return VerifyAttempt(
            error,
            command.output.list_last_lines(MAX_QUOTED_ERROR_LENGTH),
            could_run=command.exit_code != NOT_FOUND_EXIT_CODE,
            has_timed_out=command.exit_code is None,
        )
