"""Models replica repair: peers on a Down or Offline store are rebuilt on another store, if one is available."""

from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.store.raft import Raft
from console.sim.physics.store.region import Region

from .config import PdConfig
from .schedule import Scheduling
from .stores import NodeState, PdStores, StoreMeta, StoreState

REPAIR_PERIOD_S = 1.0
TOMBSTONE_CHECK_S = 10.0  # docs/facts/tikv.md 2.1
# Estimated time to move one peer: a snapshot of about 20 MiB plus two membership changes.
PEER_MOVE_S = (1.0, 4.0)
STORE_LIMIT_WINDOW_S = 60  # store limits are in peers per minute
CONF_CHANGES_PER_MOVE = 4  # joint consensus: add learner, enter joint, leave joint, remove old peer


class ReplicaRepair:
    """Replaces the peers on Down and Offline stores, and marks drained stores as Tombstone."""

    def __init__(self, kernel: SimKernel, raft: Raft, stores: PdStores, config: PdConfig, schedule: Scheduling) -> None:
        self.kernel = kernel
        self.raft = raft
        self.stores = stores
        self.config = config
        self.schedule = schedule
        self.peer_ids = 1_000_000
        self.unplaced_count = 0  # pd_checker_event_count{type="rule_checker",name="no-store-replace"}
        self._peer_add_times: dict[int, list[float]] = {}  # store ID -> peer add times, for the store limit
        self._is_repairing = False  # The next round is scheduled, so the periodic check must not start another.
        kernel.repeat(TOMBSTONE_CHECK_S, TOMBSTONE_CHECK_S, self._check_stores)

    def _check_stores(self) -> None:
        lost_stores = self._list_lost_stores()
        if lost_stores and not self._is_repairing and self.schedule.get_leader_uptime() is not None:
            self._repair_regions(lost_stores)
        for meta in self.stores.metas.values():
            is_empty = self.stores.region_counts[meta.id] <= 0
            if meta.state is StoreState.OFFLINE and is_empty:
                meta.state = StoreState.TOMBSTONE
                meta.node_state = NodeState.REMOVED

    def _list_lost_stores(self) -> list[StoreMeta]:
        """List the Down and Offline stores that still have peers to replace."""
        lost_stores = []
        for meta in self.stores.metas.values():
            needs_repair = self._needs_down_repair(meta) or self._needs_offline_repair(meta)
            if needs_repair and self.stores.region_counts[meta.id] > 0:
                lost_stores.append(meta)
        return lost_stores

    def _needs_down_repair(self, meta: StoreMeta) -> bool:
        if self.stores.get_state_name(meta) != "Down":
            return False
        has_down_peer = any(meta.id in self.stores.find_down_peers(region) for region in self.raft.regions.values())
        return has_down_peer and self.config.is_enabled("enable-remove-down-replica", self.kernel.now)

    def _needs_offline_repair(self, meta: StoreMeta) -> bool:
        if meta.state is not StoreState.OFFLINE:
            return False
        return self.config.is_enabled("enable-replace-offline-replica", self.kernel.now)

    def _repair_regions(self, lost_stores: list[StoreMeta]) -> None:
        now = self.kernel.now
        limit = int(self.config.get_number("replica-schedule-limit", now))
        for meta in lost_stores:
            for region in self.raft.regions.values():
                if limit <= len(self.schedule.operators) or self.schedule.is_paused("rule"):
                    break
                if meta.id in region.peers and region.id not in self.schedule.operators and region.healthy:
                    self._replace_peer(region, meta)
        # Without a spare store, no round can move a peer, so the periodic check is enough.
        has_spare_store = any(len(region.peers) < len(self.stores.metas) for region in self.raft.regions.values())
        self._is_repairing = has_spare_store and bool(self._list_lost_stores())
        if self._is_repairing:
            self.kernel.call_later(REPAIR_PERIOD_S, lambda: self._repair_regions(self._list_lost_stores()))

    def _replace_peer(self, region: Region, lost_store: StoreMeta) -> None:
        target = self._choose_store(region)
        if target is None:
            self.unplaced_count += 1
            return
        if region.leader == lost_store.id:  # transfer the leader now, and move the peer in a later round
            candidates = [
                store for store in region.peers if store != lost_store.id and self.raft.is_linked(region.leader, store)
            ]
            if candidates:
                self.schedule.transfer_leader(region, candidates[0], "replace-offline-leader-replica")
            return
        reason = "offline" if lost_store.state is StoreState.OFFLINE else "down"
        self.move_peer(region, lost_store, target, f"replace-rule-{reason}-peer", "replica,region")

    def move_peer(self, region: Region, source: StoreMeta, target: StoreMeta, desc: str, kind: str) -> None:
        """Start an operator that moves a follower from one store to another."""
        op = self.schedule.open_operator(
            region,
            desc,
            kind,
            f"mv peer: store [{source.id}] to [{target.id}]",
            f"add learner peer on store {target.id}",
        )
        self._peer_add_times.setdefault(target.id, []).append(self.kernel.now)

        def finish_move() -> None:
            is_source_follower = source.id in region.peers and source.id != region.leader
            is_target_ready = target.id not in region.peers and self.raft.is_up(target.id)
            can_move = region.healthy and is_source_follower and is_target_ready
            if can_move:
                self._swap_peer(region, source.id, target.id)
            self.schedule.close_operator(op, can_move)

        self.kernel.call_later(self.kernel.chance("repair").uniform(*PEER_MOVE_S), finish_move)

    def _choose_store(self, region: Region) -> StoreMeta | None:
        """Return the store with the fewest regions that can take a new peer within its store limit."""
        now = self.kernel.now
        candidates = []
        for meta in self.stores.metas.values():
            recent_adds = [t for t in self._peer_add_times.get(meta.id, []) if now - t < STORE_LIMIT_WINDOW_S]
            self._peer_add_times[meta.id] = recent_adds
            limit = self.config.list_temporary_values(now).get(f"add-peer-{meta.id}", meta.add_limit)
            if meta.id not in region.peers and self.stores.is_available(meta) and len(recent_adds) < limit:
                candidates.append(meta)
        return min(candidates, key=lambda meta: (self.stores.region_counts[meta.id], meta.id), default=None)

    def set_voters(self, region: Region, stores: set[int]) -> None:
        """Move the region to these stores immediately."""
        with self.kernel.change():
            for store in sorted(stores - region.peers.keys()):
                self.peer_ids += 1
                region.peers[store] = self.peer_ids
                self.stores.region_counts[store] += 1
            removed_stores = region.peers.keys() - stores
            if region.leader in removed_stores:
                new_leader = max(sorted(stores), key=self.raft.is_up)  # the lowest ID, preferring stores that are up
                self.raft.install_leader(region, new_leader)
            for store in removed_stores:
                del region.peers[store]
                region.pending.discard(store)
                self.stores.region_counts[store] -= 1
            region.conf_ver += CONF_CHANGES_PER_MOVE
            self.stores.receive_region_report(region)

    def _swap_peer(self, region: Region, old_store_id: int, new_store_id: int) -> None:
        with self.kernel.change():
            self.peer_ids += 1
            del region.peers[old_store_id]
            region.peers[new_store_id] = self.peer_ids
            region.conf_ver += CONF_CHANGES_PER_MOVE
            region.pending.discard(old_store_id)
            self.stores.region_counts[old_store_id] -= 1
            self.stores.region_counts[new_store_id] += 1
            self.stores.receive_region_report(region)
