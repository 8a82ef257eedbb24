"""The apps that can share a cluster, and the outages and harmless events that affect only one of them."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from random import Random
from typing import NamedTuple

from console.sim.physics.kernel.event_queue import run_on_event_loop
from console.sim.physics.sql.errors import SqlError
from console.sim.physics.sql.layer import BALANCER_HOST
from console.sim.physics.sql.session import Login
from console.sim.physics.world import World

from .history import Cause, History
from .plan import Step

ROWS = 50
FAILING_SHARE = 0.1  # of the requests of an app with one failing query
WRITE = "UPDATE {} SET v = %s WHERE k = %s"
READ = "SELECT v FROM {} WHERE k = %s"
# The events that justify an incident, with the cause that the checkers know them as.
_CAUSES = {
    "revoke-privilege": "TABLE_ACCESS_DENIED",
    "rename-table": "NO_SUCH_TABLE",
    "rotate-password": "logins",
    "lock-rows": "locks",
    "break-one-query": "NO_SUCH_TABLE",
}


class Driver(NamedTuple):
    """What a driver and its pool send besides the app's statements. The habits are those in `real_drivers.json.gz`."""

    on_connect: tuple[str, ...] = ()
    on_borrow: tuple[str, ...] = ()
    is_autocommit: bool = True  # Otherwise, every request is a transaction without a BEGIN.
    is_pooled: bool = True


DRIVERS = (
    Driver(),  # Go's database/sql, and Sequelize
    Driver(on_connect=("SET autocommit = 0",), is_autocommit=False),  # HikariCP
    Driver(on_borrow=("SELECT 1 FROM DUAL",)),  # Druid
    Driver(on_connect=("SHOW VARIABLES LIKE 'sql_mode'", "SET autocommit = 0"), is_autocommit=False),  # SQLAlchemy
    Driver(on_connect=("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",), is_pooled=False),  # Django
)


class App(NamedTuple):
    """An app whose SQL user and database have its name."""

    name: str
    connections: int
    think_s: tuple[float, float]
    request: str  # write, transaction, or mixed for a read or a write
    driver: Driver = Driver()

    @property
    def login(self) -> Login:
        return Login(self.name, self.name)

    @property
    def table(self) -> str:
        return f"{self.name}.orders"

    def draw_request(self, rng: Random) -> list[tuple]:
        """Return the statements of one request, each with its values."""
        row = rng.randrange(ROWS)
        write, read = (WRITE.format(self.table), ("order", row)), (READ.format(self.table), (row,))
        if not self.driver.is_autocommit:
            return [read, write, ("COMMIT",)] if self.request == "transaction" else [write, ("COMMIT",)]
        if self.request == "transaction":
            return [("BEGIN",), read, write, ("COMMIT",)]
        return [rng.choice((write, read)) if self.request == "mixed" else write]


SHOP = App("shop", 4, (0.2, 0.8), "mixed")  # 8 requests per second, unless `Setup.traffic` is bursty or idle
APPS = {
    app.name: app
    for app in (
        SHOP,
        App("tracking", 10, (0.1, 0.3), "write"),  # 50 requests per second
        App("billing", 3, (0.5, 1.5), "transaction"),  # 3
        App("mailer", 1, (1.5, 2.5), "write"),  # 0.5
        App("cron", 1, (20, 20), "transaction"),
    )
}


class AppEvents:
    """Runs `app-event` steps, whose words are an event and an app. Each private method is the event of that name."""

    def __init__(self, world: World, history: History) -> None:
        self.stopped: set[str] = set()
        self.with_failing_query: set[str] = set()
        self._world = world
        self._history = history
        self._shared = world.sql.shared

    async def run(self, step: Step) -> None:
        event, name = step.words
        cause = Cause(_CAUSES.get(event, ""), "sql", name, self._world.now)
        if cause.kind:
            self._history.causes.append(cause)
        async with getattr(self, f"_{event.replace('-', '_')}")(APPS[name]):
            await asyncio.sleep(step.seconds)
        cause.ended = cause.recovered = self._world.now

    def _revoke_privilege(self, app: App):
        return _add_temporarily(self._shared.users_without_write_privilege, app.name)

    def _rotate_password(self, app: App):
        return _add_temporarily(self._shared.users_with_wrong_password, app.name)

    def _break_one_query(self, app: App):
        return _add_temporarily(self.with_failing_query, app.name)

    def _stop(self, app: App):
        return _add_temporarily(self.stopped, app.name)

    @contextlib.asynccontextmanager
    async def _rename_table(self, app: App) -> AsyncIterator[None]:
        tables = self._shared.catalog.tables
        tables[f"{app.table}_old"] = tables.pop(app.table)
        yield
        tables[app.table] = tables.pop(f"{app.table}_old")

    @contextlib.asynccontextmanager
    async def _lock_rows(self, app: App) -> AsyncIterator[None]:
        sql = self._world.sql
        sessions = []

        async def lock() -> None:
            with contextlib.suppress(SqlError):
                sessions.append(session := await sql.connect(BALANCER_HOST, Login("dba")))
                await sql.execute(session, "BEGIN")
                for row in range(ROWS):
                    await sql.execute(session, WRITE.format(app.table), ("uncommitted", row))

        locking = asyncio.create_task(run_on_event_loop(lock(), lambda: None, asyncio.sleep))
        yield
        locking.cancel()
        for session in sessions:
            session.connection.is_closed = True


@contextlib.asynccontextmanager
async def _add_temporarily(names: set[str], name: str) -> AsyncIterator[None]:
    names.add(name)
    yield
    names.discard(name)
