"""Builds the PD operators that make a given store a region's leader, while keeping its replicas in separate zones."""

from collections.abc import Mapping

from console.util.input.shapes import read_list, read_mapping

from .pd_client import PdClient
from .region_route import RegionRoute

StoreLabels = Mapping[int, frozenset[tuple[str, str]]]  # the labels of each store, by store ID


async def read_store_labels(pd: PdClient) -> StoreLabels | None:
    """Return all store labels in lowercase, which is how PD compares them, or None if PD does not respond."""
    response = await pd.request_any("GET", "/stores")
    if not response.ok:
        return None
    labels_by_id = {}
    for row in read_list(read_mapping(response.body).get("stores")):
        store = read_mapping(read_mapping(row).get("store"))
        labels = map(read_mapping, read_list(store.get("labels")))
        if isinstance(store_id := store.get("id"), int):
            labels_by_id[store_id] = frozenset((str(x.get("key")).lower(), str(x.get("value")).lower()) for x in labels)
    return labels_by_id


def build_leader_step(region: RegionRoute, store: int, labels: StoreLabels) -> dict[str, object]:
    """Return the next operator: a leader transfer, or a replica move if the store has no replica yet.

    The replica is moved from the store that shares the most labels with the target. Moving any other replica could put
    two voters in one zone, and a failure of that zone would then break quorum.
    """
    step: dict[str, object] = {"name": "transfer-leader", "region_id": region.id, "to_store_id": store}
    if store in region.peers:
        return step

    def rank(peer: int) -> tuple[int, bool]:
        shared_labels = labels.get(peer, frozenset()) & labels.get(store, frozenset())
        return len(shared_labels), peer != region.leader

    return step | {"name": "transfer-peer", "from_store_id": max(region.peers, key=rank, default=region.leader)}
