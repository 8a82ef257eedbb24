"""Moving a leader to a store never puts two replicas in one zone."""

from types import SimpleNamespace

import pytest

from console.tikv.leader_move import build_leader_step

# Stores 0 and 3 are in zone a, 1 and 4 in zone b, and 2 and 5 in zone c.
LABELS = {store: frozenset({("zone", "abc"[store % 3]), ("host", f"h{store}")}) for store in range(6)}
REGION = SimpleNamespace(id=7, leader=0, peers={0: 10, 1: 11, 2: 12})  # `peers` maps store IDs to peer IDs.


@pytest.mark.parametrize(("store", "replaced"), [(3, 0), (4, 1), (5, 2)], ids=["zone a", "zone b", "zone c"])
def test_store_replaces_the_replica_in_its_own_zone(store: int, replaced: int) -> None:
    """The store needs a replica before it can lead, so the first PD operator moves one there."""
    step = build_leader_step(REGION, store, LABELS)
    assert step["name"] == "transfer-peer"
    assert step["from_store_id"] == replaced
    assert step["to_store_id"] == store


def test_without_labels_a_follower_is_replaced() -> None:
    assert build_leader_step(REGION, store=3, labels={})["from_store_id"] == 1  # the first follower


def test_store_with_a_replica_gets_a_leader_transfer() -> None:
    assert build_leader_step(REGION, store=2, labels={})["name"] == "transfer-leader"
