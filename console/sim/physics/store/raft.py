"""Models Raft for all regions: quorum, leader elections, leader transfers and splits."""

from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Mapping
from operator import attrgetter

from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.network.fabric import Fabric, get_mean_wire_delay

from .numbers import STORE_PORT
from .region import Region
from .store import StoreNode

# docs/facts/tikv.md 2.2: idle regions hibernate, and their followers wake when the leader's store becomes unreachable.
# That is immediate if the connection breaks, but takes the keepalive timeout (10s + 3s) if it hangs.
RAFT_KEEPALIVE_S = 13.0
FIRST_SPLIT_ID = 5_000_000  # above all initial region and peer IDs
TRANSFER_S = (0.02, 0.15)
# In tests/records/, pending peers clear after 0.5-1.0s (kill, pause) or 7.6-13.6s (partition).
CATCH_UP_DURATION_S = (0.5, 8.0)
_get_start = attrgetter("start")


class Raft:
    """Tracks the leader and health of every region, and runs elections.

    The `on_leader` callbacks receive the region and the previous leader's store ID after each leader change.
    """

    def __init__(self, kernel: SimKernel, fabric: Fabric, stores: Mapping[int, StoreNode]) -> None:
        self.kernel = kernel
        self.fabric = fabric
        self.stores = stores
        self.regions: dict[int, Region] = {}
        self._sorted_regions: list[Region] = []  # by start key
        self.leaders: Counter[int] = Counter()  # store ID -> actual leader count, which PD may not know yet
        self.unhealthy: set[int] = set()
        self.on_leader: list[Callable[[Region, int], None]] = []
        self.on_report: list[Callable[[Region], None]] = []
        self._links: dict[tuple[int, int], bool] = {}  # `is_linked` results, cached until the world changes
        self._links_version = -1
        self.get_wire_delay = kernel.cache_between_changes(self._calculate_wire_delay)
        self._was_undisturbed = False
        self._last_id = FIRST_SPLIT_ID

    # -- links -------------------------------------------------------------------------------------------------------

    def find_region(self, key: bytes) -> Region:
        """Return the region that contains the key. Such a region must exist."""
        if len(self._sorted_regions) != len(self.regions):  # Regions split, but never merge.
            self._sorted_regions = sorted(self.regions.values(), key=_get_start)
        index = bisect_right(self._sorted_regions, key, key=_get_start)
        if index and self._sorted_regions[index - 1].holds(key):
            return self._sorted_regions[index - 1]
        raise LookupError(f"no region contains the key {key!r}")

    def is_up(self, store: int) -> bool:
        """Return whether the store exists and is serving."""
        node = self.stores.get(store)
        return node is not None and node.serving

    def is_linked(self, a: int, b: int) -> bool:
        """Return whether two stores can exchange Raft messages.

        Both directions must work (docs/facts/tikv.md 5.1 row 14).
        """
        if a == b:
            return self.is_up(a)
        if self._links_version != self.kernel.version:
            self._links_version = self.kernel.version
            self._links.clear()
        key = (a, b) if a < b else (b, a)
        link = self._links.get(key)
        if link is None:
            link = self._check_link(*key)
            self._links[key] = link
        return link

    def _check_link(self, a: int, b: int) -> bool:
        if not self.is_up(a) or not self.is_up(b):
            return False
        return self.fabric.is_connected_both_ways(self.stores[a].container, self.stores[b].container, STORE_PORT)

    def can_commit(self, region: Region, store: int) -> bool:
        """Return whether this store could commit as the region's leader."""
        if store not in region.peers or not self.is_up(store) or self.stores[store].disk.hung:
            return False
        return self.count_copies(region, store) >= region.majority

    def count_copies(self, region: Region, leader: int) -> int:
        """Return how many peers, including the leader, can receive and persist its log entries."""
        return sum(self._can_copy(leader, peer) for peer in region.peers)

    def _can_copy(self, leader: int, peer: int) -> bool:
        """Return whether a peer can receive and persist the leader's log entries."""
        return self.is_linked(leader, peer) and not self.stores[peer].disk.hung

    def _calculate_wire_delay(self, a: int, b: int) -> float:
        """Return the seconds that traffic shaping adds to a round trip between two stores."""
        return get_mean_wire_delay(
            self.fabric.find_path(self.stores[a].container, self.stores[b].container, STORE_PORT)
        )

    # -- watching ----------------------------------------------------------------------------------------------------

    def refresh(self) -> None:
        """Reevaluate every region after the world has changed. Skipped while all stores and regions stay healthy."""
        is_undisturbed = all(node.undisturbed for node in self.stores.values())
        if is_undisturbed and self._was_undisturbed and not self.unhealthy:
            return
        self._was_undisturbed = is_undisturbed
        for region in self.regions.values():
            self._check_region(region)

    def _check_region(self, region: Region) -> None:
        if region.leader and self.can_commit(region, region.leader):
            if not region.healthy:
                self._mark_healthy(region)
            if region.pending:
                self._catch_up_peers(region)
            return
        if region.healthy:
            region.healthy = False
            region.lost_at = self.kernel.now
            self.unhealthy.add(region.id)
            self._plan_election(region, self._draw_first_timeout(region))
        elif any(self.can_commit(region, store) for store in region.peers) and region.election is not None:
            # A peer has quorum, so the planned election may happen sooner.
            wait = self._draw_election_timeout()
            if self.kernel.now + wait < region.election.when:
                self._plan_election(region, wait)

    def _mark_healthy(self, region: Region) -> None:
        region.healthy = True
        self.unhealthy.discard(region.id)
        if region.election:
            region.election.cancel()
            region.election = None

    def _catch_up_peers(self, region: Region) -> None:
        """Remove reachable peers from the pending set, and report the region to PD after a catch-up delay."""
        reachable_stores = [store for store in region.pending if self._can_copy(region.leader, store)]
        for store in reachable_stores:
            region.pending.discard(store)
            self.kernel.call_later(self._draw_delay(CATCH_UP_DURATION_S), lambda: self._report_region(region))

    def _report_region(self, region: Region) -> None:
        for hook in self.on_report:
            hook(region)

    # -- elections ---------------------------------------------------------------------------------------------------

    def _draw_delay(self, limits: tuple[float, float]) -> float:
        return self.kernel.chance("raft").uniform(*limits)

    def _draw_election_timeout(self) -> float:
        """Sample a randomized election timeout, independently for each region (docs/facts/tikv.md 2.2, 7.4)."""
        settings = self.kernel.raft_settings
        return self._draw_delay((settings.min_election_s, settings.max_election_s))

    def _draw_first_timeout(self, region: Region) -> float:
        """Sample the seconds from the loss of the leader until the first follower starts an election."""
        follower_count = sum(1 for store in region.peers if store != region.leader and self.is_up(store))
        timeout_s = min(self._draw_election_timeout() for _ in range(max(1, follower_count)))
        if region.is_awake(self.kernel.now):  # the election timers have been running since the last heartbeat
            return timeout_s - self._draw_delay((0.0, self.kernel.raft_settings.heartbeat_s))

        old_leader = self.stores.get(region.leader)
        is_connection_hung = old_leader is not None and old_leader.container.alive
        if is_connection_hung:
            return timeout_s + RAFT_KEEPALIVE_S
        return timeout_s

    def _plan_election(self, region: Region, wait: float) -> None:
        if region.election:
            region.election.cancel()
        region.election = self.kernel.call_later(wait, lambda: self._elect_leader(region))

    def _elect_leader(self, region: Region) -> None:
        region.election = None
        if region.id not in self.regions:
            return
        candidates = [store for store in sorted(region.peers) if self.can_commit(region, store)]
        for store in region.peers:
            if store != region.leader and self.is_up(store):
                self.stores[store].counters.prevotes += 1
        if candidates:
            self.install_leader(region, self.kernel.chance("raft").choice(candidates))
            return
        # No peer has quorum. The old leader has either died or stepped down through check-quorum.
        if region.leader:
            self.leaders[region.leader] -= 1
            region.leader = 0
        self._plan_election(region, self._draw_election_timeout())

    def install_leader(self, region: Region, store: int) -> None:
        """Make the store the region's leader.

        This calls only the `on_leader` callbacks, not the kernel's refreshers, because no other region is affected.
        """
        self.kernel.update_counters()
        old_leader = region.leader
        if old_leader:
            self.leaders[old_leader] -= 1
        self.leaders[store] += 1
        self.stores[store].counters.votes += 1
        region.leader = store
        region.term += 1

        self.stores[store].write_log(
            "INFO",
            "raft.rs:1223",
            f"became leader at term {region.term}",
            term=region.term,
            raft_id=region.peers[store],
            region_id=region.id,
        )

        region.pending = {peer for peer in region.peers if not self._can_copy(store, peer)}
        self._mark_healthy(region)
        for hook in self.on_leader:
            hook(region, old_leader)

    def transfer_leader(
        self, region: Region, target_id: int, on_result: Callable[[bool], None] = lambda _: None
    ) -> None:
        """Start a leader transfer to `target_id`. `on_result` receives whether it succeeded."""

        def try_transfer() -> None:
            can_transfer = self._can_transfer(region, target_id)
            if can_transfer and region.leader != target_id:
                self.install_leader(region, target_id)
            on_result(can_transfer)

        self.kernel.call_later(self._draw_delay(TRANSFER_S), try_transfer)

    def _can_transfer(self, region: Region, target_id: int) -> bool:
        if region.id not in self.regions or not region.leader:
            return False
        if not self.can_commit(region, region.leader) or not self.is_linked(region.leader, target_id):
            return False
        return self.can_commit(region, target_id) and target_id not in region.pending

    # -- building ----------------------------------------------------------------------------------------------------

    def add_region(self, region: Region, leader: int) -> None:
        """Add a region with a leader that PD already knows about."""
        self.regions[region.id] = region
        region.leader = region.reported_leader = leader
        self.leaders[leader] += 1

    def split_region(self, region: Region, key: bytes) -> Region:
        """Split off the keys before `key` into a new region with the same leader, and return it.

        As in TiKV, the right half keeps the region ID. It also keeps all of the workload.
        """
        # Reserve a block of IDs. The highest is for the new region, and the others are for its peers.
        self._last_id += len(region.peers) + 1
        peers = {store: self._last_id - n for n, store in enumerate(region.peers, 1)}
        left_region = Region(self._last_id, region.start, key, peers)
        region.start = key
        region.version += 1
        left_region.version = region.version
        left_region.conf_ver = region.conf_ver
        left_region.pending = set(region.pending)
        left_region.size = 1
        left_region.keys = 0
        self.add_region(left_region, region.leader)
        return left_region
