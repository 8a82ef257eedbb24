"""Combines the simulated PD components, and handles the registrations and heartbeats that stores send."""

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.engine.engine import SimEngine
from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.network.fabric import ConnectionState, Fabric
from console.sim.physics.store.raft import Raft
from console.sim.physics.store.region import Region
from console.sim.physics.store.store import StoreNode

from .config import PdConfig
from .election import Elections
from .member import CLIENT_PORT, PdMember
from .repair import ReplicaRepair
from .schedule import Scheduling
from .stores import PdStores
from .timestamps import Timestamps


class PdCluster:
    """The simulated PD cluster, and the entry point to its config, elections, store metadata and schedulers."""

    def __init__(self, kernel: SimKernel, engine: SimEngine, fabric: Fabric, raft: Raft) -> None:
        self.kernel = kernel
        self.engine = engine
        self.fabric = fabric
        self.raft = raft
        self.id = 7_600_000_000_000_000_000 + kernel.chance("pd-id").randrange(10**17)
        self.members: dict[str, PdMember] = {}
        location_labels = "zone,host" if kernel.spec.zones else ""
        self.config = PdConfig(min(kernel.spec.replicas, kernel.spec.stores), location_labels)
        self.elections = Elections(kernel, fabric, self.members)
        self.stores = PdStores(kernel, raft, self.config)
        self.schedule = Scheduling(kernel, raft, self.stores, self.config, self.get_leader_uptime)
        self.repair = ReplicaRepair(kernel, raft, self.stores, self.config, self.schedule)
        self.timestamps = Timestamps(kernel, self.elections, raft)
        self.bootstrapped_wall = kernel.get_wall_time()
        self.rate_limits: dict[str, dict[str, float]] = {}
        self.registered: dict[bytes, bytes] = {}  # etcd keys registered by other programs, such as TiDB
        self.revision = 0  # counts the writes through etcd's API
        self.create_revisions: dict[bytes, int] = {}
        raft.on_leader.append(lambda region, _old: self._receive_region_report(region))
        raft.on_report.append(self._receive_region_report)
        self.elections.on_leader.append(self._handle_new_leader)
        self.stores.read_clock_offset = self._read_clock_offset

    # -- leader ---------------------------------------------------------------------------------------------------

    @property
    def serving_leader(self) -> PdMember | None:
        return self.elections.serving_leader

    def get_leader_uptime(self) -> float | None:
        """Return the serving leader's process uptime in seconds, or None if there is no leader."""
        member = self.serving_leader
        return None if member is None else max(0.0, self.kernel.now - (member.container.started_at or 0.0))

    def _read_clock_offset(self) -> float:
        member = self.serving_leader
        return 0.0 if member is None else member.container.clock_offset

    def find_leader_for(self, asker: SimContainer) -> PdMember | None:
        """Return the serving leader if this container can reach it, else None."""
        member = self.serving_leader
        if (
            member is None
            or self.fabric.check_connection(asker, member.container, CLIENT_PORT) is not ConnectionState.OK
        ):
            return None
        return member

    def handle_stop(self, member: PdMember) -> None:
        """Handle a member's graceful shutdown by transferring leadership if it is the leader."""
        if self.elections.leader == member.name:
            self.elections.transfer_leadership(wait=(0.3, 0.8))

    def _handle_new_leader(self, member: PdMember) -> None:
        self.stores.restore_heartbeats(member.knows_regions)
        member.knows_regions = True

    def count_regions(self, store: int) -> int:
        """Return how many regions are known to have a peer on this store."""
        return self.stores.region_counts[store]

    def split_regions(self, keys: list[bytes]) -> list[int]:
        """Split at each key whose region is healthy, and return the IDs of the new regions."""
        created_regions = []
        with self.kernel.change():
            for key in sorted(keys):
                region = self.raft.find_region(key)
                if region.start != key and region.healthy:
                    left_region = self.raft.split_region(region, key)
                    self.stores.add_region(left_region)
                    created_regions.append(left_region.id)
        return created_regions

    # -- reports --------------------------------------------------------------------------------------------------

    def register_store(self, node: StoreNode) -> None:
        self.stores.register_store(node)

    def receive_heartbeat(self, node: StoreNode) -> bool:
        """Deliver a store heartbeat, or return False if the store cannot reach the PD leader."""
        if self.find_leader_for(node.container) is None:
            return False
        self.stores.receive_heartbeat(node)
        if node.stopping or node.slow_score.value >= 100:
            self.schedule.wake()
        return True

    def _receive_region_report(self, region: Region) -> None:
        node = self.raft.stores.get(region.leader)
        if node is not None and node.container.running and self.find_leader_for(node.container) is not None:
            self.stores.receive_region_report(region)
        else:
            self.stores.unreported.add(region.id)
