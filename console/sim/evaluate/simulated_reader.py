"""Runs the real read probe logic against a simulated world, without sockets."""

from collections.abc import Callable
from typing import Any

import msgspec

from console.model.clients.reads import READER, ROUND_KIND
from console.monitor.observe.read_probes.read_rounds import (
    ROUND_S,
    SAMPLE_PERIOD_S,
    ReadRequest,
    ReadRounds,
    choose_sample,
)
from console.monitor.observe.read_probes.timestamp_rounds import TimestampAnswer, TimestampRounds
from console.sim.physics.store.raw_data import RawRequest
from console.sim.physics.store.region import Region
from console.sim.physics.world import World
from console.sim.virtual_client import Outcome, VirtualClient

DEADLINE_S = 2.0  # per request; copied from `tikv/raw_client.py` to avoid importing gRPC
TIMESTAMP_DEADLINE_S = 3.0  # same as in `tikv/timestamp_client.py`
_ANSWER_BY_STATUS = {200: TimestampAnswer.GIVEN, 503: TimestampAnswer.REFUSED}


class _ReadingClient(VirtualClient):
    """A client that samples CPU delays from a separate random stream, so read probes do not affect the simulation."""

    def _draw_host_wait(self) -> float:
        return self.world.kernel.strain.draw_wait_apart(self.world.now, self._rng)


class SimReader:
    """Emits the same observations as `monitor/observe/read_probes/reading_client.py`.

    Region boundaries and peers are always current, but the known leaders can be stale.
    """

    def __init__(self, world: World, emit: Callable[[str, str, Any], None]) -> None:
        self._world = world
        self._emit = emit
        self._client = _ReadingClient(world, name="reader")
        self._rounds = ReadRounds(self._list_voters, self._send_request, lambda: world.now)
        self._regions: dict[bytes, Region] = {}
        self._timestamp_client = _ReadingClient(world, name="timestamp reader")  # has a separate random stream
        # Every simulated member is reachable, so the probe does not need to know the leader.
        self._timestamps = TimestampRounds(lambda: world.pd.members, lambda: None, self._request_timestamp)

    def start(self) -> None:
        self._take_sample()
        self._begin_round()

    def _take_sample(self) -> None:
        self._world.kernel.call_later(SAMPLE_PERIOD_S, self._take_sample)
        if not self._rounds.is_waiting:
            self._regions = {region.start: region for region in self._world.raft.regions.values()}
            self._rounds.set_sample(
                choose_sample({key: region.reported_leader for key, region in self._regions.items()})
            )

    def _begin_round(self) -> None:
        self._rounds.begin_round()
        self._timestamps.begin_round()
        self._world.kernel.call_later(ROUND_S / 2, self._repeat_open_requests)
        self._world.kernel.call_later(ROUND_S, self._end_round)

    def _repeat_open_requests(self) -> None:
        self._rounds.repeat_open_reads()
        self._timestamps.repeat_open_request()

    def _end_round(self) -> None:
        result = self._rounds.end_round(ROUND_S, self._timestamps.end_round(ROUND_S))
        if self._rounds.has_served:
            self._emit(READER, ROUND_KIND, msgspec.to_builtins(result))
        self._begin_round()

    def _find_region(self, key: bytes) -> Region:
        if not self._regions[key].holds(key):  # the region was split
            self._regions[key] = self._world.raft.find_region(key)
        return self._regions[key]

    def _list_voters(self, key: bytes) -> list[int]:
        return list(self._find_region(key).peers)

    def _send_request(self, request: ReadRequest) -> None:
        def take_outcome(outcome: Outcome) -> None:
            self._rounds.take_answer(request, is_served=outcome.get("status") == 200)

        region = self._find_region(request.key)
        raw_request = RawRequest(
            region.id,
            region.version,
            request.store,
            start=request.key,
            end=request.key + b"\0",
            is_load=False,
        )
        self._client.send_raw(self._world.stores[request.store], raw_request, DEADLINE_S, take_outcome)

    def _request_timestamp(self, member: str) -> None:
        def take_outcome(outcome: Outcome) -> None:
            answer = _ANSWER_BY_STATUS.get(outcome.get("status", 0), TimestampAnswer.MISSING)
            self._timestamps.take_answer(member, answer)

        self._timestamp_client.request_timestamp(self._world.pd.members[member], TIMESTAMP_DEADLINE_S, take_outcome)
