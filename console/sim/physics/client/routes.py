"""Tracks which regions the load generator can use. A region is usable once the client has found its leader."""

import math
from collections import Counter
from collections.abc import Callable

from msgspec import Struct

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.network.fabric import Fabric
from console.sim.physics.store.numbers import STORE_PORT
from console.sim.physics.store.raft import Raft
from console.sim.physics.store.region import Region
lazy from console.sim.physics.store.store import StoreNode

from .link import StoreLink

# docs/facts/tikv.md 2.2: region cache and back-off after an election, at most 1 s.
LEADER_DISCOVERY_S = (0.05, 1.0)
MAX_EXACT_STORES = 250  # above this, recovery times are rounded to seconds, because each one updates all stores


class LostRegion(Struct):
    """A region that the client cannot use, with its previous leader store and the time it becomes usable again."""

    store: int
    ready_at: float | None = None


class Routes:
    """The client's region routing table.

    `shares` gives the fraction of all operations that each store serves. `unusable_share` is the fraction that targets
    regions that the client cannot use.
    """

    def __init__(
        self,
        kernel: SimKernel,
        raft: Raft,
        fabric: Fabric,
        client: Callable[[], SimContainer],
        write_log: Callable[[str], None],
    ) -> None:
        self.kernel = kernel
        self.raft = raft
        self.fabric = fabric
        self._client = client
        self._write_log = write_log
        self.links: dict[int, StoreLink] = {}
        self.lost_regions: dict[int, LostRegion] = {}
        self.shares: dict[int, float] = {}  # store ID -> fraction of operations, for usable regions
        self.unusable_share = 0.0  # fraction of operations that target unusable regions
        # Called when a region becomes usable or changes leader, except during a refresh.
        self.on_change: list[Callable[[], None]] = []
        self._store_by_region: dict[int, int] = {}  # region ID -> serving store ID, or 0 if unusable
        self._weights: Counter[int] = Counter()  # store ID (0 if unusable) -> total region weight
        raft.on_leader.append(lambda region, _old: self._handle_leader_change(region))

    def get_link(self, node: StoreNode) -> StoreLink:
        """Return the connection to a store, creating it on first use."""
        link = self.links.get(node.id)
        if link is None:
            link = self.links[node.id] = StoreLink(self.kernel, node, lambda: self._client().address, self._write_log)
        return link

    def reset(self) -> None:
        """Clear all connections and routes, as on a client restart."""
        for link in self.links.values():
            link.stop()
        self.links.clear()
        self.lost_regions.clear()
        self._store_by_region.clear()

    def refresh(self) -> None:
        """Update connections and routes after the world has changed."""
        client = self._client()
        is_disturbed = bool(self.lost_regions)
        clean = bool(client.address) and not client.netns.has_rules
        for node in self.raft.stores.values():
            link = self.get_link(node)
            if not (clean and node.undisturbed and link.up):
                link.update_state(self.fabric.check_connection(client, node.container, STORE_PORT))
            is_disturbed = is_disturbed or not link.up
        if is_disturbed or self.raft.unhealthy or len(self._store_by_region) != len(self.raft.regions):
            self._store_by_region.clear()
            self._weights.clear()
            for region in self.raft.regions.values():
                self._update_region(region)
        self._update_shares()

    def _handle_leader_change(self, region: Region) -> None:
        """Update the route of a single region after its leader changed."""
        if len(self.links) == len(self.raft.stores):
            self._update_region(region)
            self._notify_listeners()

    def _notify_listeners(self) -> None:
        self._update_shares()
        for hook in self.on_change:
            hook()

    def _update_region(self, region: Region) -> None:
        """Update the region's route and weight, and schedule its recovery if it has a usable leader again."""
        usable = region.healthy and bool(region.leader) and self.links[region.leader].up
        lost_region = self.lost_regions.get(region.id)
        if not usable:
            if lost_region is None:
                self.lost_regions[region.id] = LostRegion(region.leader)
            else:
                lost_region.ready_at = None
        elif lost_region is not None:
            if lost_region.ready_at is None:
                lost_region.ready_at = self._estimate_ready_time(region, lost_region)
                if len(self.links) > MAX_EXACT_STORES:
                    lost_region.ready_at = float(math.ceil(lost_region.ready_at))
                self.kernel.call_at(lost_region.ready_at, lambda: self._restore_region(region))
            if self.kernel.now >= lost_region.ready_at:
                del self.lost_regions[region.id]
        self._assign_region(region, 0 if region.id in self.lost_regions else region.leader)

    def _assign_region(self, region: Region, store: int) -> None:
        before = self._store_by_region.get(region.id)
        if before is not None:
            self._weights[before] -= region.weight  # type: ignore[assignment]
        self._weights[store] += region.weight  # type: ignore[assignment]
        self._store_by_region[region.id] = store

    def _estimate_ready_time(self, region: Region, lost_region: LostRegion) -> float:
        """Return the time at which the client can use the region again."""
        now = self.kernel.now
        chance = self.kernel.chance("client")
        if region.leader == lost_region.store:
            return now + chance.uniform(0.0, 0.1)
        old = self.links.get(lost_region.store)
        aware = old.noticed_at if old is not None and not old.up else now
        return max(now, aware) + chance.uniform(*LEADER_DISCOVERY_S)

    def _restore_region(self, region: Region) -> None:
        lost_region = self.lost_regions.get(region.id)
        if lost_region is not None and lost_region.ready_at is not None and lost_region.ready_at <= self.kernel.now:
            self.kernel.update_counters()
            self._update_region(region)
            self._notify_listeners()

    def _update_shares(self) -> None:
        total = sum(self._weights.values())
        scale = 1 / total if total > 0 else 0.0
        shares = {store: weight * scale for store, weight in self._weights.items()}
        blind = shares.pop(0, 0.0)
        # Ignore the floating-point residue from repeatedly adding and subtracting weights.
        self.unusable_share = blind if blind > 1e-9 else 0.0
        self.shares = {store: share for store, share in sorted(shares.items()) if share > 1e-9}
