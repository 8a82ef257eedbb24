"""Test that colocated clusters are distinguished by cluster ID, and that one can be selected.

`servers` has a mock PD for each of two clusters, east and west, which share the Compose project "shop".
"""

from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from aiohttp import web
from aiohttp.test_utils import TestServer

from console.faults.cluster_choice import choose_cluster, list_clusters
from console.model.component import Role
from console.model.platform import OpenError
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.docker.engine.project import ComposeProject
from console.platforms.docker.lab import DockerLab
from console.session.factory import open_session
from console.session.options import Options
from console.util.structs import replace


def build_container(name: str, role: Role, **more: Any) -> InstanceFacts:
    running = {"state": "running", "running": True, "paused": False, "exit_code": 0, "oom": False, "pid": 0}
    started = {"started_at": "", "restart_count": 0, "restart_policy": ""}
    return InstanceFacts(name, name, name, role, "shop", "", **running, **started, addresses=(name,), **more)


async def serve_pd(site: str, cluster_id: int) -> TestServer:
    members = [{"name": f"m{n}", "member_id": n, "client_urls": [f"http://{site}-pd{n}:2379"]} for n in (0, 1)]
    answers = {
        "/pd/api/v1/members": {"header": {"cluster_id": cluster_id}, "members": members},
        "/pd/api/v1/stores": {"stores": [{"store": {"id": 1, "address": f"{site}-kv:20160"}}]},
    }

    async def answer(request: web.Request) -> web.Response:
        return web.json_response(answers.get(request.path, {}))

    application = web.Application()
    application.router.add_route("*", "/{path:.*}", answer)
    await (server := TestServer(application)).start_server()
    return server


@pytest_asyncio.fixture
async def servers() -> AsyncIterator[dict[str, TestServer]]:
    started = {"east": await serve_pd("east", cluster_id=11), "west": await serve_pd("west", cluster_id=22)}
    yield started
    for server in started.values():
        await server.close()


def build_site(site: str, server: TestServer) -> list[InstanceFacts]:
    """Return a site's containers. PD's responses identify pd1 and the store, and the client's command names its PD."""
    return [
        build_container(f"{site}-pd0", Role.PD, published={"2379/tcp": ("127.0.0.1", server.port)}),
        replace(build_container(f"{site}-pd1", Role.PD), running=False, state="exited"),
        build_container(f"{site}-kv", Role.STORE),
        build_container(f"{site}-load", Role.LOAD, command=("-p", f"tikv.pd={site}-pd0:2379")),
    ]


async def find_clusters(containers: list[InstanceFacts]) -> Any:
    """Return the clusters to choose from, or an empty list if there is only one."""
    lab = DockerLab("test", ComposeProject("shop", ()))
    try:
        return await list_clusters(lab, containers)
    finally:
        await lab.close()


async def test_each_cluster_has_its_members_stores_and_clients(servers: dict[str, TestServer]) -> None:
    clusters = await find_clusters(build_site("east", servers["east"]) + build_site("west", servers["west"]))
    west = choose_cluster(clusters, project="shop", name="west-kv")  # Any component selects its cluster.
    assert west.components == {"west-pd0", "west-pd1", "west-kv", "west-load"}
    assert [m.service for m in west.members] == ["west-pd0", "west-pd1"]

    with pytest.raises(OpenError, match="has 2 clusters, east-pd0 and west-pd0; choose one with `--project shop --c"):
        choose_cluster(clusters, project="shop", name="")


async def test_members_with_one_id_are_one_cluster(servers: dict[str, TestServer]) -> None:
    same_pd = servers["east"]
    assert await find_clusters(build_site("east", same_pd) + build_site("west", same_pd)) == []


def test_another_process_sees_only_the_chosen_members(servers: dict[str, TestServer]) -> None:
    """The choice is passed to other processes in the project name, as `PROJECT:PD_MEMBERS`."""
    containers = build_site("east", servers["east"]) + build_site("west", servers["west"])
    project = ComposeProject("shop:west-pd0,west-pd1", ())
    project.record_listing("", containers)
    seen = project.list_recorded()
    assert [container.service for container in seen if container.role is Role.PD] == ["west-pd0", "west-pd1"]


async def test_addresses_of_two_clusters_are_refused(servers: dict[str, TestServer]) -> None:
    with pytest.raises(OpenError, match="belong to different clusters"):
        await open_session(Options(pd=tuple(f"127.0.0.1:{server.port}" for server in servers.values())))
