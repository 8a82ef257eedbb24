"""Models PD's view of stores and regions, which is built from heartbeats and partly lost on a leader change."""

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import IntEnum

import msgspec
from msgspec import Struct

from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.store.raft import Raft
from console.sim.physics.store.region import Region
from console.sim.physics.store.store import StoreNode

from .config import ConfigError, PdConfig, parse_go_duration

SLOW_STORE_SCHEDULER = "evict-slow-store-scheduler"
HEALTHY_SCORE = 1
HIGH_SCORE = 80
EVICTED_SCORE = 100


@dataclass
class SlowStoreHold:
    """The settings and evicted store of evict-slow-store-scheduler. Removing the scheduler resets both."""

    settings: dict[str, int] = field(
        default_factory=lambda: {"recovery-duration": 1800, "batch": 3, "enable-network-slow-store": False}
    )
    store: int | None = None
    is_reported: bool = True  # PD versions before 8.5.5 report neither the store nor `batch`
    _slow_at: float = 0.0  # when the store's slow score was last elevated

    def follow_scores(self, metas: Mapping[int, StoreMeta], now: float) -> None:
        """Evict a store that reaches the maximum slow score if it is the only slow one.

        The store is released once it has been healthy for `recovery-duration`.
        """
        if self.store is None:
            slow = [meta for meta in metas.values() if meta.slow_score >= HIGH_SCORE]
            if len(slow) == 1 and slow[0].slow_score >= EVICTED_SCORE:
                self.store = slow[0].id
                self._slow_at = now
        elif self.store not in metas:
            self.store = None
        elif metas[self.store].slow_score > HEALTHY_SCORE:
            self._slow_at = now
        elif now - self._slow_at >= self.settings["recovery-duration"]:
            self.store = None


DISCONNECTED_S = 20.0  # hard-coded in PD; the heartbeat age must exceed it (docs/facts/tikv.md 2.1)
UNHEALTHY_S = 600.0
PERSIST_PERIOD_S = 300.0  # PD writes last_heartbeat to etcd every 5 minutes (docs/facts/tikv.md 0.8)
DOWN_PEER_S = 600.0  # docs/facts/tikv.md 2.2: max-peer-down-duration
DISK_REPORT_PERIOD_S = 60.0  # docs/facts/tikv.md 3.4
REGION_REPORT_WAIT_S = 10.0  # how long a PD leader without a region cache waits before scheduling
# Region sizes for `/regions/check`.
EMPTY_REGION_MIB = 1
MIN_REGION_MIB = 54
MAX_REGION_MIB = 384


class StoreState(IntEnum):
    """The administrative state of a store (`metapb.StoreState`)."""

    UP = 0
    OFFLINE = 1
    TOMBSTONE = 2


class NodeState(IntEnum):
    """The lifecycle phase of a store (`metapb.NodeState`)."""

    PREPARING = 0
    SERVING = 1
    REMOVING = 2
    REMOVED = 3


class StoreMeta(Struct):
    """PD's metadata for a store. Times are in simulation seconds, and None means never."""

    id: int
    address: str
    status_address: str
    start_wall: int = 0
    last_heartbeat: float | None = None
    heartbeat_skew: float = 0.0  # PD's clock skew when it received the heartbeat
    persisted_heartbeat: float | None = None
    state: StoreState = StoreState.UP
    node_state: NodeState = NodeState.SERVING
    labels: dict[str, str] = msgspec.field(default_factory=dict)
    leader_weight: float = 1.0
    region_weight: float = 1.0
    slow_score: int = 1
    capacity: int = 0
    available: int = 0
    used: int = 0
    disk_reported_at: float = -1e9
    busy: bool = False
    stopping: bool = False
    add_limit: float = 15.0
    remove_limit: float = 15.0
    destroyed: bool = False
    network_slow: dict[int, int] = msgspec.field(default_factory=dict)
    heartbeats: int = 0
    unreachable_since: float | None = None  # when the store stopped participating in Raft


class PdStores:
    """The PD leader's view of stores and regions."""

    def __init__(self, kernel: SimKernel, raft: Raft, config: PdConfig) -> None:
        self.kernel = kernel
        self.raft = raft
        self.config = config
        self.metas: dict[int, StoreMeta] = {}
        self.leader_counts: Counter[int] = Counter()
        self.region_counts: Counter[int] = Counter()
        self.unreported: set[int] = set()  # regions with a change that has not reached PD
        self.list_link_scores: Callable[[int], dict[int, int]] = lambda _: {}  # a store's network slow scores by peer
        self.read_clock_offset: Callable[[], float] = lambda: 0.0  # clock skew of the PD leader
        self.ready_at = 0.0  # schedulers wait until this time for regions to report

    # -- states ------------------------------------------------------------------------------------------------------

    def get_heartbeat_age(self, meta: StoreMeta) -> float:
        """Return the seconds since the last heartbeat, by PD's clock."""
        if meta.last_heartbeat is None:
            return self.kernel.get_wall_time()
        return self.kernel.now - meta.last_heartbeat + self.read_clock_offset() - meta.heartbeat_skew

    def get_state_name(self, meta: StoreMeta) -> str:
        """Return the store's state name, which PD derives from the heartbeat age (docs/facts/tikv.md 2.1)."""
        if meta.state is StoreState.TOMBSTONE:
            return "Tombstone"
        if meta.state is StoreState.OFFLINE:
            return "Offline"
        age = self.get_heartbeat_age(meta)
        if age > self.config.down_after_s:
            return "Down"
        return "Disconnected" if age > DISCONNECTED_S else "Up"

    def is_available(self, meta: StoreMeta) -> bool:
        """Return whether the store can receive leaders."""
        return self.get_state_name(meta) == "Up" and not meta.stopping and meta.slow_score < HIGH_SCORE

    # -- reports -----------------------------------------------------------------------------------------------------

    def receive_heartbeat(self, node: StoreNode) -> None:
        """Update the store's metadata from a heartbeat."""
        meta = self.metas.get(node.id)
        if meta is None:  # its tombstone was removed
            return
        now = self.kernel.now
        meta.last_heartbeat = now
        meta.heartbeat_skew = self.read_clock_offset()
        meta.heartbeats += 1
        if meta.persisted_heartbeat is None or now - meta.persisted_heartbeat >= PERSIST_PERIOD_S:
            meta.persisted_heartbeat = now
        meta.network_slow = self.list_link_scores(node.id)
        meta.slow_score = node.slow_score.value
        meta.busy = node.disk.hung
        meta.stopping = node.stopping
        meta.start_wall = node.started_wall
        if now - meta.disk_reported_at >= DISK_REPORT_PERIOD_S:
            self.update_disk(meta, node)

        for region_id in list(self.unreported):  # a copy, because each report removes an ID
            region = self.raft.regions[region_id]
            if region.leader == node.id:
                self.receive_region_report(region)

    def update_disk(self, meta: StoreMeta, node: StoreNode) -> None:
        """Copy the store's disk usage, which TiKV measures once per minute."""
        disk = node.disk
        meta.disk_reported_at = self.kernel.now
        meta.capacity = disk.capacity
        meta.available = disk.available
        meta.used = disk.data

    def register_store(self, node: StoreNode) -> StoreMeta:
        """Register a store. An existing store gets a new start time and keeps its last heartbeat."""
        meta = self.metas.get(node.id)
        if meta is None:
            meta = StoreMeta(node.id, node.address, node.status_address)
            self.metas[node.id] = meta
        meta.labels = {**meta.labels, **node.labels}
        meta.start_wall = node.started_wall
        return meta

    def receive_region_report(self, region: Region) -> None:
        """Update a region's reported leader and pending peers from its heartbeat."""
        self.unreported.discard(region.id)
        if region.leader and region.leader != region.reported_leader:
            if region.reported_leader:
                self.leader_counts[region.reported_leader] -= 1
            self.leader_counts[region.leader] += 1
            region.reported_leader = region.leader
        region.reported_pending = frozenset(region.pending)

    def add_region(self, region: Region) -> None:
        """Add a region to the per-store leader and region counts."""
        self.leader_counts[region.reported_leader] += 1
        for store in region.peers:
            self.region_counts[store] += 1

    def restore_heartbeats(self, cached: bool) -> None:
        """Reset store metadata to the heartbeats persisted in etcd, as a new PD leader does.

        Each store shows `capacity: "0B"` until its next heartbeat. If `cached` is false, the new PD leader has no
        region cache, so it does not know a region's leader until that region sends a heartbeat.
        """
        for meta in self.metas.values():
            meta.last_heartbeat = meta.persisted_heartbeat
            meta.capacity = meta.available = meta.used = 0
            meta.disk_reported_at = -DISK_REPORT_PERIOD_S * 2
        self.ready_at = self.kernel.now
        if cached:
            return
        self.leader_counts.clear()
        for region in self.raft.regions.values():
            region.reported_leader = 0
            region.reported_pending = frozenset()
            self.unreported.add(region.id)
        self.ready_at = self.kernel.now + REGION_REPORT_WAIT_S

    # -- regions -----------------------------------------------------------------------------------------------------

    def update_absences(self) -> None:
        """Track when each store became unreachable, for down peer reporting. Called after every change."""
        for meta in self.metas.values():
            if self.raft.is_up(meta.id):
                meta.unreachable_since = None
            elif meta.unreachable_since is None:
                meta.unreachable_since = self.kernel.now

    def find_down_peers(self, region: Region) -> dict[int, int]:
        """Return store ID -> seconds down, for peers unreachable longer than `max-peer-down-duration` (10 minutes)."""
        down_peers = {}
        after_s = self._read_down_peer_s(region.reported_leader)
        for store in region.peers:
            if store == region.reported_leader or store not in self.metas:
                continue
            since = self.metas[store].unreachable_since
            if since is not None and self.kernel.now - since >= after_s:
                down_peers[store] = int(self.kernel.now - since)
        return down_peers

    def _read_down_peer_s(self, leader: int) -> float:
        """Return the leader's `max-peer-down-duration`, or the default if it has not been changed."""
        node = self.raft.stores.get(leader)
        if node is None:
            return DOWN_PEER_S
        try:
            return parse_go_duration(str(node.config["raftstore.max-peer-down-duration"]))
        except KeyError, ConfigError:
            return DOWN_PEER_S

    def find_regions(self, kind: str) -> list[Region] | None:
        """List the regions for `/regions/check/<kind>`, or return None if the kind is unknown."""
        regions = self.raft.regions.values()
        if kind == "pending-peer":
            return [r for r in regions if r.reported_pending]
        if kind == "down-peer":
            return self._list_regions_with_down_peers()
        if kind == "miss-peer":
            return [r for r in regions if len(r.peers) < self.config.replicas]
        if kind == "extra-peer":
            return [r for r in regions if len(r.peers) > self.config.replicas]
        if kind == "offline-peer":
            return self._list_regions_with_offline_peers()
        if kind == "undersized-region":
            return [r for r in regions if r.size < MIN_REGION_MIB]
        if kind == "oversized-region":
            return [r for r in regions if r.size > MAX_REGION_MIB]
        if kind == "empty-region":
            return [r for r in regions if r.size <= EMPTY_REGION_MIB]
        if kind == "learner-peer":
            return []
        return None

    def _list_regions_with_down_peers(self) -> list[Region]:
        if all(meta.unreachable_since is None for meta in self.metas.values()):
            return []
        return [region for region in self.raft.regions.values() if self.find_down_peers(region)]

    def _list_regions_with_offline_peers(self) -> list[Region]:
        offline_ids = {meta.id for meta in self.metas.values() if meta.state is StoreState.OFFLINE}
        if not offline_ids:
            return []
        return [region for region in self.raft.regions.values() if offline_ids & region.peers.keys()]
