"""Tests the example cache role from docs/internals/extending.md.

`test_roles.py` runs this on a source copy with that role.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest
from aiohttp import web

from console.cli.commands.status import to_data
from console.model.component import Role
from console.model.fault import InjectionRequest
from console.model.health.cluster_level import Level
from console.model.health.membership import list_components
from console.model.observation import Reach
from console.model.view import View
from console.platforms.kubernetes.pods import COMPONENT_LABEL, list_ports, parse_pod
from console.session.factory import open_session
from console.session.options import Options
from console.sim.physics import initial_cluster as parts
from console.sim.physics.engine.containers import ContainerLimits
from console.sim.server import SimServer
from console.sim.wire.ports import Ports, _Port
from tests.ui.driving import open_app

NAME, PORT, DEADLINE_S = "cache0", 8080, 60


class CacheProcess:
    """A simulated process that accepts connections whenever its container is running."""

    def start(self, *_: object) -> None:
        """Do nothing, because the engine tracks the container state."""

    handle_signal = handle_exit = handle_pause = start

    def is_listening(self, port: int) -> bool:
        return port == PORT


@pytest.fixture(autouse=True)
def _cache_in_the_simulator(monkeypatch: pytest.MonkeyPatch) -> None:
    open_all = Ports.open_all

    async def answer(_: object, request: web.BaseRequest) -> web.Response:
        return web.Response(status=200 if request.path == "/health" else 404)

    def open_with_cache(ports: Ports) -> None:
        world = ports.world
        image, labels = parts._find_image(world, "busybox"), parts._build_labels(world, NAME)
        cache = world.register_container(f"tikvlab-{NAME}-1", image, labels, ContainerLimits(), CacheProcess(), "other")
        parts._mark_running(world, world.find_network("tikvlab_chaos"), cache, NAME, f"{world.spec.subnet}.99")
        listener = ports._register(_Port("127.0.0.1", 0, None, handle_http=answer), cache, PORT)
        cache.ports[PORT] = listener.port
        open_all(ports)

    monkeypatch.setattr(Ports, "open_all", open_with_cache)


async def read_row(view: View) -> str:
    async with open_app(view=view, size=(200, 50)) as driver:
        await driver.press("v")
        return next(row for row in driver.read_text("Topology").splitlines() if NAME in row)


async def test_new_role_on_docker_is_shown_probed_killed_diagnosed_and_reverted(tmp_path: Path) -> None:
    with SimServer() as sim:
        session = await open_session(Options(home=tmp_path, address=sim.addresses.docker_host, record=False))

        async def wait_for(reach: Reach, is_done: Callable[[View], object]) -> View:
            def is_seen(view: View) -> object:
                return view.cluster.get_port_probe(NAME).reach is reach and is_done(view)

            async with asyncio.timeout(DEADLINE_S):
                while not is_seen(view := session.view()):  # noqa: ASYNC110 - views must be polled
                    await asyncio.sleep(0.1)
            return view

        try:
            await session.start()
            view = await wait_for(Reach.OK, lambda v: v.level is Level.GREEN and len(v.cluster.stores) >= 3)
            assert list_components(view.cluster, Role.STORE) == ["tikv0", "tikv1", "tikv2"]
            assert {"●", "cache", "server", "ok"} <= set((await read_row(view)).split())

            injected = await session.live.inject(InjectionRequest("kill", "random:cache"))
            assert isinstance(injected, tuple), injected
            view = await wait_for(Reach.REFUSED, lambda v: any(d.component == NAME for d in v.verdicts.values()))
            assert [d.fault for d in view.verdicts.values() if d.component == NAME] == ["kill"]
            assert view.level is not Level.GREEN
            assert "exited 137" in await read_row(view)
            assert to_data(view)["servers"][NAME]["health"] == "lost"

            await session.live.revert(injected[0].id)
            await wait_for(Reach.OK, lambda v: v.level is Level.GREEN and not v.active)
        finally:
            await session.close("over")


def test_new_role_on_kubernetes_has_its_pod_and_port() -> None:
    pod = {"metadata": {"name": "basic-cache-0", "labels": {COMPONENT_LABEL: "cache"}}}
    role = parse_pod(pod, {}).role
    assert (role, list_ports(role)) == ("cache", [f"{PORT}/tcp"])
