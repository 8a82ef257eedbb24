"""The read probe client. It sends the requests that `read_rounds.py` and `timestamp_rounds.py` schedule."""

import asyncio
from collections.abc import Callable, Coroutine, Iterable
from typing import NamedTuple
from urllib.parse import quote

import msgspec

from console.model.clients.reads import READER, ROUND_KIND
from console.model.consistency import OperationOutcome
from console.model.observation import Observation
from console.model.platform import PlatformError
from console.monitor.observe.clock import Clock
from console.monitor.observe.supervised_source import Emit, SourceError, run_concurrently
from console.tikv.cluster_identity import request_cluster_id
from console.tikv.pd_client import PdClient
from console.tikv.raw_client import RawClient
from console.tikv.region_route import RegionRoute, parse_region
from console.tikv.timestamp_client import TimestampClient, TimestampRefusedError
from console.util.input import caps
from console.util.input.shapes import read_list, read_mapping

from .read_rounds import ROUND_S, SAMPLE_PERIOD_S, ReadRequest, ReadRounds, choose_sample
from .timestamp_rounds import TimestampAnswer, TimestampRounds

MIN_REAL_ROUND_S = 0.5  # responses take wall-clock time even in an accelerated simulation
MAX_ROUNDS_UNSERVED = 5  # at startup; reads that never worked say nothing about the cluster
KEY_SUFFIX = b"\0chaos-console"
OTHER_CLUSTER_REFUSAL = "mismatch cluster id"  # PD's error text


def choose_key(region: RegionRoute) -> bytes:
    """Return a key of the region that is unlikely to exist, or its first key if it is too narrow for that."""
    key = region.start + KEY_SUFFIX
    return key if region.holds(key) else region.start


class TimestampAccess(NamedTuple):
    """The client and callbacks for TSO probes. See `TimestampRounds` for the callbacks."""

    client: TimestampClient
    list_members: Callable[[], Iterable[str]]
    find_leader: Callable[[], str | None]


class ReadingClient:
    """Reads from a sample of regions and requests timestamps from PD, emitting each round. It never writes."""

    def __init__(self, pd: PdClient, client: RawClient, timestamps: TimestampAccess, clock: Clock, emit: Emit) -> None:
        self._pd = pd
        self._client = client
        self._clock = clock
        self._emit = emit
        self._round_s = max(ROUND_S, MIN_REAL_ROUND_S * clock.speed)
        # Latency is measured in wall-clock time, as for all probes.
        self._rounds = ReadRounds(client.list_stores, self._send_request, asyncio.get_running_loop().time)
        self._timestamp_client = timestamps.client
        self._timestamps = TimestampRounds(timestamps.list_members, timestamps.find_leader, self._request_timestamp)
        self._cluster_id = 0  # 0 until fetched from PD
        self._requests: set[asyncio.Task[None]] = set()
        self._last_error = ""
        self._next_page = b""  # start key of the next page of regions to sample

    async def run(self, stores: list[int]) -> None:
        """Run the probes until canceled. Raises SourceError if reads never succeed.

        Args:
            stores: The IDs of the stores that are expected to be reachable.
        """
        try:
            await self._take_first_sample(stores)
            async with run_concurrently("sample", self._keep_sampling()):
                await self._run_rounds()
        finally:
            for request in self._requests:
                request.cancel()
            await asyncio.gather(*self._requests, return_exceptions=True)
            self._timestamp_client.close()
            await self._client.close()

    async def _run_rounds(self) -> None:
        began = await self._clock.sleep_until_due(self._clock.now(), self._round_s)
        unserved_rounds = 0
        while True:
            self._rounds.begin_round()
            self._timestamps.begin_round()
            await self._clock.sleep(began + self._round_s / 2 - self._clock.now())
            self._rounds.repeat_open_reads()
            self._timestamps.repeat_open_request()
            repeated_at = self._clock.now()
            due = await self._clock.sleep_until_due(began, self._round_s)
            result = self._rounds.end_round(self._round_s, self._timestamps.end_round(self._round_s))
            # If the console lagged, the stores had too little time or their responses are still unread. Such a round
            # is not emitted. The lag is measured at both wake-ups: halfway through the round, and at its end.
            lateness_s = max(repeated_at - began - self._round_s / 2, self._clock.now() - due)
            if not self._rounds.has_served:
                unserved_rounds += 1
                if unserved_rounds == MAX_ROUNDS_UNSERVED:
                    raise SourceError(f"no read probe has succeeded ({self._last_error or 'no response'})")
            elif lateness_s < self._round_s / 4:
                self._emit(Observation(self._clock.now(), READER, ROUND_KIND, msgspec.to_builtins(result)))
            began = due

    def _send_request(self, request: ReadRequest) -> None:
        self._start_exchange(self._exchange(request))

    def _request_timestamp(self, member: str) -> None:
        self._start_exchange(self._exchange_timestamp(member))

    def _start_exchange(self, exchange: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(exchange)
        self._requests.add(task)
        task.add_done_callback(self._requests.discard)

    async def _exchange(self, request: ReadRequest) -> None:
        result = await self._client.touch(request.key, request.store)
        self._last_error = result.error or self._last_error
        self._rounds.take_answer(request, is_served=result.outcome is OperationOutcome.DONE)

    async def _exchange_timestamp(self, member: str) -> None:
        try:
            if not self._cluster_id:
                self._cluster_id = int(await request_cluster_id(self._pd))
            await self._timestamp_client.fetch_timestamp(member, self._cluster_id)
        except TimestampRefusedError as error:
            answer = TimestampAnswer.REFUSED
            if OTHER_CLUSTER_REFUSAL in str(error):
                self._cluster_id = 0  # a new cluster now uses these addresses
        except PlatformError:
            answer = TimestampAnswer.MISSING
        else:
            answer = TimestampAnswer.GIVEN
        self._timestamps.take_answer(member, answer)

    async def _keep_sampling(self) -> None:
        """Refresh the sample to follow splits and merges, except while a read is pending or PD is down."""
        while True:
            await self._clock.sleep(SAMPLE_PERIOD_S * self._round_s / ROUND_S)
            regions = await self._list_regions()
            if regions and not self._rounds.is_waiting:
                self._take_sample(regions)

    async def _take_first_sample(self, stores: list[int]) -> None:
        """Select the first sample of regions, and connect to their stores.

        Raises SourceError if PD lists no regions, or if a store is unreachable from this host. Reads from such a store
        would be mistaken for a stalled cluster.
        """
        regions = await self._list_regions()
        if not regions:
            raise SourceError("PD lists no regions")
        needed_stores: set[int] = set()
        for key in self._take_sample(regions):
            needed_stores.update(self._client.list_stores(key))
        for store in sorted(needed_stores.intersection(stores)):
            try:
                await self._client.connect(store)
            except PlatformError as error:
                raise SourceError(f"a store is unreachable from this host: {error}") from error

    def _take_sample(self, regions: list[RegionRoute]) -> dict[bytes, int]:
        by_key = {choose_key(region): region for region in regions}
        sample = choose_sample({key: region.leader for key, region in by_key.items()})
        self._client.set_routes([by_key[key] for key in sample])
        self._rounds.set_sample(sample)
        return sample

    async def _list_regions(self) -> list[RegionRoute]:
        """Return the next page of regions. Cycling through the pages eventually covers all stores."""
        path = f"/regions/key?limit={caps.MAX_LISTED_REGIONS}&key={quote(self._next_page, safe='')}"
        response = await self._pd.request_any("GET", path)
        regions = []
        if response.ok:
            rows = read_list(read_mapping(response.body).get("regions"))[: caps.MAX_LISTED_REGIONS]
            regions = [region for region in map(parse_region, rows) if region is not None]
        self._next_page = regions[-1].end if regions else b""
        return regions
