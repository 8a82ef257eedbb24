"""Starts a real application, if configured, and probes it with an HTTP request or a check command."""

import asyncio
import shlex
from collections.abc import Sequence

from console.model.application import MAX_QUOTED_ERROR_LENGTH, ProbeErrorKind, ProbeOutcome, ProbeResult
from console.settings import ApplicationSettings

from .checks import CheckRunner
from .command_line import (
    ID_VARIABLE,
    PD_VARIABLE,
    build_command,
    build_sql_variables,
    find_command_mistake,
    find_program_mistake,
)
from .http_probe import HttpProbe
from .logs import ApplicationLogs
from .probes import PROBE_DEADLINE_S, send_probe
from .program import Program, ProgramError, describe_exit, start_program

RELEASE_TIMEOUT_S = 10.0  # time for the previous process to release its port
RELEASE_POLL_S = 1.0


class RealApplication:
    """The `Application` implementation for the user's own app."""

    def __init__(self, settings: ApplicationSettings, logs: ApplicationLogs) -> None:
        self._checks = CheckRunner()
        self._settings = settings
        self._logs = logs
        self._variables: dict[str, str] = {}
        self._program: Program | None = None
        self._http: HttpProbe | None = None
        self._has_started = False

    @property
    def can_restart(self) -> bool:
        return bool(self._settings.command)

    @property
    def end(self) -> str:
        code = None if self._program is None else self._program.exit_code
        return "" if code is None else describe_exit(code)

    async def start(self, pd_endpoints: Sequence[str], sql_endpoint: str = "") -> None:
        self._variables = {PD_VARIABLE: ",".join(pd_endpoints), **build_sql_variables(sql_endpoint)}
        if mistake := find_command_mistake(check=self._settings.check, verify=self._settings.verify):
            raise ProgramError(mistake)
        if self._settings.url and self._http is None:
            try:
                self._http = await asyncio.to_thread(HttpProbe, self._settings)
            except ValueError as error:
                raise ProgramError(str(error)) from error
        if self._settings.command:
            await self._require_no_other_instance()
            command = build_command(self._settings.command, self._variables)
            self._program = await start_program(command, self._variables, log=self._logs.output, is_service=True)
            self._has_started = True

    async def _require_no_other_instance(self) -> None:
        """Raise `ProgramError` if the probe is answered before the app has been started.

        In that case another process is responding, and the test would measure it instead of the app.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + (RELEASE_TIMEOUT_S if self._has_started else 0.0)
        while await self._is_probe_answered():
            if loop.time() < deadline:
                await asyncio.sleep(RELEASE_POLL_S)
            elif self._has_started:
                raise ProgramError(
                    "the probe is still answered after the app was stopped; for `docker run`, add --init"
                )
            elif self._http is None:
                raise ProgramError("the check already passes before the app starts; make it depend on the app")
            else:
                remedy = "stop that process, or omit the command after `--` to test it"
                raise ProgramError(f"another process already answers at the URL; {remedy}")

    async def _is_probe_answered(self) -> bool:
        result = await send_probe(self, self._logs.probes, PROBE_DEADLINE_S)
        if self._http is None:
            return not result.error
        return self._http.has_app_responded or result.error_kind is ProbeErrorKind.TIMEOUT

    def find_start_hint(self) -> str:
        if mistake := find_program_mistake(self._settings.command):
            return mistake
        if self._program is not None and self._program.exit_code == 0:
            return "the program must stay in the foreground"
        return ""

    async def stop(self) -> None:
        if self._http is not None:
            await self._http.close()
        # A hung check may not exit until the app does.
        await asyncio.gather(self._checks.stop(), self._stop_program())

    async def _stop_program(self) -> None:
        if self._program is not None:
            await self._program.stop()
            self._program = None

    def take_panics(self) -> tuple[str, ...]:
        return () if self._program is None else self._program.output.take_panics()

    def list_last_lines(self) -> tuple[str, ...]:
        return () if self._program is None else self._program.output.list_last_lines()

    async def probe(self, probe_id: str) -> ProbeResult:
        variables = {**self._variables, ID_VARIABLE: probe_id}
        if self._http is not None:
            return await self._http.send(variables)
        try:
            check = await self._checks.start(build_command(shlex.split(self._settings.check), variables), variables)
        except ProgramError as error:
            return ProbeResult(ProbeOutcome.FAILED, str(error))
        try:
            await check.wait()
        finally:
            check.terminate()
        if not check.exit_code:
            return ProbeResult()
        # A command can fail after its write was committed.
        output = " | ".join(check.output.list_last_lines(MAX_QUOTED_ERROR_LENGTH))
        return ProbeResult(ProbeOutcome.UNKNOWN, ": ".join(filter(None, (describe_exit(check.exit_code), output))))
