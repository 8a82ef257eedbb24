"""Sends requests to the simulated cluster in simulated time, without sockets but with the same outcomes.

Each request is a coroutine driven by the world's timeline. Requests use their own random stream, so they do not affect
the simulation.
"""

from collections.abc import Callable, Coroutine
from functools import cache, partial
from typing import Any, TypedDict, cast

from aiohttp import web

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.kernel.event_queue import TimelineWait
from console.sim.physics.network.fabric import draw_wire_delay
from console.sim.physics.pd.member import CLIENT_PORT, PdMember
from console.sim.physics.sql.server import SQL_STATUS_PORT, TidbServer
from console.sim.physics.store.raw_data import RawRequest, RawResponse
from console.sim.physics.store.store import StoreNode
from console.sim.physics.world import World
from console.sim.wire.clock import SimClock
from console.sim.wire.http import WireRequest, WireResponse
from console.sim.wire.listener import PortState
from console.sim.wire.pd.server import PdPort
from console.sim.wire.reachability import find_port_state
from console.sim.wire.tcp_statistics import draw_tcp_statistics
from console.sim.wire.tidb import TidbStatusPort
from console.sim.wire.tikv.server import StatusPort

from .physics.store.numbers import STATUS_PORT, STORE_PORT

RECHECK_PERIOD_S = 0.05  # how often a waiting request checks whether it can continue
ROUND_TRIP_S = 0.0008  # connect and response through a published port (docs/facts/diagnosis.md 3.2)
ROUND_TRIP_SIGMA = 0.35
# On a shared host, requests are occasionally delayed for reasons unrelated to the cluster.
HICCUP_SHARE = 4e-4
HICCUP_S = 0.03
WAKEUPS_PER_HALF_TRIP = 2  # processes that must be scheduled in sequence in each direction
SYN_RETRY_S = 1.0


class WorldClock(SimClock):
    """A `SimClock` that sleeps on the world's timeline instead of in real time."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.speed = 1.0

    def sync(self) -> float:
        """Return the current simulated time without advancing it."""
        return self.world.now

    def wake(self) -> None:
        """Do nothing, because there is no background task to wake."""

    async def sleep(self, seconds: float) -> None:
        """Sleep for `seconds` of simulated time."""
        await TimelineWait(max(0.0, seconds))


class Outcome(TypedDict, total=False):
    """How a request ended: with `status` and `body`, or with `error` and `msg`."""

    status: int
    body: bytes
    error: str  # the name of the exception that a real client would raise
    msg: str
    rtt_ms: float  # always set when the outcome is delivered
    # TCP statistics, only for requests to a container address:
    resent: int  # retransmissions
    path_ms: float  # round-trip time as measured by the kernel


OutcomeHandler = Callable[[Outcome], None]


class _PendingRequest:
    """Drives a request's coroutine. `on_end` receives its outcome, or a connect or read timeout at the deadline."""

    def __init__(self, world: World, deadline_s: float, on_end: OutcomeHandler) -> None:
        self._world = world
        self._on_end = on_end
        self._began = world.now
        self.is_connected = False
        self._deadline_timer = world.kernel.call_later(deadline_s, self._time_out)

    def start(self, work: Coroutine[Any, Any, Outcome]) -> None:
        """Run `work` up to its first wait."""
        self._work = work
        self._run_step()

    def _run_step(self) -> None:
        try:
            wait: TimelineWait = self._work.send(None)
        except StopIteration as end:
            self._finish(end.value)
        else:
            self._next_step = self._world.kernel.call_later(wait.seconds, self._run_step)

    def _time_out(self) -> None:
        self._next_step.cancel()
        self._work.close()
        self._finish({"error": "ReadTimeout" if self.is_connected else "ConnectTimeout", "msg": ""})

    def _finish(self, outcome: Outcome) -> None:
        self._deadline_timer.cancel()
        outcome["rtt_ms"] = round((self._world.now - self._began) * 1000, 2)
        self._on_end(outcome)


class _FakeTransport:
    """A transport that never closes. Callers cancel a request by closing its coroutine instead."""

    @staticmethod
    def is_closing() -> bool:
        return False


class _FakeRequest:
    transport = _FakeTransport()


_FAKE_REQUEST = cast(web.BaseRequest, _FakeRequest())


class VirtualClient:
    """Sends requests to PD members and stores, and passes each outcome to a callback.

    Args:
        published: If true, connect through the published ports. Otherwise use the container addresses.
        name: The name of the client's random stream.
    """

    def __init__(self, world: World, published: bool = True, name: str = "asker") -> None:
        self.world = world
        self.published = published
        self.clock = WorldClock(world)
        self._rng = world.kernel.chance(name)
        self._get_port_state = world.kernel.cache_between_changes(self._find_port_state)
        self._get_member_port = cache(partial(PdPort, world, self.clock))
        self._get_status_port = cache(partial(StatusPort, world, self.clock))

    def request_member(self, member: PdMember, request: WireRequest, deadline_s: float, on_end: OutcomeHandler) -> None:
        port = self._get_member_port(member)

        async def answer() -> WireResponse:
            return await port.answer_request(request, _FAKE_REQUEST)

        self._request_container(
            member.container, CLIENT_PORT, answer, draw_cpu_delay=lambda: 0.0, deadline_s=deadline_s, on_end=on_end
        )

    def request_status_port(
        self, server: StoreNode | TidbServer, request: WireRequest, deadline_s: float, on_end: OutcomeHandler
    ) -> None:
        """Send a request to the status port of a store or a TiDB server."""
        if isinstance(server, StoreNode):
            self.request_store(server, request, deadline_s, on_end)
            return

        async def answer() -> WireResponse:
            return TidbStatusPort(self.clock, server).answer_request(request.path)

        self._request_container(
            server.container, SQL_STATUS_PORT, answer, draw_cpu_delay=lambda: 0.0, deadline_s=deadline_s, on_end=on_end
        )

    def request_store(self, node: StoreNode, request: WireRequest, deadline_s: float, on_end: OutcomeHandler) -> None:
        """Send a request to a store's status port."""
        port = self._get_status_port(node)

        async def answer() -> WireResponse:
            return port.answer_request(request)

        self._request_container(
            node.container,
            STATUS_PORT,
            answer,
            draw_cpu_delay=port.draw_cpu_delay,
            deadline_s=deadline_s,
            on_end=on_end,
        )

    def send_raw(self, node: StoreNode, request: RawRequest, deadline_s: float, on_end: OutcomeHandler) -> None:
        """Send a RawKV request to a store. The outcome has status 200 on success, or 503 on a region error."""
        port = self._get_status_port(node)
        # From now on, all CPU delays of this store come from the client's stream instead of the shared `wire` stream.
        port.chance = self._rng

        async def answer() -> WireResponse:
            responses: list[RawResponse] = []
            self.world.raw.serve(node.id, request, responses.append)
            # A write waits for its commit. A read waits only if its region has no quorum, and then rarely
            # succeeds, so one more check before the deadline is enough.
            is_read = request.changes is None
            while not responses:
                await self.clock.sleep(deadline_s / 2 if is_read else RECHECK_PERIOD_S)
            return WireResponse(503 if responses[0].error else 200, b"")

        self._request_container(
            node.container, STORE_PORT, answer, draw_cpu_delay=port.draw_cpu_delay, deadline_s=deadline_s, on_end=on_end
        )

    def request_timestamp(self, member: PdMember, deadline_s: float, on_end: OutcomeHandler) -> None:
        """Request a timestamp from a PD member. The outcome has status 200 on success, or 503 if refused."""

        async def answer() -> WireResponse:
            return WireResponse(503 if self.world.pd.timestamps.allocate(member) is None else 200, b"")

        self._request_container(
            member.container, CLIENT_PORT, answer, draw_cpu_delay=lambda: 0.0, deadline_s=deadline_s, on_end=on_end
        )

    def _request_container(
        self,
        container: SimContainer,
        port: int,
        answer: Callable[[], Coroutine[Any, Any, WireResponse]],
        draw_cpu_delay: Callable[[], float],
        deadline_s: float,
        on_end: OutcomeHandler,
    ) -> None:
        def handle_outcome(outcome: Outcome) -> None:
            if not self.published:
                outcome["resent"], outcome["path_ms"] = draw_tcp_statistics(self.world, container, port, self._rng)
            on_end(outcome)

        pending = _PendingRequest(self.world, deadline_s, handle_outcome)
        pending.start(self._run_request(container, port, answer, draw_cpu_delay, pending))

    async def _run_request(
        self,
        container: SimContainer,
        port: int,
        answer: Callable[[], Coroutine[Any, Any, WireResponse]],
        draw_cpu_delay: Callable[[], float],
        pending: _PendingRequest,
    ) -> Outcome:
        """Simulate the connect, request and response, checking the port state at each step."""
        await TimelineWait(self._draw_round_trip() / 2)
        state = self._get_port_state(container, port)
        if state is PortState.REFUSED:
            return {"error": "ConnectError", "msg": "Connection refused"}
        if state is PortState.RESET:
            return _build_hang_up()
        while state is PortState.HOLE:  # the SYN was dropped and is retransmitted after 1s
            await self.clock.sleep(SYN_RETRY_S)
            state = self._get_port_state(container, port)
        pending.is_connected = True
        if not await self._wait_until_open(container, port):
            return _build_hang_up()
        path = self.world.fabric.find_path(None, container, port)
        await TimelineWait(self._draw_round_trip() / 2 + draw_wire_delay(path, self._rng) + draw_cpu_delay())
        response = await answer()
        if not await self._wait_until_open(container, port):
            return _build_hang_up()
        return {"status": response.status, "body": response.body}

    async def _wait_until_open(self, container: SimContainer, port: int) -> bool:
        """Wait until the process serves the port again.

        Return False if the port refuses or resets connections first.
        """
        while (state := self._get_port_state(container, port)) is not PortState.OPEN:
            if state in (PortState.REFUSED, PortState.RESET):
                return False
            await TimelineWait(RECHECK_PERIOD_S)
        return True

    def _find_port_state(self, container: SimContainer, port: int) -> PortState:
        return find_port_state(self.world, container, port, self.published)[0]

    def _draw_round_trip(self) -> float:
        kernel = self.world.kernel
        waited_s = 0.0
        for _ in range(WAKEUPS_PER_HALF_TRIP):
            waited_s += kernel.strain.draw_wait(kernel.now)
        return self._draw_idle_host_round_trip() + waited_s

    def _draw_idle_host_round_trip(self) -> float:
        if self.world.spec.noise <= 0:
            return ROUND_TRIP_S
        delay_s = self._rng.expovariate(1 / HICCUP_S) if self._rng.random() < HICCUP_SHARE else 0.0
        return ROUND_TRIP_S * self._rng.lognormvariate(0.0, ROUND_TRIP_SIGMA) + delay_s


def _build_hang_up() -> Outcome:
    return {"error": "RemoteProtocolError", "msg": "Server disconnected without sending a response."}
