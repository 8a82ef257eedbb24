"""The statistics of what clients felt in a stretch of time, from the best source at hand.

A client that counts its own operations is the best source. The console's own reads come next: they know which regions
serve, and how long a read waits. The servers' counters come last. They are means over five seconds or more, and cannot
know how long a client waits, so they never show that clients kept their speed, nor the worst that they felt. They can
only show a stall that the reads have missed, wholly or in part.

A stall of PD's timestamps is kept apart from all these: no transaction can begin then, but a raw client feels nothing.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby, pairwise
from statistics import fmean, median
from typing import NamedTuple

from msgspec import Struct

from console.util.formatting import format_duration
from console.util.structs import replace

from .application import ApplicationState, Period
from .application_stats import clip_periods, list_stalls
from .cluster import BEST_COUNTERS, Cluster, Interval, Workload
from .reads import ReadRound

MAX_STALLED_SHARE = 0.02  # of the usual throughput
MIN_RESUMED_SHARE = 0.3  # of the usual throughput
MIN_NORMAL_SHARE = 0.75  # of the usual throughput; below it clients feel something
MAX_NOISE_SHARE = 0.1  # of the usual throughput
# Clients feel a request that takes so many times as long as usual, and also so much longer.
MIN_SLOWDOWN = 2.5
MIN_DELAY_MS = 2.0
EDGE_INTERVALS = 2  # the stores are scraped in turn, so a sudden change shows over so many intervals
MIN_STEADY_RATE = 10.0  # requests a second; fewer may leave an interval empty by chance
MIN_STALL_S = 1.5  # a single empty interval is no stall
MAX_SHORT_OUTAGE_INTERVALS = 2
BASELINE_INTERVALS = 120
MIN_BASELINE_INTERVALS = 8
RECENT_INTERVALS = 3  # a figure is taken over so many, because a single second may be chance


class Stall(Struct, frozen=True):
    """The outages in a stretch of time. Each counts from its first second to its last, across short returns."""

    longest_s: float = 0.0
    total_s: float = 0.0
    present_s: float = 0.0  # the outage in which nothing is served right now; 0 if there is none
    longest_gap_s: float = 0.0  # the longest time without any return
    periods: tuple[Period, ...] = ()  # of the outages, oldest first

    @property
    def has_happened(self) -> bool:
        """Whether it was more than one missed interval."""
        return self.total_s > MIN_STALL_S

    @property
    def gap_words(self) -> str:
        """The longest gap, as in `longest gap 9 s`; empty if it is about as long as the longest outage."""
        is_shorter = self.longest_s - self.longest_gap_s > MIN_STALL_S
        return f"longest gap {format_duration(self.longest_gap_s)}" if is_shorter else ""

    def summarize(self, bound: str = "") -> str:
        """Return the longest outage in a few words, then `bound`, and the longest gap beside it."""
        return ", ".join(filter(None, (f"stalled {format_duration(self.longest_s)}{bound}", self.gap_words)))


class Waits(Struct, frozen=True):
    """The time that a request took, in milliseconds."""

    baseline_ms: float  # infinite if it is not known
    worst_ms: float
    latest_ms: float

    def is_slow(self, ms: float) -> bool:
        """Return whether clients feel a request that takes so long."""
        return ms > max(MIN_SLOWDOWN * self.baseline_ms, self.baseline_ms + MIN_DELAY_MS)

    def summarize(self) -> str:
        """Return the worst in a few words; empty if clients did not feel it."""
        return f"slowed to {self.worst_ms:,.0f}ms latency" if self.is_slow(self.worst_ms) else ""


class LoadStats(Struct, frozen=True):
    """The statistics of the load, by the count of a client or of the servers. Rates are operations a second."""

    counted_by: str  # as `Workload.counted_by`
    is_by_client: bool
    baseline_ops: float | None  # None if too little was counted before
    lowest: float
    latest: float
    stall: Stall
    waits: Waits
    intervals: int  # that were counted


class ReadStats(Struct, frozen=True):
    """The statistics of the console's own reads."""

    regions: int  # in the sample
    most_stalled: int  # of those, at the same time
    stall: Stall
    first_return_s: float  # from the beginning of the longest stretch until the first of its regions served again
    waits: Waits  # at the slowest store
    is_whole: bool  # whether its rounds cover the whole time, so that a stall could not have been missed
    timestamp_stall: Stall = Stall()  # the time in which PD gave no timestamp; empty too if PD was not asked


class ClientStats(Struct, frozen=True):
    """All that was measured of clients in a stretch of time. A part is None if its source measured nothing."""

    load: LoadStats | None = None
    reads: ReadStats | None = None
    # The stall of other clients by the servers' counters, if it was longer than that of the console's own reads.
    # A leader that is cut off answers reads until its lease ends, while writes stall at once. A client may also wait
    # for that leader long after another one was elected.
    longer_stall_s: float | None = None

    @property
    def stalled_s(self) -> float | None:
        """The longest stall by the best source, 0 if there was none; None if that was not measured."""
        if self.load is not None and self.load.counted_by in BEST_COUNTERS:
            return self.load.stall.longest_s if self.load.stall.has_happened else 0.0
        if self.longer_stall_s is not None:
            return self.longer_stall_s
        if self.reads is not None and (self.reads.stall.has_happened or self.reads.is_whole):
            return self.reads.stall.longest_s
        return None

    @property
    def is_slowed(self) -> bool:
        """Whether the latest requests of the best source took much longer than usual."""
        source = self.load if self.load is not None and self.load.is_by_client else self.reads
        return source is not None and source.waits.is_slow(source.waits.latest_ms)

    @property
    def timestamp_stall(self) -> Stall:
        """The time in which no transaction could begin, as far as that was measured."""
        return Stall() if self.reads is None else self.reads.timestamp_stall

    @property
    def is_raw_only(self) -> bool:
        """Whether requests continued while TSO was unavailable, which only RawKV requests can."""
        is_application = self.load is not None and self.load.counted_by == "application"
        return self.timestamp_stall.has_happened and self.stalled_s == 0 and not is_application

    def summarize(self, *, is_final: bool = True, names_clients: bool = True) -> str:
        """Return the worst that was measured in a few words, which say whose requests those were.

        Args:
            is_final: If it is false, a stall that still goes on is given as a lower bound.
            names_clients: False omits the leading subject, for a place that already names the clients.
        """
        stall = self.timestamp_stall
        subject = "clients " if names_clients or stall.has_happened else ""
        if self.is_raw_only:
            subject = "RawKV "
        requests = self._summarize_requests(subject, is_final=is_final)
        if not stall.has_happened:
            return requests
        bound = " or more" if stall.present_s and not is_final else ""
        return f"transactions blocked for {format_duration(stall.longest_s)}{bound}, {requests}"

    def _summarize_requests(self, subject: str, *, is_final: bool) -> str:
        is_growing = not is_final and any(part and part.stall.present_s for part in (self.load, self.reads))
        bound = " or more" if is_growing else ""
        load = self.load
        reads = self.reads
        if load is not None and load.counted_by == "application":
            return f"app {load.stall.summarize(bound) if load.stall.has_happened else 'did not stall'}"
        if load is not None and load.is_by_client and load.stall.has_happened:
            return f"{subject}{load.stall.summarize(bound)}"
        if self.longer_stall_s is not None:
            return f"{subject}stalled about {format_duration(self.longer_stall_s)}{bound}"
        if reads is not None and reads.stall.has_happened:
            return f"read probes {reads.stall.summarize(bound)}"
        if load is not None and load.is_by_client and load.baseline_ops and load.intervals >= RECENT_INTERVALS:
            if load.lowest < MIN_NORMAL_SHARE * load.baseline_ops:
                return f"{subject}slowed by {100 * (1 - load.lowest / load.baseline_ops):.0f}%"
            return f"{subject}{load.waits.summarize() or 'unaffected'}"
        if reads is not None and reads.is_whole:
            return f"read probes {reads.waits.summarize() or 'did not stall'}"
        return f"{subject}not measured"


def round_rate(ops: float, baseline_ops: float | None) -> float:
    """Return a rate as every pane shows it: with two digits, and steady while it is within noise of the baseline."""
    is_noise = baseline_ops is not None and abs(ops - baseline_ops) <= MAX_NOISE_SHARE * baseline_ops
    return float(f"{baseline_ops if is_noise else ops:.2g}")


def build_client_stats(cluster: Cluster, began: float, ended_at: float | None) -> ClientStats:
    """Return the statistics from `began` to `ended_at`, or up to the present if that is None."""
    load = _build_load_stats(cluster.workload, began, ended_at, cluster.t)
    reads = build_read_stats(cluster.reads.rounds, began, ended_at, cluster.t)
    end = cluster.t if ended_at is None else ended_at
    if load is not None and cluster.application is not None and cluster.workload.by_application:
        load = replace(load, stall=measure_application_stall(cluster.application, Period(began, end)))
    if load is None or load.is_by_client or reads is None:
        return ClientStats(load, reads)
    stall_s = _estimate_counted_stall(cluster, began, end)
    return ClientStats(load, reads, stall_s if stall_s > reads.stall.total_s + MIN_STALL_S else None)


def find_shown_round(cluster: Cluster) -> ReadRound | None:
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


def measure_present_timestamp_stall(cluster: Cluster) -> float | None:
    """Return for how many seconds PD has given no timestamp; None if that is not measured now."""
    latest = cluster.reads.find_present_round(cluster.t)
    if latest is None or latest.timestamp_waited_s is None:
        return None
    return measure_timestamp_stall(cluster.reads.rounds).present_s if latest.is_timestamp_stall else 0.0


def _build_load_stats(load: Workload, began: float, ended_at: float | None, now: float) -> LoadStats | None:
    before = [i for i in load.intervals if i.t <= began][-BASELINE_INTERVALS:]
    end = math.inf if ended_at is None else ended_at
    since = [i for i in load.intervals if began < i.t - i.seconds / 2 <= end + i.seconds]
    if not since or (ended_at is None and now - since[-1].t > RECENT_INTERVALS * since[-1].seconds):
        return None
    baseline_ops = median(i.ops for i in before) if len(before) >= MIN_BASELINE_INTERVALS else None
    lowest = min(fmean(run) for run in _list_runs([i.ops for i in since]))
    return LoadStats(
        counted_by=load.counted_by,
        is_by_client=not load.by_stores,
        baseline_ops=baseline_ops,
        lowest=min(lowest, since[-1].ops),
        latest=since[-1].ops,
        stall=measure_load_stall(since, baseline_ops or 0.0),
        waits=_measure_waits([i.mean_us / 1000 for i in before if i.mean_us], [(i.mean_us or 0) / 1000 for i in since]),
        intervals=len(since),
    )


class _CountedGap(NamedTuple):
    """A run of intervals in which the servers counted little, and in some of them nothing."""

    before: Sequence[Interval]  # the edge in which the rate began to fall
    low: Sequence[Interval]
    empty: Sequence[Interval]  # of the low ones; never none
    after: Sequence[Interval]  # the edge in which it rose again; none if the requests have not come back


def _estimate_counted_stall(cluster: Cluster, began: float, end: float) -> float:
    """Return the longest stall that the servers' counters show between two times; 0 if they show none.

    The counters are means over seconds, so a stall is measured by the requests that are missing, in three steps:

    1. Find the gaps. Each has an interval in which every store counted nothing, which a mere slowdown does not give.
    2. Date a gap: go back from the scrape of its first empty interval by the time of the requests missing until then.
    3. Measure it: it took the time of all its missing requests, and at least until the console's own reads returned.

    Example: the baseline is 100 a second, and intervals of 5 s that end at 5, 10, 15, 20 and 25 s count 100, 60, 0, 20
    and 100. They lack 0, 2, 5, 4 and 0 s of requests. So the stall began at 15 - (2 + 5) = 8 s, and took 11 s.
    """
    intervals = cluster.workload.intervals
    earlier_ops = [interval.ops for interval in intervals if interval.t <= began][-BASELINE_INTERVALS:]
    baseline_ops = median(earlier_ops or [0.0])
    if baseline_ops < MIN_STEADY_RATE:
        return 0.0
    longest_s = 0.0
    for gap in _find_counted_gaps(intervals, baseline_ops):
        is_in_period = gap.empty[-1].t > began and gap.empty[0].t - gap.empty[0].seconds < end
        onset = _date_gap(gap, baseline_ops)
        if is_in_period and onset is not None:
            longest_s = max(longest_s, _measure_gap(gap, onset, baseline_ops, cluster.reads.rounds, began))
    return longest_s


def _find_counted_gaps(intervals: Sequence[Interval], baseline_ops: float) -> Iterator[_CountedGap]:
    """Yield the gaps, oldest first. They never overlap, but two may share an edge."""
    start = 0
    for is_low, group in groupby(intervals, key=lambda interval: interval.ops < MIN_RESUMED_SHARE * baseline_ops):
        run = list(group)
        stop = start + len(run)
        empty = [interval for interval in run if _is_gap(interval, baseline_ops)]
        if is_low and empty:
            before = intervals[max(0, start - EDGE_INTERVALS) : start]
            yield _CountedGap(before, run, empty, intervals[stop : stop + EDGE_INTERVALS])
        start = stop


def _date_gap(gap: _CountedGap, baseline_ops: float) -> float | None:
    """Return when a gap began; None if it may be no stall: the requests of a store that was not scraped are missing."""
    for first_empty in gap.empty:
        if first_empty.scraped_at is not None:
            until_then = (interval for interval in (*gap.before, *gap.low) if interval.t <= first_empty.t)
            return first_empty.scraped_at - _sum_missing_s(until_then, baseline_ops)
    return None


def _measure_gap(
    gap: _CountedGap, onset: float, baseline_ops: float, rounds: Iterable[ReadRound], began: float
) -> float:
    """Return the length of a gap; 0 if it is that of a client which has ended.

    A client has not ended if its requests came back, or if the console's own reads stalled too after `began`.
    """
    last_t = (*gap.low, *gap.after)[-1].t
    stalled_rounds = (result for result in rounds if result.is_stall and onset < result.t <= last_t)
    last_attempts = [result.t - result.seconds / 2 for result in stalled_rounds]
    if not gap.after and max(last_attempts, default=began) <= began:
        return 0.0
    counted_s = _sum_missing_s((*gap.before, *gap.low, *gap.after), baseline_ops)
    # A client that catches up hides the end of its stall in the counters, but the reads have seen that end.
    return max(counted_s, max(last_attempts, default=onset) - onset)


def _sum_missing_s(intervals: Iterable[Interval], baseline_ops: float) -> float:
    """Return the time that the requests which these intervals lack would have taken at the usual rate."""
    return sum(interval.seconds * max(0.0, 1 - interval.ops / baseline_ops) for interval in intervals)


def find_outages(intervals: Iterable[Interval], baseline_ops: float) -> list[list[Interval]]:
    """Return the intervals of each outage of a client with this usual rate.

    An outage begins with a gap, in which the client gets next to nothing done. While regions elect their leaders one
    after the other, a few operations pass between further gaps. So the outage goes on until the client has done the
    work of `RECENT_INTERVALS` usual intervals since a gap. It ends with its last gap, or with the last interval in
    which the client had not resumed before that work was done.

    Example, in percent of the usual rate: 0 0 0 18 0 145 23 412 510 is one outage of seven intervals.
    """
    outages = list[list[Interval]]()
    since_gap = list[Interval]()  # the intervals after the present end of the last outage
    work = math.inf  # since the last gap, in usual intervals
    for interval in intervals:
        is_open = work < RECENT_INTERVALS
        if _is_gap(interval, baseline_ops):
            if is_open:
                outages[-1] += [*since_gap, interval]
            else:
                outages.append([interval])
            since_gap = []
            work = 0.0
        elif is_open:
            has_resumed = interval.ops >= MIN_RESUMED_SHARE * baseline_ops
            was_low = bool(since_gap) and since_gap[-1].ops < MIN_RESUMED_SHARE * baseline_ops
            if has_resumed and was_low and _sum_seconds(outages[-1]) > MIN_STALL_S:
                outages[-1] += since_gap
                since_gap = []
            since_gap.append(interval)
            work += min(1.0, interval.ops / baseline_ops) if baseline_ops else 1.0
    return outages


def _is_gap(interval: Interval, baseline_ops: float) -> bool:
    return interval.ops <= MAX_STALLED_SHARE * baseline_ops


def _sum_seconds(intervals: Iterable[Interval]) -> float:
    return sum(interval.seconds for interval in intervals)


def measure_load_stall(intervals: Sequence[Interval], baseline_ops: float) -> Stall:
    """Return the stall of a client with this usual rate."""
    outages = find_outages(intervals, baseline_ops)
    if not outages:
        return Stall()
    periods = tuple(_date_outage(outage, intervals, baseline_ops) for outage in outages)
    lengths = [period.seconds for period in periods]
    gaps = [_sum_seconds(run) for is_gap, run in groupby(intervals, lambda each: _is_gap(each, baseline_ops)) if is_gap]
    present_s = lengths[-1] if _is_gap(intervals[-1], baseline_ops) else 0.0
    return Stall(max(lengths), sum(lengths), present_s, max(gaps), periods)


def _date_outage(outage: Sequence[Interval], intervals: Sequence[Interval], baseline_ops: float) -> Period:
    """Return the period of an outage. A short, finished one includes the requests missing at both of its edges.

    Whole intervals would miss up to half of such an outage.
    """
    whole = Period(outage[-1].t - _sum_seconds(outage), outage[-1].t)
    if len(outage) > MAX_SHORT_OUTAGE_INTERVALS or outage[-1] is intervals[-1] or not baseline_ops:
        return whole
    before = [interval for interval in intervals if interval.t < outage[0].t][-1:]
    after = [interval for interval in intervals if interval.t > outage[-1].t][:1]
    before_s, after_s = (
        _sum_missing_s((each for each in edge if each.ops < MIN_NORMAL_SHARE * baseline_ops), baseline_ops)
        for edge in (before, after)
    )
    return Period(whole.began - before_s, whole.ended + after_s)


def measure_application_stall(application: ApplicationState, limits: Period) -> Stall:
    """Return the application's stall within the limits. Its probes have exact times, so no interval rounds it."""
    stalls = clip_periods(list_stalls(application), limits)
    if not stalls:
        return Stall()
    longest_s = max(stall.seconds for stall in stalls)
    present_s = stalls[-1].seconds if stalls[-1].ended == application.t else 0.0
    return Stall(longest_s, sum(stall.seconds for stall in stalls), present_s, longest_s, tuple(stalls))


def build_read_stats(rounds: Sequence[ReadRound], began: float, ended_at: float | None, now: float) -> ReadStats | None:
    """Return the statistics of the console's own reads from `began` to `ended_at`, or else to `now`."""
    end = now if ended_at is None else ended_at
    since = [r for r in rounds if began < r.t <= end + r.seconds]
    if not since or (ended_at is None and now - since[-1].t > RECENT_INTERVALS * since[-1].seconds):
        return None
    before = [r for r in rounds if r.t <= began][-BASELINE_INTERVALS:]
    # A stall has to outlast a round, so it cannot hide where only single rounds are missing.
    times = [began, *(r.t for r in since), end]
    longest_gap_s = max(later_time - earlier_time for earlier_time, later_time in pairwise(times))
    return ReadStats(
        regions=since[-1].regions,
        most_stalled=max((len(r.stalled) for r in since if r.is_stall), default=0),
        stall=measure_read_stall(since),
        first_return_s=_measure_first_return(since),
        waits=_measure_waits(_list_slowest_ms(before), _list_slowest_ms(since)),
        is_whole=longest_gap_s < RECENT_INTERVALS * since[-1].seconds,
        timestamp_stall=measure_timestamp_stall(since),
    )


def find_read_outages(rounds: Iterable[ReadRound]) -> list[list[ReadRound]]:
    """Return the stalled rounds of each outage. It is over once reads were served for `RECENT_INTERVALS` rounds."""
    outages = list[list[ReadRound]]()
    stalled_until = -math.inf
    for result in rounds:
        if not result.is_stall:
            continue
        if result.t - result.waited_s - stalled_until >= RECENT_INTERVALS * result.seconds:
            outages.append([])
        outages[-1].append(result)
        stalled_until = result.t
    return outages


def measure_read_stall(rounds: Sequence[ReadRound]) -> Stall:
    """Return the time in which at least one read was stalled. The waits of several regions overlap."""
    outages = find_read_outages(rounds)
    if not outages:
        return Stall()
    lengths = [_measure_rounds(outage) for outage in outages]
    periods = tuple(Period(outage[0].t - outage[0].waited_s, outage[-1].t) for outage in outages)
    gaps = [_measure_rounds(list(run)) for is_stall, run in groupby(rounds, lambda each: each.is_stall) if is_stall]
    longest_s = max(lengths)
    present_s = lengths[-1] if rounds[-1].is_stall else 0.0
    return Stall(longest_s, sum(lengths), present_s, min(max(gaps), longest_s), periods)


def measure_timestamp_stall(rounds: Sequence[ReadRound]) -> Stall:
    """Return the time in which PD gave no timestamp. Its outages are counted like those of a read."""
    if not any(result.is_timestamp_stall for result in rounds):
        return Stall()
    return measure_read_stall([replace(result, waited_s=result.timestamp_waited_s or 0.0) for result in rounds])


def _measure_rounds(stalled_rounds: Sequence[ReadRound]) -> float:
    """Return the time from the beginning of the first round's oldest read to the end of the last round."""
    return stalled_rounds[0].waited_s + stalled_rounds[-1].t - stalled_rounds[0].t


def _measure_first_return(rounds: Iterable[ReadRound]) -> float:
    """Return for how long the longest stretch of a stall kept all the regions that it had hit."""
    stretches = [list(group) for is_stall, group in groupby(rounds, key=lambda result: result.is_stall) if is_stall]
    longest = max(stretches, key=len, default=[])
    for count, (earlier_round, later_round) in enumerate(pairwise(longest), start=1):
        if len(later_round.stalled) < len(earlier_round.stalled):
            return measure_read_stall(longest[:count]).longest_s
    return measure_read_stall(longest).longest_s


def _list_slowest_ms(rounds: Iterable[ReadRound]) -> list[float]:
    return [ms for result in rounds if (ms := result.slowest_ms) is not None]


def _measure_waits(before_ms: Sequence[float], since_ms: Sequence[float]) -> Waits:
    levels = [median(run) for run in _list_runs(since_ms or [0.0])]
    return Waits(median(before_ms or [math.inf]), max(levels), levels[-1])


def _list_runs(values: Sequence[float]) -> list[Sequence[float]]:
    """Return every run of `RECENT_INTERVALS` values in a row, or all values as one run if they are fewer."""
    starts = range(max(1, len(values) - RECENT_INTERVALS + 1))
    return [values[start : start + RECENT_INTERVALS] for start in starts]
