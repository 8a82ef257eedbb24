"""Runs the real consistency check and built-in workload clients in virtual time, with no subprocess or sockets."""

import asyncio
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

from console.faults.server_endpoint import open_member_endpoint
from console.model.clients.builtin_load import BuiltinLoadState
from console.model.consistency import CheckState
from console.model.platform import PlatformError
from console.sim.physics.network.fabric import draw_wire_delay
from console.sim.physics.store.numbers import STORE_PORT
from console.sim.physics.store.raw_data import RawResponse
from console.sim.physics.store.store import StoreNode
from console.sim.wire.listener import PortState
from console.sim.wire.reachability import find_port_state
from console.sim.wire.tikv.raw_service import check_cluster_id, format_response, parse_request
from console.storage import Database
from console.tikv.raw_client import RawClient
from console.tikv.timestamp_client import TimestampClient
from console.util.structs import replace
from console.workloads.builtin.config import LoadConfig
from console.workloads.builtin.process import BuiltinLoadProcess
from console.workloads.consistency.config import CheckConfig
from console.workloads.consistency.oracles.checker import OracleClients
from console.workloads.consistency.process import CheckProcess

from .in_process import InProcessClient
from .world_lab import WorldLab

ROUND_TRIP_S = 0.001
COMMIT_S = 0.002  # Delay before the first poll for a write's response.
POLL_PERIOD_S = 0.05  # Interval between later polls.
NO_HISTORY = "not saved: the demo ran in virtual time"


class WorldRawClient(RawClient):
    """A RawKV client that calls the simulated stores directly, and fails in the same cases as a network client."""

    def __init__(self, lab: WorldLab) -> None:
        super().__init__(lab.pd, self._refuse_endpoint)
        self._lab = lab

    async def _refuse_endpoint(self, store: int) -> Any:
        raise PlatformError(f"store {store} has no socket in virtual time")

    async def connect(self, store: int) -> tuple[str, Any]:
        """Return a store's name, and its simulated node in place of a connection."""
        node = self._lab.world.stores[store]
        try:
            self._is_open(node)
        except ConnectionResetError as error:
            raise PlatformError(f"{node.name}: connection refused", retryable=True) from error
        return node.name, node

    async def _exchange(self, channel: Any, method: str, request: Any) -> Any:
        world = self._lab.world
        answers = list[RawResponse]()
        path = world.fabric.find_path(None, channel.container, STORE_PORT)
        one_way_s = (ROUND_TRIP_S + draw_wire_delay(path, world.kernel.chance("raw wire"))) / 2
        await asyncio.sleep(one_way_s)
        while not self._is_open(channel):  # noqa: ASYNC110  (the world has no events to await)
            await asyncio.sleep(POLL_PERIOD_S)
        check_cluster_id(request, world.pd.id)
        world.raw.serve(channel.id, parse_request(method, request), answers.append)
        await asyncio.sleep(one_way_s + (0.0 if answers else COMMIT_S))
        while not (self._is_open(channel) and answers):  # noqa: ASYNC110
            await asyncio.sleep(POLL_PERIOD_S)
        return format_response(method, request, answers[0])

    def _is_open(self, node: StoreNode) -> bool:
        """Return whether the store's port responds. Raises ConnectionResetError if it is closed."""
        state, _ = find_port_state(self._lab.advance_world(), node.container, STORE_PORT, published=True)
        if state in (PortState.REFUSED, PortState.RESET):
            raise ConnectionResetError("connection lost")
        return state is PortState.OPEN


class _WorldTimestampClient(TimestampClient):
    """A timestamp client that calls the simulated PD members directly."""

    def __init__(self, lab: WorldLab) -> None:
        super().__init__(partial(open_member_endpoint, lab))
        self._lab = lab

    async def fetch_timestamp(self, member: str, cluster_id: int) -> int:
        await asyncio.sleep(ROUND_TRIP_S)
        pd = self._lab.advance_world().pd
        if cluster_id != pd.id:
            raise PlatformError(f"{member}: mismatch cluster id")
        timestamp = pd.timestamps.allocate(pd.members[member])
        if timestamp is None:
            raise PlatformError(f"{member} is not the PD leader")
        return timestamp


class WorldRecorder(InProcessClient[CheckState]):
    """The consistency check in virtual time."""

    def __init__(self, lab: WorldLab, db: Database, config: CheckConfig) -> None:
        self._is_stored = lab.is_stored
        oracle_clients = OracleClients(WorldRawClient(lab), _WorldTimestampClient(lab))
        super().__init__(
            asyncio.get_running_loop(),
            lambda emit: CheckProcess(
                config=config, lab=lab, db=db, emit=emit, client=WorldRawClient(lab), oracle_clients=oracle_clients
            ),
        )

    async def follow_states(self) -> AsyncIterator[CheckState]:
        """Yield the check's states until it finishes, with a note in place of a temporary history path."""
        async for state in super().follow_states():
            yield state if self._is_stored else replace(state, history=state.history and NO_HISTORY)


class WorldLoad(InProcessClient[BuiltinLoadState]):
    """The built-in workload in virtual time."""

    def __init__(self, lab: WorldLab, db: Database, config: LoadConfig) -> None:
        start_second = partial(WorldLoad, lab, db)
        super().__init__(
            asyncio.get_running_loop(),
            lambda emit: BuiltinLoadProcess(
                config=config, lab=lab, db=db, emit=emit, client=WorldRawClient(lab), start_second=start_second
            ),
        )
