"""The entry point of the simulated SQL layer, where clients log in and run statements."""

from collections.abc import Sequence
from typing import Any

from console.sim.physics.kernel.event_queue import TimelineWait
from console.sim.physics.network.fabric import draw_wire_delay
from console.sim.physics.pd.cluster import PdCluster
from console.sim.physics.store.raw_data import RawData

from .balancer import REFUSING_STATES, LoadBalancer
from .connection import SqlConnection
from .errors import ErrorCode, SqlError
from .server import LEASE_S, SQL_PORT, TidbServer
from .session import CONSOLE_LOGIN, Login, SharedState, TidbSession
from .statements import Rows, Statement, find_handler
from .tables import Catalog

BALANCER_HOST = "haproxy"
SQL_ENDPOINT = f"{BALANCER_HOST}:3390"
STATEMENT_S = (0.001, 0.003)  # [inference]


class SqlLayer:
    """The TiDB servers and their load balancer. Without servers, it schedules no events.

    The coroutines wait in simulated time, and raise SqlError::

        session = await world.sql.connect(BALANCER_HOST)
        rows = await world.sql.execute(session, "SELECT v FROM shop.orders WHERE k = %s", ["1"])
    """

    def __init__(self, pd: PdCluster, data: RawData) -> None:
        self._kernel = pd.kernel
        self.shared = SharedState(pd, data, Catalog(pd, data))
        self.servers = self.shared.servers
        self.balancer = LoadBalancer(pd.kernel)

    def add_server(self, server: TidbServer) -> None:
        """Add a server that is already running."""
        self.servers[server.name] = server
        self.balancer.add_server(server)
        self._kernel.refreshers.append(server.refresh)
        self._kernel.repeat(LEASE_S / 3, 0.0, server.renew_lease)
        server.start_serving()

    async def connect(self, host: str, login: Login = CONSOLE_LOGIN) -> TidbSession:
        """Log in through the load balancer, or directly at a server's name or IP address."""
        await TimelineWait(STATEMENT_S[0])
        is_proxied = host == BALANCER_HOST
        connection = self.balancer.route() if is_proxied else self._connect_directly(host)
        try:
            if is_proxied:
                await self.balancer.connect_backend(connection)
            await connection.exchange_packets()
        except BaseException:
            connection.is_closed = True
            raise
        shared = self.shared
        counters = connection.server.counters
        if shared.is_at_connection_limit or login.user in shared.users_with_wrong_password:
            code = ErrorCode.TOO_MANY_CONNECTIONS if shared.is_at_connection_limit else ErrorCode.ACCESS_DENIED
            connection.is_closed = True
            counters.failed_logins += code is ErrorCode.ACCESS_DENIED
            counters.by_user.add_error(login.user, code.number, self._kernel.get_wall_time())
            raise SqlError(code)
        counters.connections.append(lambda: connection.is_open)
        session = TidbSession(shared, connection, login)
        shared.sessions = [each for each in shared.sessions if each.connection.is_open] + [session]
        return session

    def _connect_directly(self, host: str) -> SqlConnection:
        for server in self.servers.values():
            if host in (server.name, server.container.address) and server.check_port(SQL_PORT) not in REFUSING_STATES:
                return SqlConnection(self._kernel, server)
        raise SqlError(ErrorCode.CANNOT_CONNECT)

    async def execute(self, session: TidbSession, text: str, values: Sequence[Any] = ()) -> Rows:
        """Send a statement, and return its rows. An error also has to travel back to the client."""
        await session.connection.exchange_packets()
        try:
            rows = await self._run_statement(session, text, values)
        except SqlError:
            await session.connection.exchange_packets()
            raise
        await session.connection.exchange_packets()
        return rows

    async def _run_statement(self, session: TidbSession, text: str, values: Sequence[Any]) -> Rows:
        server = session.connection.server
        counters = server.counters
        rng = self._kernel.chance("sql")
        path = self.shared.pd.fabric.find_path(None, server.container, SQL_PORT)
        session.latency_s = rng.uniform(*STATEMENT_S) + draw_wire_delay(path, rng)
        began = self._kernel.now
        counters.in_flight += 1
        try:
            handler, match = find_handler(text)
            statement = Statement(session, match, values)
            table_name = statement.table_name
            is_write = text.startswith(("INSERT", "UPDATE"))
            if is_write and session.login.user in self.shared.users_without_write_privilege:
                raise SqlError(ErrorCode.TABLE_ACCESS_DENIED)
            with session.track_statement(text, table_name):
                if table_name:
                    await session.wait_for_quota()
                    if not session.is_autocommit and session.began_at is None:
                        await session.begin()
                rows = await handler(statement)
                await TimelineWait(session.latency_s)
        except SqlError as error:
            if error.code.error_class:
                counters.errors[error.code] += 1
                counters.by_user.add_error(session.login.user, error.code.number, self._kernel.get_wall_time())
            raise
        finally:
            counters.in_flight -= 1
            counters.statements += 1
            if text.startswith("SET "):
                counters.set_statements += 1
            else:
                counters.seconds += self._kernel.now - began
        if table_name:
            counters.summary[text, table_name] += 1
        return rows or []
