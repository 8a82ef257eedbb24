"""Simulated faults that affect resources, PD settings, the workload and stored data."""

from collections.abc import Callable, Sequence
from functools import partial

from console.sim.physics import destructive_faults
from console.sim.physics.client.other_clients import ForeignLoad
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.kernel.kernel import GIB, MIB
from console.sim.physics.store.store import StoreNode
from console.sim.physics.world import World

Undo = Callable[[], None]
Act = Callable[[World, Sequence[SimContainer], float], Undo]

MIN_MEMORY_LIMIT_BYTES = 16 * MIB
TIGHT_MEMORY_LIMIT_BYTES = 620 * MIB
DEFAULT_MEMORY_LIMIT_BYTES = 4 * GIB  # set by the undo if the container had no limit


class UnstageableError(Exception):
    """The fault cannot be injected into this world."""


def leave_as_it_is() -> None:
    """Do nothing. This is the undo function for faults that recover automatically."""


def combine_undos(undos: Sequence[Undo]) -> Undo:
    """Return a function that calls each undo function in order."""

    def undo() -> None:
        for undo_one in undos:
            undo_one()

    return undo


def build_start(world: World, target: SimContainer) -> Undo:
    """Return a function that starts the container if it is not running."""

    def start() -> None:
        if not target.alive:
            world.calls.start(target)

    return start


def discard_result(_op: object) -> None:
    """Discard a value, so that a lambda can return None."""


# -- resources -------------------------------------------------------------------------------------------------------


def skew_clock(world: World, targets: Sequence[SimContainer], severity: float) -> Undo:
    """Set each target's clock ahead by 600s, or by 37s if mild."""
    for target in targets:
        target.set_clock(world.kernel, 600.0 if severity >= 1 else 37.0)
    return combine_undos([partial(t.set_clock, world.kernel, 0.0) for t in targets])


def limit_cpu(world: World, targets: Sequence[SimContainer], severity: float) -> Undo:
    """Limit each target to 10% of a CPU core, or to 20% if mild."""
    quota = 10_000 if severity >= 1 else 20_000
    for target in targets:
        world.calls.update(target, {"cpu_quota": quota, "cpu_period": 100_000})

    def undo() -> None:
        for target in targets:
            world.calls.update(target, {"cpu_quota": -1})

    return undo


def limit_memory(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Set a memory limit below current usage to trigger an OOM kill."""
    before = [(target, target.limits.memory) for target in targets]
    for target in targets:
        usage = world.usages[target.id].measure_memory()
        _set_memory_limit(world, target, max(MIN_MEMORY_LIMIT_BYTES, usage * 8 // 10))

    def undo() -> None:
        for target, limit in before:
            _set_memory_limit(world, target, limit or DEFAULT_MEMORY_LIMIT_BYTES)
            world.kernel.call_later(0.5, build_start(world, target))

    return undo


def limit_memory_tightly(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Set a memory limit just above peak usage, which slows the process without killing it."""
    before = [(target, target.limits.memory) for target in targets]
    for target in targets:
        _set_memory_limit(world, target, TIGHT_MEMORY_LIMIT_BYTES)

    def undo() -> None:
        for target, limit in before:
            _set_memory_limit(world, target, limit or DEFAULT_MEMORY_LIMIT_BYTES)

    return undo


def _set_memory_limit(world: World, target: SimContainer, limit: int) -> None:
    world.calls.update(target, {"memory": limit, "memory_swap": limit})


def _find_stores(world: World, targets: Sequence[SimContainer]) -> list[StoreNode]:
    nodes = []
    for target in targets:
        node = world.find_store(target)
        if node is not None:
            nodes.append(node)
    if not nodes:
        raise UnstageableError("none of the targets is a store")
    return nodes


def build_disk_act(**changes: float | bool) -> Act:
    """Return a fault function that sets the given attributes on each target's disk."""

    def act(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
        nodes = _find_stores(world, targets)
        before = []
        for node in nodes:
            before.append((node, {name: getattr(node.disk, name) for name in changes}))
        for node in nodes:
            node.set_disk(**changes)

        def undo() -> None:
            for node, old_values in before:
                node.set_disk(**old_values)

        return undo

    return act


def throttle_disk(kilobytes: float) -> Act:
    """Return a fault function that limits disk writes to `kilobytes` per second, like a cgroup limit."""
    return build_disk_act(write_rate=kilobytes * 1024)


def slow_disk(world: World, targets: Sequence[SimContainer], severity: float) -> Undo:
    """Delay every synced write."""
    return build_disk_act(delay_s=0.15 if severity >= 1 else 0.03)(world, targets, severity)


def fill_disk(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    nodes = _find_stores(world, targets)
    before = [(node, node.disk.filler) for node in nodes]
    for node in nodes:
        node.set_disk(filler=node.disk.filler + node.disk.available)

    def undo() -> None:
        for node, filler in before:
            node.set_disk(filler=filler, full=False)

    return undo


# -- control plane and load ------------------------------------------------------------------------------------------


def transfer_pd_leader(world: World, _targets: Sequence[SimContainer], _severity: float) -> Undo:
    if not world.pd.elections.transfer_leadership():
        raise UnstageableError("no other PD member can become leader")
    return leave_as_it_is


def evict_leaders(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Add an evict-leader scheduler for each target."""
    nodes = _find_stores(world, targets)
    for node in nodes:
        world.pd.schedule.evict_leaders(node.id)

    def undo() -> None:
        for node in nodes:
            world.pd.schedule.stop_eviction(node.id)

    return undo


_SCHEDULE_LIMITS = ("leader-schedule-limit", "region-schedule-limit", "replica-schedule-limit", "merge-schedule-limit")


def stop_scheduling(world: World, _targets: Sequence[SimContainer], severity: float) -> Undo:
    """Set all schedule limits to 0. The mild variant uses a temporary override, which the config does not show."""
    schedule = world.pd.config.parts["schedule"]
    before = {f"schedule.{name}": schedule[name] for name in _SCHEDULE_LIMITS if name in schedule}
    zero: dict[str, object] = dict.fromkeys(before, 0)
    if severity >= 1:
        world.pd.config.update_values(zero)
    else:
        world.pd.config.update_temporarily(zero, 600.0, world.now)
    world.kernel.note_change()

    def undo() -> None:
        world.pd.config.update_values(before)
        world.kernel.note_change()

    return undo


def limit_store_moves(world: World, targets: Sequence[SimContainer], severity: float) -> Undo:
    """Lower the targets' store limits so that almost no peers can be added or removed."""
    metas = [world.pd.stores.metas[node.id] for node in _find_stores(world, targets)]
    before = [(meta, meta.add_limit, meta.remove_limit) for meta in metas]
    limit = 0.1 if severity >= 1 else 1.0
    for meta in metas:
        meta.add_limit = limit
        meta.remove_limit = limit
    world.kernel.note_change()

    def undo() -> None:
        for meta, add, remove in before:
            meta.add_limit = add
            meta.remove_limit = remove
        world.kernel.note_change()

    return undo


def add_placement_conflict(world: World, _targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Add a placement rule that requires more replicas than there are stores."""
    rules = world.pd.config.rules
    key = ("evaluation", "one-more")
    with world.kernel.change():
        rules[key] = {"group_id": key[0], "id": key[1], "start_key": "", "end_key": "", "role": "voter", "count": 1}

    def undo() -> None:
        with world.kernel.change():
            rules.pop(key, None)

    return undo


def build_load_act(threads: int, hot: bool) -> Act:
    """Return a fault function that adds load from a second client. The mild variant uses half of the threads.

    Args:
        hot: Send all of the load to the same keys.
    """

    def act(world: World, _targets: Sequence[SimContainer], severity: float) -> Undo:
        thread_count = threads if severity >= 1 else threads // 2
        return _add_load(world, ForeignLoad(thread_count, 0.0, hot))

    return act


def add_moderate_load(world: World, _targets: Sequence[SimContainer], severity: float) -> Undo:
    """Add external load that is well within the cluster's capacity, as a control."""
    return _add_load(world, ForeignLoad(64, 1500.0 + 1500.0 * severity, hot=False))


def _add_load(world: World, load: ForeignLoad) -> Undo:
    world.workload.foreign_loads.by_container["evaluation"] = load
    world.kernel.note_change()

    def undo() -> None:
        world.workload.foreign_loads.by_container.pop("evaluation", None)
        world.kernel.note_change()

    return undo


# -- data faults (undo ends the fault and starts the stores, but does not restore their data) ----------------------


def lose_synced_writes(world: World, targets: Sequence[SimContainer], severity: float) -> Undo:
    """Simulate a power failure on stores whose disks acknowledged recent syncs without persisting them."""
    lost_s = 5.0 if severity >= 1 else 1.0
    end_fault = destructive_faults.lose_synced_writes(world, _find_stores(world, targets), lost_s)
    starts = [build_start(world, target) for target in targets]
    return combine_undos([end_fault, *starts])


def build_destructive_act(damage_store: Callable[[World, StoreNode], Undo]) -> Act:
    """Return a fault function that applies `damage_store` to each target store."""

    def act(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
        undos = [damage_store(world, store) for store in _find_stores(world, targets)]
        undos += [build_start(world, target) for target in targets]
        return combine_undos(undos)

    return act
