"""Test simulated region leadership: loss, election and transfer.

`simulate_world` runs a healthy cluster for `seconds`, by default with 3 stores, 12 regions and 3000 ops/s of load.
All times are simulated seconds. `world.raft.leaders` counts the leaders per store ID.
"""

from console.sim.physics.network.netns import Rule
from tests.sim.worlds import advance, finish_call, get_store_state, list_op_counts, simulate_world

GRPC_PORT = 20160
STATUS_PORT = 20180
TIKV0_STORE_ID = 1
TIKV1_STORE_ID = 4
TIKV2_STORE_ID = 5
NO_LEADER = 0
LEADERS_PER_STORE = 4  # 12 regions on 3 stores


def test_leaders_start_evenly_spread() -> None:
    """The regions are split beforehand, so that every store matters."""
    world = simulate_world(seconds=1, stores=3, regions=12)
    assert [world.raft.leaders[s] for s in world.stores] == [4, 4, 4]
    assert not world.raft.unhealthy


def test_regions_of_a_dead_store_move_one_by_one() -> None:
    """Each region elects a new leader after its own random 8-20s (docs/facts/tikv.md 2.2, 7.4)."""
    world = simulate_world(seconds=30, regions=30)
    move_times: list[float] = []
    finish_call(world, world.calls.kill(world.find_container("tikv1")))
    fault_at = world.now

    def record_move(_region: object, old_leader: int) -> None:
        if old_leader == TIKV1_STORE_ID:
            move_times.append(world.now - fault_at)

    world.raft.on_leader.append(record_move)
    advance(world, 25)

    assert len(move_times) == 10  # a third of the regions
    assert 7.5 <= min(move_times) < max(move_times) <= 20.0
    assert len({round(t, 2) for t in move_times}) > 5
    assert world.raft.leaders[TIKV1_STORE_ID] == 0


def test_short_pause_keeps_leaders() -> None:
    """A 5s pause is shorter than the minimum election timeout of 10s."""
    world = simulate_world()
    store = world.find_container("tikv1")
    finish_call(world, world.calls.pause(store))
    advance(world, 5)
    finish_call(world, world.calls.unpause(store))
    advance(world, 20)
    assert world.raft.leaders[TIKV1_STORE_ID] == LEADERS_PER_STORE
    assert not world.raft.unhealthy


def test_hibernated_region_elects_later_after_pause_than_kill() -> None:
    """The election timeout starts after the 13s keepalive, or immediately if the connection closes."""

    def measure_first_move(call: str) -> float:
        world = simulate_world(seconds=30, regions=9)
        for region in world.raft.regions.values():
            region.weight = 0.0  # A region without traffic hibernates.
        move_times: list[float] = []
        world.raft.on_leader.append(lambda _r, _o: move_times.append(world.now))
        finish_call(world, getattr(world.calls, call)(world.find_container("tikv1")))
        fault_at = world.now
        advance(world, 40)
        return min(move_times) - fault_at

    assert measure_first_move("pause") > 22.5  # 13s + at least 10s, with 0.5s of tolerance
    assert 9.5 < measure_first_move("kill") < 21  # only the election timeout of 10-20s


def test_quorum_loss_leaves_all_regions_leaderless() -> None:
    """The surviving store steps down and clients stall until the other stores restart."""
    world = simulate_world(seconds=30)
    for name in ("tikv0", "tikv2"):
        world.calls.kill(world.find_container(name))
    advance(world, 35)
    assert all(r.leader == NO_LEADER for r in world.raft.regions.values())
    assert list_op_counts(world)[-5:] == [0] * 5  # one count per second

    for name in ("tikv0", "tikv2"):
        world.calls.start(world.find_container(name))
    advance(world, 40)
    assert not world.raft.unhealthy


def test_a_partitioned_minority_leader_is_replaced() -> None:
    """The store is partitioned from its peers, but not from PD (docs/facts/tikv.md 5.1 row 12)."""
    world = simulate_world(seconds=30)
    store = world.find_container("tikv1")
    for other in ("tikv0", "tikv2"):
        store.netns.add(Rule("in", "drop", peer=world.find_container(other).address, port=GRPC_PORT))
    advance(world, 25)

    assert world.raft.leaders[TIKV1_STORE_ID] == 0
    assert get_store_state(world, TIKV1_STORE_ID) == "Up"
    assert world.pd.stores.leader_counts[TIKV1_STORE_ID] == 0
    # The new leader of each of its former regions reports it as a pending peer.
    assert len(world.pd.stores.find_regions("pending-peer") or []) == LEADERS_PER_STORE


def test_grpc_paused_store_is_up_and_leads_nothing() -> None:
    """After PUT /pause_grpc the process lives and its service is dead (docs/facts/tikv.md 5.1 row 8)."""
    world = simulate_world(seconds=30)
    node = world.stores[TIKV1_STORE_ID]
    with world.kernel.change():
        node.grpc_paused = True
    assert node.is_listening(STATUS_PORT)
    assert not node.is_listening(GRPC_PORT)

    advance(world, 30)
    assert world.raft.leaders[TIKV1_STORE_ID] == 0
    assert get_store_state(world, TIKV1_STORE_ID) == "Up"


def test_store_isolated_from_pd_keeps_its_leaders() -> None:
    """Its heartbeat ages until Disconnected; leaders and throughput do not change (docs/facts/tikv.md 2.3)."""
    world = simulate_world(seconds=30)
    store = world.find_container("tikv1")

    for name in world.pd.members:
        store.netns.add(Rule("out", "drop", peer=world.find_container(name).address))
    partitioned_at = world.now
    advance(world, 21)  # PD reports Disconnected after 20s without a heartbeat.
    assert get_store_state(world, TIKV1_STORE_ID) == "Disconnected"
    assert world.pd.stores.leader_counts[TIKV1_STORE_ID] == LEADERS_PER_STORE
    assert min(list_op_counts(world, since=partitioned_at)) > 2000

    store.netns.clear()
    advance(world, 11)  # A store sends a heartbeat every 10s.
    assert get_store_state(world, TIKV1_STORE_ID) == "Up"


def test_transfer_requires_live_follower() -> None:
    """No leader is transferred to a store that is down."""
    world = simulate_world(seconds=5)
    world.pd.schedule.pause_scheduler("all", seconds=600)  # Otherwise, PD could move the leader back.
    region = next(r for r in world.raft.regions.values() if r.leader == TIKV1_STORE_ID)
    succeeded: list[bool] = []

    world.raft.transfer_leader(region, TIKV2_STORE_ID, succeeded.append)
    advance(world, 1)
    assert region.leader == TIKV2_STORE_ID
    assert succeeded == [True]

    finish_call(world, world.calls.kill(world.find_container("tikv0")))
    world.raft.transfer_leader(region, TIKV0_STORE_ID, succeeded.append)
    advance(world, 1)
    assert region.leader == TIKV2_STORE_ID
    assert succeeded == [True, False]
