"""Emits the observations that `console/monitor/observe` would produce for a simulated world, faster than real time.

Observation kinds, fields, periods and deadlines match the real sources. Requests go through `sim/virtual_client.py`
instead of sockets. There are three styles: a normal session, a session with an idle operator, and the recorder
described in `docs/internals/recording-format.md`, which has fewer kinds and omits round-trip times and unchanged
responses.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Literal

from msgspec import Struct

from console.model.cluster import SQL_METRICS_KIND
from console.model.observation import CONSOLE, Observation
from console.monitor.observe import pd, tidb_metrics, tikv_metrics
from console.monitor.observe.held_connection import PROBE_WORK_S
from console.monitor.observe.pace import FIXED_PACE, PERIODS, Pace, Poll
from console.monitor.observe.supervised_source import HEALTH_REPEAT_S
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.pd.member import CLIENT_PORT, PdMember
from console.sim.physics.sql.server import SQL_STATUS_PORT, TidbServer
from console.sim.physics.store.numbers import STATUS_PORT
from console.sim.physics.store.store import StoreNode
from console.sim.physics.world import World
from console.sim.virtual_client import Outcome, OutcomeHandler, VirtualClient
from console.sim.wire.http import WireRequest
from console.sim.wire.listener import PortState
from console.sim.wire.pd.local import build_config
from console.sim.wire.reachability import find_port_state
from console.tikv.address import PD_PING
from console.tikv.pd_client import DEADLINE_S, decode_answer

from .engine_view import EngineView, ObserverStalls
from .repeated_actions import RepeatedActions
from .simulated_reader import SimReader

Style = Literal["session", "at-rest", "recorder"]
ObservationHandler = Callable[[Observation], None]
RECORDER_PERIOD_S = 0.25  # targets are polled sequentially; the deadline is from docs/internals/recording-format.md
RECORDER_DEADLINE_S = 2.0
RECORDER_SLOW_PERIOD_S = 1.0
POLL_PERIOD_S = 2.0
REST_AFTER_S = 15.0  # keep polling normally at first, then mark the operator as idle
_SOURCE_NAMES = ("docker", "docker events", "ycsb", "probes")


class _PdRequest(Struct, frozen=True):
    """A request to a PD member, and how its response becomes an observation."""

    kind: str  # the observation kind
    wire_request: WireRequest
    real_poll: pd.PdPoll | None  # the real source's definition, which reduces the body; None to discard the body
    work_s: float


class _PollRound(Struct, frozen=True):
    """Requests that are sent to one PD member in sequence, once per period."""

    member: PdMember
    requests: tuple[_PdRequest, ...]
    get_period_s: Callable[[], float]
    direct: bool = False  # use the container address instead of the published port
    leader_only: bool = False  # skip the round while another member is known to be the leader


def _build_wire_request(path: str, headers: Mapping[str, str] | None = None, post: bool = False) -> WireRequest:
    lowercase_headers = {name.lower(): value for name, value in (headers or {}).items()}
    if post:
        return WireRequest("POST", path, {}, lowercase_headers, b"{}")
    return WireRequest("GET", path, {}, lowercase_headers, b"")


def _build_pd_requests(pd_polls: tuple[pd.PdPoll, ...]) -> tuple[_PdRequest, ...]:
    requests = []
    for pd_poll in pd_polls:
        request = _build_wire_request(pd_poll.path, pd_poll.headers, post=pd_poll.post is not None)
        requests.append(_PdRequest(pd_poll.kind, request, pd_poll, DEADLINE_S))
    return tuple(requests)


_PING_REQUESTS = (_PdRequest("ping", _build_wire_request(PD_PING), None, PROBE_WORK_S),)
_DIRECT_REQUESTS = (_PdRequest("direct", _build_wire_request(PD_PING), None, PROBE_WORK_S),)
_STATUS_REQUEST = _build_wire_request("/status")
_METRICS_REQUEST = _build_wire_request("/metrics")


class SimObserver:
    """Observes a simulated world and passes each observation to `on_observation`.

    Polling starts on construction and runs as the caller advances the world. Observation times are relative to the
    observer's creation.
    """

    def __init__(
        self, world: World, on_observation: ObservationHandler, *, style: Style = "session", stalls: bool = True
    ) -> None:
        self.world = world
        self.style = style
        self.began = world.now
        self._on_observation = on_observation
        self._last_data: dict[tuple[str, str], Any] = {}
        self._last_responses: dict[tuple[str, str], tuple[tuple[int, bytes], dict[str, Any]]] = {}
        self._client = VirtualClient(world)
        self._direct_client = VirtualClient(world, published=False)
        self._pd_leader: str | None = None
        self._has_election_settings = False
        self._pace = FIXED_PACE if style == "recorder" else Pace(lambda: len(world.stores))
        self._repeated_actions = RepeatedActions(world, self._pace)
        self._rng = world.kernel.chance("observer")
        has_random_stalls = stalls and world.spec.noise > 0 and style != "recorder"
        self.stalls = ObserverStalls(self._rng, has_random_stalls)
        self._watch_cluster()
        if style == "at-rest":
            self._call_later(REST_AFTER_S, lambda: self._repeated_actions.set_operator_idle(idle=True))

    @property
    def t(self) -> float:
        """Seconds since the observer was created."""
        return self.world.kernel.now - self.began

    def emit(self, src: str, kind: str, data: Any) -> None:
        """Emit an observation in the observer's style, delayed until the end of any observer stall."""
        if self.style == "recorder":
            data = _reduce_as_recorder(kind, data)
            is_stream = kind in ("line", "event") or kind.startswith("stats/")
            if not is_stream:  # the recorder omits unchanged responses
                if self._last_data.get((src, kind)) == data:
                    return
                self._last_data[(src, kind)] = data

        if kind == "members":
            self._track_pd_leader(data)

        stall_s = self.stalls.get_time_left(self.t)
        if stall_s > 0:  # a stalled observer receives the backlog when it resumes
            self._call_later(stall_s, partial(self._deliver, src, kind, data))
        else:
            self._deliver(src, kind, data)

    def _deliver(self, src: str, kind: str, data: Any) -> None:
        self._on_observation(Observation(round(self.t, 3), src, kind, data))

    def _track_pd_leader(self, members_response: Any) -> None:
        """Remember the last reported PD leader, because some requests are sent only to the leader."""
        if isinstance(members_response, dict) and isinstance(members_response.get("body"), dict):
            self._pd_leader = members_response["body"].get("leader") or self._pd_leader

    def note_input(self) -> None:
        """Mark the operator as active."""
        self._repeated_actions.set_operator_idle(idle=False)

    # -- polling ---------------------------------------------------------------------------------------------------

    def _watch_cluster(self) -> None:
        is_session = self.style != "recorder"
        for member in self.world.pd.members.values():
            self._watch_member(member)
        for node in self.world.stores.values():
            self._watch_server(node, STATUS_PORT)
        for server in self.world.sql.servers.values():
            self._watch_server(server, SQL_STATUS_PORT)
        EngineView(self.world, self.emit, self.stalls, self._pace, is_session=is_session).start()
        if is_session:
            self._call_later(PERIODS[Poll.TICK].full, self._emit_tick)
            self._repeat(HEALTH_REPEAT_S, self._emit_source_health)
            SimReader(self.world, self.emit).start()

    def _watch_member(self, member: PdMember) -> None:
        if self.style == "recorder":
            self._watch_member_as_recorder(member)
            return

        ping_period = partial(self._pace.get_period, Poll.PUBLISHED_PORT, member.name)
        direct_period = partial(self._get_own_address_period, member.name)
        self._start_polling(_PollRound(member, _PING_REQUESTS, ping_period))
        self._start_polling(_PollRound(member, _DIRECT_REQUESTS, direct_period, direct=True))
        _IdleConnectionWatch(self, member.container, CLIENT_PORT, partial(self._request_ping, member))

        member_period = partial(self._pace.get_period, Poll.PD_MEMBER)
        stores_period = partial(self._pace.get_period, Poll.PD_STORES, unit_s=POLL_PERIOD_S)
        details_period = partial(self._pace.get_period, Poll.PD_DETAILS, unit_s=POLL_PERIOD_S)
        self._start_polling(_PollRound(member, _build_pd_requests(pd.LOCAL_POLLS), member_period))
        self._start_polling(_PollRound(member, _build_pd_requests(pd.STORE_POLLS), stores_period))
        self._start_polling(_PollRound(member, _build_pd_requests(pd.VIEW_POLLS), stores_period))
        self._start_polling(_PollRound(member, _build_pd_requests(pd.SLOW_POLLS), details_period, leader_only=True))

    def _watch_member_as_recorder(self, member: PdMember) -> None:
        views = _build_pd_requests((*pd.STORE_POLLS, *pd.VIEW_POLLS))
        self._start_polling(_PollRound(member, views, lambda: RECORDER_PERIOD_S))
        if member.name == min(self.world.pd.members):  # only the first member gets the region checks
            checks = _build_pd_requests(tuple(poll for poll in pd.SLOW_POLLS if poll.kind.startswith("check")))
            self._start_polling(_PollRound(member, checks, lambda: RECORDER_SLOW_PERIOD_S))

    def _watch_server(self, node: StoreNode | TidbServer, port: int) -> None:
        if self.style == "recorder":
            self._probe_repeatedly(node, "status", RECORDER_DEADLINE_S, RECORDER_PERIOD_S)
            return
        self._probe_repeatedly(node, "status", PROBE_WORK_S, PERIODS[Poll.PUBLISHED_PORT].full)
        self._probe_repeatedly(node, "direct", PROBE_WORK_S, PERIODS[Poll.OWN_ADDRESS].full)
        first_delay_s = self._rng.uniform(0, PERIODS[Poll.STORE_METRICS].full * self._pace.get_share())
        self._call_later(first_delay_s, lambda: self._read_metrics(node))
        _IdleConnectionWatch(self, node.container, port, partial(self._request_status, node))

    def _start_polling(self, poll_round: _PollRound) -> None:
        first_delay_s = self._rng.uniform(0, poll_round.get_period_s())
        self._call_later(first_delay_s, partial(self._start_round, poll_round))

    def _start_round(self, poll_round: _PollRound) -> None:
        is_follower = self._pd_leader not in (None, poll_round.member.name)
        if poll_round.leader_only and is_follower:
            self._schedule_next_round(poll_round, began=self.world.now)
        else:
            self._continue_round(poll_round, index=0, began=self.world.now)

    def _continue_round(self, poll_round: _PollRound, index: int, began: float) -> None:
        """Send the request at `index`. Its outcome triggers the next request, or schedules the next round."""
        member = poll_round.member
        request = poll_round.requests[index]

        def handle_outcome(outcome: Outcome) -> None:
            if request.kind in ("ping", "direct"):
                self._repeated_actions.note_response(member.name, outcome)
            has_reached_leader = poll_round.leader_only and index == 0 and outcome.get("status") == 200
            if has_reached_leader:
                self._emit_election_settings(member, outcome["rtt_ms"])
            self.emit(member.name, request.kind, self._reduce_response(member, request, outcome))

            if index + 1 < len(poll_round.requests):
                self._continue_round(poll_round, index + 1, began)
            else:
                self._schedule_next_round(poll_round, began)

        client = self._direct_client if poll_round.direct else self._client
        deadline_s = self._pace.deadlines.compute(member.name, request.work_s)
        on_end = partial(self._delay_by_stall, deadline_s, handle_outcome)
        client.request_member(member, request.wire_request, deadline_s, on_end)

    def _reduce_response(self, member: PdMember, request: _PdRequest, outcome: Outcome) -> dict[str, Any]:
        """Convert a response to observation data. Most responses repeat the previous one, and are not parsed again."""
        if "error" in outcome or request.real_poll is None:
            return _discard_body(outcome)
        response = outcome["status"], outcome["body"]
        last_response, data = self._last_responses.get((member.name, request.kind), (None, {}))
        if response != last_response:
            data = pd.reduce_response(request.real_poll, decode_answer("", *response))
            self._last_responses[member.name, request.kind] = response, data
        return {**data, "rtt_ms": outcome["rtt_ms"]}

    def _schedule_next_round(self, poll_round: _PollRound, began: float) -> None:
        self._repeated_actions.schedule_next(began, poll_round.get_period_s, partial(self._start_round, poll_round))

    def _emit_election_settings(self, member: PdMember, rtt_ms: float) -> None:
        """Emit PD's election settings once.

        No request is simulated, because it would consume random numbers and change the results for every seed.
        """
        if not self._has_election_settings:
            self._has_election_settings = True
            body = pd.ELECTION_POLL.reduce(build_config(self.world, member))
            self.emit(member.name, pd.ELECTION_POLL.kind, {"status": 200, "body": body, "rtt_ms": rtt_ms})

    def _probe_repeatedly(self, node: StoreNode | TidbServer, kind: str, work_s: float, first_period_s: float) -> None:
        """Probe a store periodically. `status` uses the published port, and `direct` uses the container address."""
        is_direct = kind == "direct"
        client = self._direct_client if is_direct else self._client
        get_period = self._get_own_address_period if is_direct else self._get_probe_period

        def request_status() -> None:
            began = self.world.now
            deadline_s = self._pace.deadlines.compute(node.name, work_s)

            def handle_outcome(outcome: Outcome) -> None:
                self.emit(node.name, kind, _discard_body(outcome))
                self._repeated_actions.note_response(node.name, outcome)
                self._repeated_actions.schedule_next(began, lambda: get_period(node.name), request_status)

            on_end = partial(self._delay_by_stall, deadline_s, handle_outcome)
            client.request_status_port(node, _STATUS_REQUEST, deadline_s, on_end)

        self._call_later(self._rng.uniform(0, first_period_s * self._pace.get_share()), request_status)

    def _get_probe_period(self, name: str) -> float:
        if self.style == "recorder":
            return RECORDER_PERIOD_S
        return self._pace.get_period(Poll.PUBLISHED_PORT, name, share=self._pace.get_share(name))

    def _get_own_address_period(self, name: str) -> float:
        return self._pace.get_period(Poll.OWN_ADDRESS, name, share=self._pace.get_share(name))

    def _read_metrics(self, node: StoreNode | TidbServer) -> None:
        if isinstance(node, TidbServer):
            kind = SQL_METRICS_KIND
            reduce = tidb_metrics.reduce_sql_metrics
            poll = Poll.SQL_METRICS
        else:
            kind = "metrics"
            reduce = tikv_metrics.reduce_metrics
            poll = Poll.STORE_METRICS

        def handle_outcome(outcome: Outcome) -> None:
            if outcome.get("status") == 200:
                self.emit(node.name, kind, reduce(outcome["body"].decode()))
            self._call_later(
                self._pace.get_period(poll, share=self._pace.get_share()),
                lambda: self._read_metrics(node),
            )

        self._client.request_status_port(node, _METRICS_REQUEST, tikv_metrics.DEADLINE_S, handle_outcome)

    def _request_status(self, node: StoreNode | TidbServer, on_end: OutcomeHandler) -> None:
        self._client.request_status_port(node, _STATUS_REQUEST, PROBE_WORK_S, on_end)

    def _request_ping(self, member: PdMember, on_end: OutcomeHandler) -> None:
        self._client.request_member(member, _PING_REQUESTS[0].wire_request, PROBE_WORK_S, on_end)

    def _delay_by_stall(self, deadline_s: float, on_end: OutcomeHandler, outcome: Outcome) -> None:
        """Delay a response that arrives during an observer stall, and turn it into a timeout if it is too late."""
        stall_s = self.stalls.get_time_left(self.t)
        if stall_s <= 0:
            on_end(outcome)
            return
        rtt_ms = round(outcome["rtt_ms"] + stall_s * 1000, 2)
        delayed: Outcome = {**outcome, "rtt_ms": rtt_ms}
        if rtt_ms > deadline_s * 1000 and "error" not in outcome:
            delayed = {"error": "ReadTimeout", "msg": "", "rtt_ms": rtt_ms}
        self._call_later(stall_s, lambda: on_end(delayed))  # this also delays the next poll

    # -- observer health -----------------------------------------------------------------------------------------------

    def _emit_tick(self) -> None:
        stall_s = self.stalls.get_time_left(self.t)
        lag = stall_s + abs(self._rng.gauss(0.0, 0.0012)) + self.world.kernel.strain.draw_wait(self.world.now)
        self._call_later(stall_s, lambda: self.emit(CONSOLE, "tick", {"lag_ms": round(lag * 1000, 1)}))
        self._call_later(self._pace.get_period(Poll.TICK) + stall_s, self._emit_tick)

    def _emit_source_health(self) -> None:
        for name in (*_SOURCE_NAMES, *self.world.pd.members):
            self.emit(CONSOLE, f"source/{name}", {"ok": True, "period_s": POLL_PERIOD_S})

    def _repeat(self, period: float, action: Callable[[], None]) -> None:
        def run_again() -> None:
            self._call_later(period, run_again)
            action()

        self._call_later(self._rng.uniform(0, period), run_again)

    def _call_later(self, delay: float, action: Callable[[], None]) -> None:
        self.world.kernel.call_later(delay, action)


_STORE_FIELDS = ("id", "addr", "state", "last_heartbeat", "leaders", "regions")


def _reduce_as_recorder(kind: str, data: Any) -> Any:
    """Convert an observation to the recorder format: no round-trip time, and sorted stores with fewer fields."""
    if not isinstance(data, dict):
        return data
    kept = {k: v for k, v in data.items() if k != "rtt_ms"}
    if kind == "stores" and isinstance(kept.get("body"), list):
        rows = sorted(kept["body"], key=lambda row: int(row["id"]))
        kept["body"] = [_reduce_store_row(row) for row in rows]
    return kept


def _reduce_store_row(row: Mapping[str, Any]) -> dict[str, Any]:
    reduced = {field: row[field] for field in _STORE_FIELDS}
    reduced["slow_score"] = None
    return reduced


def _discard_body(outcome: Outcome) -> dict[str, Any]:
    """Return the outcome as observation data, with an empty body if there was a response."""
    return {**outcome, "body": ""} if "status" in outcome else dict(outcome)


class _IdleConnectionWatch:
    """Simulates an idle connection to one process.

    When the connection closes, a new request checks whether the process is still reachable, and the result is emitted.
    """

    def __init__(
        self,
        observer: SimObserver,
        container: SimContainer,
        port: int,
        send_request: Callable[[OutcomeHandler], None],
    ) -> None:
        self._observer = observer
        self._container = container
        self._port = port
        self._send_request = send_request
        self._port_state, _ = self._get_port_state()
        observer.world.kernel.refreshers.append(self._check_port)

    def _get_port_state(self) -> tuple[PortState, float]:
        return find_port_state(self._observer.world, self._container, self._port, published=True)

    def _check_port(self) -> None:
        state, linger_s = self._get_port_state()
        was_connected = self._port_state in (PortState.OPEN, PortState.FROZEN)
        self._port_state = state
        if was_connected and state in (PortState.REFUSED, PortState.RESET):
            self._observer.world.kernel.call_later(linger_s + 0.002, lambda: self._send_request(self._emit_outcome))

    def _emit_outcome(self, outcome: Outcome) -> None:
        if "status" in outcome:
            data = _discard_body(outcome)
        else:
            data = {"error": "RemoteProtocolError", "msg": "idle connection closed", "rtt_ms": outcome["rtt_ms"]}
        self._observer.emit(self._container.service, "tcp", data)
