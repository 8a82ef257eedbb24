"""Test access to a TLS cluster through persistent port-forwards, which must not block other clients.

`server` is the simulator, and `server.call` runs a function in its thread. `kube` is the simulated Kubernetes API
server. `pki` is a directory with a test CA and certificates, which `build_settings` configures.
A probe's reach is UNKNOWN if the request never got to the pod, such as while the tunnel is opening.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from console.cli.commands.doctor import _check_platform
from console.faults.kind import InjectionSpec
from console.model.component import Role
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.health.component_health import evaluate_components
from console.model.observation import HttpResponse, Reach
from console.monitor.observe import probe
from console.platforms.kubernetes.api import tunnel_pool
from console.platforms.kubernetes.faults.clock_skew import PodClockSkew
from console.platforms.kubernetes.lab import KubeLab
from console.platforms.kubernetes.namespace import KubePods
from console.session.factory import open_session
from console.session.options import Options
from console.settings import Settings, TlsSettings
from console.sim.server import SimServer
from console.sim.wire.kubernetes import server as api_server
from console.sim.wire.kubernetes.server import KubeServer
from console.tikv.tls import SPEAKS_TLS
from tests.faults.journal_file import kill_watchdog
from tests.support.pki import build_server_context

from .conftest import ADDRESS, TIMEOUT_S
from .settings import build_settings


@pytest.fixture
def server(pki: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[SimServer]:
    with SimServer(seed=3, speed=10.0, warmup=30.0, kube=True, tls=build_server_context(pki)) as started:
        monkeypatch.setenv("KUBECONFIG", started.addresses.kubeconfig)
        yield started


@pytest.fixture
def forwards(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """The numbers of port-forwards that were `opened` and have `ended`, as the API server sees them."""
    counted = Counter[str]()
    carry = api_server.carry_bytes

    async def count(*args: Any) -> Any:
        counted["opened"] += 1
        try:
            return await carry(*args)
        finally:
            counted["ended"] += 1

    monkeypatch.setattr(api_server, "carry_bytes", count)
    return counted


@pytest_asyncio.fixture
async def lab(server: SimServer, pki: Path) -> AsyncIterator[KubeLab]:
    opened = KubeLab.create(KubePods.find(ADDRESS), build_settings(pki))
    yield opened
    await opened.disconnect()


async def find_store_url(lab: KubeLab) -> str:
    """Return the URL of tikv1's status port."""
    store = await lab.pods.find_pod("tikv1")
    assert store is not None
    return str(store.build_url("20180/tcp"))


async def read_reach(url: str, deadline_s: float = TIMEOUT_S) -> Reach:
    return HttpResponse.parse(await probe.get(url, "/status", deadline_s)).reach


async def wait_for_known_reach(url: str) -> Reach:
    """Probe until the result is no longer UNKNOWN, and return it."""
    async with asyncio.timeout(TIMEOUT_S):
        while (reach := await read_reach(url)) is Reach.UNKNOWN:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
    return reach


async def wait_for_count(forwards: Counter[str], name: str, number: int) -> None:
    async with asyncio.timeout(TIMEOUT_S):
        while forwards[name] < number:  # noqa: ASYNC110  (another thread counts)
            await asyncio.sleep(0.02)


@contextlib.asynccontextmanager
async def hold_handshake(server: SimServer) -> AsyncIterator[None]:
    """Block tikv1's status port with an unfinished TLS handshake. TiKV runs one handshake at a time."""
    _, writer = await asyncio.open_connection(*probe.parse_address(server.addresses.status["tikv1"]))
    with contextlib.closing(writer):
        writer.write(b"\x16")  # the first byte of a TLS handshake record
        yield


@pytest.mark.thorough
async def test_one_tunnel_serves_all_probes_and_closes_on_disconnect(lab: KubeLab, forwards: Counter[str]) -> None:
    url = await find_store_url(lab)
    assert await wait_for_known_reach(url) is Reach.OK

    for deadline_s in (0.001, 0.002, 0.004) * 5:  # these time out before or during the response
        await read_reach(url, deadline_s=deadline_s)
        assert await read_reach(url) is Reach.OK
    assert forwards == {"opened": 1}
    await lab.disconnect()
    await wait_for_count(forwards, "ended", 1)


async def test_probe_result_is_unknown_during_slow_handshake(
    lab: KubeLab, server: SimServer, forwards: Counter[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tunnel_pool, "HANDSHAKE_DEADLINE_S", TIMEOUT_S)
    url = await find_store_url(lab)
    async with hold_handshake(server):
        await read_reach(url)  # starts opening the tunnel
        await wait_for_count(forwards, "opened", 1)
        assert [await read_reach(url) for _ in range(3)] == [Reach.UNKNOWN] * 3

    assert await wait_for_known_reach(url) is Reach.OK
    assert forwards == {"opened": 1}


async def test_hung_handshake_is_closed_and_fails_probe(
    lab: KubeLab, server: SimServer, forwards: Counter[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tunnel_pool, "HANDSHAKE_DEADLINE_S", 1.0)
    url = await find_store_url(lab)
    async with hold_handshake(server), asyncio.timeout(TIMEOUT_S):
        # Wait until the console gives up on the handshake and closes its port-forward.
        while await read_reach(url, deadline_s=0.3) is Reach.UNKNOWN or not forwards["ended"]:
            continue
        assert await read_reach(url, deadline_s=0.3) is not Reach.OK

    assert await wait_for_known_reach(url) is Reach.OK


@pytest.mark.thorough
async def test_dead_store_is_reset_and_dead_api_server_is_unknown(lab: KubeLab, server: SimServer) -> None:
    url = await find_store_url(lab)
    assert await wait_for_known_reach(url) is Reach.OK

    server.call(lambda world: world.calls.kill(world.find_container("tikv1")))
    for expected in (Reach.RESET, Reach.OK):  # the kubelet starts it again
        async with asyncio.timeout(TIMEOUT_S):
            while await wait_for_known_reach(url) is not expected:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
    server.close()  # also stops the API server
    assert await read_reach(url) is Reach.UNKNOWN


@pytest.mark.parametrize(
    ("denied", "message"),
    [
        pytest.param(set(), "certificate verification failed", id="wrong CA"),
        pytest.param(
            {"get pods/portforward", "create pods/portforward"}, "portforward", id="denied before the handshake"
        ),
    ],
)
async def test_refused_tunnel_is_not_a_pod_failure(kube: KubeServer, pki: Path, denied: set[str], message: str) -> None:
    kube.denied.update(denied)
    wrong_ca = str(pki / "cert.pem")  # the client certificate
    lab = KubeLab.create(KubePods.find(ADDRESS), Settings(tls=TlsSettings(ca=wrong_ca)))
    try:
        async with asyncio.timeout(TIMEOUT_S):
            while "being opened" in (answer := await lab.pd.request_any("GET", "/stores")).text:
                continue
        assert message in answer.text
        assert await read_reach(await find_store_url(lab)) is Reach.UNKNOWN
    finally:
        await lab.disconnect()


@pytest.mark.thorough
async def test_monitoring_and_pd_faults_work_through_tunnel(server: SimServer, pki: Path, tmp_path: Path) -> None:
    session = await open_session(Options(address=ADDRESS, home=tmp_path, settings=build_settings(pki)))
    try:
        await session.start()

        def count_healthy(role: Role) -> int:
            return sum(health.well for health in evaluate_components(session.view().cluster, role))

        is_healthy = await session.wait_until(
            lambda: count_healthy(Role.PD) == count_healthy(Role.STORE) == 3, TIMEOUT_S
        )
        assert is_healthy, session.view().cluster

        injections = await session.operations.inject(InjectionRequest("eviction", "tikv1"))
        assert not isinstance(injections, Refusal), injections

        (result,) = await session.operations.revert_all("enough", disarm=False)
        assert result.outcome is Outcome.COMPLETE, result
    finally:
        await session.close("the test is over")
        kill_watchdog(tmp_path / "console.db")


async def test_doctor_requires_port_forward_permission_for_tls(
    kube: KubeServer, pki: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With TLS, all requests use port-forwards, so the missing proxy permission is not reported."""
    monkeypatch.setattr("console.cli.commands.doctor.load_settings", lambda: build_settings(pki))
    kube.denied.update({"get pods/proxy", "get pods/portforward", "create pods/portforward"})
    (missing,) = [check for check in await _check_platform(ADDRESS) if check.name == "rights"]
    assert "resources: [pods/portforward], verbs: [get, create]" in missing.remedy


async def test_probe_without_tls_settings_reports_that_port_requires_tls(server: SimServer) -> None:
    lab = KubeLab.create(KubePods.find(ADDRESS), Settings())
    try:
        url = await find_store_url(lab)

        # The test fails with a timeout if no probe reports TLS.
        async with asyncio.timeout(TIMEOUT_S):
            while (await probe.get(url, "/status", TIMEOUT_S))["error"] != SPEAKS_TLS:
                continue
    finally:
        await lab.disconnect()


async def test_clock_skew_is_verified_without_proxy_permission(lab: KubeLab, kube: KubeServer) -> None:
    kube.denied.add("get pods/proxy")
    member = next(instance for instance in await lab.list_instances() if instance.name == "pd0")
    undo = await PodClockSkew().plan(lab, member, InjectionSpec("test", {"offset": 600}, duration_s=60))
    await PodClockSkew().apply(lab, undo)
    assert "ahead" in await PodClockSkew().check_effect(lab, undo)
