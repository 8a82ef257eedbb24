"""Simulates scale-out: a store in a newly created container joins PD and receives replicas."""

import re

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.pd.stores import StoreState
from console.sim.physics.store.store import StoreNode
lazy from console.sim.physics.world import World

BALANCE_PERIOD_S = 4.0  # PD's default store limit is 15 replicas per minute
_STORE_COMMAND = re.compile(r"tikv-server .*--advertise-addr=([\w.-]+):20160")
_LABEL_SETTING = re.compile(r'^server\.labels\."([^"]+)" = "([^"]*)"$', re.MULTILINE)  # read from the environment


def add_store_if_new(world: World, container: SimContainer) -> None:
    """Attach a store process to a new container if its command starts TiKV on an unused address."""
    match = _STORE_COMMAND.search(" ".join((*container.entrypoint, *container.command)))
    listed_stores = (node.name for node in world.stores.values() if node.id in world.pd.stores.metas)
    if match is None or match[1] in listed_stores:
        return
    node = StoreNode(world.kernel, world.engine, max(world.stores) + 1, match[1])
    node.container = container
    node.labels = dict(_LABEL_SETTING.findall("\n".join(container.env)))
    node.pd = world.pd
    node.raft = world.raft
    node.on_join.append(lambda _: _move_replica(world, node))
    container.process = node
    world.stores[node.id] = node


def _move_replica(world: World, node: StoreNode) -> None:
    """Move one follower to this store from the store with the most regions, and repeat while this store is Up."""
    stores = world.pd.stores
    meta = stores.metas.get(node.id)
    if meta is None or meta.state is not StoreState.UP:
        return
    world.kernel.call_later(BALANCE_PERIOD_S, lambda: _move_replica(world, node))
    fullest = max(stores.metas.values(), key=lambda other: (stores.region_counts[other.id], other.id))
    if not stores.is_available(meta) or stores.region_counts[fullest.id] - stores.region_counts[node.id] < 2:
        return
    for region in world.raft.regions.values():
        is_movable = fullest.id in region.peers and region.leader != fullest.id and node.id not in region.peers
        if is_movable and region.id not in world.pd.schedule.operators:
            world.pd.repair.move_peer(region, fullest, meta, "balance-region", "region")
            return
