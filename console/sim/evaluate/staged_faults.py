"""Injects faults directly into a simulated world, for evaluation, demos and the promise checks.

Each fault function (an `Act`) takes the world, the targets and a severity (0.5 is mild, 1 is full), and returns an undo
function. It uses the same fault helper arguments or engine calls as the real fault type. To add a fault, write its
function and register it in `STAGED_FAULTS`.
"""

from collections.abc import Sequence
from functools import partial
from random import Random

from msgspec import Struct

from console.model.component import natural_sort_key
from console.model.vocabulary import FaultType
from console.sim.physics.destructive_faults import damage_raft_log, fill_snapshot_folder
from console.sim.physics.engine.calls import SIGKILL_EXIT_CODE
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.network.netns import Rule
from console.sim.physics.panics import SYNC_ERROR, panic
from console.sim.physics.store.snapshots import LIMIT_SETTING
from console.sim.physics.world import World

from .helper_fault import HelperFault
from .staged_changes import (
    Act,
    Undo,
    add_moderate_load,
    add_placement_conflict,
    build_destructive_act,
    build_load_act,
    build_start,
    combine_undos,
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


def reorder_packets(world: World, targets: Sequence[SimContainer], severity: float) -> Undo:
    return HelperFault(f"netem delay {20 * severity:g}ms reorder 25%")(world, targets, severity)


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


class StagedFault(Struct, frozen=True):
    """How the simulator injects a fault. `make simulate` injects every fault that has an `effect`."""

    act: Act
    effect: str = ""  # what happens to the target: exit, freeze, cut, disk, slow network or cpu
    variants: tuple[str, ...] = ("",)  # the parameters that `make simulate` chooses from, such as `percent=5`


# Adding or reordering rows that have an effect changes the plans that `make simulate` generates from its seeds.
STAGED_FAULTS: dict[str, StagedFault] = {
    FaultType.KILL: StagedFault(kill, "exit"),
    FaultType.PAUSE: StagedFault(pause, "freeze"),
    FaultType.STOP: StagedFault(stop, "exit"),
    FaultType.RESTART: StagedFault(restart, "exit"),
    FaultType.CRASH_LOOP: StagedFault(crash_loop, "exit"),
    FaultType.PARTITION: StagedFault(disconnect_networks, "cut"),
    FaultType.ISOLATE_PEERS: StagedFault(HelperFault("drop both {peers}"), "cut"),
    FaultType.ONE_WAY: StagedFault(HelperFault("drop {side} {peers}", {"side": "in"}, {"side": "out"}), "cut"),
    FaultType.FLAPPING: StagedFault(
        HelperFault("flap {on:g} {off:g}", {"on": 4, "off": 6}, {"on": 6, "off": 6}), "cut"
    ),
    FaultType.DISK_HANG: StagedFault(hang_disk, "disk"),
    FaultType.LOSS: StagedFault(
        HelperFault("loss both {percent:g}", {"percent": 30}, {"percent": 10}),
        "slow network",
        variants=("percent=5", "percent=30"),
    ),
    FaultType.LATENCY: StagedFault(
        HelperFault("netem delay {delay:g}ms {jitter:g}ms", {"delay": 50, "jitter": 5}, {"delay": 15, "jitter": 2}),
        "slow network",
        variants=("delay=50",),
    ),
    FaultType.CPU: StagedFault(limit_cpu, "cpu"),
    "crash": StagedFault(crash),
    FaultType.LONG_ABSENCE: StagedFault(kill_with_short_logs),
    FaultType.QUORUM_LOSS: StagedFault(pause),  # the targets are a majority
    FaultType.CLIENT_PAUSED: StagedFault(pause),
    FaultType.ROLLING_RESTART: StagedFault(restart_in_turn),
    "rolling": StagedFault(restart_in_turn),
    "cut": StagedFault(HelperFault("drop both all")),
    FaultType.ISOLATE_PD: StagedFault(HelperFault("drop both {pd}")),
    FaultType.ISOLATE_CLIENTS: StagedFault(HelperFault("drop both {clients}")),
    FaultType.CUT_BETWEEN: StagedFault(HelperFault("drop both {first_peer}")),
    FaultType.CORRUPT: StagedFault(HelperFault("netem corrupt {percent:g}%", {"percent": 20}, {"percent": 10})),
    FaultType.DUPLICATE: StagedFault(HelperFault("netem duplicate {percent:g}%", {"percent": 20}, {"percent": 10})),
    FaultType.REORDER: StagedFault(reorder_packets),
    FaultType.BANDWIDTH: StagedFault(HelperFault("rate {rate:g}", {"rate": 256}, {"rate": 512})),
    FaultType.DNS: StagedFault(HelperFault("dns")),  # open connections are not affected
    FaultType.CPU_STRESS: StagedFault(HelperFault("burn {workers:g}", {"workers": 4}, {"workers": 2})),
    FaultType.MEMORY: StagedFault(limit_memory),
    FaultType.DISK_SLOW: StagedFault(slow_disk),
    FaultType.DISK_FULL: StagedFault(fill_disk),
    "memory-tight": StagedFault(limit_memory_tightly),
    FaultType.DISK_ERROR: StagedFault(fail_syncs),
    FaultType.LEADER_TRANSFER: StagedFault(transfer_pd_leader),
    FaultType.EVICTION: StagedFault(evict_leaders),
    FaultType.SCHEDULING_STOPPED: StagedFault(stop_scheduling),
    FaultType.STORE_LIMIT: StagedFault(limit_store_moves),
    FaultType.PLACEMENT_CONFLICT: StagedFault(add_placement_conflict),
    FaultType.DUPLICATE_STORE: StagedFault(do_nothing),  # PD rejects the duplicate before it has any effect
    FaultType.CORRUPT_RECORD: StagedFault(do_nothing),  # only the client that wrote the record reads it
    FaultType.LYING_DISK: StagedFault(lose_synced_writes),
    FaultType.SNAPSHOTS_FULL: StagedFault(build_destructive_act(fill_snapshot_folder)),
    FaultType.DAMAGED_FILE: StagedFault(build_destructive_act(damage_raft_log)),
    FaultType.CLOCK_SKEW: StagedFault(skew_clock),
    FaultType.OVERLOAD: StagedFault(build_load_act(128, hot=False)),
    FaultType.HOT_KEYS: StagedFault(build_load_act(64, hot=True)),
    "load-step": StagedFault(add_moderate_load),
    "sham": StagedFault(add_harmless_rules),
    "nothing": StagedFault(do_nothing),
}
ACT_BY_NAME = {name: fault.act for name, fault in STAGED_FAULTS.items()}
