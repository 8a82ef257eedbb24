"""Models the CPU, network and disk usage that client operations cause."""

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.engine.usage import ContainerUsage
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.store.raft import Raft
from console.sim.physics.store.service import BYTES_IN, BYTES_OUT, CPU_PER_COPY, CPU_PER_OP, DISK_BYTES_PER_UPDATE

CLIENT_CPU_PER_OP = 60e-6  # CPU seconds in go-ycsb; between the values of two hosts in tests/records/
COPY_BYTES = 120  # bytes replicated to a follower per update (estimated)
MAX_STORES_WITH_FOLLOWER_USAGE = 12  # with more stores, the per-follower usage is negligible


class ResourceUsage:
    """Adds the CPU, network and disk usage of client operations to the containers' counters."""

    def __init__(self, spec: ClusterSpec, raft: Raft, usages: dict[str, ContainerUsage]) -> None:
        self.spec = spec
        self.raft = raft
        self.usages = usages

    def add_to_store(self, store: int, ops: float, writes: float) -> None:
        """Add the usage of `ops` operations to a leader store, and that of replicating `writes` to its followers."""
        stores = self.raft.stores
        follower_count = max(0, min(self.spec.replicas, len(stores)) - 1)
        usage = self.usages[stores[store].container.id].meters
        usage["cpu"].add(ops * CPU_PER_OP)
        usage["rx"].add(ops * BYTES_IN)
        usage["tx"].add(ops * BYTES_OUT + writes * follower_count * COPY_BYTES)
        usage["write"].add(writes * DISK_BYTES_PER_UPDATE)

        if len(stores) > MAX_STORES_WITH_FOLLOWER_USAGE or len(stores) < 2:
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

    def add_to_client(self, client: SimContainer, ops: float) -> None:
        """Add the usage of `ops` operations to the load generator's container."""
        usage = self.usages[client.id].meters
        usage["cpu"].add(ops * CLIENT_CPU_PER_OP)
        usage["rx"].add(ops * BYTES_OUT)
        usage["tx"].add(ops * BYTES_IN)
