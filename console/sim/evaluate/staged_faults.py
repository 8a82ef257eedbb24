"""Injects faults directly into a simulated world for evaluation.

Each fault function (an `Act`) takes the world, the targets and a severity (0.5 is mild, 1 is full), and returns an undo
function. It uses the same fault helper arguments or engine calls as the real fault type. To add a fault, write its
function and register it in `ACT_BY_NAME`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from random import Random

from console.model.component import natural_sort_key
from console.model.vocabulary import FaultType
from console.sim.physics.destructive_faults import damage_raft_log, fill_snapshot_folder
from console.sim.physics.engine.calls import SIGKILL_EXIT_CODE
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.network.netns import Rule
from console.sim.physics.panics import SYNC_ERROR, panic
from console.sim.physics.pd.member import PdMember
from console.sim.physics.programs.chx import run_chx
from console.sim.physics.store.snapshots import LIMIT_SETTING
from console.sim.physics.world import World

from .staged_changes import (
    Act,
    Undo,
    UnstageableError,
    add_moderate_load,
    add_placement_conflict,
    build_destructive_act,
    build_load_act,
    build_start,
    combine_undos,
    discard_result,
    evict_leaders,
    fill_disk,
    leave_as_it_is,
    limit_cpu,
    limit_memory,
    limit_memory_tightly,
    limit_store_moves,
    lose_synced_writes,
    skew_clock,
    slow_disk,
    stop_scheduling,
    transfer_pd_leader,
)

HELPER_HOLD_S = "600"
SHORT_LOG_ENTRIES = 20
STOP_TIMEOUT_S = 30.0


def choose_targets(world: World, word: str, chance: Random) -> list[SimContainer]:
    """Choose the containers for a target selector (see `TARGET_NAMES` in `scenarios/scenario.py`)."""
    stores = sorted(world.stores.values(), key=lambda node: natural_sort_key(node.name))
    leader = world.pd.elections.leader
    members = sorted(world.pd.members)
    if word in ("store", "two-stores"):
        chosen = chance.sample(stores, 1 if word == "store" else 2)
        chosen.sort(key=lambda node: natural_sort_key(node.name))
        return [node.container for node in chosen]
    if word == "all-stores":
        return [node.container for node in stores]
    if word == "load":
        return [world.load.container]
    if word == "observer":
        return []
    if word == "pd-leader":
        names = [leader or members[0]]
    elif word == "pd-follower":
        names = [chance.choice([name for name in members if name != leader])]
    else:
        names = sorted(chance.sample(members, 2))
    return [world.pd.members[name].container for name in names]


def _kill_if_alive(world: World, target: SimContainer) -> None:
    if target.alive:
        world.calls.kill(target)


def _restart_gracefully(world: World, target: SimContainer) -> None:
    world.calls.restart(target, STOP_TIMEOUT_S)


# -- processes -----------------------------------------------------------------------------------------------------


def kill(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Kill the targets, like `docker kill`."""
    for target in targets:
        world.calls.kill(target)
    return combine_undos([build_start(world, t) for t in targets])


def kill_with_short_logs(world: World, targets: Sequence[SimContainer], severity: float) -> Undo:
    """Kill the targets while all stores retain only a few Raft log entries."""
    for node in world.stores.values():
        node.config[LIMIT_SETTING] = SHORT_LOG_ENTRIES

    def restore_limits() -> None:
        for node in world.stores.values():
            node.config.pop(LIMIT_SETTING, None)

    return combine_undos([restore_limits, kill(world, targets, severity)])


def crash(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Crash the targets, which produces a `die` event without a preceding `kill` event."""
    for target in targets:
        world.crash(target, SIGKILL_EXIT_CODE)
    return combine_undos([build_start(world, t) for t in targets])


def stop(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Stop the targets gracefully, like `docker stop`."""
    for target in targets:
        world.calls.stop(target, STOP_TIMEOUT_S)
    return combine_undos([build_start(world, t) for t in targets])


def pause(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Pause the targets, like `docker pause`."""
    for target in targets:
        world.calls.pause(target)

    def undo() -> None:
        for target in targets:
            if target.status == "paused":
                world.calls.unpause(target)

    return undo


def restart(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Restart the targets, like `docker restart`. There is nothing to undo."""
    for target in targets:
        world.calls.restart(target, STOP_TIMEOUT_S)
    return leave_as_it_is


def crash_loop(world: World, targets: Sequence[SimContainer], severity: float) -> Undo:
    """Repeatedly kill and start the targets. The undo cancels the remaining kills and starts the targets."""
    if severity >= 1:
        kill_count = 5
        period_s = 4.0
    else:
        kill_count = 4
        period_s = 8.0

    cancellations: list[Undo] = []
    for target in targets:
        for n in range(kill_count):
            kill_timer = world.kernel.call_later(n * period_s, partial(_kill_if_alive, world, target))
            cancellations.append(kill_timer.cancel)
            if n < kill_count - 1:
                world.kernel.call_later(n * period_s + 0.5, build_start(world, target))

    def start_again() -> None:  # the last kill may still be in progress
        for target in targets:
            world.kernel.call_later(0.5, build_start(world, target))

    return combine_undos([*cancellations, start_again])


def restart_in_turn(world: World, targets: Sequence[SimContainer], severity: float) -> Undo:
    """Restart the targets gracefully one at a time, with time to recover in between."""
    interval_s = 18.0 + 12.0 * severity
    for n, target in enumerate(targets):
        world.kernel.call_later(n * interval_s, partial(_restart_gracefully, world, target))
    return leave_as_it_is


# -- network ---------------------------------------------------------------------------------------------------------


def disconnect_networks(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Disconnect the targets from their networks. The undo reconnects them with their previous aliases."""
    connections = []
    for target in targets:
        for name, endpoint in target.endpoints.items():
            connections.append((target, name, endpoint.aliases))
    for target, name, _ in connections:
        world.network_calls.disconnect(world.find_network(name), target)

    def undo() -> None:
        for target, name, aliases in connections:
            if name not in target.endpoints:
                world.network_calls.connect(world.find_network(name), target, aliases)

    return undo


def _hold_fault(world: World, target: SimContainer, args: Sequence[str]) -> Undo:
    """Apply a fault by running `chx hold` in the target's namespace."""
    result = run_chx(world, target, ["chx", "hold", f"e{target.id[:8]}", HELPER_HOLD_S, *args])
    if result.code or result.on_finish is None:
        raise UnstageableError(result.err.strip() or "the helper rejected the fault")
    finish = result.on_finish
    return lambda: discard_result(finish())


def _build_helper_act(build_args: Callable[[World, SimContainer, float], Sequence[str]]) -> Act:
    """Return a fault function that runs the fault helper on each target, with the arguments from `build_args`."""

    def act(world: World, targets: Sequence[SimContainer], severity: float) -> Undo:
        undos = [_hold_fault(world, target, build_args(world, target, severity)) for target in targets]
        return combine_undos(undos)

    return act


def _build_graded_act(*, full: str, mild: str) -> Act:
    """Return a fault function that runs the fault helper with one of two command lines, depending on the severity."""

    def build_args(_world: World, _target: SimContainer, severity: float) -> list[str]:
        command_line = full if severity >= 1 else mild
        return command_line.split()

    return _build_helper_act(build_args)


def _build_reorder_args(_world: World, _target: SimContainer, severity: float) -> list[str]:
    return ["netem", "delay", f"{20 * severity:g}ms", "reorder", "25%"]


def _build_single_peer_drop_args(world: World, target: SimContainer, _severity: float) -> list[str]:
    peer_addresses = _list_addresses(world, partial(_is_other_peer, target))
    return ["drop", "both", peer_addresses.split(",")[0]]


def _list_addresses(world: World, is_selected: Callable[[SimContainer], bool]) -> str:
    addresses = sorted({c.address for c in world.engine.containers.values() if c.address and is_selected(c)})
    if not addresses:
        raise UnstageableError("there is no other container to isolate it from")
    return ",".join(addresses)


def _is_pd_member(_target: SimContainer, other_container: SimContainer) -> bool:
    return isinstance(other_container.process, PdMember)


def _is_other_peer(target: SimContainer, other_container: SimContainer) -> bool:
    return type(other_container.process) is type(target.process) and other_container is not target


def _build_isolation(sides: str, is_isolated_from: Callable[[SimContainer, SimContainer], bool]) -> Act:
    def build_args(world: World, target: SimContainer, _severity: float) -> list[str]:
        return ["drop", sides, _list_addresses(world, partial(is_isolated_from, target))]

    return _build_helper_act(build_args)


def isolate_clients(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Partition the targets from the load generator, or from the TiDB servers."""
    clients = (world.load, *world.sql.servers.values())
    undos = []
    for target in targets:
        client_addresses = _list_addresses(world, lambda container: container.process in clients)
        undos.append(_hold_fault(world, target, ["drop", "both", client_addresses]))
    return combine_undos(undos)


def block_one_direction(world: World, targets: Sequence[SimContainer], severity: float) -> Undo:
    """Drop incoming packets from the target's peers. The mild variant drops outgoing packets instead."""
    side = "in" if severity >= 1 else "out"
    return _build_isolation(side, _is_other_peer)(world, targets, severity)


def block_dns(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Block DNS lookups from the targets. Open connections are not affected."""
    return combine_undos([_hold_fault(world, t, ["dns"]) for t in targets])


def hang_disk(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Block all disk syncs on the targets. The undo also starts any store that has exited."""
    releases = [world.hang_disk(target) for target in targets]
    return combine_undos([*releases, *(build_start(world, target) for target in targets)])


def fail_syncs(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Make the targets panic on a failed sync. The undo starts them again."""
    for target in targets:
        panic(world.engine, target, SYNC_ERROR)
    return combine_undos([build_start(world, target) for target in targets])


def add_harmless_rules(world: World, targets: Sequence[SimContainer], _severity: float) -> Undo:
    """Inject a sham fault: a firewall rule for an unused address, which has no effect."""
    with world.kernel.change():
        rule = Rule("in", "drop", peer="192.0.2.1", comment="chx:sham")
        for target in targets:
            target.netns.add(rule)

    def undo() -> None:
        for target in targets:
            target.netns.remove(rule)

    return undo


def do_nothing(_world: World, _targets: Sequence[SimContainer], _severity: float) -> Undo:
    return leave_as_it_is


ACT_BY_NAME: dict[str, Act] = {
    FaultType.KILL: kill,
    "crash": crash,
    FaultType.LONG_ABSENCE: kill_with_short_logs,
    FaultType.STOP: stop,
    FaultType.PAUSE: pause,
    FaultType.RESTART: restart,
    FaultType.CRASH_LOOP: crash_loop,
    FaultType.QUORUM_LOSS: pause,  # the targets are a majority
    FaultType.CLIENT_PAUSED: pause,
    FaultType.ROLLING_RESTART: restart_in_turn,
    "rolling": restart_in_turn,
    FaultType.PARTITION: disconnect_networks,
    "cut": _build_helper_act(lambda _world, _target, _severity: ["drop", "both", "all"]),
    FaultType.ISOLATE_PD: _build_isolation("both", _is_pd_member),
    FaultType.ISOLATE_PEERS: _build_isolation("both", _is_other_peer),
    FaultType.ISOLATE_CLIENTS: isolate_clients,
    FaultType.CUT_BETWEEN: _build_helper_act(_build_single_peer_drop_args),
    FaultType.ONE_WAY: block_one_direction,
    FaultType.LOSS: _build_graded_act(full="loss both 30", mild="loss both 10"),
    FaultType.LATENCY: _build_graded_act(full="netem delay 50ms 5ms", mild="netem delay 15ms 2ms"),
    FaultType.CORRUPT: _build_graded_act(full="netem corrupt 20%", mild="netem corrupt 10%"),
    FaultType.DUPLICATE: _build_graded_act(full="netem duplicate 20%", mild="netem duplicate 10%"),
    FaultType.REORDER: _build_helper_act(_build_reorder_args),
    FaultType.BANDWIDTH: _build_graded_act(full="rate 256", mild="rate 512"),
    FaultType.FLAPPING: _build_graded_act(full="flap 4 6", mild="flap 6 6"),
    FaultType.DNS: block_dns,
    FaultType.CPU: limit_cpu,
    FaultType.CPU_STRESS: _build_graded_act(full="burn 4", mild="burn 2"),
    FaultType.MEMORY: limit_memory,
    FaultType.DISK_SLOW: slow_disk,
    FaultType.DISK_FULL: fill_disk,
    "memory-tight": limit_memory_tightly,
    FaultType.DISK_HANG: hang_disk,
    FaultType.DISK_ERROR: fail_syncs,
    FaultType.LEADER_TRANSFER: transfer_pd_leader,
    FaultType.EVICTION: evict_leaders,
    FaultType.SCHEDULING_STOPPED: stop_scheduling,
    FaultType.STORE_LIMIT: limit_store_moves,
    FaultType.PLACEMENT_CONFLICT: add_placement_conflict,
    FaultType.DUPLICATE_STORE: do_nothing,  # PD rejects the duplicate before it has any effect
    FaultType.CORRUPT_RECORD: do_nothing,  # only the client that wrote the record reads it
    FaultType.LYING_DISK: lose_synced_writes,
    FaultType.SNAPSHOTS_FULL: build_destructive_act(fill_snapshot_folder),
    FaultType.DAMAGED_FILE: build_destructive_act(damage_raft_log),
    FaultType.CLOCK_SKEW: skew_clock,
    FaultType.OVERLOAD: build_load_act(128, hot=False),
    FaultType.HOT_KEYS: build_load_act(64, hot=True),
    "load-step": add_moderate_load,
    "sham": add_harmless_rules,
    "nothing": do_nothing,
}
