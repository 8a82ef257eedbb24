"""The scheduling logic for read probes, without I/O. It decides which requests to send and interprets the results.

A region is available if its leader responds to a read. Follower reads would reveal a leader without quorum before its
lease expires, but they are never used, because they can crash TiKV. A TiKV 8.5.7 follower panics if the leader's
response to one follower read is lost and the next one arrives (https://github.com/tikv/tikv/issues/20000).

Each round starts one read per store that leads a sampled region. Halfway through the round, pending reads are sent to
every store of their region, as a real client would do to find the new leader. If a read outlasts its round, the next
round reads the whole sample to count the affected regions.
"""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct

from console.model.clients.reads import MAX_SAMPLED_REGIONS, ReadRound, ServedRead

ROUND_S = 1.0
SAMPLE_PERIOD_S = 20.0  # how often the region sample is refreshed
MAX_READS_PER_ROUND = 8  # while all regions are available; additional stores take turns


class SampledRegion(Struct, eq=False):
    """A sampled region, identified by the key that is read from it."""

    key: bytes
    leader: int  # the store that last responded, initially the leader according to PD
    read_in_round: int = -1  # the round in which its latest read began


class OpenRead(Struct, eq=False):
    """A read that has not succeeded yet."""

    region: SampledRegion
    began: float
    has_polled_all: bool = False  # whether it was sent to every store of its region


class ReadRequest(Struct, frozen=True):
    """One attempt of a read. The sender reports the outcome to `ReadRounds.take_answer`."""

    read: OpenRead
    store: int

    @property
    def key(self) -> bytes:
        """The key that is read."""
        return self.read.region.key


def choose_sample(leaders: Mapping[bytes, int]) -> dict[bytes, int]:
    """Select up to `MAX_SAMPLED_REGIONS` keys with their leaders, round-robin across stores."""
    # A key's turn is its position among its store's keys, so sorting by turn takes one key from each store at a time.
    counts: dict[int, int] = defaultdict(int)
    turns: dict[bytes, int] = {}
    for key, store in leaders.items():
        turns[key] = counts[store]
        counts[store] += 1
    chosen_keys = sorted(leaders, key=turns.__getitem__)[:MAX_SAMPLED_REGIONS]
    return {key: leaders[key] for key in chosen_keys}


class ReadRounds:
    """Tracks the read probes of a session. Call `begin_round`, `repeat_open_reads` and `end_round` in order.

    Args:
        list_voters: Returns the stores that hold a key's region. The list is empty just after a split.
        send: Sends a request without waiting for the response.
        now: Returns the current time in seconds, for measuring latency.
    """

    def __init__(
        self,
        list_voters: Callable[[bytes], Sequence[int]],
        send: Callable[[ReadRequest], None],
        now: Callable[[], float],
    ) -> None:
        self._list_voters = list_voters
        self._send = send
        self._now = now
        self._sample: dict[bytes, SampledRegion] = {}
        self._open: dict[bytes, OpenRead] = {}
        self._served: list[ServedRead] = []
        self._round = 0
        self.has_served = False  # whether any read has ever succeeded

    @property
    def is_waiting(self) -> bool:
        """Whether any read is pending."""
        return bool(self._open)

    def set_sample(self, leaders: Mapping[bytes, int]) -> None:
        """Replace the sampled keys and their initial leaders. Existing keys keep their known leader."""
        sample: dict[bytes, SampledRegion] = {}
        for key, store in leaders.items():
            sample[key] = self._sample.get(key) or SampledRegion(key, store)
        self._sample = sample
        self._open = {key: read for key, read in self._open.items() if key in self._sample}

    def begin_round(self) -> None:
        """Start one read per store, in its least recently read region. When a stall begins, read all regions."""
        is_stall_beginning = self._count_rounds_open() == 1
        self._round += 1
        idle = [region for key, region in self._sample.items() if key not in self._open]
        oldest_by_store: dict[int, SampledRegion] = {}
        for region in sorted(idle, key=lambda region: region.read_in_round):
            oldest_by_store.setdefault(region.leader, region)
        due_regions = idle if is_stall_beginning else list(oldest_by_store.values())[:MAX_READS_PER_ROUND]
        for region in due_regions:
            self._begin_read(region)

    def repeat_open_reads(self) -> None:
        """Send each pending read to all stores of its region."""
        for read in list(self._open.values()):
            self._request_all(read)

    def end_round(self, seconds: float, timestamp_waited_s: float | None = None) -> ReadRound:
        """Return the result of a round that lasted `seconds`, including the TSO wait from `TimestampRounds`."""
        size = len(self._sample)
        result = ReadRound(
            seconds=seconds,
            regions=size,
            served=tuple(self._served[:size]),
            stalled=tuple(read.region.leader for read in self._open.values()),
            waited_s=self._count_rounds_open() * seconds,
            timestamp_waited_s=timestamp_waited_s,
        )
        self._served.clear()
        return result

    def take_answer(self, request: ReadRequest, *, is_served: bool) -> None:
        """Record the outcome of a request. Outcomes for completed reads are ignored."""
        read = request.read
        if self._open.get(request.key) is not read:
            return
        if is_served:
            self._end_read(read, request.store)
        elif not read.has_polled_all:
            self._request_all(read)

    def _count_rounds_open(self) -> int:
        """Return the age of the oldest pending read in rounds, including the current one."""
        return max((self._round - read.region.read_in_round + 1 for read in self._open.values()), default=0)

    def _begin_read(self, region: SampledRegion) -> None:
        region.read_in_round = self._round
        read = OpenRead(region, self._now())
        self._open[region.key] = read
        self._send(ReadRequest(read, region.leader))

    def _request_all(self, read: OpenRead) -> None:
        read.has_polled_all = True
        for store in self._list_voters(read.region.key) or [read.region.leader]:
            self._send(ReadRequest(read, store))

    def _end_read(self, read: OpenRead, leader: int) -> None:
        del self._open[read.region.key]
        read.region.leader = leader
        self._served.append(ServedRead(leader, ms=round(1000 * (self._now() - read.began), 1)))
        self.has_served = True
