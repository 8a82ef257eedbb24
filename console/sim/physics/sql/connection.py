"""Models a client's TCP connection, which stays on one TiDB process until it closes."""

import math
from collections.abc import Callable

from console.sim.physics.kernel.event_queue import TimelineWait
from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.network.fabric import ConnectionState

from .errors import ErrorCode, SqlError
from .server import SQL_PORT, TidbServer

POLL_S = 0.1
LOCK_TTL_S = 20.0  # of a pessimistic lock, which its TiDB server renews while the transaction is open


class SqlConnection:
    """A connection to a TiDB server. It has no timeout, so it hangs for as long as the server does."""

    def __init__(
        self, kernel: SimKernel, server: TidbServer, is_proxy_frozen: Callable[[], bool] = lambda: False
    ) -> None:
        self._is_proxy_frozen = is_proxy_frozen
        self._kernel = kernel
        self._generation = server.generation
        self.server = server
        self.is_closed = False  # by the client or the load balancer

    @property
    def is_open(self) -> bool:
        return not self.is_closed and self._generation == self.server.generation

    @property
    def keeps_locks(self) -> bool:
        """Whether its row locks still block others. A failed server cannot release them, so they have to expire."""
        server = self.server
        failed_at = server.isolated_since if self._generation == server.generation else server.exited_at
        if failed_at is None:
            return not self.is_closed
        return self._kernel.now < failed_at + LOCK_TTL_S

    async def exchange_packets(self) -> None:
        """Wait until the client and the server can reach each other. Raises SqlError if the connection is lost."""
        if not (self.is_open and self._is_reachable()):
            await self.wait_until(self._is_reachable)

    def _is_reachable(self) -> bool:
        return self.server.check_port(SQL_PORT) is ConnectionState.OK and not self._is_proxy_frozen()

    async def wait_until(
        self, is_ready: Callable[[], bool], timeout_s: float = math.inf, error: ErrorCode = ErrorCode.CONNECTION_LOST
    ) -> None:
        """Block the server's work for this connection. A frozen server neither continues nor times out.

        Raises SqlError with `error` on timeout, or if the connection is lost.
        """
        deadline = self._kernel.now + timeout_s
        while self.is_open:
            if self.server.container.running:
                if is_ready():
                    return
                if self._kernel.now >= deadline:
                    raise SqlError(error)
            await TimelineWait(POLL_S)
        raise SqlError(ErrorCode.CONNECTION_LOST)
