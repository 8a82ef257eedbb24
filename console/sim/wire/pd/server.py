"""A PD member's HTTP server: serves local endpoints, forwards the rest to the leader and models forwarding errors."""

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

from .admin import PdRefusalError, parse_body
from .local import API_PREFIX, answer_etcd_range, answer_etcd_status, answer_etcd_write, answer_locally, is_local
from .metrics import render_pd_metrics
from .routes import answer_as_leader
from .views import build_health, build_members

# docs/facts/tikv.md 1.2 and 1.3
LEADER_WAIT_S = 3.0
PING_TIMEOUT_S = 3.0
ETCD_TIMEOUT_S = 10.0
DEAD_IP_S = (2.0, 3.0)  # dial time to a dead leader, from tests/records/kill_pd_leader
DEAD_IP_AFTER_S = 2.0
DEAD_PING_TIMEOUT_SHARE = 0.08  # pings to a dead member that take the full timeout, from the same recording
POLL_PERIOD_S = 0.05
REDIRECT_FAILED = "[PD:apiutil:ErrRedirect]redirect failed"
NOT_BOOTSTRAPPED = "[PD:cluster:ErrNotBootstrapped]TiKV cluster not bootstrapped, please start TiKV first"
PANIC_TEXT = (
    "runtime error: invalid memory address or nil pointer dereference\n\ngoroutine 1 [running]:\n"
    "github.com/tikv/pd/server/api.(*hotStatusHandler).GetHotStores(...)\n"
)
_PLAIN_GET = WireRequest("GET", "", {}, {})  # for handlers that get the path separately and need no query or body


class PdPort:
    """The HTTP handler for one PD member. It can be shared by several ports."""

    def __init__(self, world: World, clock: SimClock, member: PdMember) -> None:
        self.world = world
        self.clock = clock
        self.member = member
        self._rng = world.kernel.chance("wire")

    async def handle(self, listener: PortListener, http_request: web.BaseRequest) -> web.StreamResponse:
        """Handle an HTTP request, applying the simulated network delay and port state."""
        try:
            wire_request = await read_request(http_request)
        except BodyTooLongError as error:
            return build_response(answer_text(413, str(error)), self.member.container.read_clock(self.world.kernel))
        await listener.wait_until_open(http_request.transport)
        self.clock.sync()
        delay_s = draw_wire_delay(self.world.fabric.find_path(None, self.member.container, CLIENT_PORT), self._rng)
        if delay_s:
            await self.clock.sleep(delay_s)
        response = await self.answer_request(wire_request, http_request)
        await listener.wait_until_open(http_request.transport)
        self.clock.wake()
        return build_response(response, self.member.container.read_clock(self.world.kernel))

    async def answer_request(self, wire_request: WireRequest, http_request: web.BaseRequest) -> WireResponse:
        """Return the member's response to a request, after any simulated processing or forwarding delay.

        `wire_request` is the parsed request. `http_request` only serves to detect that the client has disconnected.
        """
        member = self.member
        if member.phase is MemberPhase.STARTING:
            return answer_text(500, "[PD:server:ErrServerNotStarted]server not started")
        if wire_request.path == "/metrics":
            self.world.update_counters()
            return WireResponse(
                200, render_pd_metrics(self.world, member).encode(), "text/plain; version=0.0.4; charset=utf-8"
            )
        if wire_request.path == "/v3/maintenance/status":
            if wire_request.method != "POST":
                return answer_text(405, "Method Not Allowed")
            return answer_etcd_status(self.world, member)
        if wire_request.path in ("/v3/kv/range", "/v3/kv/put", "/v3/kv/deleterange"):
            return self._answer_etcd(wire_request)
        if wire_request.path.startswith("/pd/api/v2/"):
            return self._answer_v2(wire_request)
        if not wire_request.path.startswith(API_PREFIX + "/"):
            return answer_not_found()
        path = wire_request.path[len(API_PREFIX) :].rstrip("/") or "/"
        if path == "/health":
            return await self._answer_health()
        if is_local(wire_request, path):
            return answer_locally(self.world, member, wire_request, path)
        if wire_request.headers.get("pd-allow-follower-handle") and member.leader != member.name:
            return await self._answer_as_follower(path)
        return await self._answer_through_leader(wire_request, path, http_request)

    def _answer_etcd(self, wire_request: WireRequest) -> WireResponse:
        try:
            body = parse_body(wire_request)
        except PdRefusalError as refusal:
            return refusal.response
        if wire_request.path == "/v3/kv/range":
            return answer_etcd_range(self.world, body)
        return answer_etcd_write(self.world, body, is_delete=wire_request.path == "/v3/kv/deleterange")

    def _answer_v2(self, wire_request: WireRequest) -> WireResponse:
        if wire_request.path != "/pd/api/v2/ready":
            return answer_not_found()
        if self.member.leader is None:
            return answer_text(503, "[PD:server:ErrLeaderNil]leader is nil")
        body = b'{"region_loaded":true}' if "verbose" in wire_request.query else b""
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
            connection_state = check_member_connection(self.world.fabric, self.member, other_member)
            if connection_state is ConnectionState.OK:
                return other_member.phase is MemberPhase.SERVING
            if connection_state in (ConnectionState.GONE, ConnectionState.REFUSED, ConnectionState.NO_NAME):
                is_gone_from_start = connection_state is ConnectionState.GONE and remaining_s == PING_TIMEOUT_S
                times_out = is_gone_from_start and self._rng.random() < DEAD_PING_TIMEOUT_SHARE
                await self.clock.sleep(PING_TIMEOUT_S if times_out else 0.02)
                return False
            await self.clock.sleep(POLL_PERIOD_S)
            self.clock.sync()
            remaining_s -= POLL_PERIOD_S
        return False

    async def _answer_as_follower(self, path: str) -> WireResponse:
        """Serve a `PD-Allow-follower-handle` request from the follower's limited local state."""
        member = self.member
        if path == "/leader":
            if member.leader not in self.world.pd.members:
                return build_pretty_response(None)
            return answer_as_leader(self.world, member, _PLAIN_GET, "/leader", self._rng)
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
            return answer_as_leader(self.world, member, _PLAIN_GET, path, self._rng)
        return build_pretty_response(NOT_BOOTSTRAPPED, 500)

    # -- forwarding to the leader ------------------------------------------------------------------------------------

    async def _answer_through_leader(
        self, wire_request: WireRequest, path: str, http_request: web.BaseRequest
    ) -> WireResponse:
        member = self.member
        if member.leader == member.name:
            return answer_as_leader(self.world, member, wire_request, path, self._rng)
        if not await self._wait_for_leader():
            return answer_text(503, "[PD:apiutil:ErrRedirectNoLeader]redirect finds no leader")
        if member.leader == member.name:  # this member won the election during the wait
            return answer_as_leader(self.world, member, wire_request, path, self._rng)
        leader = self.world.pd.members[member.leader or ""]
        return await self._forward_to_leader(leader, wire_request, path, http_request)

    async def _wait_for_leader(self) -> bool:
        """Wait up to 3s for a known leader, and return whether there is one."""
        remaining_s = LEADER_WAIT_S
        while self.member.leader is None and remaining_s > 0:
            await self.clock.sleep(POLL_PERIOD_S)
            self.clock.sync()
            remaining_s -= POLL_PERIOD_S
        return self.member.leader is not None

    async def _forward_to_leader(
        self, leader: PdMember, wire_request: WireRequest, path: str, http_request: web.BaseRequest
    ) -> WireResponse:
        """Forward the request to the presumed leader. As in PD, forwarding has no timeout."""
        generation = leader.generation  # changes if the process restarts
        while True:
            connection_state = check_member_connection(self.world.fabric, self.member, leader)
            is_refused = connection_state in (ConnectionState.REFUSED, ConnectionState.NO_NAME)
            if is_refused or leader.generation != generation:
                return answer_text(500, REDIRECT_FAILED)
            if connection_state in (ConnectionState.GONE, ConnectionState.NO_NETWORK):
                await self._wait_for_dead_address(leader)
                return answer_text(500, REDIRECT_FAILED)
            if connection_state is ConnectionState.OK:
                break
            if http_request.transport is None or http_request.transport.is_closing():
                raise ConnectionResetError("hung up")
            await self.clock.sleep(POLL_PERIOD_S)
            self.clock.sync()
        if leader.phase is MemberPhase.STARTING:
            return answer_text(500, "[PD:server:ErrServerNotStarted]server not started")
        if leader.leader != leader.name:  # it no longer considers itself the leader
            return answer_text(500, "[PD:apiutil:ErrRedirectToNotLeader]redirect to not leader")
        return answer_as_leader(self.world, leader, wire_request, path, self._rng)

    async def _wait_for_dead_address(self, leader: PdMember) -> None:
        """Wait as long as dialing a dead member takes.

        Just after the member exits, the DNS lookup fails immediately. Later, the dial hangs for a few seconds.
        """
        exited_at = leader.container.finished_at or self.world.now
        if leader.container.alive or self.world.now - exited_at > DEAD_IP_AFTER_S:
            await self.clock.sleep(self._rng.uniform(*DEAD_IP_S))
        else:
            await self.clock.sleep(0.004)
