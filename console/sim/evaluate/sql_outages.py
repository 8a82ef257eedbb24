"""SQL outages that the console cannot inject, and harmless controls, with the diagnosis that each should get."""

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

import aiomysql

from console.model.sql.sql_causes import Layer, SqlCause
from console.sim.physics.sql.layer import BALANCER_HOST
from console.sim.physics.sql.session import APP_LOGIN
from console.sim.physics.sql.tables import APP_TABLE
from console.sim.physics.world import World
from console.sim.sql_driver import SimulatedConnection, WorldRunner

CONNECTIONS = 8
THINK_S = (0.2, 0.6)
ROWS = 50
_WRITE = f"UPDATE {APP_TABLE} SET v = %s WHERE k = %s"  # noqa: S608
_READ = f"SELECT v FROM {APP_TABLE} WHERE k = %s"  # noqa: S608


@dataclass
class OutsideClient:
    """A user's client, which the console sees only through TiDB. It has no timeouts, and reconnects after errors."""

    world: World
    run_in_world: WorldRunner
    is_idle: bool = False
    lock_s: float = 0.0  # If set, every request locks the same row for this long.
    invalid_share: float = 0.1  # of its statements, which always fail
    _extra_sessions: list[SimulatedConnection] = field(default_factory=list)

    async def run(self) -> None:
        await asyncio.gather(*(self._keep_connected() for _ in range(CONNECTIONS)))

    async def open_extra_session(self) -> SimulatedConnection:
        self._extra_sessions.append(await self.connect())
        return self._extra_sessions[-1]

    def end_outage(self) -> None:
        """Undo every outage of this module."""
        for connection in self._extra_sessions:
            connection.close()
        shared = self.world.sql.shared
        self.world.sql.balancer.is_frozen = shared.is_read_only = shared.is_at_connection_limit = False
        shared.quota_per_s = math.inf
        if f"{APP_TABLE}_old" in shared.catalog.tables:
            shared.catalog.tables[APP_TABLE] = shared.catalog.tables.pop(f"{APP_TABLE}_old")
        self.lock_s = 0.0

    async def connect(self) -> SimulatedConnection:
        return await SimulatedConnection.open(self.run_in_world, BALANCER_HOST, APP_LOGIN)

    async def _keep_connected(self) -> None:
        while True:
            with contextlib.suppress(aiomysql.Error), contextlib.closing(await self.connect()) as connection:
                while True:
                    await self._send_request(connection)
            await asyncio.sleep(THINK_S[0])

    async def _send_request(self, connection: SimulatedConnection) -> None:
        rng = self.world.kernel.chance("outside client")
        await asyncio.sleep(rng.uniform(*THINK_S))
        if self.is_idle:
            return
        if rng.random() < self.invalid_share:
            await connection.execute("INVALID")
        elif self.lock_s:
            await connection.execute("BEGIN")
            await connection.execute(_WRITE, ("order", 0))
            await asyncio.sleep(self.lock_s)
            await connection.execute("COMMIT")
        elif rng.random() < 0.5:
            await connection.execute(_WRITE, ("order", rng.randrange(ROWS)))
        else:
            await connection.execute(_READ, (rng.randrange(ROWS),))


async def _hold_locks(client: OutsideClient) -> None:
    connection = await client.open_extra_session()
    await connection.execute("BEGIN")
    for row in range(ROWS):
        await connection.execute(_WRITE, ("uncommitted", row))


async def _freeze_proxy(client: OutsideClient) -> None:
    client.world.sql.balancer.is_frozen = True


async def _make_read_only(client: OutsideClient) -> None:
    client.world.sql.shared.is_read_only = True


async def _exhaust_connections(client: OutsideClient) -> None:
    for _ in range(CONNECTIONS):  # a leak
        await client.open_extra_session()
    client.world.sql.shared.is_at_connection_limit = True


async def _throttle(client: OutsideClient) -> None:
    client.world.sql.shared.quota_per_s = 3.0


async def _rename_table(client: OutsideClient) -> None:
    tables = client.world.sql.shared.catalog.tables
    tables[f"{APP_TABLE}_old"] = tables.pop(APP_TABLE)


async def _go_idle(client: OutsideClient) -> None:
    client.is_idle = True


async def _contend_for_one_row(lock_s: float, client: OutsideClient) -> None:
    client.lock_s = lock_s


async def _hold_unused_locks(client: OutsideClient) -> None:
    connection = await client.open_extra_session()
    await connection.execute("BEGIN")
    await connection.execute(_WRITE, ("uncommitted", ROWS))


class SqlOutage(NamedTuple):
    """One evaluation case. A control expects no incident."""

    begin: Callable[[OutsideClient], Awaitable[None]]
    expected: tuple[SqlCause, Layer] | None = None


SQL_OUTAGES = {
    "blocking transaction": SqlOutage(_hold_locks, (SqlCause.LOCK_WAIT, Layer.TRANSACTIONS)),
    "frozen proxy": SqlOutage(_freeze_proxy, (SqlCause.ENDPOINT_DOWN, Layer.PROXY)),
    "read-only mode": SqlOutage(_make_read_only, (SqlCause.READ_ONLY, Layer.TIDB)),
    "connection limit": SqlOutage(_exhaust_connections, (SqlCause.CONNECTION_LIMIT, Layer.TIDB)),
    "resource quota": SqlOutage(_throttle, (SqlCause.THROTTLING, Layer.TIDB)),
    "renamed table": SqlOutage(_rename_table, (SqlCause.SCHEMA_MISMATCH, Layer.TIDB)),
    "lock queue": SqlOutage(partial(_contend_for_one_row, 0.3), (SqlCause.LOCK_WAIT, Layer.TRANSACTIONS)),
    "idle client": SqlOutage(_go_idle),
    "hot row": SqlOutage(partial(_contend_for_one_row, 0.02)),
    "harmless open transaction": SqlOutage(_hold_unused_locks),
}
