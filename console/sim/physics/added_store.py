"""A store in a container that was created through the API: it joins PD, gets its share of replicas, and may leave."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.pd.stores import StoreState
from console.sim.physics.store.store import StoreNode

if TYPE_CHECKING:
    from console.sim.physics.world import World

BALANCE_PERIOD_S = 4.0  # PD's default limit lets a store get 15 replicas a minute
_STORE_COMMAND = re.compile(r"tikv-server .*--advertise-addr=([\w.-]+):20160")
_LABEL_SETTING = re.compile(r'^server\.labels\."([^"]+)" = "([^"]*)"$', re.MULTILINE)  # its file is in a variable


def add_store_if_new(world: World, container: SimContainer) -> None:
    """Let a new container run a store, if its command starts one at an address that no other has."""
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
    """Move one follower here from the fullest store, and go on while this store stays."""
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
