"""Models one TiKV store's process lifecycle, PD heartbeats and disk checks."""

import json
from collections.abc import Callable
from typing import Protocol

from console.sim.physics.engine.containers import SimContainer, format_log_line
from console.sim.physics.engine.engine import SimEngine
from console.sim.physics.kernel.event_queue import Meters
from console.sim.physics.kernel.kernel import SimKernel

from .disk import CHECK_PERIOD_S, Disk, SlowScore
from .gauges import GAUGE_PERIOD_S, RaftGroups, write_gauges
from .numbers import STATUS_PORT, STORE_PORT, StoreCounters

HEARTBEAT_PERIOD_S = 10.0  # docs/facts/tikv.md 2.2: store heartbeat
BOOT_S = (2.0, 4.0)  # docs/facts/tikv.md 6.2: joined 2-5 s after PD is ready
JOIN_RETRY_S = 0.3  # docs/facts/tikv.md 2.2: PD client retry, unlimited
# A failed heartbeat is retried for a while (pd_client retries on every reconnect) before waiting for the next period.
# In tests/records/kill_pd_leader, stores reported within 1s of the new leader's election.
HEARTBEAT_RETRY_S = 0.4
HEARTBEAT_THREADS = 5  # number of threads that handle a heartbeat, each of which may wait for CPU
HEARTBEAT_RETRY_LIMIT_S = 6.0
GRACEFUL_SHUTDOWN_S = 20.0  # docs/facts/tikv.md 2.2: server.graceful-shutdown-timeout
EXIT_S = (0.15, 0.4)
DISK_HANG_TIMEOUT_S = 60.0  # docs/facts/tikv.md 3.5: raftstore.disk-hang-timeout
FAIL_FAST_DELAY_S = 1.6  # time for the next disk probe to start and be checked
SIGHUP = 1
SIGINT = 2
SIGTERM = 15


class StoreRegistry(Protocol):
    """The PD interface that a store uses."""

    def find_leader_for(self, asker: SimContainer) -> object | None:
        """Return the PD leader if the container can reach it, or None."""

    def count_regions(self, store: int) -> int:
        """Return the store's region count according to PD."""

    def register_store(self, node: StoreNode) -> None:
        """Register a store that has started."""

    def receive_heartbeat(self, node: StoreNode) -> bool:
        """Deliver a store heartbeat, and return whether it reached PD."""


class StoreNode:
    """A simulated TiKV store. Implements `ContainerProcess`."""

    def __init__(self, kernel: SimKernel, engine: SimEngine, id: int, name: str) -> None:  # noqa: A002 - PD's word
        self.kernel = kernel
        self.engine = engine
        self.id = id
        self.name = name
        self.address = f"{name}:{STORE_PORT}"
        self.status_address = f"{name}:{STATUS_PORT}"
        self.container: SimContainer
        self.pd: StoreRegistry
        self.raft: RaftGroups
        self.joined = False
        self.stopping = False
        self.grpc_paused = False
        self.config: dict[str, object] = {}  # settings changed through the status port
        self.persisted_config: dict[str, object] = {}  # those that outlast the process
        self.started_wall = 0
        self.disk = Disk(kernel.spec.store_disk)
        self.hung_since = 0.0
        self.slow_score = SlowScore(kernel, self.disk, self.send_heartbeat_now)
        self.meters = Meters()
        self.counters = StoreCounters()
        self.labels: dict[str, str] = {}  # labels from the config file
        self.pd_failures = 0  # failed heartbeats since the process started
        # Incremented on each start and exit. Scheduled callbacks of an earlier generation do nothing.
        self._generation = 0
        # Scheduling a heartbeat changes this time, which cancels the previous heartbeat and its retries.
        self._heartbeat_due_at = 0.0
        self.on_join: list[Callable[[StoreNode], None]] = []

    # -- state -----------------------------------------------------------------------------------------------------

    @property
    def serving(self) -> bool:
        """Whether the store has joined the cluster, is not paused and has its gRPC port open."""
        return self.joined and not self.grpc_paused and self.container.running

    @property
    def replicating(self) -> bool:
        """Whether the store is serving and can write its Raft log."""
        return self.serving and not self.disk.hung

    @property
    def undisturbed(self) -> bool:
        """Whether the store is replicating and has no network faults, so connection checks can be skipped."""
        container = self.container
        if not self.replicating or container.netns.has_rules:
            return False
        return any(endpoint.address and self.name in endpoint.aliases for endpoint in container.endpoints.values())

    def is_listening(self, port: int, /) -> bool:
        """Return whether the port is open.

        Both ports open once the store has joined. The gRPC port can be closed separately (docs/facts/tikv.md 3.1).
        """
        if port == STATUS_PORT:
            return self.joined
        return port == STORE_PORT and self.joined and not self.grpc_paused

    # -- lifecycle -------------------------------------------------------------------------------------------------

    def start(self) -> None:
        """Start the process, which opens its ports only after it has joined PD."""
        self._generation += 1
        generation = self._generation
        now = self.kernel.now
        self.joined = self.stopping = self.grpc_paused = False
        self.slow_score.reset()
        self.meters.reset(now)
        self.counters.reset()
        self.pd_failures = 0
        boot_s = self.kernel.chance("store").uniform(*BOOT_S)
        self.kernel.call_later(boot_s, lambda: self._join_cluster(generation))

    def start_joined(self, first_heartbeat_s: float) -> None:
        """Mark the store as already running when the simulation begins.

        `first_heartbeat_s` also offsets the other periodic tasks, so that the stores do not run them in step.
        """
        self._generation += 1
        generation = self._generation
        self.joined = True
        self.started_wall = int(self.kernel.get_wall_time())
        self.kernel.call_later(first_heartbeat_s, lambda: self._write_gauges(generation))
        self._log_start()
        self._schedule_heartbeat(generation, first_heartbeat_s)
        self.kernel.call_later(
            CHECK_PERIOD_S * first_heartbeat_s / HEARTBEAT_PERIOD_S, lambda: self._check_disk(generation)
        )

    def _join_cluster(self, generation: int) -> None:
        if generation != self._generation:
            return
        if not self.container.running or self.pd.find_leader_for(self.container) is None:
            self.kernel.call_later(JOIN_RETRY_S, lambda: self._join_cluster(generation))
            return
        with self.kernel.change():
            self.joined = True
            self.started_wall = int(self.kernel.get_wall_time())
        self._log_start()
        self.pd.register_store(self)
        for hook in self.on_join:
            hook(self)
        # TiKV sends a heartbeat immediately on startup (see its store_heartbeat_after_start test).
        self._schedule_heartbeat(generation, 0.05)
        self._check_disk(generation)
        self._write_gauges(generation)

    def _write_gauges(self, generation: int) -> None:
        """Update the gauges now and every `GAUGE_PERIOD_S` while the process lives."""
        if generation != self._generation:
            return
        self.kernel.call_later(GAUGE_PERIOD_S, lambda: self._write_gauges(generation))
        if self.container.running:
            write_gauges(self, self.raft, self.pd.count_regions(self.id), self.kernel.spec, self.kernel.now)

    def _log_start(self) -> None:
        self.write_log("INFO", "lib.rs:93", "Welcome to TiKV")
        self.write_log("INFO", "server.rs:412", "TiKV is ready to serve", store_id=self.id)

    def handle_signal(self, number: int) -> None:
        """Drain leaders and exit on SIGTERM, or exit without draining on SIGINT and SIGHUP. Ignore other signals."""
        if number == SIGTERM and self.joined and not self.stopping:
            self.stopping = True
            self.write_log("INFO", "signal_handler.rs:20", "receive signal Terminated, shutting down")
            self.send_heartbeat_now()
            self._drain_leaders(self._generation, self.kernel.now + GRACEFUL_SHUTDOWN_S)
        elif number in (SIGTERM, SIGINT, SIGHUP) and not self.stopping:
            self._schedule_exit(self._generation)

    def _drain_leaders(self, generation: int, deadline: float) -> None:
        if generation != self._generation or not self.container.alive:
            return
        if self.container.running and (self.raft.leaders[self.id] <= 0 or self.kernel.now >= deadline):
            self._schedule_exit(generation)
        else:  # still draining, or paused
            self.kernel.call_later(0.1, lambda: self._drain_leaders(generation, deadline))

    def _schedule_exit(self, generation: int) -> None:
        def exit_process() -> None:
            if generation == self._generation:
                self.engine.end_process(self.container, 0)

        self.kernel.call_later(self.kernel.chance("store").uniform(*EXIT_S), exit_process)

    def handle_exit(self) -> None:
        """Close the ports and stop the counters."""
        self._generation += 1
        self.joined = self.stopping = self.grpc_paused = False
        self.config = dict(self.persisted_config)
        self.disk.hung = False  # a disk hang ends with the process
        self.meters.stop(self.kernel.now)

    def handle_pause(self, paused: bool) -> None:
        """Send any missed heartbeat shortly after an unpause."""
        if not paused and self.joined and self._heartbeat_due_at <= self.kernel.now:
            self._schedule_heartbeat(self._generation, self.kernel.chance("store").uniform(0.05, 0.5))

    # -- heartbeat -------------------------------------------------------------------------------------------------

    def _schedule_heartbeat(self, generation: int, delay_s: float) -> None:
        due_at = self.kernel.now + delay_s
        self._heartbeat_due_at = due_at
        self.kernel.call_at(due_at, lambda: self._send_heartbeat(generation, due_at, is_retry=False))

    def _send_heartbeat(self, generation: int, due_at: float, *, is_retry: bool) -> None:
        """Try to deliver the heartbeat that was due at `due_at`, and schedule a retry or the next heartbeat."""
        is_canceled = generation != self._generation or due_at != self._heartbeat_due_at
        if is_canceled or not self.container.running:
            return
        is_delivered = self.pd.receive_heartbeat(self)
        if not is_delivered:
            self.pd_failures += 1

        now = self.kernel.now
        if not is_delivered and now - due_at < HEARTBEAT_RETRY_LIMIT_S:
            self.kernel.call_later(HEARTBEAT_RETRY_S, lambda: self._send_heartbeat(generation, due_at, is_retry=True))
        elif is_retry:  # retries do not shift the schedule
            self._schedule_heartbeat(generation, max(0.1, due_at + HEARTBEAT_PERIOD_S - now))
        else:
            cpu_wait_s = self.kernel.strain.draw_wait(now) * HEARTBEAT_THREADS
            self._schedule_heartbeat(generation, HEARTBEAT_PERIOD_S + cpu_wait_s)

    def send_heartbeat_now(self) -> None:
        """Send PD an extra heartbeat."""
        if self.container.running and self.joined:
            self.pd.receive_heartbeat(self)

    # -- disk ------------------------------------------------------------------------------------------------------

    def _check_disk(self, generation: int) -> None:
        if generation != self._generation:
            return
        self.kernel.call_later(CHECK_PERIOD_S, lambda: self._check_disk(generation))
        full = self.disk.available < max(1, self.disk.reserve)
        if full != self.disk.full and self.container.running:
            with self.kernel.change():
                self.disk.full = full
            transition = "Normal->AlmostFull" if full else "AlmostFull->Normal"
            self.write_log("WARN", "server.rs:1550", f"disk usage {transition}")

    def set_disk(self, **changes: float | int | bool) -> None:
        """Set attributes on the store's `Disk` to simulate a disk fault."""
        was_hung = self.disk.hung
        with self.kernel.change():
            for name, value in changes.items():
                setattr(self.disk, name, value)
        self.slow_score.start_scoring()
        if self.disk.hung and not was_hung:
            self.hung_since = self.kernel.now
            self.kernel.call_later(DISK_HANG_TIMEOUT_S + FAIL_FAST_DELAY_S, self._end_if_still_hung)

    def count_disk_probes(self) -> int:
        """Return the number of completed disk probes. The store runs one per second."""
        until = self.hung_since if self.disk.hung else self.kernel.now
        return max(0, int(until - (self.container.started_at or 0.0)))

    def _end_if_still_hung(self) -> None:
        if self.disk.hung and self.container.running and self.kernel.now - self.hung_since >= DISK_HANG_TIMEOUT_S:
            message = "fail-fast: disk probe timed out, shutting down to avoid serving on an unhealthy disk"
            self.write_log("FATAL", "fail_fast.rs:222", message, timeout="60s", disk="raft")
            self.engine.end_process(self.container, 1)

    # -- log -------------------------------------------------------------------------------------------------------

    def write_log(self, level: str, source_line: str, message: str, **fields: object) -> None:
        """Write `[time] [LEVEL] [source_line] ["message"] [name=value] ...` to the store's log."""
        parts = [source_line, json.dumps(message)]
        parts += [f"{name}={value}" for name, value in fields.items()]
        text = "] [".join(parts)  # `format_log_line` adds the outer brackets
        self.container.log.write(
            self.kernel.get_wall_time_ns(),
            format_log_line(self.container.read_clock(self.kernel), level, text),
            stream=2,
        )
