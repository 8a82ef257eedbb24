"""Connects asyncio clients to the simulated SQL layer, with the part of aiomysql's interface that the console uses."""

from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Protocol, Self

lazy import aiomysql

from console.sim.physics.sql.errors import SqlError
from console.sim.physics.sql.session import CONSOLE_LOGIN, Login, TidbSession
from console.sim.physics.sql.statements import Rows
from console.sim.physics.world import World


class WorldRunner(Protocol):
    """Runs a coroutine of the model in simulated time. Canceling the caller stops it."""

    async def __call__[T](self, start: Callable[[World], Coroutine[Any, Any, T]], /) -> T: ...


class SimulatedConnection:
    """A SQL connection that is also its own cursor. Failures raise `aiomysql.OperationalError`."""

    def __init__(self, run: WorldRunner, session: TidbSession) -> None:
        self._run = run
        self._session = session
        self._rows: Rows = []

    @classmethod
    async def open(cls, run: WorldRunner, host: str, login: Login = CONSOLE_LOGIN) -> Self:
        return cls(run, await _run_as_driver(run, lambda world: world.sql.connect(host, login)))

    async def cursor(self) -> Self:
        return self

    async def execute(self, text: str, values: Sequence[object] | None = None) -> None:
        self._rows = await _run_as_driver(self._run, lambda world: world.sql.execute(self._session, text, values or ()))

    async def fetchall(self) -> Rows:
        return self._rows

    async def ensure_closed(self) -> None:
        self.close()

    def close(self) -> None:
        self._session.connection.is_closed = True  # The model polls this flag, so any thread can set it.


async def _run_as_driver[T](run: WorldRunner, start: Callable[[World], Coroutine[Any, Any, T]]) -> T:
    try:
        return await run(start)
    except SqlError as error:
        raise aiomysql.OperationalError(*error.args) from error
