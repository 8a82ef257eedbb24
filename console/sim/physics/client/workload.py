"""Models the load generator's throughput and latency from the current cluster state."""

from collections.abc import Callable

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.engine.usage import ContainerUsage
from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.kernel.noise import Capacity, DelayNoise
from console.sim.physics.store.raft import Raft
from console.sim.physics.store.service import (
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
from .resource_usage import CLIENT_CPU_PER_OP, ResourceUsage
from .routes import Routes
from .threads import NO_REGION, LoadThread, LoadThreads
from .throughput import StoreLoad, calculate_throughput


class SimWorkload:
    """Derives the workload's operations and latencies from the state of the world.

    Operations are calculated in bulk on demand, so no work is done between state changes and ticks.
    """

    def __init__(
        self,
        kernel: SimKernel,
        raft: Raft,
        routes: Routes,
        service_model: ServiceModel,
        pd: PdConnection,
        usages: dict[str, ContainerUsage],
        client: Callable[[], SimContainer],
        write_log: Callable[[str], None],
    ) -> None:
        self.kernel = kernel
        self.raft = raft
        self.routes = routes
        self.service_model = service_model
        self.pd = pd
        self.usages = usages
        self._client = client
        self._write_log = write_log
        self.foreign_loads = ForeignLoads(raft)
        routes.on_change.append(self._resume_threads)
        self._resource_usage = ResourceUsage(kernel.spec, raft, usages)

        # The current run; both are None while the process is not running.
        self.run: YcsbRun | None = None
        self.threads: LoadThreads | None = None
        self._caught_up_at = 0.0  # operations are accounted for up to this time

        # Random conditions, drawn once per second by `start_second`.
        self.capacity = Capacity(kernel.chance("capacity"), kernel.spec.noise)
        self._delays = DelayNoise(kernel.chance("delays"), kernel.spec.noise)
        self.speed_factor = 1.0  # cluster speed, where 1 is normal
        self.delay_factor = 1.0  # injected delays, as a multiple of their mean
        self._pause_left_s = 0.0  # remaining time in which the whole cluster does no work

        # The current pace, derived by `_update_pace`.
        self.ops_rate = 0.0  # ops/s that all threads could do now
        self._thread_rate = 0.0  # ops/s that one thread could do now
        self._latency_scale = 1.0  # multiplier for the base latencies
        self._unusable_share = 0.0  # fraction of operations that cannot complete
        self._store_loads: dict[int, StoreLoad] = {}  # by store ID
        self._service_cache: dict[int, StoreService] = {}  # valid until the world changes, for at most 1s
        self._service_cache_version = -1

        # Completed operations.
        self.served_ops: dict[int, float] = {}  # store -> ops/s over the last whole second
        self.foreign_ops = 0.0  # ops/s of other clients over the last whole second
        self._ops_this_second: dict[int, float] = {}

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
        self.speed_factor = self.capacity.draw_factor(now) * strain.get_speed(now)
        self._pause_left_s = self.capacity.draw_pause(now) + strain.get_freeze_left(now)
        self._service_cache.clear()
        self._update_pace()
        if self._unusable_share > 0:
            self._plan_blocks()

    def _serve_foreign_loads(self) -> None:
        """Calculate the load from other clients that was served in the last second, and add it to the counters."""
        spare_ops = max(0.0, MACHINE_OPS * self.speed_factor - sum(self.served_ops.values()))
        self.foreign_ops = min(self.foreign_loads.demand, spare_ops)
        for store, ops in self.foreign_loads.distribute_to_stores(self.foreign_ops).items():
            self.served_ops[store] = self.served_ops.get(store, 0.0) + ops
            load = self._store_loads.get(store)
            service = self._refresh_service(store) if load is None else load.service
            self._add_to_store_counters(store, service, ops)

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

        usable_share = sum(load.share for load in self._store_loads.values()) or 1.0
        for store, (share, service) in self._store_loads.items():
            store_ops = ops * share / usable_share
            self._ops_this_second[store] = self._ops_this_second.get(store, 0.0) + store_ops
            self._add_to_histograms(self.run, service, store_ops)
            self._add_to_store_counters(store, service, store_ops)
        self._resource_usage.add_to_client(self._client(), ops)

    def _add_to_histograms(self, run: YcsbRun, service: StoreService, ops: float) -> None:
        """Add a store's operations to the histograms, split into stalled, normal and tail latencies."""
        reads = ops * self.kernel.spec.read_share
        for op, count in (("READ", reads), ("UPDATE", ops - reads)):
            median_us, sigma, added_s = self._get_latency(op, service)
            median_us += added_s * 1e6
            remaining_count = count * (1 - TAIL_SHARE)
            stalls = service.stalls if op == "READ" else service.stalls + service.write_stalls
            # A stall delays a share of the operations by a mean of `wait_s`. `STALL_MEAN` converts that to a median.
            for share, wait_s in stalls:
                stalled_count = min(remaining_count, count * share)
                remaining_count -= stalled_count
                run.add(op, median_us + wait_s * 1e6 / STALL_MEAN, STALL_SIGMA, stalled_count)
            run.add(op, median_us, sigma, remaining_count)
            run.add(op, median_us * TAIL_FACTOR, TAIL_SIGMA, count * TAIL_SHARE)

    def _add_to_store_counters(self, store: int, service: StoreService, ops: float) -> None:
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
        self._resource_usage.add_to_store(store, ops, ops - reads)

    def _get_latency(self, op: str, service: StoreService) -> tuple[float, float, float]:
        """Return the median latency in microseconds, its log-normal sigma, and the added delay in seconds."""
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
        self._update_pace()  # `_is_usable` needs the current store loads
        self.threads.release_waiting(self._is_usable)
        self._update_pace()  # the rate per thread depends on how many are now active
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
        if region == NO_REGION:
            return True
        raft_region = self.raft.regions.get(region)
        if raft_region is None:
            return True
        if region in self.routes.lost_regions:
            return False
        if not write or raft_region.leader not in self._store_loads:
            return True
        return self._store_loads[raft_region.leader].service.writable

    def _update_pace(self) -> None:
        """Recalculate the per-thread rate and the fraction of operations that cannot complete."""
        if self.threads is None:
            self._thread_rate = 0.0
            self.ops_rate = 0.0
            return
        self._store_loads = {
            store: StoreLoad(share, self._refresh_service(store)) for store, share in self.routes.shares.items()
        }
        self._unusable_share = self._calculate_unusable_share()
        active = len(self.threads.active)
        has_running_threads = active > 0 and self._client().running
        is_fully_blocked = self._unusable_share >= 1
        if not has_running_threads or not self._store_loads or is_fully_blocked:
            self._thread_rate = 0.0
            self.ops_rate = 0.0
            if active and is_fully_blocked:
                self._thread_rate = 1000.0  # each thread blocks on its first operation
            return

        cores = self._client().limits.calculate_cores(self.kernel.spec.host_cores)
        self.ops_rate, self._latency_scale = calculate_throughput(
            self.kernel.spec,
            self._store_loads.values(),
            speed_factor=self.speed_factor,
            active_threads=active,
            client_cap=cores / CLIENT_CPU_PER_OP,
            foreign_demand=self.foreign_loads.demand,
            delay_factor=self.delay_factor,
        )
        self._thread_rate = self.ops_rate / active

    def _refresh_service(self, store: int) -> StoreService:
        """Return the store's current latency and capacity.

        The result is cached until the world changes. Recalculating it also updates the store's CPU throttling.
        """
        if self._service_cache_version != self.kernel.version:
            self._service_cache_version = self.kernel.version
            self._service_cache.clear()
        if store in self._service_cache:
            return self._service_cache[store]

        node = self.raft.stores[store]
        usage = self.usages[node.container.id]
        service = self.service_model.calculate_service(
            self._client(), node, self.served_ops.get(store, 0.0), usage.get_memory_share(), usage.burners
        )
        usage.set_throttling(service.throttled)
        self._service_cache[store] = service
        return service

    def _calculate_unusable_share(self) -> float:
        if self._lacks_timestamps():
            return 1.0
        write_share = 1 - self.kernel.spec.read_share
        blocked_writes = sum(
            share * write_share for share, service in self._store_loads.values() if not service.writable
        )
        return min(1.0, self.routes.unusable_share + blocked_writes)

    # -- waiting operations ------------------------------------------------------------------------------------------

    def _choose_operation(self) -> tuple[int, bool]:
        """Choose the operation that blocks a thread, and return its region ID and whether it is a write."""
        rng = self.kernel.chance("threads")
        write = rng.random() >= self.kernel.spec.read_share
        if self._lacks_timestamps():
            return NO_REGION, write

        lost_regions = [self.raft.regions[id_] for id_ in self.routes.lost_regions if id_ in self.raft.regions]
        if lost_regions:
            weights = [max(1e-9, region.weight) for region in lost_regions]
            return rng.choices(lost_regions, weights)[0].id, write

        unwritable_stores = [store for store, load in self._store_loads.items() if not load.service.writable]
        if not unwritable_stores:
            return NO_REGION, write
        unwritable_regions = [region for region in self.raft.regions.values() if region.leader in unwritable_stores]
        if not unwritable_regions:
            return NO_REGION, True
        return rng.choice(unwritable_regions).id, True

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
