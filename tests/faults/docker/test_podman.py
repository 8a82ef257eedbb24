"""Test Podman's Docker-compatible API, which lacks a stable engine ID and safe container updates."""

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from console.faults.kind import InjectionSpec
from console.platforms.docker.engine import Engine, find_endpoint
from console.platforms.docker.lab import DockerLab
from console.sim.server import SimServer
from tests.faults.fixtures import KINDS


@pytest_asyncio.fixture
async def labs() -> AsyncIterator[tuple[DockerLab, DockerLab]]:
    """Two connections to one simulated Podman cluster, as two consecutive sessions would open them."""
    server = SimServer(seed=5, engine="podman")
    addresses = server.start()
    engines = [Engine(find_endpoint(addresses.docker_host)) for _ in range(2)]
    first, second = [await DockerLab.create(engine, addresses.project) for engine in engines]
    yield first, second
    for engine in engines:
        await engine.close()
    server.close()


async def test_the_next_session_finds_the_same_lab(labs: tuple[DockerLab, DockerLab]) -> None:
    """Podman reports a new engine ID each time. The lab ID selects the journal, so it must not change."""
    first, second = labs
    assert (await first.engine.read_info())["ID"] != (await second.engine.read_info())["ID"]
    assert first.id == second.id


@pytest.mark.parametrize("kind", ["cpu", "memory"])
async def test_resource_limit_faults_are_unavailable(labs: tuple[DockerLab, DockerLab], kind: str) -> None:
    """On Podman versions that support updates, an update drops the container's restart policy."""
    availability = await KINDS[kind].check_availability(labs[0])
    assert not availability.ok
    assert "Podman" in availability.reason


async def test_a_container_gets_its_address_back(labs: tuple[DockerLab, DockerLab]) -> None:
    """Podman does not report which IPs are static, so the revert plan always reconnects with the same IP."""
    lab = labs[0]
    target = next(instance for instance in await lab.list_instances() if instance.service == "tikv1")
    undo = await KINDS["partition"].plan(lab, target, InjectionSpec("partition", params={}, duration_s=10.0))
    (network, endpoint), *_ = undo["networks"].items()

    assert endpoint["ipv4"] == target.networks[network]["IPAddress"]
    assert f"--ip {endpoint['ipv4']} {network}" in KINDS["partition"].describe_revert(undo)


async def test_cpu_stress_uses_podman_cgroup(labs: tuple[DockerLab, DockerLab]) -> None:
    target = next(instance for instance in await labs[0].list_instances() if instance.service == "tikv1")
    undo = await KINDS["cpu-stress"].plan(labs[0], target, InjectionSpec("stress", {"workers": 1}, duration_s=10.0))
    assert undo["group"] == f"/libpod_parent/libpod-{target.id}"
