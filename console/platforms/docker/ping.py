"""Pings the servers from inside the lab, if the console only reaches them through a proxy.

That is the case with Docker Desktop, a rootless engine or a tunnel. Three helpers per host run `nettools/chx-ping`,
each in the network namespace of a server. Unlike a container on the lab's network, they cannot take the address of a
stopped server. Once started, they are removed within `LIFETIME_S`, even if the console is killed.
"""

import asyncio
import contextlib
import logging
import secrets
from collections.abc import Mapping
from functools import cache

import msgspec

from console.faults.network_watch import NetworkWatch
from console.faults.other_users import helper_owner
from console.model.component import Role
from console.model.observation import DOCKER, NOTES_KIND, Observation
from console.monitor.observe.instance_facts import HELPER_LABEL, InstanceFacts
from console.monitor.observe.pace import FULL_PACE_PROCESSES
from console.monitor.observe.supervised_source import Tasks

from .engine import EngineError
from .engine.facts import read_ipv4_address
from .faults import helper
from .images import HELPER_DIRECTORY
from .lab import DockerLab
from .ping_links import MIN_LINKS, PingLinks

LOG = logging.getLogger(__name__)
HELPER_ID = "ping"  # in place of an injection ID
ORIGIN_COUNT = MIN_LINKS + 1  # One may be cut off.
LIFETIME_S = 60.0
PING_PERIOD_S = 0.25
REPORT_PERIOD_S = 0.5
FIRST_DELAY_S = 2.0  # the direct probes respond by then, if they can
RETRY_S = 10.0
CLEANUP_TIMEOUT_S = 6.0
_REPLIES = msgspec.json.Decoder(dict[str, tuple[float, int]])


class PingSource:
    """Measures the servers of one engine."""

    def __init__(self, lab: DockerLab, watch: NetworkWatch) -> None:
        self._lab = lab
        self._watch = watch
        self._clock = watch.sink.clock
        self._links = PingLinks()
        self._pinged: dict[str, tuple[InstanceFacts, Mapping[str, str]]] = {}  # origin and its peers, by its ID
        self._tasks = Tasks()
        self._retry_at = 0.0
        self._failure = ""

    async def run(self) -> None:
        """Measure until canceled."""
        await self._clock.sleep(FIRST_DELAY_S)
        try:
            while True:
                await self._update_helpers()
                for name, sample in self._links.take_samples(self._clock.now()).items():
                    self._watch.report(name, sample.lost_packets, sample.path_ms)
                await self._clock.sleep(REPORT_PERIOD_S if self._pinged else FIRST_DELAY_S)
        finally:
            await self._tasks.close(CLEANUP_TIMEOUT_S)

    async def _update_helpers(self) -> None:
        servers = [each for each in self._watch.list_servers() if each.host == self._lab.host and each.networks]
        for origin_id, (origin, peers) in list(self._pinged.items()):
            if origin_id not in self._tasks or _is_outdated(origin, peers, servers):
                del self._pinged[origin_id]
                await self._tasks.stop(origin_id)
        if self._clock.now() < self._retry_at or not any(map(self._watch.is_behind_proxy, servers)):
            return
        for origin in _sort_origins(servers):
            if len(self._pinged) >= ORIGIN_COUNT or origin.id in self._pinged:
                continue
            peers = _find_peers(origin, servers)
            if len(peers) >= MIN_LINKS:
                self._pinged[origin.id] = origin, peers
                self._tasks.start(origin.id, self._ping_from(origin, peers))

    async def _ping_from(self, origin: InstanceFacts, peers: Mapping[str, str]) -> None:
        """Run one helper until it exits."""
        began = self._clock.now()
        try:
            if await self._lab.engine.find_image(helper.HELPER_IMAGE) is None:  # `doctor` reports this
                self._retry_at = self._clock.now() + RETRY_S
                return
            await self._remove_abandoned_helpers()
            command = await _build_command(list(peers))
            labels = {HELPER_LABEL: HELPER_ID, **helper_owner.build_owner_labels(None, LIFETIME_S)}
            spec = helper.HelperSpec(network_of=origin.id, capabilities=("NET_RAW",), is_script=True)
            name = helper.build_helper_name(secrets.token_hex(4), HELPER_ID)
            async with helper.run_container(self._lab, name, command, spec, labels):
                await self._follow_replies(name, origin.service, peers)
            self._retry_at = max(self._retry_at, began + RETRY_S)  # in case it ends early every time
        except (EngineError, OSError) as error:
            self._retry_at = self._clock.now() + RETRY_S
            is_origin_running = any(each.id == origin.id for each in self._watch.list_servers())
            if is_origin_running and not (isinstance(error, EngineError) and error.retryable):
                self._set_failure(f"network latency and packet loss are not measured: {error}")

    async def _follow_replies(self, name: str, origin: str, peers: Mapping[str, str]) -> None:
        last_line = "no output"
        with contextlib.suppress(TimeoutError):  # the stream has silently lost its connection
            async with asyncio.timeout(LIFETIME_S + RETRY_S):
                async for line in self._lab.engine.follow_log(name, tail=20):
                    last_line = line
                    if (replies := _parse_replies(line)) is not None:
                        last_line = ""
                        self._set_failure("")
                        for address in replies.keys() & peers.keys():
                            self._links.add_reply(self._clock.now(), (origin, peers[address]), *replies[address])
        if last_line:
            raise EngineError(f"the ping helper failed: {last_line}")

    async def _remove_abandoned_helpers(self) -> None:
        """Remove the helpers that a killed console created but never started."""
        for row in await self._lab.engine.list_containers({HELPER_LABEL: HELPER_ID}):
            if row.get("State") == "created" and helper_owner.is_expired(row.get("Labels") or {}):
                await self._lab.engine.remove(str(row["Id"]))

    def _set_failure(self, text: str) -> None:
        if text != self._failure:
            self._failure = text
            LOG.info("%s", text or "pings work again")
            self._watch.sink.emit(Observation(self._clock.now(), DOCKER, NOTES_KIND, [text] if text else []))


def _parse_replies(line: str) -> dict[str, tuple[float, int]] | None:
    try:
        return _REPLIES.decode(line)
    except msgspec.DecodeError:
        return None


@cache
def _read_script() -> str:
    return (HELPER_DIRECTORY / "chx-ping").read_text()


async def _build_command(addresses: list[str]) -> list[str]:
    """The script is an argument, so that a helper image from an earlier release can run it."""
    script = await asyncio.to_thread(_read_script)
    period_s = PING_PERIOD_S * max(1.0, len(addresses) / FULL_PACE_PROCESSES)
    return [script, f"{LIFETIME_S:g}", f"{period_s:g}", *addresses]


def _sort_origins(servers: list[InstanceFacts]) -> list[InstanceFacts]:
    """Prefer PD members, since pings would distort the traffic of a store."""
    return sorted(servers, key=lambda server: (server.role is not Role.PD, server.service))


def _find_peers(origin: InstanceFacts, servers: list[InstanceFacts]) -> dict[str, str]:
    """Return the names of the other servers on the origin's networks, by IPv4 address."""
    peers = {}
    for server in servers:
        shared = (endpoint for network, endpoint in server.networks.items() if network in origin.networks)
        address = next(filter(None, map(read_ipv4_address, shared)), "")
        if address and server.id != origin.id:
            peers[address] = server.service
    return peers


def _is_outdated(origin: InstanceFacts, peers: Mapping[str, str], servers: list[InstanceFacts]) -> bool:
    """Return whether a helper's namespace is gone, or a server has an address that it does not ping."""
    has_namespace = any((each.id, each.started_at) == (origin.id, origin.started_at) for each in servers)
    return not has_namespace or not _find_peers(origin, servers).items() <= peers.items()
