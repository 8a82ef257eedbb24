"""Test the commands, markers and output of the `chx` fault helper in the simulated kernel.

`chx hold ID SECONDS FAULT ARGS` applies a fault, waits, and reverts it. `show ID` and `undo ID` take the same ID.
The faults are: `drop DIRECTION IPS`, `dns`, `loss DIRECTION PERCENT`, `rate KBIT`, `netem ARGS`, `flap ON_S OFF_S`,
`delay MS JITTER_MS REORDER_PERCENT`, `fill FILE MIB`, `burn WORKERS` and `write CGROUP_FILE ON_VALUE OFF_VALUE`.
`marks` lists the IDs of all applied faults, and `sweep` reverts them. A helper mounts its target's volume at /fill.
"""

import itertools
from collections.abc import Callable
from typing import Any

import docker as sdk
import pytest

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.network.fabric import ConnectionState
from console.sim.physics.programs.chx_rules import parse_throttle
from console.sim.physics.world import World
from console.sim.server import SimServer
from tests.sim.wires import wait_until
from tests.sim.worlds import advance, finish_call, list_op_counts, measure_ops, read_log, simulate_world

HELPER_NAME = "h"
GRPC_PORT = 20160
TIKV1_STORE_ID = 4
HELPER_IMAGE = "chaos-console/nettools:2"
MIB = 1 << 20


def start_helper(world: World, target: str, *arguments: str, name: str = HELPER_NAME) -> SimContainer:
    """Start `chx arguments...` in the namespace of a service."""
    limits = type(world.find_container("tikv0").limits)()
    container = world.create_container(name, world.engine.find_image(HELPER_IMAGE), {}, limits)
    container.command = arguments
    container.shares_netns_of = container.volumes_from = world.find_container(target).id
    finish_call(world, world.calls.start(container))
    return container


def run_in_helper(world: World, container: SimContainer, *arguments: str) -> list[str]:
    """Run `chx arguments...` in a helper and return its output."""
    out: list[str] = []
    execution = world.execs.create(container, ("chx", *arguments), stdout=True, stderr=True, tty=False)
    finish_call(world, world.execs.start(execution, lambda _s, text: out.append(text)))
    return "".join(out).splitlines()


def _check_connection(world: World, source: str, destination: str) -> ConnectionState:
    return world.fabric.check_connection(world.find_container(source), world.find_container(destination), GRPC_PORT)


def test_drop_rule_is_applied_shown_and_undone() -> None:
    """The ID is in the name of the iptables chain (-I for inbound) and in a comment, so only this rule is removed."""
    world = simulate_world(seconds=5)
    address = world.find_container("tikv0").address

    helper = start_helper(world, "tikv1", "hold", "abc123", "300", "drop", "both", address)
    assert read_log(world, HELPER_NAME) == ["applied"]
    assert _check_connection(world, "tikv0", "tikv1") is ConnectionState.LOST
    assert _check_connection(world, "tikv2", "tikv1") is ConnectionState.OK

    shown = run_in_helper(world, helper, "show", "abc123")
    assert any("CHX-abc123-I" in line and address in line and "DROP" in line for line in shown)
    assert any('--comment "chx:abc123"' in line for line in shown)
    assert run_in_helper(world, helper, "marks") == ["abc123"]

    # Another ID does not match the rule.
    assert run_in_helper(world, helper, "show", "other1") == []
    assert run_in_helper(world, helper, "undo", "other1") == []
    assert _check_connection(world, "tikv0", "tikv1") is ConnectionState.LOST

    run_in_helper(world, helper, "undo", "abc123")
    assert run_in_helper(world, helper, "show", "abc123") == []
    assert _check_connection(world, "tikv0", "tikv1") is ConnectionState.OK


def wait_for_expiry(world: World, _helper: SimContainer) -> None:
    advance(world, 21)  # The fault lasts 20s.
    assert read_log(world, HELPER_NAME) == ["applied", "undone"]


@pytest.mark.parametrize(
    ("end_helper", "exit_code", "is_reverted"),
    [
        pytest.param(wait_for_expiry, 0, True, id="expiry"),
        pytest.param(lambda world, helper: finish_call(world, world.calls.stop(helper)), 0, True, id="SIGTERM"),
        pytest.param(lambda world, helper: finish_call(world, world.calls.kill(helper)), 137, False, id="SIGKILL"),
    ],
)
def test_helper_reverts_on_exit_unless_killed(
    end_helper: Callable[..., object], exit_code: int, is_reverted: bool
) -> None:
    """Rules are removed on expiry or SIGTERM. After SIGKILL, they remain until a sweep."""
    world = simulate_world(seconds=5)
    helper = start_helper(world, "tikv1", "hold", "abc123", "20", "drop", "both", "all")
    assert _check_connection(world, "tikv0", "tikv1") is ConnectionState.LOST

    end_helper(world, helper)
    is_connected = _check_connection(world, "tikv0", "tikv1") is ConnectionState.OK
    assert helper.exit_code == exit_code
    assert is_connected == is_reverted

    sweeper = start_helper(world, "tikv1", "sweep", name="sweeper")
    advance(world, 1)
    assert sweeper.status == "exited"
    assert sweeper.exit_code == 0
    assert _check_connection(world, "tikv0", "tikv1") is ConnectionState.OK


@pytest.mark.parametrize(
    ("arguments", "min_ratio", "max_ratio"),
    [
        (("loss", "in", "30"), 0.0, 0.06),
        (("rate", "1000"), 0.2, 0.6),
        (("netem", "delay", "10ms", "2ms"), 0.03, 0.2),
        (("delay", "10", "2", "0"), 0.03, 0.2),
        (("netem", "delay", "10ms", "reorder", "25%"), 0.0, 0.2),
        (("netem", "corrupt", "5%"), 0.1, 0.7),
        (("netem", "duplicate", "5%"), 0.8, 1.01),
    ],
    ids=["loss", "rate limit", "netem delay", "queue delay", "reorder", "corrupt", "duplicate"],
)
def test_traffic_shaping_reduces_throughput(arguments: tuple[str, ...], min_ratio: float, max_ratio: float) -> None:
    """An unthrottled workload uses one region, led by tikv0. The ratios bound its throughput relative to baseline."""
    world = simulate_world(seconds=30, target=None, noise=0.0, regions=1)
    before = measure_ops(world, start=10, end=30)

    helper = start_helper(world, "tikv0", "hold", "abc123", "300", *arguments)
    advance(world, 20)
    assert min_ratio <= measure_ops(world, start=world.now - 10, end=world.now) / before <= max_ratio
    assert run_in_helper(world, helper, "show", "abc123")

    run_in_helper(world, helper, "undo", "abc123")
    advance(world, 10)
    assert measure_ops(world, start=world.now - 5, end=world.now) == pytest.approx(before, rel=0.05)
    assert run_in_helper(world, helper, "show", "abc123") == []


def test_delay_ends_when_helper_is_killed() -> None:
    """The kernel lets packets pass if no process reads the queue; the chain stays until a sweep."""
    world = simulate_world(seconds=30, target=None, noise=0.0, regions=1)
    before = measure_ops(world, start=10, end=30)
    helper = start_helper(world, "tikv0", "hold", "abc123", "300", "delay", "20", "0", "0")
    finish_call(world, world.calls.kill(helper))
    advance(world, 10)
    assert measure_ops(world, start=world.now - 5, end=world.now) == pytest.approx(before, rel=0.05)


def test_flapping_alternates_partition_and_recovery() -> None:
    """The link changes state about every 5s, and stays up after the 60s fault."""
    world = simulate_world(seconds=30)
    start_helper(world, "tikv1", "hold", "abc123", "60", "flap", "5", "5")

    connected = []
    for _ in range(58):
        advance(world, 1)
        connected.append(_check_connection(world, "tikv0", "tikv1") is ConnectionState.OK)
    transitions = sum(a != b for a, b in itertools.pairwise(connected))
    assert 8 <= transitions <= 13  # about 58s / 5s

    advance(world, 5)
    assert _check_connection(world, "tikv0", "tikv1") is ConnectionState.OK


def test_dns_fault_takes_effect_at_the_next_dial() -> None:
    """Clients notice nothing until they connect again."""
    world = simulate_world(seconds=30)
    start_helper(world, "ycsb", "hold", "abc123", "300", "dns")
    advance(world, 10)
    assert min(list_op_counts(world, since=31)) > 1000  # Every second stays busy; the workload sends 3,000 ops/s.

    finish_call(world, world.calls.restart(world.find_container("tikv1")))
    advance(world, 8)
    assert _check_connection(world, "ycsb", "tikv1") is ConnectionState.NO_NAME


def test_disk_fill_throttle_and_cpu_burn_apply_and_revert() -> None:
    world = simulate_world(seconds=5)
    node = world.stores[TIKV1_STORE_ID]

    # Fill 5000 MiB of the disk, then undo it.
    free = node.disk.available
    filler = start_helper(world, "tikv1", "hold", "abc123", "300", "fill", "/fill/.chaos-console-fill-abc123", "5000")
    assert node.disk.available == free - 5000 * MIB
    assert run_in_helper(world, filler, "show", "abc123") == ["file /fill/.chaos-console-fill-abc123"]
    run_in_helper(world, filler, "undo", "abc123")
    assert node.disk.available == free

    # Throttle writes on device 254:0 to 1 MiB/s. A rate of 0 removes the limit.
    file = f"/cg/docker/{node.container.id}/blkio.throttle.write_bps_device"
    assert parse_throttle(file, "254:0 1048576") == (node.container.id, 1048576.0)
    assert parse_throttle(file, "254:0 0") == (node.container.id, float("inf"))
    assert parse_throttle("/cg/cpu.shares", "2") is None
    start_helper(world, "tikv1", "hold", "def456", "300", "write", file, "254:0 1048576", "254:0 0", name="w")
    assert node.disk.write_rate == 1048576
    start_helper(world, "tikv1", "off", file, "254:0 0", name="o")
    assert node.disk.write_rate == float("inf")

    # Burn CPU for 20s in the store's cgroup, which is limited to half a core.
    finish_call(world, world.calls.update(node.container, {"cpu_quota": 50_000}))
    burner = world.create_container("b", world.engine.find_image(HELPER_IMAGE), {}, type(node.container.limits)())
    burner.command = ("hold", "fed789", "20", "burn", "4")
    burner.cgroup_parent = f"/docker/{node.container.id}"
    finish_call(world, world.calls.start(burner))
    cpu = world.usages[node.container.id].meters["cpu"]
    before = cpu.get_value(world.now)
    advance(world, 10)
    cores_used = (cpu.get_value(world.now) - before) / 10
    assert cores_used >= 0.5
    advance(world, 15)
    assert world.usages[node.container.id].burners == 0


@pytest.mark.parametrize(
    "arguments",
    [
        pytest.param((), id="no command"),
        pytest.param(("dance",), id="unknown command"),
        pytest.param(("hold", "abc123"), id="no duration"),
        pytest.param(("hold", "abc123", "x", "dns"), id="invalid duration"),
        pytest.param(("hold", "abc123", "5", "nonsense"), id="unknown fault"),
        pytest.param(("hold", "abc123", "5", "drop", "up", "all"), id="invalid direction"),
        pytest.param(("hold", "abc123", "5", "loss", "in", "much"), id="invalid percentage"),
        pytest.param(("hold", "abc123", "5", "netem", "sing", "1"), id="unknown netem option"),
        pytest.param(("undo",), id="undo without ID"),
        pytest.param(("show",), id="show without ID"),
        pytest.param(("off", "file"), id="off without value"),
    ],
)
def test_bad_arguments_exit_with_1_and_a_reason(arguments: tuple[str, ...]) -> None:
    """The command leaves no rule behind."""
    world = simulate_world(seconds=2)
    helper = start_helper(world, "tikv1", *arguments)
    advance(world, 1)
    assert helper.status == "exited"
    assert helper.exit_code == 1
    assert read_log(world, HELPER_NAME)[0].startswith("chx: ")
    assert not len(world.find_container("tikv1").netns)
    assert not world.find_container("tikv1").netns.chains


def test_rules_end_with_the_targets_process() -> None:
    """A new process has a new namespace."""
    world = simulate_world(seconds=5)
    start_helper(world, "tikv1", "hold", "abc123", "300", "drop", "both", "all")
    finish_call(world, world.calls.kill(world.find_container("tikv1")))
    finish_call(world, world.calls.start(world.find_container("tikv1")))
    advance(world, 6)
    assert _check_connection(world, "tikv0", "tikv1") is ConnectionState.OK


def test_helper_lifecycle_works_through_the_engine(simulator: Callable[..., SimServer]) -> None:
    """These are the console's own steps: create in the namespace, start, read `applied`, show, undo, remove."""
    server = simulator()
    client: Any = sdk.DockerClient(base_url=server.addresses.docker_host, version="1.41", timeout=20)
    try:
        target = client.containers.get("tikvlab-tikv1-1")
        helper = client.containers.create(
            HELPER_IMAGE,
            ["hold", "abc123", "300", "drop", "both", "all"],
            name="chaos-console-hold-abc123",
            network_mode=f"container:{target.id}",
            cap_add=["NET_ADMIN"],
            mem_limit="96m",
            volumes_from=[target.id],
        )

        helper.start()
        wait_until(lambda: b"applied" in helper.logs(), "applied")
        code, output = helper.exec_run(["chx", "show", "abc123"])
        assert code == 0
        assert b"CHX-abc123-I" in output
        assert server.call(lambda w: _check_connection(w, "tikv0", "tikv1")) is ConnectionState.LOST

        assert helper.exec_run(["chx", "undo", "abc123"]).exit_code == 0
        assert server.call(lambda w: _check_connection(w, "tikv0", "tikv1")) is ConnectionState.OK
        helper.remove(force=True)

        probe = client.containers.run(HELPER_IMAGE, ["probe"], network_mode="none", remove=True)
        assert b"iptables ok" in probe
    finally:
        client.close()


def test_helper_answers_the_queries_of_disk_faults() -> None:
    """They query free space and the cgroup file. Files in a volume are visible to every container that mounts it."""
    world = simulate_world(seconds=5)
    query_helper = start_helper(world, "tikv1", "hold", "other1", "300", "burn", "1", name="asker")
    target = world.find_container("tikv1")
    file = f"/cgroup/blkio/docker/{target.id}/blkio.throttle.write_bps_device"

    # Query the free space, cgroup version and block device (its throttle file, device number and "off" value).
    free_mib = int(run_in_helper(world, query_helper, "free", "/fill")[0])
    assert free_mib == world.stores[TIKV1_STORE_ID].disk.available // MIB
    assert run_in_helper(world, query_helper, "cgroup") == ["io ok v1"]
    assert run_in_helper(world, query_helper, "device", "/fill", f"/docker/{target.id}") == [f"{file}\t8:16 \t0"]

    # A throttle can be read until it is turned off.
    start_helper(world, "tikv1", "hold", "abc123", "300", "write", file, "8:16 524288", "8:16 0", name="w")
    assert run_in_helper(world, query_helper, "read", file) == ["8:16 524288"]
    run_in_helper(world, query_helper, "off", file, "8:16 0")
    assert run_in_helper(world, query_helper, "read", file) == []

    # Killing the target also removes its throttle.
    start_helper(world, "tikv1", "hold", "def456", "300", "write", file, "8:16 524288", "8:16 0", name="again")
    finish_call(world, world.calls.kill(target))
    assert file not in world.control_files, "a cgroup is removed with its process"
    assert world.stores[TIKV1_STORE_ID].disk.write_rate == float("inf")

    # A helper that only mounts tikv2's volume sees its files.
    world.write_file(world.find_container("tikv2"), "/data/big", MIB)
    mounting = start_helper(world, "tikv2", "marks", name="mounting")
    mounting.volumes_from = ""
    mounting.shares_netns_of = ""
    mounting.volumes = {"/fill": world.find_container("tikv2").volumes["/data"]}
    assert world.has_file(mounting, "/fill/big")
    assert world.list_files(mounting, "/fill") == ["big"]
