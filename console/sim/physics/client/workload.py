"""Models the load generator's throughput and latency from the current cluster state."""

from __future__ import annotations

from collections.abc import Callable, Collection

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.engine.usage import ContainerUsage
from console.sim.physics.kernel.kernel import ClusterSpec, SimKernel
from console.sim.physics.kernel.noise import Capacity, DelayNoise
from console.sim.physics.store.raft import Raft
from console.sim.physics.store.service import (
    BYTES_IN,
    BYTES_OUT,
    CPU_PER_COPY,
    CPU_PER_OP,
    DISK_BYTES_PER_UPDATE,
    IDLE_FACTOR,
    MACHINE_OPS,
    READ_SIGMA,
    READ_US,
    STALL_MEAN,
    STALL_SIGMA,
    TAIL_FACTOR,
    TAIL_SHARE,
    TAIL_SIGMA,
    UPDATE_SIGMA,
    UPDATE_US,
    ServiceModel,
    StoreService,
)

from .histogram import YcsbRun
from .log_lines import format_exhausted_backoff
from .other_clients import ForeignLoads
from .pd_client import PdConnection
from .routes import Routes
from .threads import NO_TIMESTAMP_REGION, LoadThread, LoadThreads

CLIENT_CPU_PER_OP = 60e-6  # CPU seconds in go-ycsb; between the values of two hosts in tests/records/
COPY_BYTES = 120  # bytes replicated to a follower per update (estimated)
MAX_BOOKED_FOLLOWERS = 12  # with more stores, the per-follower usage is negligible


class UsageBooking:
    """Adds the CPU, network and disk usage of client operations to the containers' counters."""

    def __init__(self, spec: ClusterSpec, raft: Raft, usages: dict[str, ContainerUsage]) -> None:
        self.spec = spec
        self.raft = raft
        self.usages = usages

    def book_store(self, store: int, ops: float, writes: float) -> None:
        """Add the usage of `ops` operations to a leader store, and that of replicating `writes` to its followers."""
        stores = self.raft.stores
        follower_count = max(0, min(self.spec.replicas, len(stores)) - 1)
        usage = self.usages[stores[store].container.id].meters
        usage["cpu"].add(ops * CPU_PER_OP)
        usage["rx"].add(ops * BYTES_IN)
        usage["tx"].add(ops * BYTES_OUT + writes * follower_count * COPY_BYTES)
        usage["write"].add(writes * DISK_BYTES_PER_UPDATE)

        if len(stores) > MAX_BOOKED_FOLLOWERS or len(stores) < 2:
            return
        writes_per_store = writes * follower_count / (len(stores) - 1)
        for peer, node in stores.items():
            if peer != store and node.serving:
                follower = self.usages[node.container.id].meters
                follower["cpu"].add(writes_per_store * CPU_PER_COPY)
                follower["rx"].add(writes_per_store * COPY_BYTES)
                follower["write"].add(writes_per_store * DISK_BYTES_PER_UPDATE)
                if not node.disk.hung:
                    node.counters.append.add(writes_per_store, node.disk.sync_s)

    def book_client(self, client: SimContainer, ops: float) -> None:
        """Add the usage of `ops` operations to the load generator's container."""
        usage = self.usages[client.id].meters
        usage["cpu"].add(ops * CLIENT_CPU_PER_OP)
        usage["rx"].add(ops * BYTES_OUT)
        usage["tx"].add(ops * BYTES_IN)


# Mean-to-median ratios of the read and update latency distributions, including their tails.
READ_MEAN_FACTOR = 1.31
UPDATE_MEAN_FACTOR = 1.23
TXN_FACTOR = 2.2  # tests/records/go-ycsb/txnpdkill: p50 is 1,600us, compared with 700us in raw mode


def calculate_speed(
    spec: ClusterSpec,
    stores: Collection[tuple[float, StoreService]],
    factor: float,
    active: int,
    client_cap: float,
    others: float = 0.0,
    delay_factor: float = 1.0,
) -> tuple[float, float]:
    """Return the ops/s of `active` threads, and the multiplier for the base latencies.

    Throughput follows Little's law (threads = rate x mean latency), capped by store, host and client capacity.

    Args:
        stores: (fraction of all operations, service) for each usable store.
        factor: The current cluster speed, where 1 is normal.
        client_cap: The maximum ops/s that the client's CPU allows.
        others: The ops/s demanded by other clients.
        delay_factor: The current injected delays as a multiple of their mean.
    """
    usable_share = sum(share for share, _ in stores)
    read_share = spec.read_share
    txn_factor = TXN_FACTOR if spec.mode == "txn" else 1.0
    mean_us = read_share * READ_US * READ_MEAN_FACTOR + (1 - read_share) * UPDATE_US * UPDATE_MEAN_FACTOR
    base_latency_s = mean_us * 1e-6 * txn_factor / factor
    added_latency_s = delay_factor * sum(
        share / usable_share * service.get_mean_delay(read_share) for share, service in stores
    )
    uncapped_ops = active / (base_latency_s + added_latency_s)

    store_caps = [service.max_ops * usable_share / share for share, service in stores if share > 0]
    store_cap = min(store_caps, default=float("inf"))
    host_cap = MACHINE_OPS * factor
    if others > 0 and uncapped_ops + others > host_cap:
        host_cap *= uncapped_ops / (uncapped_ops + others)  # each client gets a share in proportion to its demand
    speed = min(uncapped_ops, store_cap, host_cap, client_cap)
    if speed <= 0:
        return 0.0, 1.0

    # Latency rises with utilization, and again when a cap makes requests queue.
    actual_ops = min(speed, spec.target) if spec.target else speed
    utilization = min(1.0, actual_ops / uncapped_ops)
    load_factor = IDLE_FACTOR + (1 - IDLE_FACTOR) * utilization
    queueing_factor = max(1.0, (active / speed - added_latency_s) / base_latency_s)
    return speed, load_factor * queueing_factor * txn_factor / max(0.3, factor)


class SimWorkload:
    """Derives the workload's operations and latencies from the state of the world.

    Operations are calculated in bulk on demand, so no work is done between state changes and ticks.
    """

    def __init__(
        self,
        kernel: SimKernel,
        raft: Raft,
        routes: Routes,
        services: ServiceModel,
        pd: PdConnection,
        usages: dict[str, ContainerUsage],
        client: Callable[[], SimContainer],
        write_log: Callable[[str], None],
    ) -> None:
        self.kernel = kernel
        self.raft = raft
        self.routes = routes
        self.services = services
        self.pd = pd
        self.usages = usages
        self._client = client
        self._write_log = write_log
        self.foreign_loads = ForeignLoads(raft)
        routes.on_change.append(self._resume_threads)
        self._usage_booking = UsageBooking(kernel.spec, raft, usages)
        self.run: YcsbRun | None = None
        self.threads: LoadThreads | None = None
        self.capacity = Capacity(kernel.chance("capacity"), kernel.spec.noise)
        self._delays = DelayNoise(kernel.chance("delays"), kernel.spec.noise)
        self.factor = 1.0
        self.delay_factor = 1.0
        self.ops_rate = 0.0  # ops/s that all threads could do now
        self.served_ops: dict[int, float] = {}  # store -> ops/s over the last whole second
        self._ops_this_second: dict[int, float] = {}
        self.foreign_ops = 0.0  # ops/s of other clients over the last whole second
        self._thread_rate = 0.0  # ops/s that one thread could do now
        self._caught_up_at = 0.0
        self._pause_left_s = 0.0
        self._latency_scale = 1.0
        self._unusable_share = 0.0
        self._stores: dict[int, tuple[float, StoreService]] = {}  # store -> (fraction of all operations, service)
        self._services: dict[int, StoreService] = {}  # cached until the world changes, for at most 1s
        self._services_version = -1

    # -- run lifecycle ---------------------------------------------------------------------------------------------

    def start_run(self) -> None:
        """Start a run with new threads and empty histograms."""
        spec = self.kernel.spec
        self.run = YcsbRun()
        self._caught_up_at = self.kernel.now
        self.threads = LoadThreads(
            kernel=self.kernel,
            count=spec.threads,
            target=float(spec.target or 0),
            choose=self._choose_operation,
            finish=self._finish_operation,
            catch_up=self.catch_up,
            update_pace=self._update_pace,
        )
        self._ops_this_second = {}
        self._update_pace()
        self._plan_blocks()

    def end_run(self) -> None:
        """End the run when the process exits."""
        if self.threads:
            self.threads.stop()
        self.run = None
        self.threads = None
        self.ops_rate = 0.0
        self.served_ops = {}

    def start_second(self) -> None:
        """Record the last second's operations, and sample the random cluster speed for the next second."""
        self.catch_up()
        # Round so that the result does not depend on how often the counters are read, which changes floating-point
        # sums.
        self.served_ops = {store: round(ops, 3) for store, ops in self._ops_this_second.items()}
        self._ops_this_second = {}
        if self.foreign_loads.by_container:
            self._serve_foreign_loads()
        self.delay_factor = self._delays.draw_factor()
        strain = self.kernel.strain
        now = self.kernel.now
        self.factor = self.capacity.draw_factor(now) * strain.get_speed(now)
        self._pause_left_s = self.capacity.draw_pause(now) + strain.get_freeze_left(now)
        self._services.clear()
        self._update_pace()
        if self._unusable_share > 0:
            self._plan_blocks()

    def _serve_foreign_loads(self) -> None:
        """Calculate the external load served in the last second, and add it to the store counters."""
        spare_ops = max(0.0, MACHINE_OPS * self.factor - sum(self.served_ops.values()))
        self.foreign_ops = min(self.foreign_loads.demand, spare_ops)
        for store, ops in self.foreign_loads.distribute_to_stores(self.foreign_ops).items():
            self.served_ops[store] = self.served_ops.get(store, 0.0) + ops
            if store in self._stores:
                _, service = self._stores[store]
            else:
                service = self._get_service(store)
            self._book_operations(store, service, ops)

    # -- work ------------------------------------------------------------------------------------------------------

    def catch_up(self) -> None:
        """Account for the operations since the last call.

        This draws no random numbers, so reading the counters does not affect the simulation.
        """
        now = self.kernel.now
        seconds = now - self._caught_up_at
        self._caught_up_at = now
        if self.threads is None or self.run is None:
            return
        if seconds <= 0 or not self._client().running:
            return

        paused_s = min(seconds, self._pause_left_s)
        self._pause_left_s -= paused_s
        ops = self.threads.run_operations(seconds - paused_s, self._thread_rate)
        if ops <= 0:
            return

        usable_share = sum(share for share, _ in self._stores.values()) or 1.0
        for store, (share, service) in self._stores.items():
            store_ops = ops * share / usable_share
            self._ops_this_second[store] = self._ops_this_second.get(store, 0.0) + store_ops
            self._count_operations(self.run, store, service, store_ops)
        self._usage_booking.book_client(self._client(), ops)

    def _count_operations(self, run: YcsbRun, store: int, service: StoreService, ops: float) -> None:
        """Add a store's operations to the histograms, split into stalled, normal and tail latencies."""
        reads = ops * self.kernel.spec.read_share
        for op, count in (("READ", reads), ("UPDATE", ops - reads)):
            median_us, sigma, added_s = self._get_latency(op, service)
            median_us += added_s * 1e6
            remaining_count = count * (1 - TAIL_SHARE)
            stalls = service.stalls if op == "READ" else service.stalls + service.write_stalls
            for share, wait_s in stalls:
                stalled_count = min(remaining_count, count * share)
                remaining_count -= stalled_count
                run.add(op, median_us + wait_s * 1e6 / STALL_MEAN, STALL_SIGMA, stalled_count)
            run.add(op, median_us, sigma, remaining_count)
            run.add(op, median_us * TAIL_FACTOR, TAIL_SIGMA, count * TAIL_SHARE)
        self._book_operations(store, service, ops)

    def _book_operations(self, store: int, service: StoreService, ops: float) -> None:
        """Add `ops` operations from any client to a store's counters."""
        node = self.raft.stores[store]
        if node.disk.hung:
            return
        reads = ops * self.kernel.spec.read_share
        node.counters.add_operations(
            reads,
            ops - reads,
            read_s=READ_US * self._latency_scale * 1e-6,
            write_s=UPDATE_US * self._latency_scale * 1e-6,
            stall_s=service.cpu_wait_s,
            commit_s=service.commit_wait_s,
            sync_s=node.disk.sync_s,
        )
        self._usage_booking.book_store(store, ops, ops - reads)

    def _get_latency(self, op: str, service: StoreService) -> tuple[float, float, float]:
        """Return the median latency in microseconds, its sigma, and the added delay in seconds."""
        if op == "READ":
            return READ_US * self._latency_scale, READ_SIGMA, service.read_extra
        return UPDATE_US * self._latency_scale, UPDATE_SIGMA, service.update_extra

    def flush_histograms(self) -> YcsbRun | None:
        """Bring the histograms up to date and return the run, or None if no run is active."""
        self.catch_up()
        if self.run is None:
            return None
        began = self.threads.began if self.threads else 0.0
        self.run.flush_operations(self.kernel.chance("latency"), began, self.kernel.spec.read_share)
        return self.run

    # -- pace ------------------------------------------------------------------------------------------------------

    def refresh(self) -> None:
        """Update the routes, the PD connection and the threads after the world has changed."""
        if self.threads is None:
            return
        self.routes.refresh()
        self.pd.refresh()
        self._resume_threads()

    def _resume_threads(self) -> None:
        """Unblock the threads that can continue, and schedule when the active threads next block."""
        if self.threads is None:
            return
        self._update_pace()
        self.threads.release_waiting(self._is_usable)
        self._update_pace()
        self._plan_blocks()

    def _plan_blocks(self) -> None:
        if self.threads is not None:
            self.threads.plan_blocks(self._unusable_share if self._client().running else 0.0, self._thread_rate)

    def _lacks_timestamps(self) -> bool:
        """Return whether all transactions are blocked because PD is not issuing timestamps."""
        return self.pd.uses_transactions and not self.pd.has_timestamps

    def _is_usable(self, region: int, write: bool) -> bool:
        """Return whether an operation that is blocked on the region can now complete."""
        if not self._client().running or self._lacks_timestamps():
            return False
        if region == NO_TIMESTAMP_REGION:
            return True
        raft_region = self.raft.regions.get(region)
        if raft_region is None:
            return True
        if region in self.routes.lost_regions:
            return False
        if not write or raft_region.leader not in self._stores:
            return True
        _, service = self._stores[raft_region.leader]
        return service.writable

    def _update_pace(self) -> None:
        """Recalculate the per-thread rate and the fraction of operations that cannot complete."""
        if self.threads is None:
            self._thread_rate = 0.0
            self.ops_rate = 0.0
            return
        self._stores = {store: (share, self._get_service(store)) for store, share in self.routes.shares.items()}
        self._unusable_share = self._calculate_unusable_share()
        active = len(self.threads.active)
        has_running_threads = active > 0 and self._client().running
        is_fully_blocked = self._unusable_share >= 1
        if not has_running_threads or not self._stores or is_fully_blocked:
            self._thread_rate = 0.0
            self.ops_rate = 0.0
            if active and is_fully_blocked:
                self._thread_rate = 1000.0  # each thread blocks on its first operation
            return

        cores = self._client().limits.calculate_cores(self.kernel.spec.host_cores)
        self.ops_rate, self._latency_scale = calculate_speed(
            self.kernel.spec,
            self._stores.values(),
            factor=self.factor,
            active=active,
            client_cap=cores / CLIENT_CPU_PER_OP,
            others=self.foreign_loads.demand,
            delay_factor=self.delay_factor,
        )
        self._thread_rate = self.ops_rate / active

    def _get_service(self, store: int) -> StoreService:
        if self._services_version != self.kernel.version:
            self._services_version = self.kernel.version
            self._services.clear()
        if store not in self._services:
            self._services[store] = self._calculate_service(store)
        return self._services[store]

    def _calculate_service(self, store: int) -> StoreService:
        node = self.raft.stores[store]
        usage = self.usages[node.container.id]
        service = self.services.calculate_service(
            self._client(), node, self.served_ops.get(store, 0.0), usage.get_memory_share(), usage.burners
        )
        usage.set_throttling(service.throttled)
        return service

    def _calculate_unusable_share(self) -> float:
        if self._lacks_timestamps():
            return 1.0
        write_share = 1 - self.kernel.spec.read_share
        blocked_writes = sum(share * write_share for share, service in self._stores.values() if not service.writable)
        return min(1.0, self.routes.unusable_share + blocked_writes)

    # -- waiting operations ------------------------------------------------------------------------------------------

    def _choose_operation(self) -> tuple[int, bool]:
        """Choose the operation that blocks a thread, and return its region ID and whether it is a write."""
        chance = self.kernel.chance("threads")
        write = chance.random() >= self.kernel.spec.read_share
        if self._lacks_timestamps():
            return NO_TIMESTAMP_REGION, write

        lost_regions = [self.raft.regions[id_] for id_ in self.routes.lost_regions if id_ in self.raft.regions]
        if lost_regions:
            weights = [max(1e-9, region.weight) for region in lost_regions]
            return chance.choices(lost_regions, weights)[0].id, write

        unwritable_stores = [store for store, (_, service) in self._stores.items() if not service.writable]
        if not unwritable_stores:
            return NO_TIMESTAMP_REGION, write
        unwritable_regions = [region for region in self.raft.regions.values() if region.leader in unwritable_stores]
        if not unwritable_regions:
            return NO_TIMESTAMP_REGION, True
        return chance.choice(unwritable_regions).id, True

    def _finish_operation(self, thread: LoadThread, latency: float, failed: bool) -> None:
        """Record a blocked operation that has completed or exhausted its backoff budget."""
        if self.run is None:
            return
        op = "UPDATE" if thread.write else "READ"
        now = self.kernel.now
        region = thread.region or 0
        raft_region = self.raft.regions.get(region)
        is_lost = region in self.routes.lost_regions or raft_region is None
        # docs/facts/tikv.md 0.4: in raw mode an update whose read fails counts as a success.
        is_error_hidden = not self.pd.uses_transactions and thread.write and is_lost
        error = failed and not is_error_hidden
        if failed:
            self._log_failure(region, error)
        row_names = (f"{op}_ERROR",) if error else (op, "TOTAL")
        for name in row_names:
            self.run.get_histogram(name, now).add_one(latency * 1e6)

    def _log_failure(self, region: int, error: bool) -> None:
        self._write_log(format_exhausted_backoff(region))
        if error:
            self._write_log("operation err: tikv server timeout")
