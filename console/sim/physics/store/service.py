"""Calculates each store's latency and capacity from its CPU, disk, memory and network conditions."""

from msgspec import Struct, field

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.network.fabric import Fabric, estimate_retransmits, get_mean_wire_delay, get_steady_delay
lazy from console.sim.physics.store.store import StoreNode

from .numbers import STORE_PORT
from .raft import Raft

# From tests/records/ (8 threads, full speed): READ p50 474us, p90 1177us; UPDATE p50 1033us, p90 2217us. The TAIL
# constants model latencies beyond p99.9.
READ_US = 474.0
READ_SIGMA = 0.72
UPDATE_US = 1033.0
UPDATE_SIGMA = 0.62
TAIL_SHARE = 0.0005
TAIL_FACTOR = 15.0
TAIL_SIGMA = 0.6
IDLE_FACTOR = 0.77  # tests/records/go-ycsb/pause: p50 is 549us at a low target and 714us at full speed
MACHINE_OPS = 12_800.0  # peak ops/s in tests/records/
# tests/records/cpu_quota_leader: 0.27 cores at 7,800 ops/s without a quota, and 0.099 cores at 2,850 ops/s with a 10%
# quota. Each operation receives 92 bytes and sends 47.
CPU_PER_OP = 35e-6
CPU_PER_COPY = 10e-6  # estimated CPU seconds per follower append
CPU_IDLE = 0.02  # estimated cores of an idle store; the mock in tests/records/ used 0.005
BYTES_IN = 92.0
BYTES_OUT = 47.0
DISK_BYTES_PER_UPDATE = 400.0
THROTTLING_UTILIZATION = 0.5  # throttling starts above this fraction of the CPU quota
STALL_SIGMA = 0.6
STALL_MEAN = 1.197  # mean-to-median ratio for STALL_SIGMA
MAX_NEIGHBOURS = 8
MEMORY_TIGHT = 0.9
MEMORY_COST_S = 0.003


Stall = tuple[float, float]  # (fraction of operations, extra delay in seconds)


class StoreService(Struct):
    """A store's performance as seen by the load generator. Times are in seconds, and `max_ops` is in ops/s."""

    read_extra: float = 0.0
    update_extra: float = 0.0
    max_ops: float = float("inf")
    stalls: list[Stall] = field(default_factory=list)
    write_stalls: list[Stall] = field(default_factory=list)
    cpu_wait_s: float = 0.0  # mean wait for CPU inside the store
    commit_wait_s: float = 0.0  # mean time that a write waits for the disk and followers
    writable: bool = True
    throttled: float = 0.0  # fraction of CPU periods throttled
    cores: float = 0.0

    def get_mean_delay(self, read_share: float) -> float:
        """Return the mean extra latency per operation, in seconds."""
        write = self.update_extra + sum(share * wait for share, wait in self.write_stalls)
        every = sum(share * wait for share, wait in self.stalls)
        return every + read_share * self.read_extra + (1 - read_share) * write


class ServiceModel:
    """Calculates each store's `StoreService` from the current state of the world."""

    def __init__(self, spec: ClusterSpec, fabric: Fabric, raft: Raft) -> None:
        self.spec = spec
        self.fabric = fabric
        self.raft = raft
        self._neighbours: dict[int, list[int]] = {}

    def calculate_service(
        self, client: SimContainer, node: StoreNode, ops: float, memory_share: float, burners: int = 0
    ) -> StoreService:
        """Calculate a store's latency and capacity.

        Args:
            ops: The ops/s that the store currently serves.
            memory_share: Resident memory as a fraction of the limit.
            burners: The number of CPU stress workers in its cgroup. Each takes an equal share of the cores.
        """
        service = StoreService(cores=node.container.limits.calculate_cores(self.spec.host_cores) / (1 + burners))
        path = self.fabric.find_path(client, node.container, STORE_PORT)
        if path.up:
            service.read_extra = service.update_extra = get_steady_delay(path)
            _add_stall(service.stalls, estimate_retransmits(path))
        self._add_disk_and_peers(node, service)
        self._add_cpu(service, ops)
        service.max_ops = min(service.max_ops, path.rate_in / BYTES_OUT, path.rate_out / BYTES_IN)
        if memory_share > MEMORY_TIGHT:
            service.read_extra += MEMORY_COST_S * (memory_share - MEMORY_TIGHT) / (1 - MEMORY_TIGHT)
        return service

    def _add_disk_and_peers(self, node: StoreNode, service: StoreService) -> None:
        disk = node.disk
        service.writable = not disk.full and not disk.hung and disk.available > 0
        peer_waits = []
        needed_peers = min(self.spec.replicas, len(self.raft.stores)) // 2
        for peer in self._list_neighbours(node):
            if self.raft.is_linked(node.id, peer.id):
                way = self.fabric.find_path(node.container, peer.container, STORE_PORT)
                peer_waits.append(
                    (
                        get_mean_wire_delay(way) + peer.disk.wait_s,
                        get_steady_delay(way) + peer.disk.wait_s,
                        estimate_retransmits(way),
                    )
                )
                if len(peer_waits) == needed_peers and not max(peer_waits)[0]:
                    break  # no other peer can be faster
        peer_waits.sort()
        steady, loss = (
            peer_waits[needed_peers - 1][1:] if needed_peers and len(peer_waits) >= needed_peers else (0.0, (0.0, 0.0))
        )
        disk_wait_s = max(disk.wait_s, steady)
        service.update_extra += disk_wait_s
        service.commit_wait_s = disk_wait_s + loss[0] * loss[1]
        _add_stall(service.write_stalls, loss)
        if disk.write_rate < float("inf"):
            write_share = max(0.01, 1 - self.spec.read_share)
            service.max_ops = min(service.max_ops, disk.write_rate / DISK_BYTES_PER_UPDATE / write_share)

    def _list_neighbours(self, node: StoreNode) -> list[StoreNode]:
        """Return the next few stores in ring order, which hold the other replicas of this store's regions.

        Checking every store would be too slow in a large cluster.
        """
        stores = self.raft.stores
        if len(self._neighbours) != len(stores) or node.id not in self._neighbours:
            ring = [*stores, *stores]
            count = min(MAX_NEIGHBOURS, len(stores) - 1)
            self._neighbours = {store: ring[after : after + count] for after, store in enumerate(stores, 1)}
        return [stores[i] for i in self._neighbours[node.id]]

    def _add_cpu(self, service: StoreService, ops: float) -> None:
        if service.cores >= self.spec.host_cores:
            return
        for_ops = max(0.2 * service.cores, service.cores - CPU_IDLE)
        service.max_ops = min(service.max_ops, for_ops / CPU_PER_OP)
        rho = (ops * CPU_PER_OP + CPU_IDLE) / service.cores
        service.throttled = min(1.0, max(0.0, (rho - THROTTLING_UTILIZATION) / (1 - THROTTLING_UTILIZATION)))
        if service.throttled > 0 and ops > 0:
            periods = 10.0  # 100ms CFS periods per second
            share = min(0.4, service.throttled * periods * self.spec.threads / max(1.0, ops) * 0.4)
            wait = 0.1 * max(0.02, 1 - min(1.0, service.cores)) * 0.5 * service.throttled
            service.cpu_wait_s = share * wait
            _add_stall(service.stalls, (share, wait))


def _add_stall(stalls: list[Stall], new_stall: Stall) -> None:
    if new_stall[0] > 0:
        stalls.append(new_stall)
