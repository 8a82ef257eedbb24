"""Test simulated RawKV data: rejected writes, indeterminate outcomes and stale followers."""

from collections.abc import Callable
from typing import Any

import pytest

from console.sim.evaluate.staged_faults import ACT_BY_NAME
from console.sim.physics.store.raw_data import RawRequest, RawResponse, RegionError
from console.sim.physics.world import World
from console.util.structs import replace
from tests.sim.worlds import advance, simulate_world

FULL_SEVERITY = 1.0
KEY = b"key"
FIRST_REGION = 1000  # It contains KEY and ends at a "usertable:..." key.
LEADER = 1  # tikv0's store ID
FOLLOWER = 4  # tikv1's store ID


def send(world: World, store: int, value: bytes | None = None, /, **fields: Any) -> list[RawResponse]:
    """Write `value`, or read the key if there is none. The returned list is empty until the store responds.

    `fields` override those of an otherwise valid request.
    """
    region = world.raft.regions[FIRST_REGION]
    responses = list[RawResponse]()
    request = RawRequest(region.id, region.version, store, KEY, KEY + b"\0", {KEY: value} if value else None)
    world.raw.serve(store, replace(request, **fields), responses.append)
    return responses


def read(world: World, store: int, **fields: Any) -> RawResponse:
    return send(world, store, **fields)[0]


def partition_from_peers(world: World, service: str) -> Callable[[], object]:
    """Return a function that reverts the partition."""
    return ACT_BY_NAME["isolate-peers"](world, [world.find_container(service)], FULL_SEVERITY)


@pytest.mark.parametrize(
    ("store", "fields", "error"),
    [
        pytest.param(FOLLOWER, {}, RegionError.NOT_LEADER, id="sent to a follower"),
        pytest.param(LEADER, {"store": FOLLOWER}, RegionError.STORE_NOT_MATCH, id="meant for another store"),
        pytest.param(LEADER, {"region": 7}, RegionError.REGION_NOT_FOUND, id="unknown region"),
        pytest.param(LEADER, {"version": 1}, RegionError.EPOCH_NOT_MATCH, id="epoch before the initial splits"),
        pytest.param(LEADER, {"changes": {b"zzz": b"1"}}, RegionError.KEY_NOT_IN_REGION, id="key past the end"),
    ],
)
def test_a_refused_write_is_not_applied(store: int, fields: dict[str, Any], error: RegionError) -> None:
    world = simulate_world(seconds=1)

    (response,) = send(world, store, b"1", **fields)
    advance(world, 1)

    assert response.error == error
    assert world.raw.committed == {}
    # Only NotLeader tells the client where to retry.
    has_leader_hint = response.leader is not None and response.leader[0] == LEADER
    assert has_leader_hint == (error is RegionError.NOT_LEADER)


@pytest.mark.parametrize("is_sent_before_partition", [True, False])
def test_a_write_of_a_leader_that_is_replaced_may_or_may_not_be_applied(is_sent_before_partition: bool) -> None:
    """A write sent before the partition has reached the followers, so the new leader commits it."""
    world = simulate_world(seconds=1)
    if is_sent_before_partition:
        responses = send(world, LEADER, b"1")
        partition_from_peers(world, "tikv0")
    else:
        partition_from_peers(world, "tikv0")
        responses = send(world, LEADER, b"1")

    # The write hangs until a new leader is elected.
    advance(world, 5)
    assert responses == []
    assert world.raw.committed == {}

    # The client gets the same error whether or not the write was applied.
    advance(world, 20)
    assert responses == [RawResponse(RegionError.STALE_COMMAND)]
    assert (KEY in world.raw.committed) is is_sent_before_partition


def test_isolated_follower_serves_stale_data() -> None:
    world = simulate_world(seconds=1)
    send(world, LEADER, b"1")
    advance(world, 5)

    revert = partition_from_peers(world, "tikv1")
    for value in (b"2", b"3"):
        advance(world, 1)
        send(world, LEADER, value)
    advance(world, 5)
    assert read(world, FOLLOWER, is_stale=True).found == {KEY: b"1"}
    assert read(world, LEADER).found == {KEY: b"3"}

    revert()
    advance(world, 5)
    assert read(world, FOLLOWER, is_stale=True).found == {KEY: b"3"}


def test_split_keeps_keys_and_invalidates_routes() -> None:
    world = simulate_world(seconds=1)
    send(world, LEADER, b"1")
    advance(world, 1)
    old_version = world.raft.regions[FIRST_REGION].version

    (left_region,) = world.pd.split_regions([b"l", b"l"])  # The duplicate split key is ignored.

    assert read(world, LEADER, version=old_version).error is RegionError.EPOCH_NOT_MATCH
    assert read(world, LEADER, region=left_region).found == {KEY: b"1"}  # KEY sorts before "l".
    assert sum(world.pd.stores.leader_counts.values()) == len(world.raft.regions) == world.spec.regions + 1
