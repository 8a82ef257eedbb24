"""Test simulated RawKV data: rejected writes, indeterminate outcomes and stale followers."""

from __future__ import annotations

from typing import Any

import pytest

from console.sim.evaluate.staged_faults import ACT_BY_NAME
from console.sim.physics.store.raw_data import RawRequest, RawResponse, RegionError
from console.sim.physics.world import World
from console.util.structs import replace

from .worlds import advance, simulate_world

FULL_SEVERITY = 1.0
KEY = b"key"
FIRST_REGION = 1000
LEADER = 1  # tikv0's store ID
FOLLOWER = 4  # tikv1's store ID


def send(world: World, store: int, value: bytes | None = None, /, **fields: Any) -> list[RawResponse]:
    """Write `value`, or read the key if there is none. The returned list is empty until the store responds."""
    region = world.raft.regions[FIRST_REGION]
    responses = list[RawResponse]()
    request = RawRequest(region.id, region.version, store, KEY, KEY + b"\0", {KEY: value} if value else None)
    world.raw.serve(store, replace(request, **fields), responses.append)
    return responses


@pytest.mark.parametrize(
    ("store", "fields", "error"),
    [
        (FOLLOWER, {}, RegionError.NOT_LEADER),
        (LEADER, {"store": FOLLOWER}, RegionError.STORE_NOT_MATCH),
        (LEADER, {"region": 7}, RegionError.REGION_NOT_FOUND),
        (LEADER, {"version": 1}, RegionError.EPOCH_NOT_MATCH),
        (LEADER, {"changes": {b"zzz": b"1"}}, RegionError.KEY_NOT_IN_REGION),
    ],
)
def test_a_refused_write_is_not_applied(store: int, fields: dict[str, Any], error: RegionError) -> None:
    world = simulate_world(seconds=1)
    (response,) = send(world, store, b"1", **fields)
    assert (response.error, advance(world, 1).raw.committed) == (error, {})
    assert (response.leader is not None and response.leader[0] == LEADER) is (error is RegionError.NOT_LEADER)


@pytest.mark.parametrize("is_sent_before_the_cut", [True, False])
def test_a_write_of_a_leader_that_is_replaced_may_or_may_not_be_applied(is_sent_before_the_cut: bool) -> None:
    world = simulate_world(seconds=1)
    responses = send(world, LEADER, b"1") if is_sent_before_the_cut else []
    ACT_BY_NAME["isolate-peers"](world, [world.find_container("tikv0")], FULL_SEVERITY)
    responses = responses if is_sent_before_the_cut else send(world, LEADER, b"1")
    advance(world, 5)
    assert (responses, world.raw.committed) == ([], {})
    advance(world, 20)
    assert responses == [RawResponse(RegionError.STALE_COMMAND)]
    assert (KEY in world.raw.committed) is is_sent_before_the_cut


def test_isolated_follower_serves_stale_data() -> None:
    world = simulate_world(seconds=1)
    send(world, LEADER, b"1")
    revert = ACT_BY_NAME["isolate-peers"](advance(world, 5), [world.find_container("tikv1")], FULL_SEVERITY)
    for value in (b"2", b"3"):
        send(advance(world, 1), LEADER, value)
    assert send(advance(world, 5), FOLLOWER, is_stale=True)[0].found == {KEY: b"1"}
    assert send(world, LEADER)[0].found == {KEY: b"3"}
    revert()
    assert send(advance(world, 5), FOLLOWER, is_stale=True)[0].found == {KEY: b"3"}


def test_split_keeps_keys_and_invalidates_routes() -> None:
    world = simulate_world(seconds=1)
    send(world, LEADER, b"1")
    version = advance(world, 1).raft.regions[FIRST_REGION].version
    (left,) = world.pd.split_regions([b"l", b"l"])
    assert send(world, LEADER, version=version)[0].error is RegionError.EPOCH_NOT_MATCH
    assert send(world, LEADER, region=left)[0].found == {KEY: b"1"}
    assert sum(world.pd.stores.leader_counts.values()) == len(world.raft.regions) == world.spec.regions + 1
