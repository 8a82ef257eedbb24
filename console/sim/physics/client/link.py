"""Models the load generator's connection to one store: failure detection, log output and reconnection."""

from collections.abc import Callable
from enum import StrEnum
from random import Random

from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.network.fabric import ConnectionState
lazy from console.sim.physics.store.store import StoreNode

from . import log_lines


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
# "no available connections" is logged twice, this long after the client runs out of connections.
FIRST_NO_CONNECTIONS_S = 0.06
SECOND_NO_CONNECTIONS_S = 1.06
HEALTH_CHECK_JITTER_S = (-0.01, 0.03)
LOOKUP_ERROR_SHARE = 0.6  # of the failed health checks for a store whose name does not resolve
FALLBACK_STORE_IP = "172.23.0.2"  # for log lines about a store that has no network endpoint


class StoreLink:
    """The state of the client's connection to one store. `write_log` appends a line to the client's log.

    A link goes through four states:

        up          `loss` is None.
        unnoticed   `loss` is set, but the client keeps waiting until `noticed_at`.
        noticed     `_is_loss_noticed`: the client logs failed streams and health checks.
        recovering  `_is_recovering`: the store is reachable again, but the errors continue until the client reconnects.

    A recovering link that is lost again returns to its previous state.
    """

    def __init__(
        self, kernel: SimKernel, node: StoreNode, client_ip: Callable[[], str], write_log: Callable[[str], None]
    ) -> None:
        self.kernel = kernel
        self.node = node
        self.loss: ConnectionLoss | None = None
        self.noticed_at = 0.0
        self._client_ip = client_ip
        self._write_log = write_log
        self._generation = 0
        self._is_unresolvable = False  # the store is reachable, but the client's resolver fails
        self._is_recovering = False
        self._is_loss_noticed = False

    @property
    def up(self) -> bool:
        """Whether the connection is usable."""
        return self.loss is None

    @property
    def _rng(self) -> Random:
        return self.kernel.chance("client")

    def update_state(self, connection_state: ConnectionState) -> None:
        """Update the link from the state of the underlying network connection."""
        self._is_unresolvable = connection_state is ConnectionState.NO_NAME
        loss = _LOSS_BY_STATE.get(connection_state)
        if loss is None:
            if self.loss is not None and not self._is_recovering:
                self._begin_recovery()
            return

        self._is_recovering = False
        if self.loss is None:
            self._begin_loss(loss, connection_state)
            return
        is_newly_refused = loss is ConnectionLoss.REFUSED and self.loss is not ConnectionLoss.REFUSED
        if is_newly_refused and self.kernel.now < self.noticed_at:
            self._begin_loss(loss, connection_state)  # killed while frozen, which the socket reports immediately

    def stop(self) -> None:
        """Cancel all pending events and log output because the client process has exited."""
        self._cancel_events()

    # -- events ----------------------------------------------------------------------------------------------------

    def _call_later(self, delay_s: float, action: Callable[[], None]) -> None:
        """Run `action` after a delay, unless `_cancel_events` is called first."""
        generation = self._generation

        def run_if_current() -> None:
            if generation == self._generation:
                action()

        self.kernel.call_later(max(0.0, delay_s), run_if_current)

    def _cancel_events(self) -> None:
        self._generation += 1

    # -- connection loss -------------------------------------------------------------------------------------------

    def _begin_loss(self, loss: ConnectionLoss, connection_state: ConnectionState) -> None:
        self._cancel_events()
        now = self.kernel.now
        self.loss = loss
        self._is_loss_noticed = False
        self.noticed_at = now + self._rng.uniform(*LOSS_NOTICED_S[loss])
        self._call_later(self.noticed_at - now, lambda: self._notice_loss(loss, connection_state))
        if loss is ConnectionLoss.VANISHED:
            self._call_later(VANISHED_HEALTH_CHECK_S, self._fail_health_check)

    def _get_ip(self) -> str:
        endpoints = list(self.node.container.endpoints.values())
        return endpoints[0].reserved if endpoints else FALLBACK_STORE_IP

    def _draw_client_address(self) -> str:
        return f"{self._client_ip()}:{self._rng.randrange(40000, 60000)}"

    def _log_failed_streams(self, error: str = "") -> None:
        for _ in range(self.kernel.spec.connections):
            self._write_log(log_lines.format_recreate_failure(self.node.address, error))

    def _notice_loss(self, loss: ConnectionLoss, connection_state: ConnectionState) -> None:
        self._is_loss_noticed = True
        node = self.node
        address = self.node.address
        if loss is ConnectionLoss.REFUSED:
            self._log_failed_streams()
            if connection_state is ConnectionState.NO_NAME:
                error = log_lines.format_no_host(node.name)
            else:
                error = log_lines.format_refused(self._get_ip())
            self._write_log(log_lines.format_health_error(address, error))
            self._log_cache_invalidation(log_lines.CONNECTION_RESET)
            self._call_later(HEALTH_CHECK_S, self._fail_health_check)
            self._schedule_stream_failure()
        elif loss is ConnectionLoss.VANISHED:
            self._log_failed_streams()
            self._log_cache_invalidation(log_lines.TIMED_OUT)
            self._call_later(VANISHED_NO_CONNECTIONS_S, self._schedule_no_connections_logs)
            self._schedule_stream_failure()
        else:
            self._write_log(log_lines.format_health_error(address, log_lines.DEADLINE_EXCEEDED))
            error = log_lines.format_unavailable(log_lines.KEEPALIVE_FAILED)
            self._write_log(log_lines.format_refill(node.id, address, error))
            self._schedule_no_connections_logs()
            self._call_later(SILENT_HEALTH_CHECK_S, self._fail_health_check)
            self._call_later(FIRST_SILENT_STREAM_S, self._fail_first_stream)

    def _log_cache_invalidation(self, template: str) -> None:
        """Log that the client drops the store's regions from its region cache, which client-go calls a "refill"."""
        error = log_lines.format_unavailable(template.format(me=self._draw_client_address(), ip=self._get_ip()))
        self._write_log(log_lines.format_refill(self.node.id, self.node.address, error))

    def _schedule_no_connections_logs(self) -> None:
        def log_no_connections() -> None:
            self._write_log(log_lines.format_no_connections(self.node.address))

        def log_with_cache_invalidation() -> None:
            log_no_connections()
            self._write_log(log_lines.format_refill(self.node.id, self.node.address, "no available connections"))

        self._call_later(FIRST_NO_CONNECTIONS_S, log_no_connections)
        self._call_later(SECOND_NO_CONNECTIONS_S, log_with_cache_invalidation)

    def _schedule_stream_failure(self) -> None:
        self._call_later(self._rng.uniform(*STREAM_DEADLINE_S), self._fail_stream)

    def _fail_first_stream(self) -> None:
        self._log_failed_streams()
        self._schedule_stream_failure()

    def _fail_stream(self) -> None:
        self._log_failed_streams("context deadline exceeded")
        self._schedule_stream_failure()

    def _fail_health_check(self) -> None:
        """Log a failed health check, and repeat every second.

        A store whose name does not resolve produces a mix of lookup and deadline errors, as in tests/records/.
        """
        is_lookup_error = self._is_unresolvable
        if not self.node.container.address or self.loss is ConnectionLoss.VANISHED:
            is_lookup_error = not self._is_loss_noticed or self._rng.random() < LOOKUP_ERROR_SHARE

        if is_lookup_error:
            error = log_lines.format_no_host(self.node.name)
        elif self.loss is ConnectionLoss.REFUSED and self.node.container.alive:
            error = log_lines.format_refused(self._get_ip())
        else:
            error = log_lines.DEADLINE_EXCEEDED
        self._write_log(log_lines.format_health_error(self.node.address, error))

        delay = HEALTH_CHECK_S + self._rng.uniform(*HEALTH_CHECK_JITTER_S)
        self._call_later(delay, self._fail_health_check)

    # -- recovery --------------------------------------------------------------------------------------------------

    def _begin_recovery(self) -> None:
        now = self.kernel.now
        if now < self.noticed_at and self.loss is not ConnectionLoss.REFUSED:
            self._cancel_events()  # the loss was never noticed, so the connection survived
            self.loss = None
            return
        self._is_recovering = True
        loss = self.loss or ConnectionLoss.REFUSED
        ready_at = max(now, self.noticed_at) + self._rng.uniform(*RECOVERY_S[loss])
        self._call_later(ready_at - now, self._finish_recovery)

    def _finish_recovery(self) -> None:
        if not self._is_recovering:
            return
        self._cancel_events()
        self._is_recovering = False
        for _ in range(self.kernel.spec.connections):
            self._write_log(log_lines.format_recreated(self.node.address))
        self._write_log(log_lines.format_reachable(self.node.id))
        with self.kernel.change():
            self.loss = None
