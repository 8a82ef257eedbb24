"""The regions that the load generator can use: raft must have a leader, and the client must have found it."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable
from typing import TYPE_CHECKING

from msgspec import Struct

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.network.fabric import Fabric
from console.sim.physics.store.numbers import STORE_PORT
from console.sim.physics.store.raft import Raft
from console.sim.physics.store.region import Region

from .link import StoreLink

if TYPE_CHECKING:
    from console.sim.physics.store.store import StoreNode

# docs/facts/tikv.md 2.2: region cache and back-off after an election, at most 1 s.
LEADER_DISCOVERY_S = (0.05, 1.0)
MAX_EXACT_STORES = 250  # with more, regions return at whole seconds: each new moment updates the counters of all stores


class LostRegion(Struct):
    """A region that the client cannot use: the store that it used before, and when it will have found the new
    leader."""

    store: int
    ready_at: float | None = None


class Routes:
    """The client's routes. `shares` and `unusable_share` are fractions of the workload's operations."""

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
        self.shares: dict[int, float] = {}  # store -> share of all operations, over usable regions
        self.unusable_share = 0.0  # share of the operations that go to unusable regions
        # called when a region became usable or moved, except during a refresh
        self.on_change: list[Callable[[], None]] = []
        self._store_by_region: dict[int, int] = {}  # region -> the store on which it is used, 0 if it is not usable
        self._weights: Counter[int] = Counter()  # store (0: unusable) -> weight of its regions
        raft.on_leader.append(lambda region, _old: self._handle_leader_change(region))

    def get_link(self, node: StoreNode) -> StoreLink:
        """Return the connection to a store; create it on first use."""
        link = self.links.get(node.id)
        if link is None:
            link = self.links[node.id] = StoreLink(self.kernel, node, lambda: self._client().address, self._write_log)
        return link

    def reset(self) -> None:
        """Forget everything, as a restarted client does."""
        for link in self.links.values():
            link.stop()
        self.links.clear()
        self.lost_regions.clear()
        self._store_by_region.clear()

    def refresh(self) -> None:
        """Check connections and regions after a change of the world."""
        client = self._client()
        is_disturbed = bool(self.lost_regions)
        clean = bool(client.address) and not len(client.netns)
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
        """Handle the new leader of one region; the other routes stay valid."""
        if len(self.links) == len(self.raft.stores):
            self._update_region(region)
            self._notify_listeners()

    def _notify_listeners(self) -> None:
        self._update_shares()
        for hook in self.on_change:
            hook()

    def _update_region(self, region: Region) -> None:
        """Determine whether the region is usable, or when it will be, and count its weight."""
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
                self.kernel.timeline.call_at(lost_region.ready_at, lambda: self._restore_region(region))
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
        """Return the time when the client will use the region again."""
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
        # sums of differences leave rounding errors behind
        self.unusable_share = blind if blind > 1e-9 else 0.0
        self.shares = {store: share for store, share in sorted(shares.items()) if share > 1e-9}
