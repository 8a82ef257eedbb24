"""Simulates a SQL app that inserts orders through a connection pool, correctly or with a common mistake."""

import asyncio

import aiomysql

from console.model.application import ProbeOutcome, ProbeResult, SimulatedKind
from console.sim.physics.sql.layer import BALANCER_HOST
from console.sim.physics.sql.session import APP_LOGIN
from console.sim.physics.sql.tables import APP_TABLE

from .application import InProcessApplication
from .sql_driver import SimulatedConnection, WorldRunner

POOL_SIZE = 4
TIMEOUT_S = 0.5  # for the login and the statement together
MAX_ATTEMPTS = 3
ORDER_ROWS = 1000  # Rows are overwritten, so that a long session needs bounded memory.


class SimulatedSqlApplication(InProcessApplication):
    """A web app. As in a real server, a request keeps its connection even after the probe has stopped waiting."""

    def __init__(self, run: WorldRunner, kind: SimulatedKind, speed: float) -> None:
        self._run = run
        self._timeout_s = None if kind is SimulatedKind.SQL_NO_TIMEOUT else TIMEOUT_S / speed
        self._reconnects = kind is not SimulatedKind.SQL_NO_RECONNECT
        self._idle: list[SimulatedConnection] = []
        self._requests: set[asyncio.Task[str]] = set()
        self._orders = 0

    async def stop(self) -> None:
        for request in self._requests:
            request.cancel()
        await asyncio.gather(*self._requests, return_exceptions=True)
        while self._idle:
            self._idle.pop().close()

    async def probe(self, probe_id: str) -> ProbeResult:
        del probe_id
        if len(self._requests) >= POOL_SIZE:
            return ProbeResult(ProbeOutcome.UNKNOWN, "the connection pool is exhausted")
        self._orders += 1
        request = asyncio.create_task(self._place_order(self._orders % ORDER_ROWS))
        self._requests.add(request)
        request.add_done_callback(self._requests.discard)
        error = await asyncio.shield(request)
        return ProbeResult(ProbeOutcome.UNKNOWN, error) if error else ProbeResult()

    async def _place_order(self, order: int) -> str:
        """Return the last error, or an empty string on success."""
        for _ in range(MAX_ATTEMPTS):
            try:
                async with asyncio.timeout(self._timeout_s):
                    await self._insert(order)
            except (aiomysql.Error, TimeoutError) as error:
                message = str(error) or "timed out"
            else:
                return ""
        return message

    async def _insert(self, order: int) -> None:
        if self._idle:
            connection = self._idle.pop()
        else:
            connection = await SimulatedConnection.open(self._run, BALANCER_HOST, APP_LOGIN)
        try:
            await connection.execute(f"INSERT INTO {APP_TABLE} VALUES (%s, %s)", (order, "one book"))  # noqa: S608
        except BaseException:
            connection.close()
            if not self._reconnects:
                self._idle.append(connection)
            raise
        self._idle.append(connection)
