"""A real application: its program, if the console starts it, and its probe by a URL or by a command."""

from __future__ import annotations

import asyncio
import shlex
import ssl
from collections.abc import Sequence

from console.boundary.http_client import HttpError, HttpPool
from console.settings import ApplicationSettings
from console.util.safe_output import clean_line

from .checks import CheckRunner
from .probes import PROBE_DEADLINE_S
from .program import Program, describe_exit, start_program

PD_VARIABLE = "PD_ENDPOINTS"
QUOTED_BYTES = 2000  # of an answer; the rest is not read
QUOTED_LENGTH = 160


class RealApplication:
    """Implements `Application`."""

    def __init__(self, settings: ApplicationSettings) -> None:
        self._checks = CheckRunner()
        self._settings = settings
        self._variables: dict[str, str] = {}
        self._program: Program | None = None
        self._pool = HttpPool()
        self._tls = ssl.create_default_context() if settings.url.lower().startswith("https:") else None

    @property
    def can_restart(self) -> bool:
        return bool(self._settings.command)

    @property
    def end(self) -> str:
        code = None if self._program is None else self._program.exit_code
        return "" if code is None else describe_exit(code)

    async def start(self, pd_endpoints: Sequence[str]) -> None:
        self._variables = {PD_VARIABLE: ",".join(pd_endpoints)}
        if self._settings.command:
            self._program = await start_program(self._settings.command, self._variables)

    async def stop(self) -> None:
        await self._pool.close()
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

    async def probe(self) -> str:
        if self._settings.url:
            return await self._request_url()
        return await self._checks.run(shlex.split(self._settings.check), self._variables)

    async def _request_url(self) -> str:
        """Each probe has a connection of its own, so that none waits behind another. No redirect is followed."""
        request = self._pool.stream(
            "GET",
            self._settings.url,
            connect_s=PROBE_DEADLINE_S,
            read_s=None,
            headers=[("Connection", "close")],
            context=self._tls,
        )
        body = b""
        try:
            async with request as response:
                async for piece in response.aiter_raw():
                    body += piece
                    if len(body) >= QUOTED_BYTES:
                        break
        except HttpError as error:
            return clean_line(str(error) or error.name, QUOTED_LENGTH)
        if 200 <= response.status_code < 300:
            return ""
        text = " ".join(body[:QUOTED_BYTES].decode(errors="replace").split())
        return clean_line(f"HTTP {response.status_code} {text}".strip(), QUOTED_LENGTH)
