"""Test the search for regions that lack a replica: its answers are limited, and a missing one never means none."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from typing import Any

import pytest

from console.faults.replica_shortage import MAX_REGIONS_READ, REGION_CHECKS, ReplicaShortage, find_short_regions
from console.platforms.docker.engine import Engine, find_endpoint
from console.platforms.docker.lab import DockerLab
from console.sim.physics.world import World
from console.tikv.pd_client import PdClient, use_fixed_members
from tests.tikv.test_pd_client import build_http_response, serve_handler

from .bed import SimBed


def build_short_regions(number: int) -> bytes:
    """Return `number` regions of three peers, one of them down, as PD v8.5.5 lists them."""
    peers = [{"role_name": "Voter", "id": 100_000 + s, "store_id": s} for s in (1, 2, 3)]
    more = {"cpu_usage": 0, "written_bytes": 0, "read_bytes": 0, "written_keys": 0, "read_keys": 0,
            "approximate_size": 20, "approximate_keys": 10_000}  # fmt: skip
    down = [{"down_seconds": 700, "peer": peers[2]}]
    rows = [
        {"id": i, "start_key": "75" * 15, "end_key": "76" * 15, "epoch": {"conf_ver": 5, "version": 13}, "peers": peers,
         "leader": peers[0], "down_peers": down, "pending_peers": [peers[2]], **more}
        for i in range(1, number + 1)
    ]  # fmt: skip
    return json.dumps({"count": number, "regions": rows}, separators=(",", ":")).encode()


EMPTY_ANSWER = b'{"count":0,"regions":[]}'


async def ask_shortage(answer: Callable[[str], bytes | None]) -> tuple[dict[int, Any], str, list[str]]:
    """Return the regions found, why some may be missing, and the requests to PD."""
    paths: list[str] = []

    async def answer_check(method: str, path: str) -> bytes | None:
        paths.append(path.rpartition("/")[2])
        return answer(paths[-1])

    async with serve_handler(answer_check) as url:
        client = PdClient(use_fixed_members({"pd0": url}), deadline_s=10)
        found, unread = await find_short_regions(client)
        await client.close()
    return found, unread, paths


async def test_no_shortage_takes_three_short_responses() -> None:
    assert await ask_shortage(lambda check: build_http_response(200, EMPTY_ANSWER)) == ({}, "", list(REGION_CHECKS))


@pytest.mark.thorough
@pytest.mark.parametrize("number", [1, 40, MAX_REGIONS_READ])
async def test_a_list_that_can_be_read_is_read_whole(number: int) -> None:
    listed = build_http_response(200, build_short_regions(number))
    found, unread, _ = await ask_shortage(
        lambda check: listed if check == "down-peer" else build_http_response(200, EMPTY_ANSWER)
    )
    assert (len(found), unread) == (number, "")
    assert found[1] == {1, 2}


@pytest.mark.thorough
async def test_oversized_list_is_unread_and_not_taken_for_empty() -> None:
    """A large cluster that lost a store lists all of its regions."""
    listed = build_http_response(200, build_short_regions(30_000))
    found, unread, paths = await ask_shortage(
        lambda check: listed if check == "pending-peer" else build_http_response(200, EMPTY_ANSWER)
    )
    assert found == {}
    assert "30,000 regions are under-replicated (pending-peer)" in unread
    assert paths == list(REGION_CHECKS), "it was asked for once, and broken off after its count"


@pytest.mark.parametrize(
    "answer",
    [
        build_http_response(500, b"no leader"),
        build_http_response(200, b"<html>"),
        build_http_response(200, b'{"count":2,"regions":7}'),
        build_http_response(200, b"[]"),
    ],
)
async def test_missing_response_is_not_taken_for_no_shortage(answer: bytes) -> None:
    _, unread, _ = await ask_shortage(lambda check: answer)
    assert "under-replicated" in unread


@pytest.mark.thorough
async def test_a_store_is_spared_while_too_many_regions_lag_behind() -> None:
    """Every store is up again, but 30,000 regions have one replica that still lags behind, as PD's own wire reports."""
    bed = SimBed(speed=1.0, regions=30_000)
    engine = Engine(find_endpoint(bed.docker_host))
    lab = await DockerLab.create(engine, bed.project)
    lab.pd.deadline_s = 30.0  # a list of 30,000 regions on a busy machine
    try:
        assert await lab.pd_queries.find_replica_shortage() == ReplicaShortage()

        def delay_replicas(world: World) -> None:
            for region in world.raft.regions.values():
                region.reported_pending = frozenset((next(iter(region.peers)),))

        await asyncio.to_thread(bed.server.call, delay_replicas)
        lab.forget("replica shortage")
        found = await lab.pd_queries.find_replica_shortage()
    finally:
        await lab.close()
        await engine.close()
        bed.close()
    assert "regions are under-replicated (pending-peer)" in found.unread
