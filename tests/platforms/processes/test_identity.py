"""Test matching local processes to cluster members and their status ports.

The `servers` fixture runs mock processes for pd0 and tikv0 to tikv2. `start()` without names starts all of them.
`update_pd()` makes the mock PD report the fixture's current `id`, `pd_name`, `states` and `advertised` addresses.
"""

import asyncio
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from console.model.component import Role
from console.model.fault import InjectionRequest
from console.model.health.component_health import evaluate_components, evaluate_store
from console.model.health.health_problems import list_notes
from console.model.platform import OpenError
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.processes import membership
from console.platforms.processes.local import discovery
from console.platforms.processes.local import lab as local
from console.platforms.processes.local.local_choice import find_local_lab
from console.platforms.processes.ports import locate_instance
from console.tikv.tls import NO_TLS
from console.util.structs import replace

from .conftest import DEADLINE_S, STORES, MockServers, is_listening, open_console, wait_until

pytestmark = pytest.mark.thorough


async def discover_servers(servers: MockServers) -> dict[str, InstanceFacts]:
    lab = await find_local_lab(servers.id, NO_TLS)
    listed = await lab.list_instances()
    await lab.disconnect()
    return {facts.service: facts for facts in listed}


@contextmanager
def run_idle_program(servers: MockServers, command_line: str) -> Iterator[None]:
    """Run a process that has this command line and does nothing, for discovery to find."""
    program, *options = command_line.split()
    (servers.bin.parent / program).write_text("print(flush=True); input()")
    command = [sys.executable, "-S", program, *options]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=servers.bin.parent, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL) as idle:
        idle.stdout.readline()  # wait until it has started
        yield


@pytest.mark.parametrize(
    ("options", "is_member"),
    [("--store=tikv --path={pd}", True), ("--store=unistore --path={pd}", False), ("--store=tikv --path=db9", False)],
    ids=["this PD", "embedded storage", "another PD"],
)
async def test_a_tidb_belongs_to_the_cluster_whose_data_it_serves(
    servers: MockServers, options: str, is_member: bool
) -> None:
    servers.start("pd0")
    with run_idle_program(servers, f"tidb-server {options.format(pd=servers.address['pd0'])}"):
        assert ("tidb0" in await discover_servers(servers)) == is_member


async def test_pd_microservice_is_reported_as_unmonitored(servers: MockServers) -> None:
    servers.start("pd0")
    with run_idle_program(servers, f"pd-server services tso --backend-endpoints=http://{servers.address['pd0']}"):
        lab = await find_local_lab(servers.id, NO_TLS)
        assert [facts.service for facts in await lab.list_instances()] == ["pd0"]
        await lab.disconnect()
    assert lab.list_notes() == ["PD microservices are not monitored: tso"]


async def test_member_number_comes_from_pd_name(servers: MockServers) -> None:
    """The fixture calls its only PD process pd0, but the console follows the name that PD reports."""
    servers.pd_name = "pd-2"
    servers.update_pd()
    servers.start("pd0")
    assert list(await discover_servers(servers)) == ["pd2"]


async def test_listen_and_advertised_addresses_may_differ(servers: MockServers) -> None:
    """Nothing listens at the advertised addresses, so servers are healthy only if probed where they listen."""
    servers.advertised = {name: f"127.0.0.9:{servers.reserve_port()}" for name in servers.address}
    servers.update_pd()
    servers.start()
    async with open_console(f"local://{servers.id}") as session:

        def list_healthy() -> list[str]:
            cluster = session.view().cluster
            evaluated = [*evaluate_components(cluster, Role.PD), *evaluate_components(cluster, Role.STORE)]
            return [health.name if health.well else f"unhealthy {health.name}" for health in evaluated]

        assert await session.wait_until(lambda: list_healthy() == ["pd0", *STORES], DEADLINE_S), list_healthy()


async def test_shared_status_port_does_not_affect_other_store(servers: MockServers) -> None:
    servers.status["tikv1"] = servers.status["tikv0"]
    servers.start("pd0", "tikv0", "tikv2")
    servers.start("tikv1")  # starts last, so tikv0 owns the status port
    wait_until(lambda: is_listening(servers.address["tikv1"]))
    async with open_console(f"local://{servers.id}") as session:
        servers.find("tikv0").kill()
        assert await session.wait_until(
            lambda: session.view().cluster.get_port_probe("tikv0").down_since is not None, DEADLINE_S
        )
        cluster = session.view().cluster

    assert evaluate_store(cluster, "tikv1").well
    assert list_notes(cluster)[0].endswith("no dedicated status port, so monitored by process and PD state only: tikv1")


async def test_tombstone_store_is_removed_from_view(servers: MockServers, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(membership, "DEPARTURE_PERIOD_S", 0.1)
    monkeypatch.setattr(local, "URGENT_SEARCH_PERIOD_S", 0.1)
    servers.start()
    async with open_console(f"local://{servers.id}") as session:
        servers.states["tikv2"] = "Tombstone"
        servers.update_pd()
        servers.find("tikv2").kill()

        assert await session.wait_until(lambda: "tikv2" not in session.view().cluster.instances, DEADLINE_S)
        findings = [finding for incident in session.view().incidents for finding in incident.findings]
        assert "tikv2" not in {finding.component for finding in findings if finding.active}
    assert list(await discover_servers(servers)) == ["pd0", "tikv0", "tikv1"]


async def test_tombstone_address_is_ignored_until_store_is_up(
    servers: MockServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(membership, "DEPARTURE_PERIOD_S", 0.1)
    monkeypatch.setattr(local, "SEARCH_PERIOD_S", 0.1)
    servers.states["tikv2"] = "Tombstone"
    servers.update_pd()
    servers.start()
    async with open_console(f"local://{servers.id}", store_count=2) as session:
        assert "tikv2" not in session.view().cluster.instances
        servers.states["tikv2"] = "Up"
        servers.update_pd()
        assert await session.wait_until(lambda: "tikv2" in session.view().cluster.instances, DEADLINE_S)


async def test_store_with_deleted_config_is_identified_by_port(servers: MockServers) -> None:
    servers.start("pd0")
    command = [word for word in servers.build_command("tikv1") if not word.startswith(("--addr", "--advertise-addr"))]
    # The mock listens on STANDIN_ADDR, so neither its command line nor a config file reveals the address.
    with subprocess.Popen([*command, "--config=gone.toml"], env={"STANDIN_ADDR": servers.address["tikv1"]}) as store:
        try:
            servers.wait("tikv1")
            listed = await discover_servers(servers)
        finally:
            store.kill()

    assert [facts.id for facts in listed.values() if facts.pid == store.pid] == [f"store@{servers.address['tikv1']}"]


async def test_member_is_probed_at_its_bound_address(servers: MockServers) -> None:
    """The address of the process's listening socket overrides the one derived from its configuration."""
    port = servers.address["pd0"].partition(":")[2]
    servers.address["pd0"] = servers.status["pd0"] = f"127.0.0.7:{port}"
    servers.update_pd()
    servers.start("pd0")
    (found,) = (server for server in discovery.find_servers() if server.process.pid == servers.find("pd0").pid)
    with_default_address = replace(found, instance=replace(found.instance, status=f"127.0.0.1:{port}"))

    assert locate_instance(with_default_address).status == f"127.0.0.7:{port}"


@pytest.mark.parametrize(
    ("local_stores", "remote_state", "reason"),
    [
        (["tikv0"], "Up", "1 of the 4 stores that PD lists: --local sees only this host"),
        (STORES, "Down", "127.0.0.9:7 is already down"),
    ],
    ids=["most stores are remote", "a remote store is down"],
)
async def test_quorum_guard_counts_stores_on_other_hosts(
    servers: MockServers, local_stores: list[str], remote_state: str, reason: str
) -> None:
    """PD lists tikv0 to tikv2 and a fourth store. Any that has no local process counts as remote."""
    servers.advertised["remote"] = "127.0.0.9:7"
    servers.states["remote"] = remote_state
    servers.update_pd()
    servers.start("pd0", *local_stores)
    async with open_console(f"local://{servers.id}", store_count=4) as session:
        refusal = await session.operations.inject(InjectionRequest("pause", "tikv0"))

    assert refusal.code == "QUORUM"
    assert reason in refusal.reason


async def test_discovery_waits_for_starting_pd(servers: MockServers, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster_id = servers.id
    servers.id = ""  # the mock PD acts as if it were still starting
    servers.update_pd()
    servers.start("pd0")

    monkeypatch.setattr(membership, "ID_TIMEOUT_S", 0)
    with pytest.raises(OpenError, match="returned no cluster ID; it may be starting"):
        await find_local_lab(cluster_id, NO_TLS)

    monkeypatch.setattr(membership, "ID_TIMEOUT_S", DEADLINE_S)
    servers.id = cluster_id
    asyncio.get_running_loop().call_later(0.3, servers.update_pd)  # PD becomes ready during discovery
    assert list(await discover_servers(servers)) == ["pd0"]
