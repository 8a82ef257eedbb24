"""Test the simulated PD: its leader, its view of the stores, and its scheduling.

`simulate_world` returns a healthy cluster of 3 PD members, 3 stores and 12 regions. All times are simulated seconds.
A member's `leader` is the one that it believes in, and `serving_leader` is the one that actually serves requests.
"""

import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.sim.physics.network.netns import Rule
from console.sim.physics.pd.config import ConfigError, PdConfig, format_go_duration, parse_go_duration
from console.sim.physics.pd.member import PdMember
from console.sim.physics.pd.stores import NodeState, StoreState
from console.sim.physics.world import World
from tests.sim.worlds import advance, finish_call, get_store_state, get_store_states, simulate_world

LEADERS_PER_STORE = 4  # 12 regions on 3 stores
TIKV1_STORE_ID = 4


def _get_leader(world: World) -> str:
    assert world.pd.elections.leader
    return world.pd.elections.leader


def _get_leading_member(world: World) -> PdMember | None:
    return world.pd.serving_leader


def _list_followers(world: World) -> list[str]:
    return [n for n in world.pd.members if n != world.pd.elections.leader]


# -- elections -------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("call", "earliest_s", "latest_s"), [("kill", 2.9, 4.0), ("pause", 3.3, 4.4)])
def test_etcd_election_precedes_pd_election(call: str, earliest_s: float, latest_s: float) -> None:
    """The raft term changes after 3.3 s (killed) or 3.9 s (frozen); the PD leader some eight seconds later."""
    world = simulate_world()
    old_leader = _get_leader(world)
    term = world.pd.elections.term

    finish_call(world, getattr(world.calls, call)(world.find_container(old_leader)))
    fault_at = world.now - 0.25  # An estimate: the fault takes effect before the call returns.
    while world.pd.elections.term == term:
        advance(world, 0.05)
    assert earliest_s <= world.now - fault_at <= latest_s

    # etcd has a new term, but the survivors still name the old PD leader.
    survivors = [member for name, member in world.pd.members.items() if name != old_leader]
    assert {member.leader for member in survivors} == {old_leader}

    advance(world, 10)
    new_leader = _get_leader(world)
    assert new_leader != old_leader
    assert {member.leader for member in survivors} == {new_leader}


def test_unpaused_leader_learns_of_its_successor() -> None:
    """Two members claim leadership for at most 0.2s (docs/facts/tikv.md 2.3)."""
    world = simulate_world()
    old_leader = world.pd.members[_get_leader(world)]

    finish_call(world, world.calls.pause(old_leader.container))
    advance(world, 20)
    assert _get_leader(world) != old_leader.name

    finish_call(world, world.calls.unpause(old_leader.container))
    advance(world, 0.25)
    assert old_leader.leader == _get_leader(world) != old_leader.name


def test_a_short_pause_changes_nothing() -> None:
    """A 2s pause is shorter than etcd's election timeout."""
    world = simulate_world()
    old_leader = _get_leader(world)
    term = world.pd.elections.term

    finish_call(world, world.calls.pause(world.find_container(old_leader)))
    advance(world, 2)
    finish_call(world, world.calls.unpause(world.find_container(old_leader)))
    advance(world, 15)

    assert _get_leader(world) == old_leader
    assert world.pd.elections.term == term


def test_resign_and_transfer_move_the_leader() -> None:
    """Both take half a second; a transfer goes to the named member, and is refused if no other member lives."""
    world = simulate_world()
    old_leader = _get_leader(world)

    # Resign.
    assert world.pd.elections.transfer_leadership()
    assert world.pd.serving_leader is None
    advance(world, 0.7)
    assert _get_leader(world) != old_leader

    # Transfer leadership back.
    assert world.pd.elections.transfer_leadership(old_leader)
    advance(world, 0.7)
    assert _get_leader(world) == old_leader

    # No member is left to take over.
    for name in _list_followers(world):
        finish_call(world, world.calls.kill(world.find_container(name)))
    assert not world.pd.elections.transfer_leadership()


def test_quorum_loss_stops_leadership_and_heartbeats() -> None:
    """The survivor forgets its leader and stores turn Disconnected, until another member returns."""
    world = simulate_world(seconds=30)
    survivor = world.pd.members[_get_leader(world)]

    for name in _list_followers(world):
        world.calls.kill(world.find_container(name))
    advance(world, 6)
    assert survivor.leader is None

    advance(world, 25)
    assert _get_leading_member(world) is None
    assert get_store_states(world) == {"Disconnected"}

    restarted = next(name for name in world.pd.members if not world.find_container(name).alive)
    finish_call(world, world.calls.start(world.find_container(restarted)))
    advance(world, 20)
    assert world.pd.serving_leader is not None
    assert get_store_states(world) == {"Up"}


def test_partitioned_leader_steps_down_and_is_replaced() -> None:
    """Only etcd's peer port, 2380, is blocked (docs/facts/tikv.md 5.2 row 37)."""
    world = simulate_world(seconds=30)
    old_leader = world.pd.members[_get_leader(world)]

    for name in _list_followers(world):
        old_leader.container.netns.add(Rule("in", "drop", peer=world.find_container(name).address, port=2380))
    advance(world, 6)
    assert old_leader.leader is None

    advance(world, 8)
    assert _get_leader(world) != old_leader.name

    old_leader.container.netns.clear()
    advance(world, 1)
    assert old_leader.leader == _get_leader(world)


# -- stores ----------------------------------------------------------------------------------------------------------


def test_heartbeats_are_staggered_and_ten_seconds_apart() -> None:
    """The age of a heartbeat never exceeds ten seconds."""
    world = simulate_world(seconds=60)
    heartbeat_times: dict[int, set[float]] = {store_id: set() for store_id in world.stores}

    for _ in range(400):
        advance(world, 0.1)
        for meta in world.pd.stores.metas.values():
            assert meta.last_heartbeat is not None
            heartbeat_times[meta.id].add(round(meta.last_heartbeat, 2))
            assert world.pd.stores.get_heartbeat_age(meta) <= 10.01

    for times in heartbeat_times.values():
        ordered = sorted(times)
        assert {round(later - earlier, 1) for earlier, later in itertools.pairwise(ordered)} == {10.0}
    phases = {round(min(times) % 10, 1) for times in heartbeat_times.values()}
    assert len(phases) == 3  # one per store


def test_small_down_time_makes_healthy_stores_flap() -> None:
    """Heartbeats are 10s apart: over 5s for Down, but under 20s for Disconnected (docs/facts/tikv.md 5.3 row 44)."""
    world = simulate_world(seconds=30)
    world.pd.config.update_values({"schedule.max-store-down-time": "5s"})
    states = set()
    for _ in range(100):
        advance(world, 0.2)
        states |= get_store_states(world)
    assert states == {"Up", "Down"}


@pytest.mark.thorough
def test_a_dead_store_is_down_only_after_thirty_minutes() -> None:
    """Its peers are down peers after ten minutes; with three stores none counts as missing."""
    world = simulate_world(seconds=30)
    finish_call(world, world.calls.kill(world.find_container("tikv1")))
    advance(world, 590)
    assert not world.pd.stores.find_regions("down-peer")

    advance(world, 30)  # just past 10 minutes
    assert len(world.pd.stores.find_regions("down-peer") or []) == 12
    assert get_store_state(world, TIKV1_STORE_ID) == "Disconnected"

    advance(world, 1200)  # just past 30 minutes
    assert get_store_state(world, TIKV1_STORE_ID) == "Down"
    assert not world.pd.stores.find_regions("miss-peer")
    assert world.pd.repair.unplaced_count > 0  # PD tried to replace the peers, but has no spare store.


# -- scheduling ------------------------------------------------------------------------------------------------------


def test_eviction_moves_leaders_away_until_removed() -> None:
    """The evict-leader-scheduler does it (docs/facts/tikv.md 5.3 row 42)."""
    world = simulate_world(seconds=30)
    world.pd.schedule.evict_leaders(TIKV1_STORE_ID)
    advance(world, 5)
    assert world.raft.leaders[TIKV1_STORE_ID] == 0

    assert world.pd.schedule.stop_eviction(TIKV1_STORE_ID)
    assert "evict-leader-scheduler" not in world.pd.schedule.schedulers
    advance(world, 15)
    assert world.raft.leaders[TIKV1_STORE_ID] == LEADERS_PER_STORE


def test_leaders_rebalance_to_restarted_store() -> None:
    """The balance-leader scheduler moves them."""
    world = simulate_world(seconds=30)
    finish_call(world, world.calls.kill(world.find_container("tikv1")))
    advance(world, 40)
    finish_call(world, world.calls.start(world.find_container("tikv1")))
    advance(world, 30)
    assert [world.raft.leaders[s] for s in world.stores] == [LEADERS_PER_STORE] * 3


@pytest.mark.parametrize(
    "setting", [{"schedule.leader-schedule-limit": 0}, {"schedule.halt-scheduling": True}], ids=["limit", "halt"]
)
def test_scheduling_can_be_stopped(setting: dict[str, object]) -> None:
    world = simulate_world(seconds=30)
    world.pd.config.update_values(setting)

    world.pd.schedule.evict_leaders(TIKV1_STORE_ID)

    advance(world, 20)
    assert world.raft.leaders[TIKV1_STORE_ID] == LEADERS_PER_STORE
    advance(world, 60)
    assert world.raft.leaders[TIKV1_STORE_ID] == LEADERS_PER_STORE


def test_temporary_limit_delays_eviction_until_it_expires() -> None:
    world = simulate_world(seconds=30)
    world.pd.config.update_temporarily({"schedule.leader-schedule-limit": 0}, seconds=60, now=world.now)
    assert world.pd.config.parts["schedule"]["leader-schedule-limit"] == 4  # The stored default is unchanged.

    world.pd.schedule.evict_leaders(TIKV1_STORE_ID)

    advance(world, 20)
    assert world.raft.leaders[TIKV1_STORE_ID] == LEADERS_PER_STORE
    advance(world, 60)
    assert world.raft.leaders[TIKV1_STORE_ID] == 0


def test_scheduler_pause_delays_eviction_until_it_expires() -> None:
    world = simulate_world(seconds=30)
    world.pd.schedule.pause_scheduler("all", seconds=60)

    # The eviction adds a new scheduler, which the earlier pause does not cover.
    world.pd.schedule.evict_leaders(TIKV1_STORE_ID)
    world.pd.schedule.pause_scheduler("evict-leader-scheduler", seconds=60)

    advance(world, 20)
    assert world.raft.leaders[TIKV1_STORE_ID] == LEADERS_PER_STORE
    advance(world, 60)
    assert world.raft.leaders[TIKV1_STORE_ID] == 0


@pytest.mark.thorough
def test_a_slow_disk_is_scored_reported_and_evicted() -> None:
    """The score exceeds 80 after 21 s of slowness; at 100 exactly one store is evicted (docs/facts/tikv.md 2.5)."""
    world = simulate_world(seconds=30)
    node = world.stores[TIKV1_STORE_ID]

    node.set_disk(delay_s=0.4)
    advance(world, 17)
    assert node.slow_score.value < 80
    advance(world, 6)
    assert node.slow_score.value >= 80

    advance(world, 15)
    assert world.pd.stores.metas[TIKV1_STORE_ID].slow_score == 100
    assert world.raft.leaders[TIKV1_STORE_ID] == 0

    node.set_disk(delay_s=0.0)
    advance(world, 400)
    assert node.slow_score.value == 1  # the score of a healthy store


@pytest.mark.thorough
def test_lost_replicas_are_repaired_with_four_stores() -> None:
    """Once peers are down and max-store-down-time is over, every region has its three peers on other stores."""
    world = simulate_world(seconds=30, stores=4, regions=8)
    world.pd.config.update_values({"schedule.max-store-down-time": "1m"})

    finish_call(world, world.calls.kill(world.find_container("tikv1")))
    advance(world, 590)  # Peers count as down after 600s.
    assert world.pd.stores.region_counts[TIKV1_STORE_ID] > 0

    advance(world, 120)
    assert world.pd.stores.region_counts[TIKV1_STORE_ID] == 0
    assert all(len(region.peers) == 3 and TIKV1_STORE_ID not in region.peers for region in world.raft.regions.values())


def test_offline_store_becomes_tombstone() -> None:
    """The store is Offline, and a Tombstone once it has no region left."""
    world = simulate_world(seconds=30, stores=4, regions=8)
    meta = world.pd.stores.metas[TIKV1_STORE_ID]
    with world.kernel.change():
        meta.state = StoreState.OFFLINE
        meta.node_state = NodeState.REMOVING
    assert world.pd.stores.find_regions("offline-peer")

    advance(world, 60)
    assert meta.state is StoreState.TOMBSTONE
    assert world.pd.stores.get_state_name(meta) == "Tombstone"


# -- configuration ---------------------------------------------------------------------------------------------------


def test_config_accepts_all_key_styles_and_keeps_types() -> None:
    """Keys may be dotted, bare or nested; switches are strings, and durations are printed as Go does."""
    config = PdConfig(replicas=3)

    config.update_values({"schedule.max-store-down-time": "1m", "leader-schedule-limit": 8})
    config.update_values({"schedule": {"enable-make-up-replica": False}, "replication.max-replicas": 5})

    schedule = config.parts["schedule"]
    assert schedule["max-store-down-time"] == "1m0s"
    assert schedule["leader-schedule-limit"] == 8
    assert schedule["enable-make-up-replica"] == "false"
    assert config.down_after_s == 60
    assert config.parts["replication"]["max-replicas"] == 5


@pytest.mark.parametrize(
    "changes",
    [
        {"nonsense": 1},
        {"schedule.nonsense": 1},
        {"schedule": 3},
        {"schedule.leader-schedule-limit": "many"},
        {"schedule.max-store-down-time": "soon"},
        {"schedule.enable-make-up-replica": "perhaps"},
        {"schedule.leader-schedule-limit": 1, "other.thing": 2},
    ],
)
def test_bad_configuration_changes_nothing(changes: dict[str, object]) -> None:
    """One bad value refuses the whole change."""
    config = PdConfig(replicas=3)
    before = repr(config.parts)
    with pytest.raises(ConfigError):
        config.update_values(changes)
    assert repr(config.parts) == before


def test_ttl_is_rejected_for_non_limit_setting() -> None:
    """`ttlSecond` is for limits only."""
    with pytest.raises(ConfigError, match="unsupported ttl config"):
        PdConfig(replicas=3).update_temporarily({"schedule.max-store-down-time": "1m"}, seconds=10, now=0)


@given(st.integers(0, 10**7))
def test_durations_survive_the_round_trip(seconds: int) -> None:
    """A duration is equal after it was printed in Go's form and parsed again."""
    assert parse_go_duration(format_go_duration(seconds)) == seconds
