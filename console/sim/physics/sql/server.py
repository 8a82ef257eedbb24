"""Models a TiDB process: its lifecycle, its registration in PD, and its counters."""

import json
import uuid
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

from console.model.component import Role
from console.sim.physics.engine.containers import SimContainer, format_log_line
from console.sim.physics.network.fabric import ConnectionState
from console.sim.physics.pd.cluster import PdCluster
from console.sim.physics.store.numbers import STORE_PORT

from .errors import ErrorCode
from .summary import UserSummary

SQL_PORT = Role.TIDB.traits.client_port
SQL_STATUS_PORT = Role.TIDB.traits.port
BOOT_S = (2.0, 4.0)  # [inference]
SHUTDOWN_S = (0.5, 1.0)  # [inference]
RETRY_S = 0.5
LEASE_S = 45.0  # of the `ttl` key in PD's etcd
_HANGING_STATES = (ConnectionState.SILENT, ConnectionState.LOST, ConnectionState.NO_NETWORK)


@dataclass
class SqlCounters:
    """What one TiDB process has counted since it started."""

    statements: int = 0
    set_statements: int = 0  # also counted in `statements`
    seconds: float = 0.0
    in_flight: int = 0
    lock_wait_s: float = 0.0
    throttled_s: float = 0.0
    errors: Counter[ErrorCode] = field(default_factory=Counter)
    store_requests: Counter[int] = field(default_factory=Counter)
    summary: Counter[tuple[str, str]] = field(default_factory=Counter)  # executions by statement and table
    by_user: UserSummary = field(default_factory=UserSummary)
    failed_logins: int = 0
    connections: list[Callable[[], bool]] = field(default_factory=list)  # each returns whether it is still open

    def count_connections(self) -> int:
        self.connections = [is_open for is_open in self.connections if is_open()]
        return len(self.connections)


class TidbServer:
    """A simulated TiDB server. Implements `ContainerProcess`."""

    def __init__(self, pd: PdCluster, name: str) -> None:
        self._pd = pd
        self._kernel = pd.kernel
        self._rng = pd.kernel.chance("tidb")
        self.name = name
        self.container: SimContainer
        self.server_id = ""
        self.generation = 0  # changes when the process exits, which ends its connections
        self.is_serving = False
        self.counters = SqlCounters()
        self.exited_at = 0.0
        self.isolated_since: float | None = None  # since when it has been frozen, or unable to reach any store
        self.hanging_since: dict[int, float] = {}  # the stores whose connections are open but silent, by ID
        self._renewed_at = 0.0

    def is_listening(self, port: int, /) -> bool:
        return self.is_serving and port in (SQL_PORT, SQL_STATUS_PORT)

    def start(self) -> None:
        """Start the process. It opens its ports once it can reach the PD leader."""
        self._write_log('printer.go:47] ["Welcome to TiDB."')
        self._kernel.call_later(self._rng.uniform(*BOOT_S), partial(self._finish_boot, self.generation))

    def _finish_boot(self, generation: int) -> None:
        if generation != self.generation:
            return
        if self._can_reach_pd():
            with self._kernel.change():
                self.start_serving()
        else:
            self._kernel.call_later(RETRY_S, partial(self._finish_boot, generation))

    def start_serving(self) -> None:
        """Open the ports, and register in PD with a new server ID."""
        self.is_serving = True
        self.counters = SqlCounters()
        registry = self._pd.registered
        registry.pop(f"/tidb/server/info/{self.server_id}".encode(), None)
        self.server_id = str(uuid.UUID(int=self._rng.getrandbits(128)))
        info = json.dumps({"ip": self.name, "status_port": SQL_STATUS_PORT}, separators=(",", ":")).encode()
        registry[f"/tidb/server/info/{self.server_id}".encode()] = info
        registry[self._build_topology_key("info")] = info
        self.renew_lease()

    def renew_lease(self) -> None:
        """Renew the registration in PD if possible, or else let it expire."""
        key = self._build_topology_key("ttl")
        if self.is_serving and self._can_reach_pd():
            self._renewed_at = self._kernel.now
            self._pd.registered[key] = str(self._kernel.get_wall_time_ns()).encode()
        elif self._kernel.now - self._renewed_at > LEASE_S:
            self._pd.registered.pop(key, None)

    def _build_topology_key(self, suffix: str) -> bytes:
        return f"/topology/tidb/{self.name}:{SQL_PORT}/{suffix}".encode()

    def _can_reach_pd(self) -> bool:
        return self.container.running and self._pd.find_leader_for(self.container) is not None

    def handle_signal(self, number: int) -> None:
        """Shut down gracefully on SIGHUP, SIGINT, SIGQUIT or SIGTERM."""
        if number in (1, 2, 3, 15):
            self._write_log('signal_posix.go:54] ["got signal to exit"')
            self._kernel.call_later(self._rng.uniform(*SHUTDOWN_S), partial(self._finish_shutdown, self.generation))

    def _finish_shutdown(self, generation: int) -> None:
        if generation == self.generation:
            self._pd.engine.end_process(self.container, 0)

    def handle_exit(self) -> None:
        self.generation += 1
        self.is_serving = False
        self.exited_at = self._kernel.now

    def handle_pause(self, paused: bool) -> None:
        """Do nothing. Connections detect the pause through `container.running`."""

    def refresh(self) -> None:
        """Record since when its store connections have been failing. The kernel calls this after every change."""
        now = self._kernel.now
        states = {store: self.check_store(store) for store in self._pd.raft.stores}
        hanging = [store for store, state in states.items() if state in _HANGING_STATES]
        self.hanging_since = {store: self.hanging_since.get(store, now) for store in hanging}
        if self.container.running and ConnectionState.OK in states.values():
            self.isolated_since = None
        elif self.isolated_since is None:
            self.isolated_since = now

    def check_store(self, store: int) -> ConnectionState:
        return self._pd.fabric.check_connection(self.container, self._pd.raft.stores[store].container, STORE_PORT)

    def check_port(self, port: int) -> ConnectionState:
        """Return the state of a connection from a client or the load balancer, which both run on the host."""
        return self._pd.fabric.check_from_host(self.container, port)

    def _write_log(self, text: str) -> None:
        line = format_log_line(self.container.read_clock(self._kernel), "INFO", text)
        self.container.log.write(self._kernel.get_wall_time_ns(), line)
