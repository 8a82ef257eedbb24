"""Test API version negotiation with real engine responses, and every call on a matrix of simulated engines."""

from typing import Any

import pytest

from console.platforms.docker.engine import Engine, EngineError, find_endpoint, parse_container
from console.platforms.docker.engine.api_version import choose_version
from console.sim.server import SimServer
from console.sim.wire.docker.profile import ENGINE_PROFILES
from tests.support.marks import parametrize_first_quick


@pytest.mark.parametrize(
    ("engine_max", "engine_min", "negotiated"),
    [
        ("1.41", "1.12", "1.41"),
        ("1.40", "1.12", "1.40"),
        ("1.43", "1.12", "1.43"),
        ("1.44", "1.24", "1.44"),
        ("1.51", "1.24", "1.44"),
        ("1.52", "1.44", "1.44"),
        ("1.60", "1.50", "1.50"),
        ("1.44", None, "1.44"),
    ],
)
def test_api_version_is_negotiated(engine_max: str, engine_min: str | None, negotiated: str) -> None:
    """The console uses the newest version it was tested with, 1.44, or the closest one that the engine supports."""
    assert choose_version({"ApiVersion": engine_max, "MinAPIVersion": engine_min, "Version": "x"}) == negotiated


@pytest.mark.parametrize(
    ("reported", "why"),
    [
        ({}, "not a Docker engine"),
        ({"ApiVersion": "soon"}, "not a Docker engine"),
        ({"ApiVersion": "1.30", "Version": "17.06"}, "17.06.*1.30.*1.40"),  # the console requires at least 1.40
    ],
)
def test_unsupported_api_version_is_refused(reported: dict[str, Any], why: str) -> None:
    with pytest.raises(EngineError, match=why):
        choose_version(reported)


@parametrize_first_quick("name", sorted(ENGINE_PROFILES))
async def test_every_engine_can_be_used(name: str) -> None:
    """Its containers are listed, inspected, measured, paused and resumed, whatever calls and fields it lacks."""
    server = SimServer(seed=3, engine=name)
    engine = Engine(find_endpoint(server.start().docker_host))
    try:
        assert (await engine.read_version())["Version"] == ENGINE_PROFILES[name].engine
        listed = await engine.list_containers({"com.docker.compose.project": "tikvlab"})  # the simulated project
        rows = [parse_container(await engine.inspect(str(row["Id"])), engine.where) for row in listed]
        store = next(f for f in rows if f.service == "tikv1")
        assert store.running
        assert "tikv1" in store.addresses
        assert store.id[:12] in store.addresses
        assert list(await engine.read_stats([store.id, "0" * 64])) == [store.id]  # the unknown ID is skipped
        assert await engine.read_log_tail(store.id, lines=5) is not None

        await engine.kill(store.id)
        assert parse_container(await engine.inspect(store.id), engine.where).state == "exited"

        await engine.start(store.id)
        await engine.pause(store.id)
        assert parse_container(await engine.inspect(store.id), engine.where).paused
        await engine.unpause(store.id)
    finally:
        await engine.close()
        server.close()
