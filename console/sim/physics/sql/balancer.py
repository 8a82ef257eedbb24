"""Models HAProxy with the configuration of a scratch lab (`faults/scratch/sql_proxy.py`)."""

from dataclasses import dataclass, field
from functools import partial

from console.sim.physics.kernel.event_queue import TimelineWait
from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.network.fabric import ConnectionState

from .connection import SqlConnection
from .errors import ErrorCode, SqlError
from .server import SQL_PORT, SQL_STATUS_PORT, TidbServer

CHECK_INTERVAL_S = 2.0  # `inter`, which is also the timeout of a check
FAST_INTERVAL_S = 0.5  # `fastinter`, which only HTTP checks have
RISE_CHECKS = 2
FALL_CHECKS = 3
CONNECT_RETRIES = 2  # on the same server, because there is no `option redispatch`
CONNECT_TIMEOUT_S = 2.0
TURNAROUND_S = 1.0  # the pause after a refused connection
CLOSE_CHECK_S = 0.1
ACCEPTING_STATES = (ConnectionState.OK, ConnectionState.SILENT)  # The kernel accepts for a frozen process.
REFUSING_STATES = (ConnectionState.REFUSED, ConnectionState.GONE)


@dataclass(eq=False)
class _Backend:
    server: TidbServer
    is_up: bool = True
    contrary_checks: int = 0  # consecutive results that contradict `is_up`
    connections: list[SqlConnection] = field(default_factory=list)


async def _wait_while_open(connection: SqlConnection, seconds: float) -> None:
    """Wait, unless the proxy closes the connection first. `shutdown-sessions` also ends those that are connecting."""
    for _ in range(round(seconds / CLOSE_CHECK_S)):
        if connection.is_closed:
            return
        await TimelineWait(CLOSE_CHECK_S)


class LoadBalancer:
    """Sends each new connection to the healthy server with the fewest connections.

    A TCP health check passes on a frozen server, and a failed one closes no connection. An HTTP check requests the
    status port, and closes the connections of a server that it marks down.
    """

    def __init__(self, kernel: SimKernel) -> None:
        self._kernel = kernel
        self.is_frozen = False
        self._backends: list[_Backend] = []  # least recently chosen first

    def add_server(self, server: TidbServer) -> None:
        backend = _Backend(server)
        self._backends.append(backend)
        first_check_s = self._kernel.chance("balancer").uniform(0.0, CHECK_INTERVAL_S)
        self._kernel.call_later(first_check_s, partial(self._start_check, backend))

    def route(self) -> SqlConnection:
        """Choose a server for a new client connection. Raises SqlError if all are down."""
        for backend in self._backends:
            # A connection that its client has abandoned still counts until the server closes its side.
            if backend.server.check_port(SQL_PORT) is not ConnectionState.SILENT:
                backend.connections = [connection for connection in backend.connections if connection.is_open]
        healthy = [backend for backend in self._backends if backend.is_up]
        if not healthy:
            raise SqlError(ErrorCode.CONNECTION_LOST)
        chosen = min(healthy, key=lambda backend: len(backend.connections))
        self._backends.remove(chosen)
        self._backends.append(chosen)
        connection = SqlConnection(self._kernel, chosen.server, lambda: self.is_frozen)
        chosen.connections.append(connection)
        return connection

    async def connect_backend(self, connection: SqlConnection) -> None:
        """Open the server side of a connection. Raises SqlError after the last retry."""
        for retries_left in reversed(range(CONNECT_RETRIES + 1)):
            state = connection.server.check_port(SQL_PORT)
            if state in ACCEPTING_STATES or not connection.is_open:
                return
            if state not in REFUSING_STATES:
                await _wait_while_open(connection, CONNECT_TIMEOUT_S)
            elif retries_left:
                await _wait_while_open(connection, TURNAROUND_S)
        raise SqlError(ErrorCode.CONNECTION_LOST)

    def _start_check(self, backend: _Backend) -> None:
        if self._kernel.spec.has_http_health_check:
            state = backend.server.check_port(SQL_STATUS_PORT)
            has_passed = state is ConnectionState.OK
        else:
            state = backend.server.check_port(SQL_PORT)
            has_passed = state in ACCEPTING_STATES
        duration_s = 0.0 if has_passed or state in REFUSING_STATES else CHECK_INTERVAL_S
        self._kernel.call_later(duration_s, partial(self._finish_check, backend, has_passed=has_passed))

    def _finish_check(self, backend: _Backend, *, has_passed: bool) -> None:
        backend.contrary_checks = 0 if has_passed == backend.is_up else backend.contrary_checks + 1
        is_undecided = backend.contrary_checks < (RISE_CHECKS if has_passed else FALL_CHECKS)
        is_fast = self._kernel.spec.has_http_health_check and backend.contrary_checks and is_undecided
        self._kernel.call_later(FAST_INTERVAL_S if is_fast else CHECK_INTERVAL_S, partial(self._start_check, backend))
        if is_undecided:
            return
        backend.is_up = has_passed
        backend.contrary_checks = 0
        if not has_passed and self._kernel.spec.has_http_health_check:
            for connection in backend.connections:
                connection.is_closed = True
