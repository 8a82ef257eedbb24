"""Models the load generator's connection to one store: failure detection, log output and reconnection."""

from __future__ import annotations

from collections.abc import Callable
from enum import StrEnum
from random import Random
from typing import TYPE_CHECKING

from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.network.fabric import ConnectionState

from . import log_lines

if TYPE_CHECKING:
    from console.sim.physics.store.store import StoreNode


class ConnectionLoss(StrEnum):
    """How a connection to a store failed."""

    REFUSED = "refused"  # immediate FIN or RST
    # The store has no network interface, so the client's kernel times out the connection after a few seconds.
    VANISHED = "vanished"
    SILENT = "silent"  # detected only by the keepalive


_LOSS_BY_STATE = {
    ConnectionState.GONE: ConnectionLoss.REFUSED,
    ConnectionState.REFUSED: ConnectionLoss.REFUSED,
    ConnectionState.NO_NAME: ConnectionLoss.REFUSED,
    ConnectionState.NO_NETWORK: ConnectionLoss.VANISHED,
    ConnectionState.LOST: ConnectionLoss.SILENT,
    ConnectionState.SILENT: ConnectionLoss.SILENT,
}
# docs/facts/tikv.md 0.5: +0.02 s refused, +14.0 s frozen (keepalive 10 + 3 + 1);
# tests/records/partition_store_leader: first read error ("connection timed out") +4.1 s, first health check +1.2 s.
LOSS_NOTICED_S = {
    ConnectionLoss.REFUSED: (0.015, 0.03),
    ConnectionLoss.VANISHED: (3.6, 4.6),
    ConnectionLoss.SILENT: (13.98, 14.03),
}
# tests/records/: streams are re-created 0.3 s after a start or unpause; 4.0 s after a reconnected network (back-off).
RECOVERY_S = {
    ConnectionLoss.REFUSED: (0.2, 0.9),
    ConnectionLoss.VANISHED: (0.3, 4.2),
    ConnectionLoss.SILENT: (0.2, 0.6),
}
HEALTH_CHECK_S = 1.0
STREAM_DEADLINE_S = (5.05, 5.35)  # stream retry interval, from tests/records/go-ycsb/kill
FIRST_SILENT_STREAM_S = 4.0  # tests/records/go-ycsb/pause: first failed stream 4.0 s after the keepalive failed
VANISHED_HEALTH_CHECK_S = 1.2  # from the loss to the first failed health check
VANISHED_NO_CONNECTIONS_S = 13.6 - 4.1  # from the first read error to "no available connections"
SILENT_HEALTH_CHECK_S = 2.0  # from the keepalive failure to the next failed health check
LOOKUP_ERROR_SHARE = 0.6  # of the failed health checks for a store whose name does not resolve
FALLBACK_STORE_IP = "172.23.0.2"  # for log lines about a store that has no network endpoint


class StoreLink:
    """The state of the client's connection to one store. `write_log` appends a line to the client's log.

    A link goes through four states: up, lost but not yet noticed, lost and logging errors, and recovering. Scheduled
    events carry the generation in which they were created, so incrementing `_generation` cancels all of them.
    """

    def __init__(
        self, kernel: SimKernel, node: StoreNode, client_ip: Callable[[], str], write_log: Callable[[str], None]
    ) -> None:
        self.kernel = kernel
        self.node = node
        self.loss: ConnectionLoss | None = None
        self.since = 0.0
        self.noticed_at = 0.0
        self.ready_at = 0.0  # time at which the connection recovers
        self._client_ip = client_ip
        self._write_log = write_log
        self._generation = 0
        self._is_recovering = False
        self._is_loss_noticed = False

    @property
    def up(self) -> bool:
        """Whether the connection is usable."""
        return self.loss is None

    @property
    def _chance(self) -> Random:
        return self.kernel.chance("client")

    def update_state(self, reach: ConnectionState) -> None:
        """Update the link from the state of the underlying network connection."""
        loss = _LOSS_BY_STATE.get(reach)
        if loss is None:
            if self.loss is not None and not self._is_recovering:
                self._begin_recovery()
            return

        self._is_recovering = False
        if self.loss is None:
            self._begin_loss(loss, reach)
            return
        is_newly_refused = loss is ConnectionLoss.REFUSED and self.loss is not ConnectionLoss.REFUSED
        if is_newly_refused and self.kernel.now < self.noticed_at:
            self._begin_loss(loss, reach)  # killed while frozen, which the socket reports immediately

    def stop(self) -> None:
        """Cancel all pending events and log output because the client process has exited."""
        self._generation += 1

    # -- connection loss -------------------------------------------------------------------------------------------

    def _begin_loss(self, loss: ConnectionLoss, reach: ConnectionState) -> None:
        self._generation += 1
        generation = self._generation
        now = self.kernel.now
        if self.loss is None:
            self.since = now
        self.loss = loss
        self._is_loss_noticed = False
        self.noticed_at = now + self._chance.uniform(*LOSS_NOTICED_S[loss])
        self._call_later(generation, self.noticed_at - now, lambda: self._notice_loss(generation, loss, reach))
        if loss is ConnectionLoss.VANISHED:
            self._call_later(generation, VANISHED_HEALTH_CHECK_S, lambda: self._fail_health_check(generation))

    def _call_later(self, generation: int, delay: float, action: Callable[[], None]) -> None:
        def run_if_current() -> None:
            if generation == self._generation:
                action()

        self.kernel.call_later(max(0.0, delay), run_if_current)

    def _get_address(self) -> str:
        return self.node.address

    def _get_ip(self) -> str:
        endpoints = list(self.node.container.endpoints.values())
        return endpoints[0].reserved if endpoints else FALLBACK_STORE_IP

    def _draw_client_address(self) -> str:
        return f"{self._client_ip()}:{self._chance.randrange(40000, 60000)}"

    def _log_failed_streams(self, error: str = "") -> None:
        for _ in range(self.kernel.spec.connections):
            self._write_log(log_lines.format_recreate_failure(self._get_address(), error))

    def _notice_loss(self, generation: int, loss: ConnectionLoss, reach: ConnectionState) -> None:
        self._is_loss_noticed = True
        node = self.node
        address = self._get_address()
        if loss is ConnectionLoss.REFUSED:
            self._log_failed_streams()
            if reach is ConnectionState.NO_NAME:
                error = log_lines.format_no_host(node.name)
            else:
                error = log_lines.format_refused(self._get_ip())
            self._write_log(log_lines.format_health_error(address, error))
            self._log_refill(log_lines.CONNECTION_RESET)
            self._call_later(generation, HEALTH_CHECK_S, lambda: self._fail_health_check(generation))
            self._schedule_stream_failure(generation)
        elif loss is ConnectionLoss.VANISHED:
            self._log_failed_streams()
            self._log_refill(log_lines.TIMED_OUT)
            self._call_later(generation, VANISHED_NO_CONNECTIONS_S, lambda: self._log_no_connections(generation))
            self._schedule_stream_failure(generation)
        else:
            self._write_log(log_lines.format_health_error(address, log_lines.DEADLINE_EXCEEDED))
            error = log_lines.format_unavailable(log_lines.KEEPALIVE_FAILED)
            self._write_log(log_lines.format_refill(node.id, address, error))
            self._log_no_connections(generation)
            self._call_later(generation, SILENT_HEALTH_CHECK_S, lambda: self._fail_health_check(generation))
            self._call_later(generation, FIRST_SILENT_STREAM_S, lambda: self._fail_first_stream(generation))

    def _log_refill(self, template: str) -> None:
        error = log_lines.format_unavailable(template.format(me=self._draw_client_address(), ip=self._get_ip()))
        self._write_log(log_lines.format_refill(self.node.id, self._get_address(), error))

    def _log_no_connections(self, generation: int) -> None:
        def log_no_connections() -> None:
            self._write_log(log_lines.format_no_connections(self._get_address()))

        def log_with_refill() -> None:
            log_no_connections()
            self._write_log(log_lines.format_refill(self.node.id, self._get_address(), "no available connections"))

        self._call_later(generation, 0.06, log_no_connections)
        self._call_later(generation, 1.06, log_with_refill)

    def _schedule_stream_failure(self, generation: int) -> None:
        self._call_later(generation, self._chance.uniform(*STREAM_DEADLINE_S), lambda: self._fail_stream(generation))

    def _fail_first_stream(self, generation: int) -> None:
        self._log_failed_streams()
        self._schedule_stream_failure(generation)

    def _fail_stream(self, generation: int) -> None:
        self._log_failed_streams("context deadline exceeded")
        self._schedule_stream_failure(generation)

    def _fail_health_check(self, generation: int) -> None:
        """Log a failed health check, and repeat every second.

        A store whose name does not resolve produces a mix of lookup and deadline errors, as in tests/records/.
        """
        is_lookup_error = False
        if not self.node.container.address or self.loss is ConnectionLoss.VANISHED:
            is_lookup_error = not self._is_loss_noticed or self._chance.random() < LOOKUP_ERROR_SHARE

        if is_lookup_error:
            error = log_lines.format_no_host(self.node.name)
        elif self.loss is ConnectionLoss.REFUSED and self.node.container.alive:
            error = log_lines.format_refused(self._get_ip())
        else:
            error = log_lines.DEADLINE_EXCEEDED
        self._write_log(log_lines.format_health_error(self._get_address(), error))

        delay = HEALTH_CHECK_S + self._chance.uniform(-0.01, 0.03)
        self._call_later(generation, delay, lambda: self._fail_health_check(generation))

    # -- recovery --------------------------------------------------------------------------------------------------

    def _begin_recovery(self) -> None:
        now = self.kernel.now
        if now < self.noticed_at and self.loss is not ConnectionLoss.REFUSED:
            self._generation += 1  # the loss was never noticed, so the connection survived
            self.loss = None
            return
        self._is_recovering = True
        generation = self._generation
        loss = self.loss or ConnectionLoss.REFUSED
        self.ready_at = max(now, self.noticed_at) + self._chance.uniform(*RECOVERY_S[loss])
        self._call_later(generation, self.ready_at - now, self._finish_recovery)

    def _finish_recovery(self) -> None:
        if not self._is_recovering:
            return
        self._generation += 1
        self._is_recovering = False
        for _ in range(self.kernel.spec.connections):
            self._write_log(log_lines.format_recreated(self._get_address()))
        self._write_log(log_lines.format_reachable(self.node.id))
        with self.kernel.change():
            self.loss = None
