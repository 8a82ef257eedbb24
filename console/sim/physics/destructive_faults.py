"""Applies data-destroying faults to simulated stores. Each function returns a callback that ends the fault."""

from collections.abc import Callable, Sequence

from console.sim.physics.panics import DAMAGED_LOG_ERROR, SNAPSHOT_RETRIES_S, panic
from console.sim.physics.store.store import StoreNode
from console.sim.physics.world import World

DOWN_S = 0.5  # time between killing a store and starting it again
DAMAGE_FOUND_S = 1.5  # time from start until the store opens its files, before it joins the cluster


def lose_synced_writes(world: World, stores: Sequence[StoreNode], seconds: float) -> Callable[[], None]:
    """Kill and restart the stores after `seconds`.

    A region loses the writes from that period if a majority of its replicas are on these stores.
    """
    raw = world.raw
    earlier_values = dict(raw.committed)
    liars = {store.id for store in stores}

    def cut_power() -> None:
        for region in world.raft.regions.values():
            if len(liars & region.peers.keys()) >= region.majority:
                raw.set_back(region, earlier_values)
        for store in stores:
            _kill_and_start(world, store)

    return world.kernel.call_later(seconds, cut_power).cancel


def fill_snapshot_folder(world: World, store: StoreNode) -> Callable[[], None]:
    """Simulate a store that cannot create Raft snapshots.

    A store that rejoins the cluster requests a snapshot. If this store leads any region, it then fails to create the
    snapshot and panics.
    """

    def fail_snapshot() -> None:
        if world.raft.leaders[store.id] > 0:
            panic(world.engine, store.container)

    def request_snapshot(_returned_store: StoreNode) -> None:
        world.kernel.call_later(SNAPSHOT_RETRIES_S, fail_snapshot)

    other_stores = [other_store for other_store in world.stores.values() if other_store is not store]
    for other_store in other_stores:
        other_store.on_join.append(request_snapshot)

    def make_room() -> None:
        for other_store in other_stores:
            other_store.on_join.remove(request_snapshot)

    return make_room


def damage_raft_log(world: World, store: StoreNode) -> Callable[[], None]:
    """Kill and restart a store, which then panics because its Raft log is missing committed entries."""
    _kill_and_start(world, store)
    found_after_s = DOWN_S + DAMAGE_FOUND_S
    return world.kernel.call_later(
        found_after_s, lambda: panic(world.engine, store.container, DAMAGED_LOG_ERROR)
    ).cancel


def _kill_and_start(world: World, store: StoreNode) -> None:
    def start() -> None:
        if not store.container.alive:
            world.calls.start(store.container)

    if store.container.alive:
        world.calls.kill(store.container)
    world.kernel.call_later(DOWN_S, start)
