"""Test reading region voters. An oversized or missing response is never treated as healthy.

Up to `MAX_REGIONS_READ` (8,000) regions are read from /regions/key. In a larger cluster, the console reads only PD's
`REGION_CHECKS` lists (miss-peer, down-peer and pending-peer), each up to the same limit.
"""

import asyncio
import json
from collections.abc import Callable
from typing import Any

import pytest

from console.faults.region_peers import MAX_REGIONS_READ, REGION_CHECKS, read_region_peers
from console.model.servers.placement import RegionPeers, RegionVoters
from console.platforms.docker.engine import Engine, find_endpoint
from console.platforms.docker.lab import DockerLab
from console.sim.physics.world import World
from console.tikv.pd_client import PdClient, use_fixed_members
from tests.tikv.http_server import build_http_response, serve_handler

from .environment import SimEnv


def build_degraded_regions(number: int) -> bytes:
    """Return `number` regions with peers on stores a, b and c, of which c is down, as PD v8.5.5 lists them."""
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


NO_REGIONS = b'{"count":0,"regions":[]}'


STORE_NAMES = {1: "a", 2: "b", 3: "c", 4: "d"}


async def read_peers(answer: Callable[[str], bytes | None], count: int) -> tuple[RegionPeers, list[str]]:
    """Return the peers in a cluster of `count` regions, and the lists that were requested from PD.

    `answer` maps the last path segment, such as "key" or "down-peer", to the HTTP response.
    """
    paths: list[str] = []

    async def answer_request(method: str, path: str) -> bytes | None:
        if path.endswith("/regions/count"):
            return build_http_response(200, json.dumps({"count": count}).encode())
        paths.append(path.partition("?")[0].rpartition("/")[2])
        return answer(paths[-1])

    async with serve_handler(answer_request) as url:
        client = PdClient(use_fixed_members({"pd0": url}), deadline_s=10)
        peers = await read_region_peers(client, STORE_NAMES)
        await client.close()
    return peers, paths


async def read_large_cluster(answer: Callable[[str], bytes | None]) -> tuple[dict[int, Any], str, list[str]]:
    """Return the healthy voters by region in a large cluster, why some may be missing, and the requests to PD."""
    peers, paths = await read_peers(answer, count=MAX_REGIONS_READ + 1)
    assert not peers.is_complete
    return {region.id: region.voters - region.lagging for region in peers.regions}, peers.unread, paths


def build_region(number: int, start: str, end: str, *roles: str) -> dict[str, Any]:
    """Return a region with one peer per role, on stores a, b, c and d. The default is three voters."""
    peers = [{"store_id": store, "role_name": role} for store, role in enumerate(roles or ["Voter"] * 3, 1)]
    return {"id": number, "start_key": start, "end_key": end, "peers": peers}


async def read_listed(*regions: dict[str, Any]) -> RegionPeers:
    listed = json.dumps({"count": len(regions), "regions": regions}).encode()
    peers, _ = await read_peers(lambda path: build_http_response(200, listed if path == "key" else NO_REGIONS), count=2)
    return peers


@pytest.mark.parametrize(
    ("regions", "is_complete"),
    [
        ([build_region(1, "", "74"), build_region(2, "74", "")], True),
        ([build_region(1, "", "74"), build_region(2, "75", "")], False),
        ([build_region(1, "", "74")], False),
        ([build_region(1, "74", "")], False),
        ([{**build_region(1, "", ""), "peers": 7}], False),
        ([], False),
    ],
    ids=["all keys", "gap", "no last region", "no first region", "malformed peers", "empty"],
)
async def test_list_is_complete_only_if_it_covers_all_keys(regions: list[dict], is_complete: bool) -> None:
    assert (await read_listed(*regions)).is_complete == is_complete


async def test_learner_does_not_vote_and_a_witness_does() -> None:
    region = build_region(1, "", "", "Voter", "Voter", "Voter", "Learner")
    region["peers"][2]["is_witness"] = True
    region["pending_peers"] = [region["peers"][3]]
    assert (await read_listed(region)).regions == (
        RegionVoters(id=1, voters=frozenset("abc"), witnesses=frozenset("c")),
    )


async def test_joint_consensus_needs_both_quorums() -> None:
    peers = await read_listed(build_region(1, "", "", "Voter", "Voter", "DemotingVoter", "IncomingVoter"))
    assert [region.voters for region in peers.regions] == [set("abc"), set("abd")]


async def test_healthy_regions_need_one_request_per_check() -> None:
    voters, unread_reason, paths = await read_large_cluster(lambda check: build_http_response(200, NO_REGIONS))

    assert voters == {}
    assert unread_reason == ""
    assert paths == list(REGION_CHECKS)


@pytest.mark.thorough
@pytest.mark.parametrize("number", [1, 40, MAX_REGIONS_READ])
async def test_list_within_limit_is_read_completely(number: int) -> None:
    listed = build_http_response(200, build_degraded_regions(number))
    voters, unread_reason, _ = await read_large_cluster(
        lambda check: listed if check == "down-peer" else build_http_response(200, NO_REGIONS)
    )
    assert len(voters) == number
    assert unread_reason == ""
    assert voters[1] == {"a", "b"}


@pytest.mark.thorough
async def test_oversized_list_is_reported_as_unread() -> None:
    """A large cluster that lost a store lists all of its regions."""
    listed = build_http_response(200, build_degraded_regions(30_000))
    voters, unread_reason, paths = await read_large_cluster(
        lambda check: listed if check == "pending-peer" else build_http_response(200, NO_REGIONS)
    )
    assert voters == {}
    assert "30,000 regions are under-replicated (pending-peer)" in unread_reason
    assert paths == list(REGION_CHECKS), "each list is requested once, and read only up to its count"


@pytest.mark.parametrize(
    "answer",
    [
        pytest.param(build_http_response(500, b"no leader"), id="server error"),
        pytest.param(build_http_response(200, b"<html>"), id="not JSON"),
        pytest.param(build_http_response(200, b'{"count":2,"regions":7}'), id="regions is not a list"),
        pytest.param(build_http_response(200, b"[]"), id="not an object"),
    ],
)
async def test_missing_response_is_reported_as_unread(answer: bytes) -> None:
    _, unread_reason, _ = await read_large_cluster(lambda check: answer)
    assert "under-replicated" in unread_reason


@pytest.mark.thorough
async def test_oversized_pending_peer_list_from_simulator_is_unread() -> None:
    """All stores are up, but the simulated PD reports a pending peer in each of 30,000 regions."""
    lab_env = SimEnv(speed=1.0, regions=30_000)
    engine = Engine(find_endpoint(lab_env.docker_host))
    lab = await DockerLab.create(engine, lab_env.project)
    lab.pd.deadline_s = 30.0  # a list of 30,000 regions on a busy machine
    try:
        assert await lab.pd_queries.read_region_peers() == RegionPeers()  # No region is under-replicated.

        def delay_replicas(world: World) -> None:
            for region in world.raft.regions.values():
                region.reported_pending = frozenset((next(iter(region.peers)),))

        await asyncio.to_thread(lab_env.server.call, delay_replicas)
        lab.forget("region peers")  # Drop the cached response.
        found = await lab.pd_queries.read_region_peers()
    finally:
        await lab.close()
        await engine.close()
        lab_env.close()
    assert "regions are under-replicated (pending-peer)" in found.unread
