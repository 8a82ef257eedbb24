"""The clients: the users' own SQL traffic, and the console's probes and test clients, which have no sockets here."""

import asyncio
import contextlib
import math
from collections import Counter
from collections.abc import Callable, Coroutine
from functools import partial

from console.model.platform import PlatformError
from console.session import factory
from console.session.clients import own_reads
from console.session.clients.own_reads import ReadingSupervisor
from console.session.simulation import world_clients
from console.sim.physics.kernel.event_queue import run_on_event_loop
from console.sim.physics.pd.member import CLIENT_PORT
from console.sim.physics.sql.errors import ErrorCode, SqlError
from console.sim.physics.sql.layer import BALANCER_HOST
from console.sim.physics.sql.session import Login, TidbSession
from console.sim.physics.sql.tables import APP_TABLE
from console.sim.physics.world import World
from console.sim.wire.http import MetricsPage
from console.sim.wire.listener import PortState
from console.sim.wire.reachability import find_port_state
from console.sim.wire.tidb import TidbStatusPort
from console.tikv import timestamp_client

from .apps import APPS, DRIVERS, FAILING_SHARE, READ, SHOP, App, AppEvents
from .history import ClientRequest, History
from .lab import SharedLab
from .network import CLOSING_STATES
from .plan import Setup

BURST_S = 12.0  # A bursty client is busy and quiet in turn for this long.
QUIET_FACTOR = 8
BATCH_SESSIONS = 3
BATCH_STATEMENT_S = (3, 25)
BATCH_LOGIN = Login("batch", "batch")
SCAN = f"SELECT COUNT(*) FROM {APP_TABLE}"


class AppClients:
    """The apps, which the console sees only through TiDB. Only the shop reconnects after a failed statement."""

    def __init__(
        self, world: World, setup: Setup, events: AppEvents, history: History, is_watched: Callable[[], bool]
    ) -> None:
        self._events = events
        self._requests = history.app_requests
        self._failed_connections = history.failed_connections
        self._statements = set()
        self._is_watched = is_watched
        self._world = world
        self._setup = setup
        self._rng = world.kernel.chance("app")
        self._scan_seconds = Counter()  # by TiDB process and store
        drivers = world.kernel.chance("drivers")
        self._apps = [SHOP, *(APPS[name]._replace(driver=drivers.choice(DRIVERS)) for name in setup.other_apps)]
        for app in self._apps[1:]:
            world.sql.shared.catalog.create_table(app.table)

    async def run(self) -> None:
        clients = [self._keep_connected(app) for app in self._apps for _ in range(app.connections)]
        self._add_metrics()
        if self._setup.has_batch_jobs:
            clients.append(self._run_batch_jobs())
        await asyncio.gather(*clients)

    async def _call(self, work: Coroutine):
        async with asyncio.timeout(self._setup.client_timeout_s):
            return await run_on_event_loop(work, lambda: None, asyncio.sleep)

    async def _keep_connected(self, app: App) -> None:
        while True:
            if app.name not in self._events.stopped:
                with contextlib.suppress(SqlError, TimeoutError):
                    if not app.driver.is_pooled:
                        await self._think(app)
                    if await self._use_connection(app, await self._log_in(app)):
                        continue
            await asyncio.sleep(self._setup.client_backoff_s)

    async def _log_in(self, app: App) -> TidbSession:
        attempt = ClientRequest(self._world.now, has_failed=True, app=app.name)
        self._failed_connections.append(attempt)  # It may hang until the simulation ends.
        try:
            session = await self._call(self._world.sql.connect(BALANCER_HOST, app.login))
        except (SqlError, TimeoutError) as error:
            attempt.ended = now = self._world.now
            if isinstance(error, SqlError) and error.code is ErrorCode.ACCESS_DENIED:
                login = ClientRequest(now, now, has_failed=True, is_server_error=True, is_login=True, app=app.name)
                self._requests.append(login)
            raise
        self._failed_connections.remove(attempt)
        return session

    async def _use_connection(self, app: App, session: TidbSession) -> bool:
        """Send requests, and return whether the app has closed the connection only because it has no pool."""
        if app.driver.is_pooled:
            await self._think(app)
        setup = app.driver.on_connect
        while app.name not in self._events.stopped | self._world.sql.shared.users_with_wrong_password:
            statement = asyncio.create_task(self._send_request(app, session, setup))
            setup = ()
            self._statements.add(statement)
            await asyncio.wait([statement], timeout=self._setup.client_timeout_s)
            if not statement.done():  # TiDB finishes a statement even if its client has given up.
                statement.add_done_callback(lambda _: setattr(session.connection, "is_closed", True))
                return False
            request = statement.result()
            if request.has_failed and (app is SHOP or not request.is_server_error):
                break
            if not app.driver.is_pooled:
                session.connection.is_closed = True
                return True
            await self._think(app)
        session.connection.is_closed = True
        return False

    async def _send_request(self, app: App, session: TidbSession, setup: tuple[str, ...]) -> ClientRequest:
        def execute(*statement) -> Coroutine:
            return run_on_event_loop(self._world.sql.execute(session, *statement), lambda: None, asyncio.sleep)

        statements = app.draw_request(self._rng)
        if app.name in self._events.with_failing_query and self._rng.random() < FAILING_SHARE:
            statements = [(READ.format(f"{app.name}.missing"), (0,))]
        statements[:0] = [(text,) for text in (*setup, *app.driver.on_borrow)]
        request = ClientRequest(self._world.now, app=app.name)
        self._requests.append(request)
        try:
            for statement in statements:
                if request.is_abandoned:  # Its client has gone, and never commits.
                    request.has_failed = True
                    break
                await execute(*statement)
                request.is_abandoned = self._world.now - request.began > (self._setup.client_timeout_s or math.inf)
        except SqlError as error:
            request.has_failed, request.is_server_error = True, bool(error.code.error_class)
        request.ended = self._world.now
        if request.is_server_error and session.began_at is not None:
            with contextlib.suppress(SqlError):
                await execute("ROLLBACK")
        return request

    async def _think(self, app: App) -> None:
        traffic = self._setup.traffic if app is SHOP else "steady"
        if traffic == "idle":
            await asyncio.Event().wait()
        while not self._is_watched():  # noqa: ASYNC110 - statements that nobody sees only cost time
            await asyncio.sleep(1)
        is_quiet = traffic == "bursty" and self._world.now // BURST_S % 2
        await asyncio.sleep(self._rng.uniform(*app.think_s) * (QUIET_FACTOR if is_quiet else 1))

    async def _run_batch_jobs(self) -> None:
        while True:
            await asyncio.sleep(self._rng.uniform(0, 60))
            await asyncio.gather(*(self._run_scan() for _ in range(BATCH_SESSIONS)))

    async def _run_scan(self) -> None:
        """Log in, and count a long scan in TiDB's metrics. The simulator has no slow statements."""
        with contextlib.suppress(SqlError, TimeoutError):
            session = await self._call(self._world.sql.connect(BALANCER_HOST, BATCH_LOGIN))
            connection = session.connection
            server, counters = connection.server, connection.server.counters
            began = self._world.now
            counters.in_flight += 1
            with session.track_statement(SCAN, APP_TABLE):
                for _ in range(self._rng.randint(*BATCH_STATEMENT_S)):
                    await asyncio.sleep(1)
                    store = self._rng.choice(list(self._world.stores))
                    counters.store_requests[store] += 1
                    self._scan_seconds[server.server_id, store] += 1
            counters.in_flight -= 1
            counters.statements += 1
            counters.seconds += self._world.now - began
            connection.is_closed = True

    def _add_metrics(self) -> None:
        render = TidbStatusPort._render_metrics

        def render_with_scans(port: TidbStatusPort) -> str:
            page = MetricsPage()
            for (server_id, store), seconds in self._scan_seconds.items():
                if server_id == port._server.server_id:
                    labels = {"scope": "false", "store": str(store), "type": "Cop"}
                    page.add_sample("tidb_tikvclient_request_seconds_sum", seconds, labels)
            return render(port) + page.render()

        TidbStatusPort._render_metrics = render_with_scans


class _RawClient(world_clients.WorldRawClient):
    async def _exchange(self, channel, method, request):
        await self._lab.link.cross()
        response = await super()._exchange(channel, method, request)
        await self._lab.link.cross()
        return response


class _TimestampClient(timestamp_client.TimestampClient):
    def __init__(self, lab: SharedLab) -> None:
        super().__init__(None)
        self._lab = lab

    async def fetch_timestamp(self, member: str, cluster_id: int) -> int:
        world = self._lab.world
        server = world.pd.members[member]
        read_port = partial(find_port_state, world, server.container, CLIENT_PORT, published=True)
        try:
            async with asyncio.timeout(timestamp_client.DEADLINE_S):
                await self._lab.link.cross()
                while (state := read_port()[0]) is not PortState.OPEN:
                    if state in CLOSING_STATES:
                        raise PlatformError(f"{member}: connection refused")
                    await asyncio.sleep(0.1)
                timestamp = world.pd.timestamps.allocate(server)
                await self._lab.link.cross()
        except TimeoutError:
            raise PlatformError(f"{member}: timed out") from None
        if timestamp is None:
            raise timestamp_client.TimestampRefusedError(f"{member}: not leader")
        return timestamp


def install_console_clients() -> None:
    """Make every session use the simulator's clients in place of gRPC and child processes."""
    build_session = factory.build_session

    def build_with_clients(resources):
        lab, db = resources.actor.lab, resources.actor.db
        resources.start_recorder = partial(world_clients.WorldRecorder, lab, db)
        resources.start_load = partial(world_clients.WorldLoad, lab, db)
        return build_session(resources)

    factory.build_session = build_with_clients
    ReadingSupervisor.create_client = lambda supervisor: _RawClient(supervisor._resources.actor.lab)
    own_reads.TimestampClient = lambda find, _tls: _TimestampClient(find.__self__._resources.actor.lab)
