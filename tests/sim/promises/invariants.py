"""Checks of the simulator itself. Its ground truth is worthless if they fail."""

from console.sim.physics.world import World
from tests.sim.worlds import get_store_states, list_op_counts


def check_invariants(world: World) -> None:
    """Check what holds at every moment."""
    for region in world.raft.regions.values():
        assert region.leader == 0 or region.leader in region.peers  # 0 means no leader.
        assert not region.healthy or world.raft.can_commit(region, region.leader)
        assert region.healthy == (region.id not in world.raft.unhealthy)
        assert region.reported_leader == 0 or region.reported_leader in region.peers

    # The cached leader counts match the regions, both in Raft and as last reported to PD.
    leaders = [region.leader for region in world.raft.regions.values()]
    reported_leaders = [region.reported_leader for region in world.raft.regions.values()]
    for store in world.stores:
        assert world.raft.leaders[store] == leaders.count(store)
        assert world.pd.stores.leader_counts[store] == reported_leaders.count(store)

    for container in world.engine.containers.values():
        assert (container.pid > 0) == container.alive
        # A container that is about to start already has its address.
        assert bool(container.address) == bool(container.endpoints) or not container.alive
        assert container.status in ("running", "paused", "exited", "restarting")

    pd_leader = world.pd.serving_leader
    assert pd_leader is None or pd_leader.container.running
    assert 0 <= world.routes.unusable_share <= 1.000001  # a fraction, with room for rounding
    for count in list_op_counts(world)[-3:]:
        assert count <= 40_000  # a sanity limit, far above the cluster's capacity


def check_healed(world: World) -> None:
    """Check a cluster whose last problem ended minutes ago."""
    check_invariants(world)
    assert not world.raft.unhealthy
    assert not world.routes.lost_regions
    assert world.pd.serving_leader is not None
    assert get_store_states(world) == {"Up"}
    assert not world.pd.stores.find_regions("pending-peer")
    if world.load.container.alive:
        held_store = world.pd.schedule.slow_hold.store  # PD keeps leaders off a slow store for 30 minutes.
        leader_counts = [world.raft.leaders[store] for store in world.stores if store != held_store]
        is_balanceable = len(world.stores) == world.spec.replicas  # Leaders move only between a region's stores.
        assert max(leader_counts) - min(leader_counts) <= 2 or not is_balanceable, leader_counts
        assert min(list_op_counts(world)[-5:]) > 500
        client_threads = world.workload.threads.threads if world.workload.threads else []
        assert not any(thread.region for thread in client_threads), "a client thread still waits for a region"
