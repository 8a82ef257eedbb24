"""Test that API server failures are not reported as pod failures.

The bridge is a local port that forwards requests to a pod through the API server's proxy. A probe's reach is UNKNOWN
if the request never got to the pod.
`server` is the simulator, and `server.call` runs a function in its thread. `kube` is the simulated Kubernetes API
server.
"""

import asyncio
import gc
import socket
import warnings
from collections.abc import AsyncIterator

import aiohttp
import pytest
import pytest_asyncio

from console.model.health.cluster_level import Level
from console.model.observation import KUBE, HttpResponse, Reach
from console.monitor.observe import probe
from console.platforms.kubernetes.api import port_bridge
from console.platforms.kubernetes.api.port_bridge import PortBridge
from console.platforms.kubernetes.namespace import KubePods
from console.session.live import Session
from console.sim.server import SimServer
from console.sim.wire.kubernetes.server import KubeServer

from .conftest import ADDRESS, TIMEOUT_S
from .login_server import LoginServer


@pytest_asyncio.fixture
async def url(server: SimServer) -> AsyncIterator[str]:
    """The bridged status port of tikv1."""
    pods = KubePods.find(ADDRESS)
    store = await pods.find_pod("tikv1")
    assert store is not None
    yield str(store.build_url("20180/tcp"))
    await pods.close()


async def read_reach(url: str) -> Reach:
    return HttpResponse.parse(await probe.get(url, "/status", TIMEOUT_S)).reach


async def test_probe_result_is_unknown_if_request_is_not_forwarded(
    url: str, server: SimServer, kube: KubeServer
) -> None:
    assert await read_reach(url) is Reach.OK
    kube.denied.update({"get pods/proxy", "get pods/portforward"})
    assert await read_reach(url) is Reach.UNKNOWN
    kube.is_busy = True  # responds with HTTP 429
    assert await read_reach(url) is Reach.UNKNOWN
    server.close()  # also stops the API server
    assert await read_reach(url) is Reach.UNKNOWN


async def test_deleted_pod_resets_connection(url: str, server: SimServer, kube: KubeServer) -> None:
    server.call(lambda _: kube.state.drop("pods", "tikv1"))
    assert await read_reach(url) is Reach.RESET


async def test_path_traversal_is_rejected(url: str) -> None:
    for path in ("/../../tikv0", "/%2e%2e/%2e%2e/tikv0"):
        assert (await probe.get(url, path, TIMEOUT_S))["status"] == 400


@pytest.mark.thorough
async def test_throttled_api_server_makes_cluster_unobservable(
    session: Session, server: SimServer, kube: KubeServer
) -> None:
    """The watch is also rejected with 429, and later resumes without relisting."""
    kube.is_busy = True
    server.call(lambda _: kube.lists.end_watches())
    assert await session.wait_until(lambda: "429" in session.view().cluster.sources[KUBE].error, TIMEOUT_S)
    assert await session.wait_until(lambda: session.view().level is Level.BLIND, TIMEOUT_S)

    kube.denied.add("list pods")  # so only the resumed watch can report the exit
    server.call(lambda world: world.calls.kill(world.find_container("tikv2")))
    kube.is_busy = False
    assert await session.wait_until(lambda: any("tikv2 exited" in e.text for e in session.timeline.events), TIMEOUT_S)


async def test_bridge_rejects_other_users_and_browser_requests(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The bridge uses the console's credentials, which must not be available to web pages or other local users."""
    async with aiohttp.ClientSession() as browser:
        for headers in ({"Origin": "https://page.test"}, {"Host": "page.test"}):
            assert (await browser.get(f"{url}/status", headers=headers)).status == 403
    monkeypatch.setattr(port_bridge, "is_foreign_user", lambda _: True)
    assert await read_reach(url) is Reach.RESET


@pytest.mark.parametrize("loop_iterations", range(6))
async def test_a_connection_that_arrives_as_the_bridge_closes_is_closed_too(
    login_server: LoginServer, loop_iterations: int
) -> None:
    """A leaked socket emits a ResourceWarning. Each case closes the bridge at a different stage of the accept."""
    bridge = PortBridge(login_server.open_api({}))  # any API server will do, because no request is sent
    port = await bridge.open("/api/v1/namespaces/tidb/pods/pd0", 2379)
    with warnings.catch_warnings(record=True) as caught, socket.create_connection(("127.0.0.1", port)):
        gc.collect()
        caught.clear()
        warnings.simplefilter("always", ResourceWarning)

        for _ in range(loop_iterations):
            await asyncio.sleep(0)
        await bridge.close()
        await asyncio.sleep(0.01)
        gc.collect()

    assert [str(each.message) for each in caught] == []
