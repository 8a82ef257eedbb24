"""Simulates a client application that places orders. Each order gets a timestamp from PD and writes to a region."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from console.model.application import ProbeOutcome, ProbeResult, SimulatedKind
from console.sim.physics.store.raw_data import RawRequest
from console.sim.physics.world import World
from console.sim.virtual_client import Outcome, OutcomeHandler, VirtualClient

CALL_TIMEOUT_S = 1.0
NO_TIMEOUT_S = 86_400.0
ORDER_KEY = b"shop/order"
# Runs a function in the simulator thread, at the current simulated time.
WorldCall = Callable[[Callable[[World], None]], Awaitable[None]]


class _Shop:
    """An application process that prefers the last servers that responded and fails over to the others."""

    def __init__(self, world: World, kind: SimulatedKind) -> None:
        self._world = world
        self._client = VirtualClient(world, name="application")
        self._pd_timeout_s = NO_TIMEOUT_S if kind is SimulatedKind.STUCK else CALL_TIMEOUT_S
        self._members = sorted(world.pd.members)  # in order of preference
        self._store = 0

    def place_order(self, on_end: Callable[[str], None]) -> None:
        """Start an order. `on_end` receives an error message, or an empty string on success."""
        self._request_timestamp(list(self._members), on_end)

    def _request_timestamp(self, members: list[str], on_end: Callable[[str], None]) -> None:
        def take_outcome(outcome: Outcome) -> None:
            if outcome.get("status") == 200:
                self._members.sort(key=lambda name: name != members[0])
                self._write(self._list_stores(), on_end)
            elif members[1:]:
                self._request_timestamp(members[1:], on_end)
            else:
                on_end("TSO is unavailable")

        self._client.request_timestamp(self._world.pd.members[members[0]], self._pd_timeout_s, take_outcome)

    def _write(self, stores: list[int], on_end: Callable[[str], None]) -> None:
        def take_outcome(outcome: Outcome) -> None:
            if outcome.get("status") == 200:
                self._store = stores[0]
                on_end("")
            elif stores[1:]:
                self._write(stores[1:], on_end)
            else:
                on_end("the region has no leader")

        self._send_write(stores[0], take_outcome)

    def _list_stores(self) -> list[int]:
        region = self._world.raft.find_region(ORDER_KEY)
        return sorted(region.peers, key=lambda store: store != self._store)

    def _send_write(self, store: int, on_end: OutcomeHandler) -> None:
        region = self._world.raft.find_region(ORDER_KEY)
        request = RawRequest(region.id, region.version, store, ORDER_KEY, changes={ORDER_KEY: b"one book"})
        self._client.send_raw(self._world.stores[store], request, CALL_TIMEOUT_S, on_end)


class InProcessApplication:
    """The base of a simulated `Application`, which produces no output and never exits on its own."""

    can_restart = True
    end = ""

    async def start(self, pd_endpoints: Sequence[str], sql_endpoint: str = "") -> None:
        del pd_endpoints, sql_endpoint

    def find_start_hint(self) -> str:
        return ""

    def take_panics(self) -> tuple[str, ...]:
        return ()

    def list_last_lines(self) -> tuple[str, ...]:
        return ()


class SimulatedApplication(InProcessApplication):
    """A KV app."""

    def __init__(self, call: WorldCall, kind: SimulatedKind) -> None:
        self._call = call
        self._kind = kind
        self._shop: _Shop | None = None

    async def stop(self) -> None:
        self._shop = None

    async def probe(self, probe_id: str) -> ProbeResult:
        del probe_id
        loop = asyncio.get_running_loop()
        errors = asyncio.Queue[str](1)

        def report_end(error: str) -> None:
            with contextlib.suppress(RuntimeError):  # the event loop is already closed
                loop.call_soon_threadsafe(errors.put_nowait, error)

        await self._call(partial(self._place_order, report_end))
        error = await errors.get()
        return ProbeResult(ProbeOutcome.UNKNOWN, error) if error else ProbeResult()

    def _place_order(self, on_end: Callable[[str], None], world: World) -> None:
        self._shop = self._shop or _Shop(world, self._kind)
        self._shop.place_order(on_end)
