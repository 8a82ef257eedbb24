"""A host or zone as one fault, through the real CLI and a simulated Docker engine.

`shell` runs `chaos-console` commands.
"""

import asyncio
import random
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network
from itertools import combinations

import pytest

from console.model.exit_codes import ExitCode
from console.platforms.docker.faults.shaping import exclude_addresses
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.pd import cluster as simulated_pd
from console.sim.physics.pd.config import PdConfig
from console.sim.physics.world import World
from tests.faults.environment import SimEnv
from tests.faults.shell import Shell

ZONE_B = {"pd1", "tikv1", "tikv4"}  # Servers are assigned to zones a, b and c in turn.


@pytest.fixture
def lab_env(request: pytest.FixtureRequest) -> Iterator[SimEnv]:
    """Six stores in three zones, or in as many zones as the indirect parameter says."""
    lab_env = SimEnv(stores=6, zones=getattr(request, "param", 3))
    yield lab_env
    lab_env.close()


def list_broken_links(world: World) -> set[frozenset[str]]:
    servers = {name: world.find_container(name) for name in (*world.pd.members, *(f"tikv{n}" for n in range(6)))}
    return {
        frozenset(pair)
        for pair in combinations(servers, 2)
        if not world.fabric.find_path(servers[pair[0]], servers[pair[1]], port=20160).up
    }


@pytest.mark.thorough
async def test_zone_needs_a_confirmation_that_is_audited(shell: Shell) -> None:
    refused = await shell.run("inject", "pause", "zone:b", *shell.cluster_options)
    assert refused.code == ExitCode.REFUSED
    assert "BLAST_RADIUS: zone b has 3 targets; the limit is 1: confirm with --exceed-limit" in refused.err

    # The name `zone-b` is normalized to `b`.
    injected = await shell.run("inject", "pause", "zone:zone-b", "--exceed-limit", "--json", *shell.cluster_options)
    assert {(each["target"], each["domain"]) for each in injected.data} == {(name, "zone:b") for name in ZONE_B}
    assert "exceed-limit" in (await shell.run("audit", "list")).out

    # The flag does not allow a second zone while the first has a fault.
    second = await shell.run("inject", "latency", "zone:a", "--exceed-limit", *shell.cluster_options)
    assert second.code == ExitCode.REFUSED
    assert "3 already faulted" in second.err

    # Reverting one of the zone's injections reverts all of them.
    reverted = await shell.run("revert", injected.data[1]["id"], "--json")
    assert {(each["target"], each["outcome"]) for each in reverted.data} == {(name, "COMPLETE") for name in ZONE_B}


@pytest.mark.thorough
async def test_confirmation_does_not_apply_to_other_selectors(shell: Shell) -> None:
    result = await shell.run("inject", "pause", "tikv1,tikv4", "--exceed-limit", *shell.cluster_options)
    assert result.code == ExitCode.USAGE
    assert "applies only to one host or zone" in result.err


@pytest.mark.thorough
@pytest.mark.parametrize("lab_env", [2], indirect=True, ids=["two zones"])
@pytest.mark.parametrize("confirmation", [(), ("--exceed-limit",)], ids=["unconfirmed", "confirmed"])
async def test_quorum_guard_applies_to_a_zone(shell: Shell, confirmation: tuple[str, ...]) -> None:
    """With two zones, pd0 and pd2 are both in zone a."""
    result = await shell.run("inject", "kill", "zone:a", *confirmation, *shell.cluster_options)
    assert result.code == ExitCode.REFUSED
    assert "QUORUM: zone a holds 2 of 3 PD members" in result.err


@pytest.mark.thorough
async def test_partitioned_zone_stays_connected_internally(lab_env: SimEnv, shell: Shell) -> None:
    result = await shell.run("inject", "partition", "zone:b", "--exceed-limit", *shell.cluster_options)
    assert result.code == ExitCode.OK, result.err

    broken = await asyncio.to_thread(lab_env.server.call, list_broken_links)
    assert len(broken) == 3 * 6  # each of zone b's servers to each of the other six
    assert all(len(link & ZONE_B) == 1 for link in broken)

    assert len((await shell.run("revert", "zone:b", "--json")).data) == 3
    assert await asyncio.to_thread(lab_env.server.call, list_broken_links) == set()


@pytest.mark.parametrize("seed", range(5))
def test_blocks_cover_every_address_except_the_excluded(seed: int) -> None:
    """A zone partition drops traffic for CIDR blocks that cover everything except the zone's own servers."""
    rng = random.Random(seed)
    excluded = {IPv4Address(f"172.{rng.choice((17, 23))}.0.{rng.randrange(256)}") for _ in range(5)}
    blocks = [IPv4Network(block) for block in exclude_addresses(map(str, excluded))]
    assert sum(block.num_addresses for block in blocks) == 2**32 - len(excluded)
    assert not any(address in block for address in excluded for block in blocks)
    assert not any(first.overlaps(second) for first, second in combinations(blocks, 2))


@pytest.fixture
def repeated_zones(monkeypatch: pytest.MonkeyPatch) -> None:
    """Put the servers of the next simulated cluster into three data centers, each with one zone named z1."""
    data_centers = ("east", "west", "north")
    monkeypatch.setattr(ClusterSpec, "build_zone_label", lambda _, n: {"dc": data_centers[n % 3], "zone": "z1"})
    monkeypatch.setattr(simulated_pd, "PdConfig", lambda replicas, _: PdConfig(replicas, "dc,zone,host"))


@pytest.mark.thorough
async def test_repeated_zone_name_needs_its_path(repeated_zones: None, shell: Shell) -> None:
    refused = await shell.run("inject", "pause", "zone:z1", "--exceed-limit", *shell.cluster_options)
    assert "zone:z1: ambiguous name; use the full path (east/z1, north/z1, west/z1)" in refused.err

    injected = await shell.run("inject", "pause", "zone:west/z1", "--exceed-limit", "--json", *shell.cluster_options)
    assert {each["target"] for each in injected.data} == ZONE_B
    reverted = await shell.run("revert", "zone:west/z1", "--json")
    assert len(reverted.data) == len(ZONE_B)
