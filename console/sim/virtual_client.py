"""Sends requests to the simulated cluster in simulated time, without sockets but with the same outcomes.

Each request is a coroutine driven by the world's timeline. Requests use their own random stream, so they do not affect
the simulation.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Coroutine, Generator
from typing import Any, cast

from aiohttp import web

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.network.fabric import NetworkPath, draw_wire_delay, get_steady_delay
from console.sim.physics.pd.member import CLIENT_PORT, PdMember
from console.sim.physics.store.raw_data import RawRequest, RawResponse
from console.sim.physics.store.service import BYTES_OUT
from console.sim.physics.store.store import StoreNode
from console.sim.physics.world import World
from console.sim.wire.clock import SimClock
from console.sim.wire.http import WireRequest, WireResponse
from console.sim.wire.listener import PortState
from console.sim.wire.pd.server import PdPort
from console.sim.wire.reachability import find_port_state
from console.sim.wire.tikv.server import StatusPort

from .physics.store.numbers import STATUS_PORT, STORE_PORT

POLL_PERIOD_S = 0.05
ROUND_TRIP_S = 0.0008  # connect and response through a published port (docs/facts/diagnosis.md 3.2)
ROUND_TRIP_SIGMA = 0.35
# On a shared host, requests are occasionally delayed for reasons unrelated to the cluster.
HICCUP_SHARE = 4e-4
HICCUP_S = 0.03
WAKEUPS_PER_HALF_TRIP = 2  # processes that must be scheduled in sequence in each direction
SYN_RETRY_S = 1.0
PATH_MS = 0.05  # kernel-to-kernel latency over the engine's bridge
MAX_RESENT = 2  # maximum retransmissions per request
MAX_QUEUE_S = 0.175  # longest round trip under the bandwidth cap in tests/records/tikv_session_quiet_host
FULL_SHARE = 0.9  # packets start to queue above this fraction of a bandwidth cap


class _TimelineWait:
    """An awaitable that resumes the coroutine after `seconds` of simulated time."""

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds

    def __await__(self) -> Generator[_TimelineWait, None, None]:
        yield self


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
        await _TimelineWait(max(0.0, seconds))


Outcome = dict[str, Any]
OutcomeHandler = Callable[[Outcome], None]


class TimedRequest:
    """An in-flight request. `on_end` receives the response, or a connect or read timeout at the deadline."""

    def __init__(
        self, world: World, work: Coroutine[Any, Any, Outcome], deadline_s: float, on_end: OutcomeHandler
    ) -> None:
        self._world = world
        self._work = work
        self._on_end = on_end
        self._began = world.now
        self.phase = "ConnectTimeout"
        self._deadline_timer = world.kernel.call_later(deadline_s, self._time_out)

    def start(self) -> None:
        """Run the request up to its first wait."""
        self._run_step()

    def _run_step(self) -> None:
        try:
            wait = cast(_TimelineWait, self._work.send(None))
        except StopIteration as end:
            self._finish_poll(cast(Outcome, end.value))
        else:
            self._next_step = self._world.kernel.call_later(wait.seconds, self._run_step)

    def _time_out(self) -> None:
        self._next_step.cancel()
        self._work.close()
        self._finish_poll({"error": self.phase, "msg": ""})

    def _finish_poll(self, outcome: Outcome) -> None:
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
        self.chance = world.kernel.chance(name)
        self._members: dict[str, PdPort] = {}
        self._stores: dict[str, StatusPort] = {}

    def request_member(self, member: PdMember, request: WireRequest, deadline_s: float, on_end: OutcomeHandler) -> None:
        """Send a request to a PD member."""
        port = self._members.setdefault(member.name, PdPort(self.world, self.clock, member))

        async def answer() -> WireResponse:
            return await port.answer_request(request, _FAKE_REQUEST)

        self._request_container(
            member.container, CLIENT_PORT, answer, draw_cpu_delay=lambda: 0.0, deadline_s=deadline_s, on_end=on_end
        )

    def request_store(self, node: StoreNode, request: WireRequest, deadline_s: float, on_end: OutcomeHandler) -> None:
        """Send a request to a store's status port."""
        port = self._stores.setdefault(node.name, StatusPort(self.world, self.clock, node))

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
        port = self._stores.setdefault(node.name, StatusPort(self.world, self.clock, node))
        port.chance = self.chance

        async def answer() -> WireResponse:
            responses: list[RawResponse] = []
            self.world.raw.serve(node.id, request, responses.append)
            while not responses:
                await self.clock.sleep(deadline_s / 2 if request.changes is None else POLL_PERIOD_S)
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
        polls: list[TimedRequest] = []

        def set_phase(name: str) -> None:
            polls[0].phase = name

        def handle_outcome(outcome: Outcome) -> None:
            on_end(outcome if self.published else {**outcome, **self._measure_path(container, port)})

        work = self._run_exchange(container, port, answer, draw_cpu_delay, set_phase)
        polls.append(TimedRequest(self.world, work, deadline_s, handle_outcome))
        polls[0].start()

    async def _run_exchange(
        self,
        container: SimContainer,
        port: int,
        answer: Callable[[], Coroutine[Any, Any, WireResponse]],
        draw_cpu_delay: Callable[[], float],
        set_phase: Callable[[str], None],
    ) -> Outcome:
        """Simulate the connect, request and response, checking the port state at each step."""
        await self.clock.sleep(self._draw_round_trip() / 2)
        state = self._get_port_state(container, port)
        if state is PortState.REFUSED:
            return {"error": "ConnectError", "msg": "Connection refused"}
        if state is PortState.RESET:
            return _build_hang_up()
        while state is PortState.HOLE:  # the SYN was dropped and is retransmitted after 1s
            await self.clock.sleep(SYN_RETRY_S)
            state = self._get_port_state(container, port)
        set_phase("ReadTimeout")
        if not await self._wait_until_open(container, port):
            return _build_hang_up()
        path = self.world.fabric.find_path(None, container, port)
        await self.clock.sleep(self._draw_round_trip() / 2 + draw_wire_delay(path, self.chance) + draw_cpu_delay())
        response = await answer()
        if not await self._wait_until_open(container, port):
            return _build_hang_up()
        return {"status": response.status, "body": response.body}

    async def _wait_until_open(self, container: SimContainer, port: int) -> bool:
        """Wait until the process is reading, or return False if the connection closes first."""
        while (gate := self._get_port_state(container, port)) is not PortState.OPEN:
            if gate in (PortState.REFUSED, PortState.RESET):
                return False
            await self.clock.sleep(POLL_PERIOD_S)
        return True

    def _get_port_state(self, container: SimContainer, port: int) -> PortState:
        return find_port_state(self.world, container, port, self.published)[0]

    def _measure_path(self, container: SimContainer, port: int) -> Outcome:
        """Return the kernel's TCP statistics for the connection, as in `console/observe/direct_probe.py`."""
        path = self.world.fabric.find_path(None, container, port)
        resent = 0
        while path.up and resent < MAX_RESENT and self.chance.random() < path.loss:
            resent += 1
        shaken = self.chance.lognormvariate(0.0, ROUND_TRIP_SIGMA) if self.world.spec.noise > 0 else 1.0
        delay_s = get_steady_delay(path) + self._draw_queue_wait(container, path)
        return {"resent": resent, "path_ms": round(PATH_MS * shaken + delay_s * 1000, 3)}

    def _draw_queue_wait(self, container: SimContainer, path: NetworkPath) -> float:
        """Sample a packet's queuing delay in seconds. It is 0 unless the store is near its bandwidth cap."""
        if path.rate_in == math.inf:
            return 0.0
        served_ops = (
            self.world.workload.served_ops.get(i, 0.0) for i, s in self.world.stores.items() if s.container is container
        )
        return (
            self.chance.uniform(0.0, MAX_QUEUE_S) if sum(served_ops) * BYTES_OUT >= FULL_SHARE * path.rate_in else 0.0
        )

    def _draw_round_trip(self) -> float:
        waited_s = sum(self._draw_host_wait() for _ in range(WAKEUPS_PER_HALF_TRIP))
        return self._draw_calm_round_trip() + waited_s

    def _draw_host_wait(self) -> float:
        return self.world.kernel.strain.draw_wait(self.world.now)

    def _draw_calm_round_trip(self) -> float:
        if self.world.spec.noise <= 0:
            return ROUND_TRIP_S
        delay_s = self.chance.expovariate(1 / HICCUP_S) if self.chance.random() < HICCUP_SHARE else 0.0
        return ROUND_TRIP_S * self.chance.lognormvariate(0.0, ROUND_TRIP_SIGMA) + delay_s


def _build_hang_up() -> Outcome:
    return {"error": "RemoteProtocolError", "msg": "Server disconnected without sending a response."}
