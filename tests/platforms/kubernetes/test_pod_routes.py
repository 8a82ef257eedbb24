"""Test the fallback from the API server's pod proxy to port-forwards.

`kube` is the simulated Kubernetes API server. Its `proxy_blocks` are the pods and ports that the proxy cannot reach.
"""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
import pytest_asyncio

from console.faults.other_users.markers import read_markers
from console.faults.platform import DoctorCheck
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.observation import HttpResponse, Reach
from console.monitor.observe import probe
from console.platforms.kubernetes.api import pod_routes
from console.platforms.kubernetes.checks import check_all
from console.platforms.kubernetes.lab import KubeLab
from console.platforms.kubernetes.namespace import KubePods
from console.session.factory import open_session
from console.session.options import Options
from console.settings import Settings
from console.sim.server import SimServer
from console.sim.wire.kubernetes.server import KubeServer
from tests.faults.journal_file import kill_watchdog

from .conftest import ADDRESS, TIMEOUT_S

ALL_PORTS = {"2379", "20180"}


@pytest_asyncio.fixture
async def lab(kube: KubeServer) -> AsyncIterator[KubeLab]:
    kube.proxy_block_status = 503
    opened = KubeLab.create(KubePods.find(ADDRESS), Settings())
    yield opened
    await opened.disconnect()


async def list_forwarded_ports(lab: KubeLab) -> set[int]:
    await lab.list_instances()
    await lab.pods.bridge.settle_routes()
    return {port for port, route in lab.pods.bridge.routes.items() if route.is_forwarded}


async def read_known_reach(lab: KubeLab, name: str) -> Reach:
    """Probe a store until the request gets to its pod, which takes longer than one probe while a tunnel opens."""
    store = await lab.pods.find_pod(name)
    assert store is not None
    async with asyncio.timeout(TIMEOUT_S):
        while True:
            reach = HttpResponse.parse(await probe.get(str(store.build_url("20180/tcp")), "/status", TIMEOUT_S)).reach
            if reach is not Reach.UNKNOWN:
                return reach


async def list_problems(lab: KubeLab) -> list[DoctorCheck]:
    return [check for check in await check_all(lab) if check.name in ("routes", "rights") and not check.ok]


@pytest.mark.parametrize(
    ("blocks", "status", "forwarded"),
    [
        pytest.param(set(), 503, set(), id="open"),
        pytest.param(ALL_PORTS, 0, {2379, 20180}, id="dropped", marks=pytest.mark.thorough),
        pytest.param({"20180"}, 502, {20180}, id="one port rejected"),
        pytest.param({"tikv0", "tikv1", "pd0"}, 0, set(), id="some pods partitioned"),
    ],
)
async def test_port_falls_back_only_if_no_pod_responds(
    lab: KubeLab, kube: KubeServer, blocks: set[str], status: int, forwarded: set[int]
) -> None:
    kube.proxy_blocks = blocks
    kube.proxy_block_status = status
    assert await list_forwarded_ports(lab) == forwarded
    assert await read_known_reach(lab, "tikv2") is Reach.OK


@pytest.mark.parametrize("stores", [9, 12, 15, 18])
@pytest.mark.parametrize(("stride", "is_forwarded"), [(3, False), (1, True)], ids=["one zone cut off", "firewall"])
async def test_partition_of_the_sampled_pods_causes_no_fallback(
    stores: int, stride: int, is_forwarded: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    endpoints = [pod_routes.Endpoint(f"tikv{number}", 20180, "/status", Mock()) for number in range(stores)]
    probe_proxy = AsyncMock(side_effect=lambda _, endpoint: "timed out" if endpoint in endpoints[::stride] else "")
    monkeypatch.setattr(pod_routes, "probe_proxy", probe_proxy)
    monkeypatch.setattr(pod_routes, "probe_tunnel", AsyncMock(return_value=""))
    route = pod_routes.PortRoute(Mock(), 20180, Mock(list_running=lambda _=0: endpoints))
    await route.settle()
    assert route.is_forwarded is is_forwarded


@pytest.mark.parametrize(("state", "forwarded"), [("Up", {20180}), ("Disconnected", set())])
async def test_only_pod_on_a_port_falls_back_if_it_reports_to_pd(
    lab: KubeLab, server: SimServer, kube: KubeServer, monkeypatch: pytest.MonkeyPatch, state: str, forwarded: set[int]
) -> None:
    server.call(lambda _: [kube.state.drop("pods", name) for name in ("tikv0", "tikv2")])
    monkeypatch.setattr(lab.pd_queries, "find_store", AsyncMock(return_value={"state": state}))
    kube.proxy_blocks = {"tikv1"}
    assert await list_forwarded_ports(lab) == forwarded


async def test_first_request_of_a_revert_falls_back(lab: KubeLab, kube: KubeServer) -> None:
    """The watchdog and `revert` open a lab without waiting for its routes."""
    kube.proxy_blocks = ALL_PORTS
    assert await read_markers(lab) == ([], 0)


async def test_dead_store_is_down_behind_port_forwards(lab: KubeLab, server: SimServer, kube: KubeServer) -> None:
    kube.proxy_blocks = ALL_PORTS
    kube.state.failed.add(server.call(lambda world: world.find_container("tikv1").id))  # so that it is not restarted
    server.call(lambda world: world.calls.kill(world.find_container("tikv1")))
    assert await list_forwarded_ports(lab) == {2379, 20180}
    assert await read_known_reach(lab, "tikv1") is Reach.RESET


@pytest.mark.thorough
async def test_route_follows_the_firewall(lab: KubeLab, kube: KubeServer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pod_routes, "CHECK_PERIOD_S", 0.0)
    monkeypatch.setattr(pod_routes, "FALLBACK_CHECK_PERIOD_S", 0.0)
    monkeypatch.setattr(pod_routes, "HEAD_START_S", 0.1)
    await list_forwarded_ports(lab)
    for blocks in (set(), ALL_PORTS, set()):
        kube.proxy_blocks = blocks
        async with asyncio.timeout(TIMEOUT_S):
            while lab.pods.bridge.routes[20180].is_forwarded is not bool(blocks):
                await read_known_reach(lab, "tikv1")
        assert await read_known_reach(lab, "tikv1") is Reach.OK


@pytest.mark.thorough
async def test_doctor_accepts_port_forwards_without_proxy_permission(lab: KubeLab, kube: KubeServer) -> None:
    kube.denied.update(f"{verb} pods/proxy" for verb in ("get", "create", "delete"))
    (note,) = await list_problems(lab)
    assert note.ok is None
    assert "using port-forwards" in note.message


async def test_doctor_fails_if_neither_route_works(lab: KubeLab, kube: KubeServer) -> None:
    kube.proxy_blocks = {"20180"}
    kube.denied.update({"get pods/portforward", "create pods/portforward"})
    (failure,) = [check for check in await list_problems(lab) if check.ok is False]
    assert "pod proxy fails on port 20180" in failure.message
    assert "pods/portforward is forbidden" in failure.message


@pytest.mark.thorough
async def test_doctor_names_a_single_unreachable_pod(lab: KubeLab, kube: KubeServer) -> None:
    kube.proxy_blocks = {"tikv1"}
    (failure,) = await list_problems(lab)
    assert failure.ok is False
    assert failure.message.startswith("cannot reach tikv1: ")
    assert "may be a partition" in failure.message


@pytest.mark.thorough
async def test_session_reports_the_fallback_and_reverts_pd_faults(kube: KubeServer, tmp_path: Path) -> None:
    kube.proxy_blocks = ALL_PORTS
    session = await open_session(Options(address=ADDRESS, home=tmp_path))
    try:
        await session.start()
        assert await session.wait_until(lambda: "using port-forwards" in str(session.cluster.platform_notes), TIMEOUT_S)
        assert await session.wait_until(lambda: bool(session.cluster.leader and session.cluster.stores), TIMEOUT_S)
        injections = await session.operations.inject(InjectionRequest("eviction", "tikv1"))
        assert not isinstance(injections, Refusal), injections

        (result,) = await session.operations.revert_all("enough", disarm=False)
        assert result.outcome is Outcome.COMPLETE, result
    finally:
        await session.close("the test is over")
        kill_watchdog(tmp_path / "console.db")
