"""The one account of what clients felt in a stretch of time, from the best source at hand.

A client that counts its own operations is the best source. The console's own reads come next: they know which regions
serve, and how long a read waits. The servers' counters come last. They are means over five seconds or more, and cannot
know how long a client waits, so they never show that clients felt nothing, nor the worst that they felt.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import fmean, median

from .cluster import Cluster, Interval, Workload
from .reads import ReadRound

MAX_STALLED_SHARE = 0.02  # of the usual throughput
MIN_STALL_S = 1.5  # a single empty interval is no stall
USUAL_INTERVALS = 120
MIN_USUAL_INTERVALS = 8
RECENT_INTERVALS = 3  # a figure is taken over so many, because a single second may be chance


@dataclass(frozen=True, slots=True)
class Stall:
    """The time in which requests were not served. It may have come in several stretches."""

    longest_s: float = 0.0
    total_s: float = 0.0
    present_s: float = 0.0  # the stretch that still goes on; 0 if none does

    @property
    def has_happened(self) -> bool:
        """Whether it was more than one missed interval."""
        return self.total_s > MIN_STALL_S


@dataclass(frozen=True, slots=True)
class Waits:
    """The time that a request took, in milliseconds."""

    usual_ms: float  # infinite if it is not known
    worst_ms: float
    latest_ms: float


@dataclass(frozen=True, slots=True)
class LoadAccount:
    """The course of the load, by the count of a client or of the servers. Rates are operations a second."""

    witness: str  # as `Workload.witness`
    is_by_client: bool
    usual: float | None  # None if too little was counted before
    lowest: float
    latest: float
    stall: Stall
    waits: Waits
    intervals: int  # that were counted


@dataclass(frozen=True, slots=True)
class ReadAccount:
    """The course of the console's own reads."""

    regions: int  # in the sample
    most_stalled: int  # of those, at the same time
    stall: Stall
    waits: Waits  # at the slowest store
    is_whole: bool  # whether its rounds cover the whole time, so that a stall could not have been missed


@dataclass(frozen=True, slots=True)
class ClientAccount:
    """All that was measured of clients in a stretch of time. A part is None if its source measured nothing."""

    load: LoadAccount | None = None
    reads: ReadAccount | None = None

    @property
    def stalled_s(self) -> float | None:
        """The longest stall by the best source, 0 if there was none; None if that was not measured."""
        if self.load is not None and self.load.witness == "client":
            return self.load.stall.longest_s if self.load.stall.has_happened else 0.0
        if self.reads is not None and (self.reads.stall.has_happened or self.reads.is_whole):
            return self.reads.stall.longest_s
        return None


def build_account(cluster: Cluster, began: float, ended: float | None) -> ClientAccount:
    """Return the account from `began` to `ended`, or up to the present if that is None."""
    return ClientAccount(
        _build_load_account(cluster.workload, began, ended, cluster.t),
        build_read_account(cluster.reads.rounds, began, ended, cluster.t),
    )


def find_telling_round(cluster: Cluster) -> ReadRound | None:
    """Return the present round of the console's own reads, unless a client tells its own count."""
    load = cluster.workload
    is_client_counting = bool(load.intervals) and not load.by_stores and not load.finished
    return None if is_client_counting else cluster.reads.find_present_round(cluster.t)


def measure_present_stall(cluster: Cluster) -> float | None:
    """Return for how many seconds the console's own reads have been stalled; None if it does not read."""
    latest = cluster.reads.find_present_round(cluster.t)
    if latest is None:
        return None
    return measure_read_stall(cluster.reads.rounds).present_s if latest.is_stall else 0.0


def _build_load_account(load: Workload, began: float, ended: float | None, now: float) -> LoadAccount | None:
    before = [i for i in load.intervals if i.t <= began][-USUAL_INTERVALS:]
    end = math.inf if ended is None else ended
    since = [i for i in load.intervals if began < i.t - i.seconds / 2 <= end + i.seconds]
    if not since or (ended is None and now - since[-1].t > RECENT_INTERVALS * since[-1].seconds):
        return None
    usual = median(i.ops for i in before) if len(before) >= MIN_USUAL_INTERVALS else None
    lowest = min(fmean(run) for run in _list_runs([i.ops for i in since]))
    return LoadAccount(
        witness=load.witness,
        is_by_client=not load.by_stores,
        usual=usual,
        lowest=min(lowest, since[-1].ops),
        latest=since[-1].ops,
        stall=_measure_load_stall(since, usual or 0.0),
        waits=_measure_waits([i.mean_us / 1000 for i in before if i.mean_us], [(i.mean_us or 0) / 1000 for i in since]),
        intervals=len(since),
    )


def _measure_load_stall(intervals: Iterable[Interval], usual: float) -> Stall:
    stretches = [0.0]
    for interval in intervals:
        if interval.ops <= MAX_STALLED_SHARE * usual:
            stretches[-1] += interval.seconds
        else:
            stretches.append(0.0)
    return Stall(max(stretches), sum(stretches), stretches[-1])


def build_read_account(
    rounds: Sequence[ReadRound], began: float, ended: float | None, now: float
) -> ReadAccount | None:
    """Return the account of the console's own reads from `began` to `ended`, or else to `now`."""
    end = now if ended is None else ended
    since = [r for r in rounds if began < r.t <= end + r.seconds]
    if not since or (ended is None and now - since[-1].t > RECENT_INTERVALS * since[-1].seconds):
        return None
    before = [r for r in rounds if r.t <= began][-USUAL_INTERVALS:]
    # A stall has to outlast a round, so it cannot hide where only single rounds are missing.
    times = [began, *(r.t for r in since), end]
    longest_gap_s = max(later - earlier for earlier, later in pairwise(times))
    return ReadAccount(
        regions=since[-1].regions,
        most_stalled=max((len(r.stalled) for r in since if r.is_stall), default=0),
        stall=measure_read_stall(since),
        waits=_measure_waits(_list_slowest_ms(before), _list_slowest_ms(since)),
        is_whole=longest_gap_s < RECENT_INTERVALS * since[-1].seconds,
    )


def measure_read_stall(rounds: Iterable[ReadRound]) -> Stall:
    """Return the time in which at least one read was stalled. The waits of several regions overlap."""
    stretches = [0.0]
    stalled_until = -math.inf
    for result in rounds:
        if not result.is_stall:
            stretches.append(0.0)
            continue
        stretches[-1] += min(result.waited_s, result.t - stalled_until)
        stalled_until = result.t
    return Stall(max(stretches), sum(stretches), stretches[-1])


def _list_slowest_ms(rounds: Iterable[ReadRound]) -> list[float]:
    return [ms for result in rounds if (ms := result.slowest_ms) is not None]


def _measure_waits(before_ms: Sequence[float], since_ms: Sequence[float]) -> Waits:
    levels = [median(run) for run in _list_runs(since_ms or [0.0])]
    return Waits(median(before_ms or [math.inf]), max(levels), levels[-1])


def _list_runs(values: Sequence[float]) -> list[Sequence[float]]:
    """Return every run of `RECENT_INTERVALS` values in a row, or all values as one run if they are fewer."""
    starts = range(max(1, len(values) - RECENT_INTERVALS + 1))
    return [values[start : start + RECENT_INTERVALS] for start in starts]
