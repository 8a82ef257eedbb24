"""Test a cluster that spans two Docker hosts, including an outage of one engine."""

import asyncio
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import pytest_asyncio

from console.cli.commands import status
from console.cli.observation import list_source_errors
from console.faults.kind import InjectionSpec
from console.model.cluster import Cluster
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.platforms.docker.engine import Engine, EngineError, find_endpoints
from console.platforms.docker.faults.shaping import list_addresses
from console.platforms.docker.lab import DockerLab
from console.session.factory import open_session
from console.session.live import Session
from console.session.options import Options
from console.sim.server import SimServer
from console.util.structs import replace
from tests.faults.journal_file import kill_watchdog, map_states
from tests.faults.shell import ROOT

from .engine_proxy import EngineProxy

TIMEOUT_S = 60
# The simulator assigns the servers of each role to the two hosts in turn.
ON_HOST_A = {"pd0", "pd2", "tikv0", "tikv2", "ycsb"}
ON_HOST_B = {"pd1", "tikv1"}


@dataclass
class TwoHosts:
    """The cluster: the engine of host `b` is behind a proxy that tests can shut or freeze."""

    server: SimServer
    address: str
    proxy: EngineProxy
    home: Path
    project: str

    def read_status(self, service: str) -> str:
        """Return a container's state as the simulated engine has it."""
        return str(self.server.call(lambda world: world.find_container(service).status))


@pytest_asyncio.fixture
async def hosts(tmp_path: Path) -> AsyncIterator[TwoHosts]:
    server = SimServer(seed=3, speed=10.0, warmup=30.0, hosts=2)
    addresses = server.start()
    first, second = (e.partition("=")[2] for e in addresses.docker_host.split())  # "NAME=URL NAME=URL"
    proxy = EngineProxy(second, tmp_path)
    await proxy.open()
    yield TwoHosts(server, f"a={first} b={proxy.url}", proxy, tmp_path / "state", addresses.project)
    await proxy.shut()
    server.close()


@pytest_asyncio.fixture
async def session(hosts: TwoHosts) -> AsyncIterator[Session]:
    opened = await open_session(Options(address=hosts.address, home=hosts.home))
    await opened.start()
    assert await opened.wait_until(lambda: len(opened.view().cluster.instances) == 7, TIMEOUT_S)
    yield opened
    await opened.close("the test is over")
    kill_watchdog(hosts.home / "console.db")


def list_services(cluster: Cluster, host: str) -> set[str]:
    return {name for name, instance in cluster.instances.items() if instance.host == host}


async def inject(session: Session, kind: str, target: str) -> str:
    injections = await session.operations.inject(InjectionRequest(kind, target, allow_quorum_loss=True))
    assert not isinstance(injections, Refusal), injections
    return injections[0].id


@pytest.mark.thorough
async def test_two_hosts_form_one_cluster(session: Session) -> None:
    cluster = session.view().cluster
    assert list_services(cluster, "a") == ON_HOST_A
    assert list_services(cluster, "b") == ON_HOST_B
    assert await session.wait_until(lambda: session.view().level.value == "GREEN", TIMEOUT_S)


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ["kill", "partition", "latency", "cpu"])
async def test_a_fault_acts_on_the_host_of_its_target(hosts: TwoHosts, session: Session, kind: str) -> None:
    """The journal records the host for the revert."""
    for target, host in (("tikv0", "a"), ("tikv1", "b")):
        injection = await inject(session, kind, target)
        assert {each.host for each in session.view().active} == {host}

        (result,) = await session.operations.revert_all("enough", disarm=False)
        assert result.injection == injection, result
        assert result.outcome == Outcome.COMPLETE, result
        assert hosts.read_status(target) == "running"


@pytest.mark.thorough
async def test_an_engine_that_is_gone_makes_its_containers_unobservable(hosts: TwoHosts, session: Session) -> None:
    """They are not reported as down. Injections are refused, and monitoring resumes when the engine returns."""
    await hosts.proxy.shut()

    def read_states() -> set[str]:
        containers = session.view().cluster.instances
        return {containers[name].state for name in ON_HOST_B}

    assert await session.wait_until(lambda: read_states() == {"unobservable"}, TIMEOUT_S)

    await asyncio.sleep(1)  # ten simulated seconds: long enough for an incident
    assert session.view().incidents == ()

    refused = await session.operations.inject(InjectionRequest("pause", "tikv0"))
    assert isinstance(refused, Refusal)

    await hosts.proxy.open()
    assert await session.wait_until(lambda: read_states() == {"running"}, TIMEOUT_S)


@pytest.mark.thorough
async def test_the_kill_switch_names_the_engine_that_does_not_answer(hosts: TwoHosts, session: Session) -> None:
    """The fault on the reachable host is reverted immediately, and the other when its engine returns."""
    session.operations.actor.policy = replace(session.operations.actor.policy, limit=2)
    for target in ("tikv0", "tikv1"):
        injections = await session.operations.inject(InjectionRequest("pause", target, allow_quorum_loss=True))
        assert not isinstance(injections, Refusal), injections

    # Host b's engine is unreachable during the revert.
    await hosts.proxy.shut()
    results = {result.component: result for result in await session.operations.revert_all("enough")}
    assert results["tikv0"].outcome is Outcome.COMPLETE
    assert results["tikv1"].outcome is Outcome.FAILED
    assert "b: " in results["tikv1"].detail  # the name of the host
    assert "does not expire automatically" in results["tikv1"].detail
    assert hosts.read_status("tikv0") == "running"
    assert hosts.read_status("tikv1") == "paused"

    await hosts.proxy.open()
    assert await session.wait_until(lambda: not session.view().active, TIMEOUT_S)
    assert set(map_states(hosts.home / "console.db").values()) == {"reverted"}
    assert hosts.read_status("tikv1") == "running"


@pytest.mark.thorough
async def test_host_selector_targets_all_its_containers(hosts: TwoHosts, session: Session) -> None:
    session.operations.actor.policy = replace(session.operations.actor.policy, limit=2)
    injections = await session.operations.inject(InjectionRequest("pause", "host:b"))
    assert not isinstance(injections, Refusal), injections
    assert {injection.component for injection in injections} == ON_HOST_B
    assert hosts.read_status("tikv1") == hosts.read_status("pd1") == "paused"

    unknown = await session.operations.inject(InjectionRequest("pause", "host:c"))
    assert isinstance(unknown, Refusal)
    assert unknown.reason == "host:c: no such host (available: a, b)"


async def test_engine_order_does_not_change_the_lab(hosts: TwoHosts) -> None:
    """The lab's ID selects its journal, blast radius and kill switch."""
    endpoints = find_endpoints(hosts.address)
    for order in (endpoints, endpoints[::-1]):
        lab = await DockerLab.create(map(Engine, order), hosts.project)
        await lab.disconnect()
        assert lab.id == f"{hosts.address}/{hosts.project}"


async def test_partition_requires_address_of_remote_peer(hosts: TwoHosts) -> None:
    """A partition drops packets by IP. For a peer without a known IP, the target's /etc/hosts entry is used."""
    lab = await DockerLab.create(map(Engine, find_endpoints(hosts.address)), hosts.project)
    containers = {instance.service: instance for instance in await lab.list_instances()}
    await lab.disconnect()
    peers = [containers["tikv2"], replace(containers["tikv1"], networks={})]
    spec = InjectionSpec("cut", params={}, duration_s=10.0)

    with pytest.raises(EngineError, match="tikv1 on b, whose address is unknown"):
        list_addresses(containers["tikv0"], peers, spec)

    with_hosts_entry = replace(containers["tikv0"], extra_hosts={"tikv1": "192.0.2.7"})
    assert "192.0.2.7" in list_addresses(with_hosts_entry, peers, spec)


@pytest.mark.thorough
async def test_status_names_an_engine_that_is_frozen(hosts: TwoHosts) -> None:
    hosts.proxy.hold("HTTP")  # This matches every request.
    args = ["status", f"--project={hosts.project}", "--wait=60", *(f"--engine={e}" for e in hosts.address.split())]
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "tests.support.relaxed_timeouts", *args, cwd=ROOT, stdout=asyncio.subprocess.PIPE
    )
    output = (await process.communicate())[0].decode()
    hosts.proxy.let_go()

    assert "the engine on b did not respond" in output
    assert "None" not in output, "a missing value leaked into the output"


async def test_status_names_an_engine_whose_request_outlasts_the_wait(hosts: TwoHosts, monkeypatch) -> None:
    monkeypatch.setattr(status, "HOST_WAIT_S", 0.01)
    session = await open_session(Options(address=hosts.address, home=hosts.home, read_only=True, record=False))
    try:
        await status._wait_for_hosts(session)  # The session has not started, so no engine reports.
        assert "the engine on b did not respond in time" in list_source_errors(session.view().cluster)
    finally:
        await session.close("test finished")
