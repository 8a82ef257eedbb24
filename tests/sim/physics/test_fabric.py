"""Test simulated network connectivity: networks, DNS names and per-namespace rules.

`ConnectionState` is what another container sees: GONE (container not running), SILENT (connected, no response),
LOST (packets dropped), NO_NETWORK (no interface) or NO_NAME (DNS failure).
`PortState` is what the host sees: FROZEN (accepts, no response), RESET (accepts, then closes) or HOLE (connect times
out). A published port differs from the container's direct address, because Docker's proxy accepts the connection first.
"""

import pytest

from console.sim.physics.network.fabric import ConnectionState
from console.sim.physics.network.netns import Rule
from console.sim.physics.world import World
from console.sim.wire.listener import PortState
from console.sim.wire.reachability import find_port_state
from tests.sim.worlds import advance, finish_call, simulate_world

GRPC_PORT = 20160
STATUS_PORT = 20180
PD_PORT = 2379


def _check_connection(world: World, source: str, destination: str, port: int = GRPC_PORT) -> ConnectionState:
    return world.fabric.check_connection(world.find_container(source), world.find_container(destination), port)


def _find_status_port_state(world: World, service: str, *, published: bool) -> PortState:
    state, _ = find_port_state(world, world.find_container(service), STATUS_PORT, published=published)
    return state


def test_all_links_work_in_a_healthy_cluster() -> None:
    """Clients reach stores, and stores reach PD."""
    world = simulate_world(seconds=1)
    assert _check_connection(world, "ycsb", "tikv0") is ConnectionState.OK
    assert _check_connection(world, "tikv0", "pd1", PD_PORT) is ConnectionState.OK
    assert _check_connection(world, "tikv0", "pd1", 9999) is ConnectionState.REFUSED  # Nothing listens here.


FAULTS = {
    "kill": lambda world, store: finish_call(world, world.calls.kill(store)),
    "pause": lambda world, store: finish_call(world, world.calls.pause(store)),
    "disconnect": lambda world, store: finish_call(
        world, world.network_calls.disconnect(world.find_network("tikvlab_chaos"), store)
    ),
    "drop": lambda _world, store: store.netns.add(Rule("in", "drop")),
    "reject": lambda _world, store: store.netns.add(Rule("in", "reject")),
}


@pytest.mark.parametrize(
    ("fault", "from_client", "published", "direct"),
    [
        ("kill", ConnectionState.GONE, PortState.REFUSED, PortState.REFUSED),
        ("pause", ConnectionState.SILENT, PortState.FROZEN, PortState.FROZEN),
        ("disconnect", ConnectionState.NO_NETWORK, PortState.REFUSED, PortState.HOLE),
        ("drop", ConnectionState.LOST, PortState.FROZEN, PortState.HOLE),
        ("reject", ConnectionState.REFUSED, PortState.RESET, PortState.REFUSED),
    ],
)
def test_connection_states_match_measurements(
    fault: str, from_client: ConnectionState, published: PortState, direct: PortState
) -> None:
    """Results match docs/facts/diagnosis.md 3.2, except that a killed container's address refuses immediately."""
    world = simulate_world(seconds=1)

    FAULTS[fault](world, world.find_container("tikv1"))

    assert _check_connection(world, "ycsb", "tikv1") is from_client
    assert _find_status_port_state(world, "tikv1", published=True) is published
    assert _find_status_port_state(world, "tikv1", published=False) is direct


def test_rule_can_block_one_peer_and_port() -> None:
    """The store loses PD only; its other links work."""
    world = simulate_world(seconds=1)
    store = world.find_container("tikv1")
    for name in world.pd.members:
        store.netns.add(Rule("out", "drop", peer=world.find_container(name).address, port=PD_PORT))

    assert _check_connection(world, "tikv1", "pd0", PD_PORT) is ConnectionState.LOST
    assert _check_connection(world, "ycsb", "tikv1") is ConnectionState.OK
    assert _check_connection(world, "tikv0", "tikv1") is ConnectionState.OK
    assert _find_status_port_state(world, "tikv1", published=True) is PortState.OPEN


def test_one_way_loss_breaks_both_directions() -> None:
    """TCP needs acknowledgements (docs/facts/tikv.md 5.1 row 14)."""
    world = simulate_world(seconds=1)
    source = world.find_container("tikv0")
    destination = world.find_container("tikv1")
    destination.netns.add(Rule("in", "drop", peer=source.address))
    assert not world.fabric.is_connected_both_ways(source, destination, GRPC_PORT)
    assert world.fabric.is_connected_both_ways(destination, world.find_container("tikv2"), GRPC_PORT)


def test_removing_rule_restores_connectivity() -> None:
    """Only the rule that was added can be removed."""
    world = simulate_world(seconds=1)
    store = world.find_container("tikv1")
    rule = Rule("in", "drop", comment="ours")
    store.netns.add(rule)
    assert not store.netns.remove(Rule("in", "drop"))
    assert store.netns.remove(rule)
    assert _check_connection(world, "ycsb", "tikv1") is ConnectionState.OK


def test_broken_dns_affects_only_new_connections() -> None:
    """Open connections keep working (docs/facts/tikv.md 5.4 row 52)."""
    world = simulate_world(seconds=5)
    client = world.find_container("ycsb")
    client.netns.add(Rule("out", "drop", peer="127.0.0.11", port=53))  # Docker's DNS server
    advance(world, 5)
    assert _check_connection(world, "ycsb", "tikv1") is ConnectionState.OK

    # The restart forces a new connection to tikv1 only.
    finish_call(world, world.calls.restart(world.find_container("tikv1")))
    advance(world, 10)
    assert _check_connection(world, "ycsb", "tikv1") is ConnectionState.NO_NAME
    assert _check_connection(world, "ycsb", "tikv0") is ConnectionState.OK

    client.netns.clear()
    assert _check_connection(world, "ycsb", "tikv1") is ConnectionState.OK


def test_helper_shares_target_network_namespace() -> None:
    """Rules that the helper adds to the namespace act on the target."""
    world = simulate_world(seconds=1)
    target = world.find_container("tikv1")
    helper = world.create_container("helper", next(iter(world.engine.images.values())), {}, target.limits)
    helper.shares_netns_of = target.id
    world.fabric.find_netns(helper).add(Rule("in", "drop"))
    assert _check_connection(world, "ycsb", "tikv1") is ConnectionState.LOST


def test_rules_combine_along_path() -> None:
    """Delays add up, losses multiply, and the lowest rate counts."""
    world = simulate_world(seconds=1)
    client = world.find_container("ycsb")
    store = world.find_container("tikv1")
    client.netns.add(Rule("out", "delay", delay_s=0.01))
    store.netns.add(Rule("out", "delay", delay_s=0.02, jitter_s=0.005))
    store.netns.add(Rule("in", "drop", probability=0.5))
    store.netns.add(Rule("out", "drop", probability=0.2))
    store.netns.add(Rule("out", "limit", rate=1000.0))
    store.netns.add(Rule("out", "limit", rate=500.0))

    path = world.fabric.find_path(client, store, GRPC_PORT)

    assert path.up
    assert path.delay == pytest.approx(0.03)
    assert path.loss == pytest.approx(0.6)  # 1 - 0.5 * 0.8
    assert path.rate_in == 500.0  # Directions are the client's, so the store's outbound limit is inbound here.
    assert path.rate_out == float("inf")
