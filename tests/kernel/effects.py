"""How to measure each network and resource fault from inside the mock servers, without the console's code."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from itertools import pairwise
from typing import Any

from tests.faults.docker.owned_cluster import TARGET
from tests.faults.environment import LOAD

from .deployment import PD, Deployment

PEER = "tikv0"
DATAGRAMS = 500
HANDSHAKES = 80
UPLOAD_BYTES = 500_000
WRITE_KB = 3072
MEMORY_MB = 32  # A mock server fits in this limit until it allocates as much again.
_PEER_LINKS = {"tikv0>tikv1", "tikv1>tikv0", "tikv1>tikv2", "tikv2>tikv1"}
_PD_LINK = f"tikv1>{PD}"
_OTHER_LINKS = {"tikv0>tikv2", f"tikv0>{PD}"}


@dataclass(frozen=True)
class Effect:
    """A measurement, and the values that it has with and without the fault."""

    label: str
    measure: Callable[[Deployment], Awaitable[Any]]
    is_faulty: Callable[[Any], bool]
    is_healthy: Callable[[Any], bool] = lambda value: not value
    params: Mapping[str, float] = field(default_factory=dict)


async def _find_gauge(cluster: Deployment, server: str, protocol: str) -> tuple[str, int]:
    host, _ = await cluster.find_address(server)
    return host, (await cluster.ask_gauge(server, "describe"))[protocol]


async def _list_cut_links(links: set[str], cluster: Deployment) -> list[str]:
    async def is_cut(link: str) -> bool:
        source, destination = link.split(">")
        address = await cluster.find_address(destination)
        return await cluster.ask_gauge(source, "time_connections", *address, 1, 3) == [None]

    ordered = sorted(links)
    return [link for link, cut in zip(ordered, await asyncio.gather(*map(is_cut, ordered)), strict=True) if cut]


def _expect_cut(*links: str) -> Effect:
    measured = {*_PEER_LINKS, _PD_LINK, *_OTHER_LINKS, *links}
    return Effect("cut links", partial(_list_cut_links, measured), lambda cut: cut == sorted(links))


async def _list_cut_directions(cluster: Deployment) -> list[str]:
    """On a shared host, `one-way` drops one side's connections. In a container, it drops one side's packets."""
    if not cluster.has_own_networks:
        return await _list_cut_links({"tikv0>tikv1", "tikv1>tikv0"}, cluster)
    cut = []
    for source, destination in ((PEER, TARGET), (TARGET, PEER)):
        before = await cluster.ask_gauge(destination, "describe")
        await cluster.ask_gauge(source, "count_echoes", *await _find_gauge(cluster, destination, "udp"), 10)
        if await cluster.ask_gauge(destination, "describe") == before:
            cut.append(f"{source}>{destination}")
    return cut


async def _time_handshakes(cluster: Deployment, count: int, timeout_s: float, pause_s: float = 0) -> list[Any]:
    address = await _find_gauge(cluster, TARGET, "tcp")
    return await cluster.ask_gauge(PEER, "time_connections", *address, count, timeout_s, pause_s)


async def _measure_round_trip(cluster: Deployment) -> int:
    return round(min(await _time_handshakes(cluster, 10, 5)))


async def _measure_loss(cluster: Deployment) -> int:
    """The timeout is shorter than the first retransmission, so a handshake needs both of its packets."""
    return round(100 * (await _time_handshakes(cluster, HANDSHAKES, 0.3)).count(None) / HANDSHAKES)


async def _count_flaps(cluster: Deployment) -> int | None:
    """Return how often the target changed between reachable and unreachable, or None if it was never reachable."""
    states = [time is not None for time in await _time_handshakes(cluster, 24, 0.3, 0.5)]
    return sum(first != second for first, second in pairwise(states)) if any(states) else None


def _expect_datagrams(outcome: str, low: int, high: int) -> Effect:
    async def measure(cluster: Deployment) -> int:
        counts = await cluster.ask_gauge(PEER, "count_echoes", *await _find_gauge(cluster, TARGET, "udp"), DATAGRAMS)
        assert counts["received"] > DATAGRAMS / 2, counts
        return counts[outcome]

    return Effect(f"{outcome} of {DATAGRAMS} datagrams", measure, _between(low, high))


async def _measure_bandwidth(cluster: Deployment) -> int:
    seconds = await cluster.ask_gauge(TARGET, "time_upload", *await _find_gauge(cluster, PEER, "tcp"), UPLOAD_BYTES)
    return round(UPLOAD_BYTES * 8 / 1000 / seconds)


async def _measure_cpu(cluster: Deployment) -> int:
    return round(await cluster.ask_gauge(TARGET, "measure_cpu_percent", 4))


async def _measure_write_rate(cluster: Deployment) -> int:
    return round(WRITE_KB / await cluster.ask_gauge(TARGET, "time_synced_write", WRITE_KB * 1024))


async def _count_oom_kills(cluster: Deployment) -> int:
    read_counter = "sed -n 's/^oom_kill //p' /proc/vmstat"
    before = int(await cluster.guest.run(read_counter))
    has_survived = await cluster.ask_gauge(TARGET, "allocate", MEMORY_MB) is not None
    kills = int(await cluster.guest.run(read_counter)) - before
    assert has_survived == (kills == 0)
    return kills


async def _is_responding(cluster: Deployment) -> bool:
    host, port = await cluster.find_address(TARGET)
    request = r"printf 'GET /status HTTP/1.0\r\n\r\n'"
    return bool(await cluster.guest.run(f"{request} | socat -t 5 - TCP:{host}:{port},connect-timeout=5 || :"))


def _ask_target(*request: object) -> Callable[[Deployment], Awaitable[Any]]:
    return lambda cluster: cluster.ask_gauge(TARGET, *request)


def _between(low: float, high: float = float("inf")) -> Callable[[Any], bool]:
    return lambda value: value is not None and low <= value <= high


def _is_false(value: object) -> bool:
    return value is False


EFFECTS = {
    "partition": _expect_cut(*_PEER_LINKS, _PD_LINK),
    "isolate-pd": _expect_cut(_PD_LINK),
    "isolate-peers": _expect_cut(*_PEER_LINKS),
    "isolate-clients": _expect_cut(f"{LOAD}>tikv1"),
    "cut-between": _expect_cut("tikv1>tikv2", "tikv2>tikv1"),
    "one-way": Effect("cut directions", _list_cut_directions, lambda cut: cut == ["tikv0>tikv1"]),
    "loss": Effect("% of handshakes lost", _measure_loss, _between(25, 77)),  # 30% each way loses 51%
    "latency": Effect("ms round trip", _measure_round_trip, _between(45, 90), _between(0, 20)),
    "reorder": _expect_datagrams("reordered", 50, 140),
    "duplicate": _expect_datagrams("duplicated", 60, 140),
    "corrupt": _expect_datagrams("corrupted", 5, 50),
    "bandwidth": Effect("kbit/s sent", _measure_bandwidth, _between(500, 1100), _between(3000)),
    "dns": Effect("name resolves", _ask_target("can_resolve", PEER), _is_false, bool),
    "flapping": Effect("link changes", _count_flaps, _between(2), _between(0, 0)),
    "cpu": Effect("% of a core", _measure_cpu, _between(5, 13), _between(30)),
    "cpu-stress": Effect("% of a core", _measure_cpu, _between(1, 25), _between(30), {"workers": 8}),
    "memory": Effect("OOM kills", _count_oom_kills, _between(1), params={"megabytes": MEMORY_MB}),
    "disk-slow": Effect("kB/s written", _measure_write_rate, _between(256, 640), _between(2000)),
    "disk-hang": Effect("fsync returns", _ask_target("can_sync", 8), _is_false, bool),
    "disk-full": Effect("MB free", _ask_target("read_free_mb"), _between(3000, 4000), _between(4001, 5024)),
    **dict.fromkeys(("kill", "stop", "pause"), Effect("responds", _is_responding, _is_false, bool)),
}
