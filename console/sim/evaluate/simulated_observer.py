"""Emits the observations that `console/observe` would produce for a simulated world, faster than real time.

Observation kinds, fields, periods and deadlines match the real sources. Requests go through `sim/virtual_client.py`
instead of sockets. There are three styles: a normal session, a session with an idle operator, and the recorder
described in `docs/flight-record.md`, which has fewer kinds and omits round-trip times and unchanged responses.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from itertools import count
from typing import Any, Literal, NamedTuple

from msgspec import Struct

from console.model.observation import CONSOLE, Observation
from console.observe import direct_probe, pd, tikv, tikv_metrics
from console.observe.pace import FIXED_PACE, PERIODS, Pace, Poll, PollRate
from console.observe.supervised_source import HEALTH_REPEAT_S
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.pd.member import CLIENT_PORT, PdMember
from console.sim.physics.store.numbers import STATUS_PORT
from console.sim.physics.store.store import StoreNode
from console.sim.physics.world import World
from console.sim.virtual_client import Outcome, VirtualClient
from console.sim.wire.http import WireRequest
from console.sim.wire.listener import PortState
from console.sim.wire.pd.local import build_config
from console.sim.wire.reachability import find_port_state
from console.tikv.address import PD_PING
from console.tikv.pd_client import DEADLINE_S, decode_answer

from .engine_view import EngineView, ObserverStalls
from .simulated_reader import SimReader

MIN_PAUSE_S = 0.01  # minimum pause between a response and the next poll


class _ScheduledAction(NamedTuple):
    began: float  # when the previous run started
    get_period_s: Callable[[], float]
    run: Callable[[], None]


class RepeatedActions:
    """Schedules periodic polls, and reschedules them when `pace` shortens their periods."""

    def __init__(self, world: World, pace: Pace) -> None:
        self._world = world
        self._pace = pace
        self._scheduled_actions: dict[int, _ScheduledAction] = {}
        self._numbers = count()

    def schedule_next(self, began: float, period_s: Callable[[], float], action: Callable[[], None]) -> None:
        """Schedule `action` to run again one period after `began`."""
        number = next(self._numbers)
        self._scheduled_actions[number] = _ScheduledAction(began, period_s, action)
        self._plan_action(number)

    def note_response(self, name: str, answer: Mapping[str, Any]) -> None:
        """Pass a response to the adaptive poll rate (`Pace`), and reschedule pending polls if it rises to full."""
        before = self._pace.poll_rate
        self._pace.note_response(name, answer)
        if before is not PollRate.FULL and self._pace.poll_rate is PollRate.FULL:
            self._plan_all()

    def set_operator_idle(self, idle: bool) -> None:
        """Set whether the operator is idle, and reschedule pending polls when idle polling ends."""
        before = self._pace.poll_rate
        self._pace.set_operator_idle(idle)
        if before is PollRate.IDLE and not idle:
            self._plan_all()

    def _plan_all(self) -> None:
        for number in tuple(self._scheduled_actions):
            self._plan_action(number)

    def _plan_action(self, number: int) -> None:
        scheduled = self._scheduled_actions[number]
        delay_s = max(MIN_PAUSE_S, scheduled.began + scheduled.get_period_s() - self._world.now)
        self._world.kernel.call_later(delay_s, lambda: self._run_action(number))

    def _run_action(self, number: int) -> None:
        """Run the action, unless it was rescheduled and has already run."""
        scheduled = self._scheduled_actions.pop(number, None)
        if scheduled is not None:
            scheduled.run()


Style = Literal["session", "at-rest", "recorder"]
Emit = Callable[[Observation], None]
RECORDER_PERIOD_S = 0.25  # targets are polled sequentially; the deadline is from docs/flight-record.md
RECORDER_DEADLINE_S = 2.0
RECORDER_SLOW_PERIOD_S = 1.0
POLL_PERIOD_S = 2.0
REST_AFTER_S = 15.0  # keep polling normally at first, then mark the operator as idle
_SOURCE_NAMES = ("docker", "docker events", "ycsb", "probes")


class _ObserverPoll(Struct, frozen=True):
    """A poll definition: observation kind, request, response reducer and deadline."""

    kind: str
    request: WireRequest
    reducer: pd.PdPoll | None
    deadline_s: float


def _build_request(path: str, headers: Mapping[str, str] | None = None, post: bool = False) -> WireRequest:
    lowercase_headers = {name.lower(): value for name, value in (headers or {}).items()}
    if post:
        return WireRequest("POST", path, {}, lowercase_headers, b"{}")
    return WireRequest("GET", path, {}, lowercase_headers, b"")


def _build_polls(pd_polls: tuple[pd.PdPoll, ...]) -> tuple[_ObserverPoll, ...]:
    polls = []
    for pd_poll in pd_polls:
        request = _build_request(pd_poll.path, pd_poll.headers, post=pd_poll.post is not None)
        polls.append(_ObserverPoll(pd_poll.kind, request, pd_poll, DEADLINE_S))
    return tuple(polls)


_PING_POLLS = (_ObserverPoll("ping", _build_request(PD_PING), None, pd.PING_DEADLINE_S),)
_DIRECT_POLLS = (_ObserverPoll("direct", _build_request(PD_PING), None, direct_probe.DEADLINE_S),)
_STATUS_REQUEST = _build_request("/status")
_METRICS_REQUEST = _build_request("/metrics")


class SimObserver:
    """Observes a simulated world and passes each observation to `emit`.

    Polling starts on construction and runs as the caller advances the world. Observation times are relative to the
    observer's creation.
    """

    def __init__(self, world: World, emit: Emit, *, style: Style = "session", stalls: bool = True) -> None:
        self.world = world
        self.style = style
        self.began = world.now
        self._send = emit
        self._last_data: dict[tuple[str, str], Any] = {}
        self._client = VirtualClient(world)
        self._direct_client = VirtualClient(world, published=False)
        self._pd_leader: str | None = None
        self._has_election_settings = False
        self._pace = FIXED_PACE if style == "recorder" else Pace(lambda: len(world.stores))
        self._repeated_actions = RepeatedActions(world, self._pace)
        self._noise = world.kernel.chance("observer")
        has_random_stalls = stalls and world.spec.noise > 0 and style != "recorder"
        self.stalls = ObserverStalls(self._noise, has_random_stalls)
        self._watch_cluster()
        if style == "at-rest":
            self._call_later(REST_AFTER_S, lambda: self._repeated_actions.set_operator_idle(idle=True))

    @property
    def t(self) -> float:
        """Seconds since the observer was created."""
        return self.world.now - self.began

    def emit(self, src: str, kind: str, data: Any) -> None:
        """Emit an observation, delayed until the end of any observer stall."""
        if self.style == "recorder":
            data = _reduce_as_recorder(kind, data)
            is_stream = kind in ("line", "event") or kind.startswith("stats/")
            if not is_stream:  # the recorder omits unchanged responses
                if self._last_data.get((src, kind)) == data:
                    return
                self._last_data[(src, kind)] = data

        if kind == "members" and isinstance(data, dict) and isinstance(data.get("body"), dict):
            self._pd_leader = data["body"].get("leader") or self._pd_leader

        wait = self.stalls.get_time_left(self.t)
        if wait > 0:  # a stalled observer receives the backlog when it resumes
            self._call_later(wait, lambda: self._send(Observation(round(self.t, 3), src, kind, data)))
        else:
            self._send(Observation(round(self.t, 3), src, kind, data))

    def note_input(self) -> None:
        """Mark the operator as active."""
        self._repeated_actions.set_operator_idle(idle=False)

    # -- polling ---------------------------------------------------------------------------------------------------

    def _watch_cluster(self) -> None:
        is_session = self.style != "recorder"
        for member in self.world.pd.members.values():
            self._watch_member(member)
        for node in self.world.stores.values():
            self._watch_store(node)
        EngineView(self.world, self.emit, self.stalls, self._pace, full=is_session).start()
        if is_session:
            self._call_later(PERIODS[Poll.TICK].full, self._emit_tick)
            self._repeat(HEALTH_REPEAT_S, self._emit_source_health)
            SimReader(self.world, self.emit).start()

    def _watch_member(self, member: PdMember) -> None:
        if self.style == "recorder":
            views = _build_polls((*pd.STORE_POLLS, *pd.VIEW_POLLS))
            self._request_repeatedly(member, lambda: RECORDER_PERIOD_S, views)
            if member.name == min(self.world.pd.members):
                checks = _build_polls(tuple(poll for poll in pd.SLOW_POLLS if poll.kind.startswith("check")))
                self._request_repeatedly(member, lambda: RECORDER_SLOW_PERIOD_S, checks)
            return
        self._request_repeatedly(member, lambda: self._pace.get_period(Poll.PUBLISHED_PORT), _PING_POLLS)
        self._request_repeatedly(member, lambda: self._get_own_address_period(member.name), _DIRECT_POLLS, direct=True)
        _IdleConnectionWatch(self, member.container, CLIENT_PORT, partial(self._request_ping, member))
        self._request_repeatedly(member, lambda: self._pace.get_period(Poll.PD_MEMBER), _build_polls(pd.LOCAL_POLLS))
        for poll, pd_polls in (
            (Poll.PD_STORES, pd.STORE_POLLS),
            (Poll.PD_STORES, pd.VIEW_POLLS),
            (Poll.PD_DETAILS, pd.SLOW_POLLS),
        ):
            period_s = partial(self._pace.get_period, poll, unit_s=POLL_PERIOD_S)
            self._request_repeatedly(member, period_s, _build_polls(pd_polls), leader_only=pd_polls is pd.SLOW_POLLS)

    def _watch_store(self, node: StoreNode) -> None:
        if self.style == "recorder":
            self._probe_repeatedly(node, "status", RECORDER_DEADLINE_S, RECORDER_PERIOD_S)
            return
        self._probe_repeatedly(node, "status", tikv.DEADLINE_S, PERIODS[Poll.PUBLISHED_PORT].full)
        self._probe_repeatedly(node, "direct", tikv.DEADLINE_S, PERIODS[Poll.OWN_ADDRESS].full)
        first_delay_s = self._noise.uniform(0, PERIODS[Poll.STORE_METRICS].full * self._pace.get_share())
        self._call_later(first_delay_s, lambda: self._read_metrics(node))
        _IdleConnectionWatch(self, node.container, STATUS_PORT, partial(self._request_status, node))

    def _request_repeatedly(
        self,
        member: PdMember,
        period_s: Callable[[], float],
        polls: tuple[_ObserverPoll, ...],
        leader_only: bool = False,
        direct: bool = False,
    ) -> None:
        """Send the polls to a member in sequence, once per period.

        Requests go to the published port, or to the container address if `direct` is set.
        """
        client = self._direct_client if direct else self._client

        def schedule_next(began: float) -> None:
            self._repeated_actions.schedule_next(began, period_s, start_round)

        def start_round() -> None:
            if leader_only and self._pd_leader not in (None, member.name):
                schedule_next(self.world.now)
                return
            send_request(0, self.world.now)

        def send_request(index: int, began: float) -> None:
            poll = polls[index]

            def handle_outcome(outcome: Outcome) -> None:
                if poll.kind in ("ping", "direct"):
                    self._repeated_actions.note_response(member.name, outcome)
                if leader_only and index == 0 and outcome.get("status") == 200:
                    self._emit_election_settings(member, outcome["rtt_ms"])
                self.emit(member.name, poll.kind, _reduce_response(poll, outcome))
                if index + 1 < len(polls):
                    send_request(index + 1, began)
                else:
                    schedule_next(began)

            client.request_member(
                member,
                poll.request,
                poll.deadline_s,
                lambda o: self._delay_by_stall(poll.deadline_s, o, handle_outcome),
            )

        self._call_later(self._noise.uniform(0, period_s()), start_round)

    def _emit_election_settings(self, member: PdMember, rtt_ms: float) -> None:
        """Emit PD's election settings once.

        No request is simulated, because it would consume random numbers and change the results for every seed.
        """
        if not self._has_election_settings:
            self._has_election_settings = True
            body = pd.ELECTION_POLL.reduce(build_config(self.world, member))
            self.emit(member.name, pd.ELECTION_POLL.kind, {"status": 200, "body": body, "rtt_ms": rtt_ms})

    def _probe_repeatedly(self, node: StoreNode, kind: str, deadline: float, first_s: float) -> None:
        """Probe a store periodically. `status` uses the published port, and `direct` uses the container address."""
        is_direct = kind == "direct"
        client = self._direct_client if is_direct else self._client
        get_period = self._get_own_address_period if is_direct else self._get_probe_period

        def request_status() -> None:
            began = self.world.now

            def handle_outcome(outcome: Outcome) -> None:
                if "status" in outcome:
                    outcome["body"] = ""
                self.emit(node.name, kind, outcome)
                self._repeated_actions.note_response(node.name, outcome)
                self._repeated_actions.schedule_next(began, lambda: get_period(node.name), request_status)

            client.request_store(
                node, _STATUS_REQUEST, deadline, lambda o: self._delay_by_stall(deadline, o, handle_outcome)
            )

        self._call_later(self._noise.uniform(0, first_s * self._pace.get_share()), request_status)

    def _get_probe_period(self, name: str) -> float:
        if self.style == "recorder":
            return RECORDER_PERIOD_S
        return self._pace.get_period(Poll.PUBLISHED_PORT, share=self._pace.get_share(name))

    def _get_own_address_period(self, name: str) -> float:
        return self._pace.get_period(Poll.OWN_ADDRESS, share=self._pace.get_share(name))

    def _read_metrics(self, node: StoreNode) -> None:
        def handle_outcome(outcome: Outcome) -> None:
            if outcome.get("status") == 200:
                self.emit(node.name, "metrics", tikv_metrics.reduce_metrics(outcome["body"].decode()))
            self._call_later(
                self._pace.get_period(Poll.STORE_METRICS, share=self._pace.get_share()),
                lambda: self._read_metrics(node),
            )

        self._client.request_store(node, _METRICS_REQUEST, tikv_metrics.DEADLINE_S, handle_outcome)

    def _request_status(self, node: StoreNode, on_end: Callable[[Outcome], None]) -> None:
        self._client.request_store(node, _STATUS_REQUEST, tikv.DEADLINE_S, on_end)

    def _request_ping(self, member: PdMember, on_end: Callable[[Outcome], None]) -> None:
        self._client.request_member(member, _PING_POLLS[0].request, pd.PING_DEADLINE_S, on_end)

    def _delay_by_stall(self, deadline: float, outcome: Outcome, on_end: Callable[[Outcome], None]) -> None:
        """Delay a response that arrives during an observer stall, and turn it into a timeout if it is too late."""
        wait = self.stalls.get_time_left(self.t)
        if wait <= 0:
            on_end(outcome)
            return
        outcome["rtt_ms"] = round(outcome["rtt_ms"] + wait * 1000, 2)
        if outcome["rtt_ms"] > deadline * 1000 and "error" not in outcome:
            outcome = {"error": "ReadTimeout", "msg": "", "rtt_ms": outcome["rtt_ms"]}
        self._call_later(wait, lambda: on_end(outcome))  # this also delays the next poll

    # -- observer health -----------------------------------------------------------------------------------------------

    def _emit_tick(self) -> None:
        wait = self.stalls.get_time_left(self.t)
        lag = wait + abs(self._noise.gauss(0.0, 0.0012)) + self.world.kernel.strain.draw_wait(self.world.now)
        self._call_later(wait, lambda: self.emit(CONSOLE, "tick", {"lag_ms": round(lag * 1000, 1)}))
        self._call_later(self._pace.get_period(Poll.TICK) + wait, self._emit_tick)

    def _emit_source_health(self) -> None:
        for name in (*_SOURCE_NAMES, *self.world.pd.members):
            self.emit(CONSOLE, f"source/{name}", {"ok": True, "period_s": POLL_PERIOD_S})

    def _repeat(self, period: float, action: Callable[[], None]) -> None:
        def run_again() -> None:
            self._call_later(period, run_again)
            action()

        self._call_later(self._noise.uniform(0, period), run_again)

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


def _reduce_response(poll: _ObserverPoll, outcome: Outcome) -> dict[str, Any]:
    if "error" in outcome:
        return outcome
    if poll.reducer is None:
        return {**outcome, "body": ""}
    answer = pd.reduce_response(poll.reducer, decode_answer("", outcome["status"], outcome["body"]))
    return {**answer, "rtt_ms": outcome["rtt_ms"]}


class _IdleConnectionWatch:
    """Simulates an idle connection to one process.

    When the connection closes, a new request checks whether the process is still reachable, and the result is emitted.
    """

    def __init__(
        self,
        observer: SimObserver,
        container: SimContainer,
        port: int,
        send_request: Callable[[Callable[[Outcome], None]], None],
    ) -> None:
        self._observer = observer
        self._container = container
        self._port = port
        self._request = send_request
        self._port_state, _ = self._get_port_state()
        observer.world.kernel.refreshers.append(self._check_port)

    def _get_port_state(self) -> tuple[PortState, float]:
        return find_port_state(self._observer.world, self._container, self._port, published=True)

    def _check_port(self) -> None:
        state, linger = self._get_port_state()
        was_connected = self._port_state in (PortState.OPEN, PortState.FROZEN)
        self._port_state = state
        if was_connected and state in (PortState.REFUSED, PortState.RESET):
            self._observer.world.kernel.call_later(linger + 0.002, lambda: self._request(self._emit_outcome))

    def _emit_outcome(self, outcome: Outcome) -> None:
        if "status" in outcome:
            data = {**outcome, "body": ""}
        else:
            data = {"error": "RemoteProtocolError", "msg": "idle connection closed", "rtt_ms": outcome["rtt_ms"]}
        self._observer.emit(self._container.service, "tcp", data)
