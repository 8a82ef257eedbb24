"""A PD member's HTTP server: serves local endpoints, forwards the rest to the leader and models forwarding errors."""

from __future__ import annotations

from aiohttp import web

from console.sim.physics.network.fabric import ConnectionState, draw_wire_delay
from console.sim.physics.pd.election import check_member_connection
from console.sim.physics.pd.member import CLIENT_PORT, MemberPhase, PdMember
from console.sim.physics.world import World
from console.sim.wire.clock import SimClock
from console.sim.wire.http import (
    BodyTooLongError,
    WireRequest,
    WireResponse,
    answer_not_found,
    answer_text,
    build_pretty_response,
    build_response,
    read_request,
)
from console.sim.wire.listener import PortListener

from .admin import parse_body
from .local import API_PREFIX, answer_etcd_range, answer_etcd_status, answer_locally, is_local
from .metrics import render_pd_metrics
from .routes import answer_as_leader
from .views import build_health, build_members

# docs/facts/tikv.md 1.2 and 1.3
LEADER_WAIT_S = 3.0
PING_TIMEOUT_S = 3.0
ETCD_TIMEOUT_S = 10.0
DEAD_IP_S = (2.0, 3.0)  # dial time to a dead leader, from tests/records/kill_pd_leader
DEAD_IP_AFTER_S = 2.0
POLL_PERIOD_S = 0.05
REDIRECT_FAILED = "[PD:apiutil:ErrRedirect]redirect failed"
NOT_BOOTSTRAPPED = "[PD:cluster:ErrNotBootstrapped]TiKV cluster not bootstrapped, please start TiKV first"
PANIC_TEXT = (
    "runtime error: invalid memory address or nil pointer dereference\n\ngoroutine 1 [running]:\n"
    "github.com/tikv/pd/server/api.(*hotStatusHandler).GetHotStores(...)\n"
)


class PdPort:
    """The HTTP handler for one PD member. It can be shared by several ports."""

    def __init__(self, world: World, clock: SimClock, member: PdMember) -> None:
        self.world = world
        self.clock = clock
        self.member = member
        self.chance = world.kernel.chance("wire")

    async def handle(self, door: PortListener, request: web.BaseRequest) -> web.StreamResponse:
        """Handle an HTTP request, applying the simulated network delay and port state."""
        try:
            question = await read_request(request)
        except BodyTooLongError as error:
            return build_response(answer_text(413, str(error)), self.member.container.read_clock(self.world.kernel))
        await door.wait_until_open(request.transport)
        self.clock.sync()
        wire = draw_wire_delay(self.world.fabric.find_path(None, self.member.container, CLIENT_PORT), self.chance)
        if wire:
            await self.clock.sleep(wire)
        response = await self.answer_request(question, request)
        await door.wait_until_open(request.transport)
        self.clock.wake()
        return build_response(response, self.member.container.read_clock(self.world.kernel))

    async def answer_request(self, question: WireRequest, request: web.BaseRequest) -> WireResponse:
        """Return the member's response to a request, after any simulated processing or forwarding delay."""
        member = self.member
        if member.phase is MemberPhase.STARTING:
            return answer_text(500, "[PD:server:ErrServerNotStarted]server not started")
        if question.path == "/metrics":
            self.world.update_counters()
            return WireResponse(
                200, render_pd_metrics(self.world, member).encode(), "text/plain; version=0.0.4; charset=utf-8"
            )
        if question.path == "/v3/maintenance/status":
            return (
                answer_etcd_status(self.world, member)
                if question.method == "POST"
                else answer_text(405, "Method Not Allowed")
            )
        if question.path == "/v3/kv/range":
            request_body = parse_body(question)
            return (
                request_body if isinstance(request_body, WireResponse) else answer_etcd_range(self.world, request_body)
            )
        if question.path.startswith("/pd/api/v2/"):
            return self._answer_v2(question)
        if not question.path.startswith(API_PREFIX + "/"):
            return answer_not_found()
        path = question.path[len(API_PREFIX) :].rstrip("/") or "/"
        if path == "/health":
            return await self._answer_health()
        if is_local(question, path):
            return answer_locally(self.world, member, question, path)
        if question.headers.get("pd-allow-follower-handle") and member.leader != member.name:
            return await self._answer_as_follower(path)
        return await self._answer_through_leader(question, path, request)

    def _answer_v2(self, question: WireRequest) -> WireResponse:
        if question.path != "/pd/api/v2/ready":
            return answer_not_found()
        if self.member.leader is None:
            return answer_text(503, "[PD:server:ErrLeaderNil]leader is nil")
        body = b'{"region_loaded":true}' if "verbose" in question.query else b""
        return WireResponse(200, body)

    # -- local endpoints -------------------------------------------------------------------------------------------

    async def _answer_health(self) -> WireResponse:
        """Ping each member in turn with a 3s timeout. A dead process usually fails immediately."""
        outcomes = []
        for other_member in sorted(self.world.pd.members.values(), key=lambda m: m.member_id):
            outcomes.append((other_member, await self._ping_member(other_member)))
        return build_pretty_response(build_health(outcomes))

    async def _ping_member(self, other_member: PdMember) -> bool:
        remaining_s = PING_TIMEOUT_S
        while remaining_s > 0:
            reach = check_member_connection(self.world.fabric, self.member, other_member)
            if reach is ConnectionState.OK:
                return other_member.phase is MemberPhase.SERVING
            if reach in (ConnectionState.GONE, ConnectionState.REFUSED, ConnectionState.NO_NAME):
                # In tests/records/kill_pd_leader, about one ping in twelve ran into the full timeout.
                slow = reach is ConnectionState.GONE and remaining_s == PING_TIMEOUT_S and self.chance.random() < 0.08
                await self.clock.sleep(PING_TIMEOUT_S if slow else 0.02)
                return False
            await self.clock.sleep(POLL_PERIOD_S)
            self.clock.sync()
            remaining_s -= POLL_PERIOD_S
        return False

    async def _answer_as_follower(self, path: str) -> WireResponse:
        """Serve a `PD-Allow-follower-handle` request from the follower's limited local state."""
        member = self.member
        if path == "/leader":
            leader = self.world.pd.members.get(member.leader or "")
            return (
                answer_as_leader(self.world, member, _GET_REQUEST, "/leader", self.chance)
                if leader
                else build_pretty_response(None)
            )
        if path == "/members":
            if member.etcd_leader is None:
                await self.clock.sleep(ETCD_TIMEOUT_S)
                if member.etcd_leader is None:
                    return build_pretty_response(
                        "[PD:etcd:ErrEtcdMemberList]etcd member list failed: context deadline exceeded", 503
                    )
            return build_pretty_response(build_members(self.world, member))
        if path.startswith("/hotspot/"):
            return answer_text(500, PANIC_TEXT)
        if path.startswith("/config/"):
            return answer_as_leader(self.world, member, _GET_REQUEST, path, self.chance)
        return build_pretty_response(NOT_BOOTSTRAPPED, 500)

    # -- forwarding to the leader ------------------------------------------------------------------------------------

    async def _answer_through_leader(self, question: WireRequest, path: str, request: web.BaseRequest) -> WireResponse:
        member = self.member
        if member.leader == member.name:
            return answer_as_leader(self.world, member, question, path, self.chance)
        if not await self._wait_for_leader():
            return answer_text(503, "[PD:apiutil:ErrRedirectNoLeader]redirect finds no leader")
        if member.leader == member.name:
            return answer_as_leader(self.world, member, question, path, self.chance)
        target = self.world.pd.members[member.leader or ""]
        return await self._redirect_to_leader(target, question, path, request)

    async def _wait_for_leader(self) -> bool:
        """Wait up to 3s for a known leader, and return whether there is one."""
        remaining_s = LEADER_WAIT_S
        while self.member.leader is None and remaining_s > 0:
            await self.clock.sleep(POLL_PERIOD_S)
            self.clock.sync()
            remaining_s -= POLL_PERIOD_S
        return self.member.leader is not None

    async def _redirect_to_leader(
        self, target: PdMember, question: WireRequest, path: str, request: web.BaseRequest
    ) -> WireResponse:
        """Forward the request to the presumed leader. As in PD, forwarding has no timeout."""
        turn = target.generation
        while True:
            reach = check_member_connection(self.world.fabric, self.member, target)
            if target.generation != turn or reach in (ConnectionState.REFUSED, ConnectionState.NO_NAME):
                return answer_text(500, REDIRECT_FAILED)
            if reach in (ConnectionState.GONE, ConnectionState.NO_NETWORK):
                await self._wait_for_dead_address(target)
                return answer_text(500, REDIRECT_FAILED)
            if reach is ConnectionState.OK:
                break
            if request.transport is None or request.transport.is_closing():
                raise ConnectionResetError("hung up")
            await self.clock.sleep(POLL_PERIOD_S)
            self.clock.sync()
        if target.phase is MemberPhase.STARTING:
            return answer_text(500, "[PD:server:ErrServerNotStarted]server not started")
        if target.leader != target.name:
            return answer_text(500, "[PD:apiutil:ErrRedirectToNotLeader]redirect to not leader")
        return answer_as_leader(self.world, target, question, path, self.chance)

    async def _wait_for_dead_address(self, target: PdMember) -> None:
        """Wait as long as dialing a dead member takes.

        Just after the member exits, the DNS lookup fails immediately. Later, the dial hangs for a few seconds.
        """
        since = target.container.finished_at or self.world.now
        if target.container.alive or self.world.now - since > DEAD_IP_AFTER_S:
            await self.clock.sleep(self.chance.uniform(*DEAD_IP_S))
        else:
            await self.clock.sleep(0.004)


_GET_REQUEST = WireRequest("GET", "", {}, {})
