"""Evaluates region health and tracks leader and replica movement."""

from collections import Counter
from collections.abc import Collection, Mapping

from msgspec import Struct

from console.model.cluster import Cluster
from console.model.component import natural_sort_key
from console.model.labeled_enum import LabeledEnum
from console.model.servers.regions import PdRegion, RegionList
from console.model.servers.state import PdStore

from .component_health import is_unable_to_lead
from .quorum import count_tolerated_losses

FRESH_CHANGE_S = 8.0  # how long a region change counts as recent
STALE_LIST_S = 12.0  # more than twice the longest region polling interval
MAX_MOVE_BREAK_S = 10.0  # the store heartbeat interval; PD may learn of a change this late


def hash_placement(cluster: Cluster) -> int | None:
    """Return a number that changes with any store's count of leaders or regions; None if PD has reported none."""
    reports = [store.pd for store in cluster.stores.values() if store.pd]
    if not reports:
        return None
    return hash(frozenset((pd.id, pd.leaders or 0, pd.regions or 0) for pd in reports))


def have_moved(before: RegionList, after: RegionList) -> bool:
    """Return whether two region lists differ in their regions, leaders or voters."""

    def list_places(regions: RegionList) -> list[object]:
        return [(region.id, region.leader, region.voters) for region in regions.regions]

    return list_places(before) != list_places(after)


class MoveSeries(Struct, frozen=True):
    """The latest period of continuous region movement, as of the sample at `t`."""

    t: float = 0.0
    placement: int | None = None  # from `hash_placement`; None before the first sample
    began: float = 0.0
    last_active: float = float("-inf")  # time of the latest sample with a change or a cause
    seconds: float = 0.0  # from the start to the latest change; 0 once movement stops

    def add_look(self, t: float, placement: int | None, *, has_cause: bool = False) -> MoveSeries:
        """Return the series updated with a new sample.

        Args:
            has_cause: A fault was just injected or reverted, so movement that follows is timed from this sample.
        """
        if placement is None:
            return self
        has_changed = self.placement not in (None, placement)
        has_ended = self.t - self.last_active > MAX_MOVE_BREAK_S
        if self.placement is None:
            began = t
        elif has_ended:
            began = self.t  # any new movement started after the previous sample
        else:
            began = self.began

        if has_changed:
            seconds = t - began
        elif has_ended:
            seconds = 0.0
        else:
            seconds = self.seconds
        last_active = t if has_changed or has_cause else self.last_active
        return MoveSeries(t, placement, began, last_active, seconds)


class PeerState(LabeledEnum):
    LEADER = "leader"
    FOLLOWER = "follower"
    LEARNER = "learner"
    LAGGING = "lagging"
    DOWN = "down"


class RegionState(LabeledEnum):
    """The state of a region, worst first."""

    NO_MAJORITY = "no majority", "no quorum"
    NO_LEADER = "no leader"
    PEER_DOWN = "peer down"
    PEER_MISSING = "peer missing"
    LAGGING = "lagging"
    OK = "ok"


class RegionHealth(Struct, frozen=True):
    """A region's state, with its peer states keyed by store name."""

    region: PdRegion
    state: RegionState
    peers: Mapping[str, PeerState]

    @property
    def leader(self) -> str | None:
        """The store that leads the region, if any does."""
        for name, state in self.peers.items():
            if state is PeerState.LEADER:
                return name
        return None


def name_store(cluster: Cluster, store_id: int) -> str:
    return _map_store_names(cluster).get(store_id, f"store-{store_id}")


def _map_store_names(cluster: Cluster) -> dict[int, str]:
    return {store.pd.id: name for name, store in cluster.stores.items() if store.pd is not None}


def is_list_current(cluster: Cluster) -> bool:
    """Return whether the region list is up to date: it is recent, or still matches PD's leader counts."""
    region_list = cluster.region_list
    if region_list.at is None:
        return False
    if cluster.t - region_list.at <= STALE_LIST_S:
        return True
    leaders = Counter(region.leader for region in region_list.regions)
    if region_list.total != cluster.regions.total:
        return False
    reports = (store.pd for store in cluster.stores.values() if store.pd is not None)
    return all(leaders[pd.id] == (pd.leaders or 0) for pd in reports)


def count_leaders(cluster: Cluster, store: PdStore) -> int | None:
    """Return a store's leader count, preferring the region list because it is newer than PD's store status."""
    region_list = cluster.region_list
    if region_list.is_whole and is_list_current(cluster):
        return sum(region.leader == store.id for region in region_list.regions)
    return store.leaders


def evaluate_regions(cluster: Cluster, lost_stores: Collection[str] | None = None) -> list[RegionHealth]:
    """Evaluate all regions in key order.

    If the list is truncated, return only unhealthy, hot and moving regions, worst first.

    Args:
        lost_stores: Stores that are not participating in their Raft groups. Defaults to those unable to lead.
    """
    region_list = cluster.region_list
    names = _map_store_names(cluster)
    holders: set[int] = set()
    for region in region_list.regions:
        holders.update(region.voters, region.learners)
    if lost_stores is None:
        lost_stores = {names[store] for store in holders & names.keys() if is_unable_to_lead(cluster, names[store])}
    lost_ids = {store for store, name in names.items() if name in lost_stores}
    configured_replicas = cluster.config.get("rules", {}).get("replicas")
    replicas = configured_replicas if isinstance(configured_replicas, int) else 0
    healths = [_evaluate_region(region, names, lost_ids, replicas) for region in region_list.regions]
    if region_list.is_whole:
        return healths
    notable = []
    for health in healths:
        if health.state is not RegionState.OK or health.region.is_hot or health.region.operator:
            notable.append(health)
    return sorted(notable, key=lambda h: (list(RegionState).index(h.state), h.region.id))


def _evaluate_region(region: PdRegion, names: Mapping[int, str], lost_stores: set[int], replicas: int) -> RegionHealth:
    states = {store: _evaluate_peer(region, store, lost_stores) for store in (*region.voters, *region.learners)}
    state = _choose_region_state(region, states, replicas)
    if state is RegionState.NO_MAJORITY:  # the leader steps down without notifying PD
        for store, peer in states.items():
            if peer is PeerState.LEADER:
                states[store] = PeerState.FOLLOWER
    peers = {names.get(store, f"store-{store}"): peer for store, peer in states.items()}
    return RegionHealth(region, state, {name: peers[name] for name in sorted(peers, key=natural_sort_key)})


def _choose_region_state(region: PdRegion, states: Mapping[int, PeerState], replicas: int) -> RegionState:
    """Return the worst state that applies to the region."""
    lost_voters = sum(states[store] is PeerState.DOWN for store in region.voters)
    if lost_voters > count_tolerated_losses(len(region.voters)):
        return RegionState.NO_MAJORITY
    if PeerState.LEADER not in states.values():
        return RegionState.NO_LEADER
    if PeerState.DOWN in states.values():
        return RegionState.PEER_DOWN
    if len(region.voters) < replicas:
        return RegionState.PEER_MISSING
    if PeerState.LAGGING in states.values():
        return RegionState.LAGGING
    return RegionState.OK


def _evaluate_peer(region: PdRegion, store: int, lost_stores: set[int]) -> PeerState:
    if store in lost_stores or store in region.down:
        return PeerState.DOWN
    if store == region.leader:
        return PeerState.LEADER
    if store in region.pending:
        return PeerState.LAGGING
    return PeerState.LEARNER if store in region.learners else PeerState.FOLLOWER


def describe_other_peers(health: RegionHealth) -> str:
    """Return the non-leader peers, such as `tikv0, tikv2 (down)`."""
    descriptions = []
    for name, state in health.peers.items():
        if state is PeerState.FOLLOWER:
            descriptions.append(name)
        elif state is not PeerState.LEADER:
            descriptions.append(f"{name} ({state.label})")
    return ", ".join(descriptions)
