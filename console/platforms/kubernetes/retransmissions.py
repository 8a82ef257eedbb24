"""Finds packet loss from the TCP counters of the pods, because no probe through the API server can see it.

The counters are read with `cat` in each pod, and only while there are symptoms. A partition causes retransmissions
too, but no fast ones, which need later packets to arrive.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import NamedTuple

from console.faults.network_watch import NetworkWatch
from console.model.platform import PlatformError
from console.model.vocabulary import Symptom
from console.monitor.observe.instance_facts import InstanceFacts
from console.util.finite_number import parse_int
from console.util.input import caps

from .api.pod_tunnel import TUNNEL_PROTOCOL
from .namespace import KubePods
from .pods import get_container_name

LOG = logging.getLogger(__name__)
COMMAND = ("cat", "/proc/net/snmp", "/proc/net/netstat")
COUNTER_NAMES = ("Tcp:OutSegs", "Tcp:RetransSegs", "TcpExt:TCPFastRetrans")
STDOUT_CHANNEL = b"\x01"
PERIOD_S = 2.0
DEADLINE_S = 5.0
SAMPLING_S = 60.0  # after each new symptom
MAX_PODS = 12
WINDOW_SAMPLES = 6  # Stalled clients cause too little traffic to judge a single interval.
MIN_LOST_SHARE = 0.01
MIN_LEAD = 3.0  # Peers retransmit to a lossy server too, but that is only a part of their traffic.


class Counters(NamedTuple):
    sent: int
    retransmitted: int
    fast_retransmitted: int


async def watch_retransmissions(pods: KubePods, watch: NetworkWatch) -> None:
    """Report the server that loses packets, until canceled or until the API server denies `pods/exec`."""
    samples = deque[Mapping[str, Counters]](maxlen=WINDOW_SAMPLES)
    while True:
        await watch.sink.clock.sleep(PERIOD_S)
        servers = _choose_servers(watch)
        results = await asyncio.gather(*(_read_counters(pods, each) for each in servers), return_exceptions=True)
        after = {}
        for server, result in zip(servers, results, strict=True):
            if isinstance(result, Counters):
                after[server.service] = result
            elif isinstance(result, PlatformError) and result.status == HTTPStatus.FORBIDDEN:
                LOG.warning("packet loss cannot be diagnosed: %s", result)
                return
            else:
                LOG.info("failed to read the TCP counters of %s: %r", server.service, result)
        samples.append(after)
        for name, lost_packets in attribute_loss(samples).items():
            watch.report(name, lost_packets)


def _choose_servers(watch: NetworkWatch) -> list[InstanceFacts]:
    """Return the servers to sample now, those with symptoms first."""
    findings = watch.list_findings()
    since = watch.sink.clock.now() - SAMPLING_S
    if not any(each.symptom is Symptom.RESENDS or (each.is_strong and each.seen > since) for each in findings):
        return []
    suspects = {finding.component for finding in findings}
    # With `hostNetwork`, the counters include all other traffic of the node.
    servers = [each for each in watch.list_servers() if each.network_mode != "host" and watch.is_behind_proxy(each)]
    return sorted(servers, key=lambda server: server.service not in suspects)[:MAX_PODS]


def attribute_loss(samples: Sequence[Mapping[str, Counters]]) -> dict[str, int]:
    """Return the latest retransmissions of the server that stands out, and 0 for those that lose no packets.

    If several servers retransmit and none stands out, any of them may be lossy. They are omitted, which means unknown.
    """
    series_by_name = {name: _list_since_restart(samples, name) for name in samples[-1]}
    series_by_name = {name: series for name, series in series_by_name.items() if series[-1].sent > series[0].sent}
    shares = {
        name: (series[-1].retransmitted - series[0].retransmitted) / (series[-1].sent - series[0].sent)
        for name, series in series_by_name.items()
    }
    suspects = {
        name: series
        for name, series in series_by_name.items()
        if shares[name] >= MIN_LOST_SHARE and series[-1].fast_retransmitted > series[0].fast_retransmitted
    }
    for name, series in suspects.items():
        other_shares = [share for other, share in shares.items() if other != name]
        if other_shares and shares[name] >= MIN_LEAD * max(other_shares):
            return dict.fromkeys(shares, 0) | {name: max(0, series[-1].retransmitted - series[-2].retransmitted)}
    return {name: 0 for name in shares if name not in suspects}


def _list_since_restart(samples: Sequence[Mapping[str, Counters]], name: str) -> list[Counters]:
    """A replaced pod keeps its name, but its counters start at zero."""
    series = list[Counters]()
    for counters in (sample[name] for sample in samples if name in sample):
        if series and counters.sent < series[-1].sent:
            series = []
        series.append(counters)
    return series


def parse_counters(text: str) -> Counters | None:
    """Parse the kernel's tables, in which a line of names precedes each line of values."""
    lines = text.splitlines()
    values: dict[str, str] = {}
    for names, numbers in zip(lines[::2], lines[1::2], strict=False):
        table, *columns = names.split() or [""]
        values.update(zip((table + column for column in columns), numbers.split()[1:], strict=False))
    counts = [parse_int(values.get(name)) for name in COUNTER_NAMES]
    known_counts = [count for count in counts if count is not None]
    return Counters(*known_counts) if known_counts == counts else None


async def _read_counters(pods: KubePods, server: InstanceFacts) -> Counters | None:
    path = f"{pods.path}/{server.name}/exec"
    container = get_container_name(pods.get_manifest(server.id))
    query = {"command": COMMAND, "container": container, "stdout": "true"}
    output = b""
    async with asyncio.timeout(DEADLINE_S), pods.api.connect(path, query, TUNNEL_PROTOCOL) as socket:
        async for message in socket:
            if isinstance(message.data, bytes) and message.data.startswith(STDOUT_CHANNEL):
                output += message.data[1:]
                caps.COMMAND_OUTPUT.check_size(len(output))
    return parse_counters(output.decode("ascii", "replace"))
