"""The rounds of the reading client, without I/O: which requests it sends, and what their responses mean.

A region serves if its leader answers a read. The client never sends a follower read, although that would show a
leader without a majority before its lease ends: a follower of TiKV 8.5.7 panics if the leader's response to one such
read is lost and the response to the next one arrives (https://github.com/tikv/tikv/issues/20000).

A round begins one read for each store that leads a sampled region. In the middle of the round, a read that is still
open is sent to every store of its region, as a real client looks for a new leader. If a read outlasts its round, the
next round reads the whole sample, to learn how many regions are hit.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct

from console.model.reads import MAX_SAMPLED_REGIONS, ReadRound, ServedRead

ROUND_S = 1.0
SAMPLE_PERIOD_S = 20.0  # between two samples
MAX_READS_PER_ROUND = 8  # that are begun while all regions serve; further stores take turns


class SampledRegion(Struct, eq=False):
    """A region of the sample, known by the key that is read in it."""

    key: bytes
    leader: int  # the store that answered last, or else the one that PD named
    read_in_round: int = -1  # the round in which its latest read began


class OpenRead(Struct, eq=False):
    """A read that its region has not served yet."""

    region: SampledRegion
    began: float
    has_polled_all: bool = False  # whether it has gone to every store of its region


class ReadRequest(Struct, frozen=True):
    """One request of a read. Its sender reports the outcome to `ReadRounds.take_answer`."""

    read: OpenRead
    store: int

    @property
    def key(self) -> bytes:
        """The key that is read."""
        return self.read.region.key


def choose_sample(leaders: Mapping[bytes, int]) -> dict[bytes, int]:
    """Return at most `MAX_SAMPLED_REGIONS` of these keys with their leaders, taking from each store in turn."""
    counts: dict[int, int] = defaultdict(int)
    turns: dict[bytes, int] = {}
    for key, store in leaders.items():
        turns[key] = counts[store]
        counts[store] += 1
    chosen_stores = sorted(leaders, key=turns.__getitem__)[:MAX_SAMPLED_REGIONS]
    return {key: leaders[key] for key in chosen_stores}


class ReadRounds:
    """The reads of one session. Its owner calls `begin_round`, `repeat_open_reads` and `end_round` in turn.

    Args:
        list_voters: Returns the stores that hold the region of a key; empty just after a split.
        send: Sends a request, and returns before it is answered.
        now: Returns the seconds on the clock by which waits are measured.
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
        self.has_served = False  # whether any region has ever served

    @property
    def is_waiting(self) -> bool:
        """Whether a read is open."""
        return bool(self._open)

    def set_sample(self, leaders: Mapping[bytes, int]) -> None:
        """Read these keys from now on, each first at the store given. A key that stays keeps its known leader."""
        self._sample = {key: self._sample.get(key) or SampledRegion(key, store) for key, store in leaders.items()}
        self._open = {key: read for key, read in self._open.items() if key in self._sample}

    def begin_round(self) -> None:
        """Begin a read for each store, in its region that was read longest ago; in all regions when a stall begins."""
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
        """Send each open read to all stores of its region."""
        for read in list(self._open.values()):
            self._request_all(read)

    def end_round(self, seconds: float, timestamp_waited_s: float | None = None) -> ReadRound:
        """Return the result of the round, which has lasted so long, with the figure of `TimestampRounds`."""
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
        """Take the outcome of a request. That of a read that has ended changes nothing."""
        read = request.read
        if self._open.get(request.key) is not read:
            return
        if is_served:
            self._end_read(read, request.store)
        elif not read.has_polled_all:
            self._request_all(read)

    def _count_rounds_open(self) -> int:
        """Return in how many rounds the oldest open read has been open, with the present one."""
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
