"""Test sessions and engine commands through a reverse proxy in front of the simulator."""

import contextlib
import re

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from console.cli.observation import list_source_errors
from console.model.observation import Reach
from console.model.platform import OpenError
from console.platforms.docker.engine import Engine, EngineEndpoint, EngineError
from console.session.factory import open_session
from console.session.options import Options
from console.sim.server import SimServer

pytestmark = pytest.mark.thorough
PAGE = "<html><body>\n<h1>Proxy page</h1>\n</body></html>"


@pytest.fixture(scope="module")
def cluster():
    with contextlib.closing(SimServer(seed=2)) as server:
        yield server.start()


@contextlib.asynccontextmanager
async def serve_proxy(upstream, status_by_pattern):
    """Yield a URL that serves `upstream` under /lab, and an HTML page for the paths that match a pattern."""
    connector = aiohttp.UnixConnector(upstream.removeprefix("unix://")) if upstream.startswith("unix") else None

    async def forward(request):
        for pattern, status in {"^(?!/lab/)": 404, **status_by_pattern}.items():
            if re.search(pattern, request.path):
                return web.Response(status=status, text=PAGE, content_type="text/html", headers={"Location": "/login"})
        url = ("http://docker" if connector else upstream) + request.raw_path.removeprefix("/lab")
        async with client.request(request.method, url, data=await request.read()) as response:
            return web.Response(status=response.status, body=await response.read(), content_type=response.content_type)

    async with aiohttp.ClientSession(connector=connector) as client, RawTestServer(forward) as server:
        yield str(server.make_url("/lab"))


@pytest.mark.parametrize("path", ["/info", "/version", "/containers/json"])
async def test_denied_engine_path_is_named(cluster, tmp_path, path):
    async with serve_proxy(cluster.docker_host, {path: 403}) as url:
        with pytest.raises(OpenError, match=rf"is unavailable: .*GET {path} was denied with HTTP 403 \(Proxy page\)"):
            await open_session(Options(home=tmp_path, address=url))


@pytest.mark.parametrize("command", ["unpause", "remove"], ids=["own client", "SDK"])
@pytest.mark.parametrize("status", [200, 302, 403, 404, 502])
async def test_proxy_page_is_neither_success_nor_a_missing_container(cluster, command, status):
    """The proxy's 200 or 404 says nothing about the container. `remove` uses the Docker SDK, and `unpause` does not."""
    async with serve_proxy(cluster.docker_host, {"/containers/": status}) as url:
        engine = Engine(EngineEndpoint(url, "a test"), deadline_s=60)
        with pytest.raises(EngineError, match=f"HTTP {status}") as failure:
            await getattr(engine, command)("abc")
        await engine.close()
    assert not failure.value.missing
    assert failure.value.retryable is (status == 502)  # Only a bad gateway may be temporary.
    assert "<" not in str(failure.value)  # no HTML tags


def format_errors(session):
    return " ".join(list_source_errors(session.cluster))


def get_reach(session, endpoint):
    probe = session.cluster.get_probes("pd0").get(endpoint)
    return probe.reach if probe else Reach.UNKNOWN


@pytest.mark.parametrize("endpoint", ["ping", "health", "stores"])
async def test_denied_pd_path_is_named_and_works_under_a_prefix_once_allowed(cluster, tmp_path, endpoint):
    rules = {f"/{endpoint}": 403}
    async with serve_proxy(cluster.pd["pd0"], rules) as url:
        session = await open_session(Options(home=tmp_path, pd=(url,), record=False))
        try:
            await session.start()
            assert await session.wait_until(lambda: f"/pd/api/v1/{endpoint} (HTTP 403)" in format_errors(session), 60)
            assert get_reach(session, endpoint) is not Reach.ERROR  # A denial by the proxy is not a PD failure.
            assert "<" not in format_errors(session)

            rules.clear()  # The proxy now allows the path.
            assert await session.wait_until(
                lambda: get_reach(session, endpoint) is Reach.OK and "403" not in format_errors(session), 60
            )
        finally:
            await session.close("over")
