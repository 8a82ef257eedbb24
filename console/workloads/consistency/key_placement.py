"""Plans where the regions of a check go: a leader on each store that can lead, and a voter on the other stores."""

from collections.abc import Mapping, Sequence
from http import HTTPStatus

from msgspec import Struct

from console.faults.lab import Lab
from console.faults.pd.control import list_evicted_stores
from console.faults.pd_queries import map_store_names
from console.model.consistency import StoreRoles
from console.model.platform import PlatformError
from console.model.servers.placement import Placement
from console.tikv.allowed_moves import AllowedMoves
from console.tikv.region_route import RegionRoute
from console.util.input.shapes import read_list, read_mapping

Operator = dict[str, object]  # the body of a request to PD's `/operators`


class KeyPlacement(Struct, frozen=True):
    """PD's restrictions on replicas and leaders at one moment."""

    placement: Placement
    names: Mapping[int, str]  # the stores of `placement`, by ID
    barred: frozenset[str] = frozenset()  # by the `reject-leader` label property or the evict-leader scheduler

    def find_roles(self, regions: Sequence[RegionRoute], serving: Sequence[int]) -> StoreRoles:
        """Classify the stores that cannot lead any of these regions."""
        all_moves = [AllowedMoves(self.placement, region.start, self.barred) for region in regions]
        nonleaders = []
        nonvoters = []
        followers = []
        for store, name in self.names.items():
            if any(moves.can_lead(name) for moves in all_moves):
                continue
            nonleaders.append(name)
            if store in serving and any(store in region.peers.keys() - region.lagging for region in regions):
                followers.append(name)
            elif not any(moves.can_vote(name) for moves in all_moves):
                nonvoters.append(name)
        return StoreRoles(tuple(nonleaders), tuple(followers), tuple(nonvoters))

    def plan_operators(self, regions: Sequence[RegionRoute], serving: Sequence[int]) -> list[Operator]:
        """Assign the regions round-robin to the stores that can vote, and return the next operator for each."""
        operators = []
        for index, region in enumerate(regions):
            moves = AllowedMoves(self.placement, region.start, self.barred)
            stores = [store for store in serving if store in self.names and moves.can_vote(self.names[store])]
            if stores and region.peers.keys() <= self.names.keys():
                operators.append(self._plan_operator(region, stores[index % len(stores)], moves))
        return [operator for operator in operators if operator]

    def _plan_operator(self, region: RegionRoute, store: int, moves: AllowedMoves) -> Operator | None:
        if store == region.leader or store in region.learners:
            return None
        target = self.names[store]
        voters = {self.names[voter]: voter for voter in region.peers}
        witnesses = {name for name, voter in voters.items() if voter in region.witnesses}
        operator: Operator = {"name": "transfer-leader", "region_id": region.id, "to_store_id": store}
        if target in voters:
            return operator if moves.can_lead(target) and moves.fits(voters.keys(), witnesses, target) else None
        source = moves.choose_source(voters.keys(), witnesses, self.names[region.leader], target)
        if source is None:
            return None
        return operator | {"name": "transfer-peer", "from_store_id": voters[source]}


async def read_key_placement(lab: Lab) -> KeyPlacement:
    """Read the restrictions from PD. Raises PlatformError if any of them is unknown.

    A leader weight of 0 is none, because PD still accepts a transfer. Nor is a slow store's eviction, which ends
    automatically.
    """
    placement = await lab.pd_queries.read_placement()
    all_names = map_store_names(await lab.pd_queries.list_stores())
    names = {store: name for store, name in all_names.items() if name in placement.stores}
    if placement.doubt or not names:
        raise PlatformError(placement.doubt or "failed to list stores from PD")
    evicted = {names[store] for store in await list_evicted_stores(lab) if store in names}
    labels = await _read_reject_leader_labels(lab)
    rejected = {name for name, store in placement.stores.items() if labels.intersection(store.labels.items())}
    return KeyPlacement(placement, names, frozenset(evicted | rejected))


async def _read_reject_leader_labels(lab: Lab) -> set[tuple[str, str]]:
    response = await lab.pd.request_any("GET", "/config/label-property")
    if response.status == HTTPStatus.NOT_FOUND:  # a PD without this deprecated feature
        return set()
    if not response.ok:
        raise PlatformError(f"failed to read PD label properties ({response.failure})")
    labels = map(read_mapping, read_list(read_mapping(response.body).get("reject-leader")))
    return {(str(label.get("key")).lower(), str(label.get("value"))) for label in labels}
