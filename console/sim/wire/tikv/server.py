"""A store's HTTP status port: `/status`, `/metrics`, `/config`, `/region/N` and a few admin commands."""

import json
from typing import Any

from aiohttp import web

from console.sim.physics.network.fabric import draw_wire_delay
from console.sim.physics.store.numbers import STATUS_PORT
from console.sim.physics.store.region import Region
from console.sim.physics.store.snapshots import DEFAULT_LIMIT, LIMIT_SETTING
from console.sim.physics.store.store import StoreNode
from console.sim.physics.world import World
from console.sim.wire.clock import SimClock
from console.sim.wire.http import BodyTooLongError, WireRequest, WireResponse, answer_text, build_response, read_request
from console.sim.wire.listener import PortListener

from .metrics import render_tikv_metrics

NOT_FOUND = "path not found"  # docs/facts/tikv.md 3.1: the response of a release build, also for /fail/*
FIXED_SETTINGS = frozenset(("raftstore.capacity", "storage.reserve-space"))


class StatusPort:
    """The status port handler for one store. It can be shared by several ports."""

    def __init__(self, world: World, clock: SimClock, node: StoreNode) -> None:
        self.world = world
        self.clock = clock
        self.node = node
        self.chance = world.kernel.chance("wire")
        self._last_date = 0.0  # the last Date header sent
        self._last_started_at: float | None = None  # the start time of the process that sent it

    async def handle(self, door: PortListener, request: web.BaseRequest) -> web.StreamResponse:
        """Handle an HTTP request, applying the simulated network and CPU delays and the port state."""
        try:
            wire_request = await read_request(request)
        except BodyTooLongError as error:
            return build_response(answer_text(413, str(error)), self._read_date())
        await door.wait_until_open(request.transport)
        self.clock.sync()
        path = self.world.fabric.find_path(None, self.node.container, STATUS_PORT)
        delay = draw_wire_delay(path, self.chance) + self.draw_cpu_delay()
        if delay:
            await self.clock.sleep(delay)
        response = self.answer_request(wire_request)
        await door.wait_until_open(request.transport)
        return build_response(response, self._read_date())

    def _read_date(self) -> float:
        """Return the time for the Date header. As in TiKV, it never moves backward within one process."""
        container = self.node.container
        date = container.read_clock(self.world.kernel)
        if container.started_at == self._last_started_at:
            date = max(date, self._last_date)
        self._last_started_at = container.started_at
        self._last_date = date
        return date

    def draw_cpu_delay(self) -> float:
        """Sample how long a throttled process waits for its next CPU period (docs/facts/tikv.md 5.1 row 19)."""
        # The meter counts throttled periods per second, and there are 10 CPU periods in a second.
        throttled_share = self.world.usages[self.node.container.id].meters["throttled"].rate / 10
        if throttled_share <= 0 or self.chance.random() > throttled_share:
            return 0.0
        return self.chance.uniform(0.0, 0.09)

    def answer_request(self, question: WireRequest) -> WireResponse:
        """Return the store's response to a request, without any delay."""
        path = question.path
        method = question.method
        if path == "/status":
            return WireResponse(200, b"", "text/plain; charset=utf-8")
        if path == "/metrics" and self.world.spec.metrics:
            self.world.update_counters()
            text = render_tikv_metrics(self.world, self.node)
            return WireResponse(200, text.encode(), "text/plain; version=0.0.4; charset=utf-8")
        if path == "/config":
            return self._answer_config(question)
        if path in ("/pause_grpc", "/resume_grpc") and method == "PUT":
            with self.world.kernel.change():
                self.node.grpc_paused = path == "/pause_grpc"
            self.clock.wake()
            return WireResponse(200, b"")
        if path == "/engine_type":
            return WireResponse(200, b"raft-kv", "text/plain")
        if path == "/log-level" and method == "PUT":
            return WireResponse(200, b"")
        if path.startswith("/region/"):
            return self._answer_region(path.removeprefix("/region/"))
        return answer_text(404, NOT_FOUND)

    def _answer_config(self, request: WireRequest) -> WireResponse:
        if request.method == "GET":
            return _answer_json(self._build_config())
        if request.method != "POST":
            return answer_text(404, NOT_FOUND)
        try:
            changes = json.loads(request.body)
        except ValueError:
            return answer_text(500, "failed to decode, error: expected value at line 1 column 1")
        if not isinstance(changes, dict):
            return answer_text(500, "failed to decode, error: invalid type, expected a map")
        if not str(changes.get(LIMIT_SETTING, 0)).isdecimal():
            return answer_text(500, "failed to update, error: invalid digit found in string")
        if fixed := FIXED_SETTINGS.intersection(changes):
            return answer_text(500, f"failed to update, error: config {min(fixed)} can not be changed")
        self.node.config.update(changes)
        if request.query.get("persist") != ["false"]:
            self.node.persisted_config.update(changes)
        return WireResponse(200, b"", "text/plain; charset=utf-8")

    def _build_config(self) -> dict[str, Any]:
        reserve = "5GiB" if self.node.disk.reserve else "0KiB"
        view: dict[str, Any] = {
            "log": {"level": "info"},
            "memory-usage-limit": "700MiB",
            "server": {
                "addr": "0.0.0.0:20160",
                "advertise-addr": self.node.address,
                "status-addr": "0.0.0.0:20180",
                "advertise-status-addr": self.node.status_address,
                "grpc-concurrency": 2,
                "graceful-shutdown-timeout": "20s",
                "labels": {},
            },
            "storage": {"data-dir": "/data", "reserve-space": reserve, "block-cache": {"capacity": "128MiB"}},
            "raftstore": {
                "raft-base-tick-interval": "1s",
                "raft-heartbeat-ticks": 2,
                "raft-election-timeout-ticks": 10,
                "pd-heartbeat-tick-interval": "1m",
                "pd-store-heartbeat-tick-interval": "10s",
                "max-peer-down-duration": "10m",
                "peer-stale-state-check-interval": "5m",
                "raft-log-gc-count-limit": DEFAULT_LIMIT,
                "disk-hang-timeout": "1m",
                "hibernate-regions": True,
                "capacity": f"{self.node.disk.capacity >> 30}GiB",
            },
            "coprocessor": {"region-split-size": "256MiB"},
        }
        for key, value in self.node.config.items():
            section, _, name = key.partition(".")
            if name and isinstance(view.get(section), dict):
                view[section][name] = value
        return view

    def _answer_region(self, text: str) -> WireResponse:
        region = self.world.raft.regions.get(int(text)) if text.isdecimal() else None
        if region is None or self.node.id not in region.peers:
            return answer_text(404, NOT_FOUND)
        return _answer_json(self._build_region(region))

    def _build_region(self, region: Region) -> dict[str, Any]:
        """Build the store's local view of a region (docs/facts/tikv.md 3.1)."""
        own_peer = region.peers[self.node.id]
        leader_peer = 0
        vote = 0
        progress = {}
        if region.leader == self.node.id:
            role = "Leader"
            leader_peer = own_peer
            vote = own_peer
            progress = _build_progress(region)
        elif region.leader and self.world.raft.is_linked(self.node.id, region.leader):
            role = "Follower"
            leader_peer = region.peers.get(region.leader, 0)
        else:
            role = "PreCandidate"

        is_hibernated = region.healthy and not region.is_awake(self.world.now)
        commit_index = _get_commit_index(region)
        return {
            "id": region.id,
            "group_state": "Idle" if is_hibernated else "Ordered",
            "region_state": {
                "region": {
                    "id": region.id,
                    "start_key": region.start.hex().upper(),
                    "end_key": region.end.hex().upper(),
                    "region_epoch": {"conf_ver": region.conf_ver, "version": region.version},
                    "peers": [{"id": peer, "store_id": store} for store, peer in region.peers.items()],
                }
            },
            "raft_status": {
                "id": own_peer,
                "hard_state": {"term": region.term, "vote": vote, "commit": commit_index},
                "soft_state": {"leader_id": leader_peer, "raft_state": role},
                "applied": commit_index,
                "progress": progress,
            },
        }


def _get_commit_index(region: Region) -> int:
    """Return a plausible commit index. The Raft log itself is not simulated."""
    return 10 + region.term


def _build_progress(region: Region) -> dict[str, Any]:
    """Build the leader's replication progress for each peer that has caught up."""
    commit_index = _get_commit_index(region)
    return {
        str(peer): {"matched": commit_index, "next_idx": commit_index + 1, "state": "Replicate"}
        for store, peer in region.peers.items()
        if store not in region.pending
    }


def _answer_json(value: Any) -> WireResponse:
    return WireResponse(200, json.dumps(value, separators=(",", ":")).encode(), "application/json")
