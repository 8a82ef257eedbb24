"""Measures client impact in a cluster snapshot, using the best available source at each point in time.

Real traffic is preferred. Read probes are used where traffic was not measured or its source can miss a stall.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from itertools import chain

from msgspec import Struct

from console.model import traffic_source
from console.model.application import PROBES_PER_S, ApplicationState, Period
from console.model.cluster import Cluster, TrafficSample
from console.model.impact_periods import ImpactPeriod, ImpactType, Source, measure_overlap, merge_periods
from console.model.incident import Incident
from console.model.load_tool import ToolDowntime
from console.model.reads import ReadRound
from console.util.structs import replace

from . import sources
from .baseline import Baseline, RatedSample, rate_samples
from .caching import Memoized
from .classifier import classify_samples
from .reference_rates import list_load_changes
from .thresholds import (
    GAP_SHARE,
    HOLD_S,
    MAX_DETECTION_LAG_S,
    MAX_INTERVALS,
    MAX_MISSING_SAMPLES,
    MAX_RETURN_S,
    MIN_MISSED_S,
    MIN_RESUMED_S,
)
from .tool_downtime import add_downtimes

FaultTimes = tuple[Period, ...]  # when faults or incidents were active, oldest first and not overlapping
MAX_EXPIRED_PERIODS = 1000
_FULL_AVAILABILITY_BASELINE = Baseline(ops=sources.AVAILABLE_OPS, errors_per_s=0.0)
_LOSS_TYPES = (ImpactType.STALLED, ImpactType.DEGRADED)
_UNMEASURED_TYPES = (ImpactType.UNKNOWN, ImpactType.NO_TRAFFIC)


class Measurement(Struct, frozen=True):
    source: Source
    samples: Sequence[TrafficSample]  # for charts; for read probes, the rate is the percentage of available regions
    periods: tuple[ImpactPeriod, ...]
    span: Period  # from the first baseline to the last sample
    latest: RatedSample

    @property
    def baseline_ops(self) -> float | None:
        """The current baseline, or None if there is none yet or the servers have no clients."""
        return self.latest.baseline.ops


class ClientImpact(Struct, frozen=True):
    """The client impact over the time range for which the cluster snapshot has samples."""

    t: float = 0.0  # the time of the cluster snapshot
    periods: tuple[ImpactPeriod, ...] = ()  # oldest first
    traffic: Measurement | None = None
    probes: Measurement | None = None
    shown: Measurement | None = None  # the measurement that views display as the current state
    is_traffic_live: bool = False  # a client is running, and its samples are fresh
    has_tidb: bool = False
    load_changes: tuple[float, ...] = ()  # see `list_load_changes`

    def find_ongoing(self, impact_type: ImpactType) -> ImpactPeriod | None:
        """Return the ongoing period of a type, if there is one."""
        for period in reversed(self.periods):
            if period.is_ongoing and period.type is impact_type:
                return period
        return None

    def add_expired(self, earlier: Iterable[ImpactPeriod]) -> tuple[ImpactPeriod, ...]:
        """Return the periods, preceded by those from an earlier result whose samples have since been discarded."""
        starts = {}
        for measurement in (self.traffic, self.probes):
            if measurement is not None:
                starts[measurement.source] = measurement.span.began

        expired = []
        kept = set()  # such as a TSO outage, which outlives the samples of a stopped workload
        for period in earlier:
            if period.began < starts.get(period.source, math.inf):
                expired.append(period.cut_off())
            else:
                kept.add(period)
        expired_until = max((period.ended for period in expired), default=-math.inf)
        current = [each for each in self.periods if each.began >= expired_until or each.is_ongoing or each in kept]
        return (*expired[-MAX_EXPIRED_PERIODS:], *current)


def list_fault_times(incidents: Iterable[Incident], injected: Iterable[Period] = ()) -> FaultTimes:
    """Return the periods in which any incident or injected fault was active. Ongoing periods end at infinity."""
    spans = []
    for incident in incidents:
        if not incident.is_transient:
            ended = math.inf if incident.ended is None else incident.ended
            spans.append(Period(incident.began, ended))
    return tuple(merge_periods([*spans, *injected]))


def measure_impact(cluster: Cluster, faults: FaultTimes) -> ClientImpact:
    """Return the client impact. Repeated calls with the same samples are cheap.

    Example::

        impact = measure_impact(cluster, list_fault_times(incidents))
        stall = impact.find_ongoing(ImpactType.STALLED)

    Args:
        faults: These times are excluded from the baseline, and a smaller drop during them counts as impact.
    """
    probes = _measure_probes(cluster.reads.rounds, faults)
    is_probing = cluster.reads.find_present_round(cluster.t) is not None
    probe_periods = _end_unless_live(probes.periods if probes else (), is_live=is_probing)
    traffic = _measure_traffic(cluster, faults, probe_periods)
    has_tidb = traffic_source.has_tidb(cluster)
    if traffic is None:
        shown_probes = probes if is_probing else None
        return ClientImpact(cluster.t, probe_periods, probes=probes, shown=shown_probes, has_tidb=has_tidb)

    expects_reports = not cluster.workload.finished and not cluster.is_tool_down
    is_overdue = expects_reports and _is_report_overdue(traffic, cluster)
    is_reporting = expects_reports and not is_overdue
    traffic_periods = _list_traffic_periods(traffic, cluster, is_reporting=is_reporting, is_overdue=is_overdue)

    # Servers keep reporting while they have no clients, but their traffic then says nothing about impact.
    has_no_clients = traffic.source.is_server_side and traffic.baseline_ops is None
    is_live = is_reporting and not has_no_clients
    covered = Period(traffic.span.began, math.inf) if is_live else traffic.span
    periods = _add_probe_periods(traffic_periods, probe_periods, traffic.source, covered)

    shows_probes = is_probing and not _is_traffic_preferred(traffic, periods, is_live=is_live)
    return ClientImpact(
        cluster.t,
        tuple(periods),
        traffic=traffic,
        probes=probes,
        shown=probes if shows_probes else traffic,
        is_traffic_live=is_live,
        has_tidb=has_tidb,
        load_changes=list_load_changes(cluster),
    )


def _list_traffic_periods(
    traffic: Measurement, cluster: Cluster, *, is_reporting: bool, is_overdue: bool
) -> list[ImpactPeriod]:
    """Return the measured periods, plus those in which the load tool was down or its reports are missing."""
    measured = list(_end_unless_live(traffic.periods, is_live=is_reporting))
    periods = add_downtimes(measured, _list_downtimes(cluster), traffic.samples, cluster.t)
    if is_overdue:
        periods.append(_build_silence_period(traffic, cluster.t))
    return periods


def _is_traffic_preferred(traffic: Measurement, periods: Sequence[ImpactPeriod], *, is_live: bool) -> bool:
    """Return whether the current state should be taken from client traffic even though read probes are running."""
    if traffic.source is Source.STORES:
        return False
    return is_live or any(period.is_ongoing and period.source is traffic.source for period in periods)


def _is_report_overdue(traffic: Measurement, cluster: Cluster) -> bool:
    if cluster.application is not None and cluster.application.is_paused:
        return False
    silence_s = cluster.t - traffic.samples[-1].t
    report_period_s = max(1.0, *(sample.seconds for sample in traffic.samples[-3:]))
    return silence_s > MAX_MISSING_SAMPLES * report_period_s


@Memoized
def classify_application(application: ApplicationState, faults: FaultTimes) -> tuple[ImpactPeriod, ...]:
    """Return the periods in which the app's probes stalled or failed."""
    runs = rate_samples(
        sources.convert_application(application), Source.APPLICATION, faults, _FULL_AVAILABILITY_BASELINE
    )
    return tuple(classify_samples(runs, Source.APPLICATION))


@Memoized
def classify_probes(rounds: Sequence[ReadRound]) -> tuple[ImpactPeriod, ...]:
    """Return the periods in which reads stalled, transactions were blocked, or reads were not measured."""
    reads = rate_samples(sources.convert_read_probes(rounds), Source.PROBES, (), _FULL_AVAILABILITY_BASELINE)
    timestamps = rate_samples(sources.convert_tso_probe(rounds), Source.PROBES, (), _FULL_AVAILABILITY_BASELINE)
    periods = classify_samples(reads, Source.PROBES)
    for period in classify_samples(timestamps, Source.PROBES):
        if period.type is ImpactType.STALLED:
            is_fresh = rounds[-1].t - period.ended <= MAX_MISSING_SAMPLES * rounds[-1].seconds
            periods.append(replace(period if is_fresh else period.cut_off(), type=ImpactType.BLOCKED))
    return tuple(sorted(periods, key=lambda period: period.began))


@Memoized
def _measure_probes(rounds: Sequence[ReadRound], faults: FaultTimes) -> Measurement | None:
    if not rounds:
        return None
    periods = list(classify_probes(rounds))
    samples = sources.convert_read_latencies(rounds)
    available = [sample for sample in samples if sample.ops == sources.AVAILABLE_OPS]
    if faults and faults[-1].ended > rounds[0].t:  # latency counts only during a fault
        runs = rate_samples(available, Source.PROBES, faults)
        for period in classify_samples(runs, Source.PROBES):
            if period.type is ImpactType.HIGH_LATENCY:
                is_ongoing = period.is_ongoing and available[-1] is samples[-1]
                periods.append(replace(period, is_ongoing=is_ongoing))

    latest = _rate_last_sample(samples, Source.PROBES, _FULL_AVAILABILITY_BASELINE)
    span = Period(rounds[0].t - rounds[0].seconds, rounds[-1].t)
    return Measurement(Source.PROBES, samples, tuple(periods), span, latest)


def _rate_last_sample(samples: Sequence[TrafficSample], source: Source, baseline: Baseline) -> RatedSample:
    (run,) = rate_samples(samples[-1:], source, (), baseline)
    return run[0]


def _measure_traffic(cluster: Cluster, faults: FaultTimes, probe_periods: Sequence[ImpactPeriod]) -> Measurement | None:
    source = traffic_source.find_traffic_source(cluster)
    if source is None:
        return None
    intervals = cluster.workload.intervals
    if source is Source.APPLICATION and cluster.application is not None:
        return _measure_application(cluster.application, intervals, faults)
    stall_types = (ImpactType.STALLED, ImpactType.BLOCKED) if source is Source.TIDB else (ImpactType.STALLED,)
    probe_stalls = tuple(period.span for period in probe_periods if period.type in stall_types)
    restarts = tuple(downtime.began for downtime in _list_downtimes(cluster))
    return _measure_intervals(intervals, source, faults, probe_stalls, restarts, list_load_changes(cluster))


def _list_downtimes(cluster: Cluster) -> tuple[ToolDowntime, ...]:
    if cluster.load_tool is None or cluster.workload.counted_by != Source.CLIENT:
        return ()
    return cluster.load_tool.downtimes


def _measure_application(
    application: ApplicationState, intervals: Sequence[TrafficSample], faults: FaultTimes
) -> Measurement:
    # The console sets the probe rate. Only a burst of late responses after a stall can exceed it.
    peak_ops = max(interval.ops for interval in intervals)
    baseline = Baseline(ops=min(peak_ops, PROBES_PER_S) or None)
    latest = _rate_last_sample(intervals, Source.APPLICATION, baseline)
    span = Period(intervals[0].t - intervals[0].seconds, application.t)
    periods = classify_application(application, faults)
    latest = replace(latest, share=1.0)  # for the same reason, a lower rate is not a loss of throughput
    return Measurement(Source.APPLICATION, intervals, periods, span, latest)


@Memoized
def _measure_intervals(
    intervals: Sequence[TrafficSample],
    source: Source,
    faults: FaultTimes,
    probe_stalls: Sequence[Period],
    restarts: Sequence[float],
    load_changes: tuple[float, ...],
) -> Measurement | None:
    convert = sources.convert_store_counters if source is Source.STORES else sources.convert_reports
    samples = convert(sources.drop_averages(intervals, source) if source.is_conclusive else intervals)
    is_truncated = len(intervals) >= MAX_INTERVALS
    runs = rate_samples(
        samples, source, faults, restarts=restarts, is_truncated=is_truncated, load_changes=load_changes
    )
    if not runs:
        return None

    if source is Source.STORES:
        periods = [period for period in classify_samples(runs, source) if _is_seen_by_all_stores(period, samples)]
    else:
        periods = classify_samples(runs, source, probe_stalls, restarts)
    if source.is_server_side:
        interpreted = list[ImpactPeriod]()
        for period in periods:
            parts = _interpret_server_period(period, interpreted, faults, probe_stalls)
            # A client whose statements are still in flight has not finished.
            is_waiting = parts and any(
                each.hung and period.ended - HOLD_S <= each.t <= period.ended for each in samples
            )
            interpreted += [period] if is_waiting else parts
        periods = interpreted

    latest = runs[-1][-1]
    with_baseline = [sample for sample in chain.from_iterable(runs) if sample.baseline.ops is not None]
    if with_baseline:
        span = Period(with_baseline[0].began, with_baseline[-1].ended)
    else:
        span = Period(latest.ended, latest.ended)
    return Measurement(source, samples, tuple(periods), span, latest)


def _is_seen_by_all_stores(period: ImpactPeriod, samples: Sequence[TrafficSample]) -> bool:
    """Return whether the period is a stall confirmed by a scrape of all stores.

    A store that was not scraped may have served requests.
    """
    if period.type is not ImpactType.STALLED:
        return False
    max_ops = GAP_SHARE * (period.baseline_ops or 0.0)
    for sample in samples:
        is_in_period = period.began < sample.t <= period.ended
        if sample.scraped_at is not None and is_in_period and sample.ops <= max_ops:
            return True
    return False


def _interpret_server_period(
    period: ImpactPeriod, earlier: Sequence[ImpactPeriod], faults: FaultTimes, probe_stalls: Sequence[Period]
) -> list[ImpactPeriod]:
    """Convert a drop in server-side counters into client impact.

    The drop may also mean that clients reduced their load or finished. It is therefore discarded unless a fault
    explains it, and split if a stall lasts well beyond that fault. A stall that directly follows an `earlier`
    slowdown has the same cause, even if that fault has just ended.
    """
    if period.type not in _LOSS_TYPES:
        return [period]
    drop = period.span
    for other in earlier:
        if other.type is ImpactType.DEGRADED and other.ended == period.began:
            drop = Period(other.began, period.ended)
    causes = [fault for fault in faults if measure_overlap(fault, drop)]
    if not causes or period.began < causes[0].began - MAX_DETECTION_LAG_S:
        return []

    overdue_s = period.ended - causes[0].ended
    max_overdue_s = HOLD_S if period.is_ongoing else MAX_RETURN_S
    if period.type is ImpactType.DEGRADED or overdue_s <= max_overdue_s:
        return [period]
    return _split_overdue_stall(period, causes[0], probe_stalls)


def _split_overdue_stall(period: ImpactPeriod, cause: Period, probe_stalls: Sequence[Period]) -> list[ImpactPeriod]:
    """Split a stall that outlasted its fault into two periods.

    The part that the read probes confirm remains a stall, unless it is very short. The rest becomes `NO_TRAFFIC`.
    """
    confirmed = (stall.ended for stall in probe_stalls if stall.began < cause.ended and period.began < stall.ended)
    stalled_until = min(max(confirmed, default=period.began), period.ended)
    no_traffic = replace(period, type=ImpactType.NO_TRAFFIC, began=stalled_until, gaps=())
    if stalled_until - period.began <= MIN_MISSED_S:
        return [no_traffic]
    span = Period(period.began, stalled_until)
    return [replace(period, ended=stalled_until, is_ongoing=False, gaps=(span,)), no_traffic]


def _build_silence_period(traffic: Measurement, now: float) -> ImpactPeriod:
    """Return the period since the last sample, as `UNKNOWN` or `NO_TRAFFIC`.

    It is `NO_TRAFFIC` if a client stopped reporting during a fault, because the client has probably crashed.
    """
    has_stopped = traffic.latest.is_in_fault and traffic.source is Source.CLIENT
    impact_type = ImpactType.NO_TRAFFIC if has_stopped else ImpactType.UNKNOWN
    return ImpactPeriod(impact_type, traffic.source, traffic.span.ended, now, is_ongoing=has_stopped)


def _end_unless_live(periods: Sequence[ImpactPeriod], *, is_live: bool) -> tuple[ImpactPeriod, ...]:
    if is_live:
        return tuple(periods)
    return tuple(period.cut_off() for period in periods)


@Memoized
def _add_probe_periods(
    periods: Sequence[ImpactPeriod], probe_periods: Sequence[ImpactPeriod], source: Source, covered: Period
) -> list[ImpactPeriod]:
    """Merge the traffic periods, which were measured during `covered`, with the probe periods, oldest first."""
    merged = list(periods)
    for probed in probe_periods:
        if probed.type is ImpactType.UNKNOWN:
            continue
        overlapping = [period for period in periods if measure_overlap(period.span, probed.span)]
        if _adds_information(probed, overlapping, source, covered):
            merged.append(probed)
        elif probed.type not in (ImpactType.BLOCKED, ImpactType.HIGH_LATENCY) and not source.is_conclusive:
            merged = _replace_losses(merged, probed)  # the probes time a stall better than this source does
    return sorted(merged, key=lambda period: period.began)


def _adds_information(
    probed: ImpactPeriod, overlapping: Sequence[ImpactPeriod], source: Source, covered: Period
) -> bool:
    """Return whether a probe period shows something that the overlapping traffic periods do not."""
    is_unmeasured = any(period.type in _UNMEASURED_TYPES and period.began <= probed.began for period in overlapping)
    is_covered = measure_overlap(covered, probed.span) > 0 and not is_unmeasured
    if not is_covered:
        return True
    has_losses = any(period.type in _LOSS_TYPES for period in overlapping)
    if probed.type is ImpactType.BLOCKED:
        # SQL needs timestamps, so if SQL traffic continued, PD was unreachable only for the console.
        return source is not Source.TIDB or has_losses or probed.is_ongoing
    if probed.type is ImpactType.HIGH_LATENCY:
        return source is Source.STORES and not has_losses  # the other sources measure latency themselves
    return False


def _replace_losses(periods: Sequence[ImpactPeriod], probed: ImpactPeriod) -> list[ImpactPeriod]:
    """Replace the stalls and slowdowns that overlap or just precede a read probe stall with a single stall."""
    nearby = Period(probed.began - MIN_RESUMED_S, probed.ended)
    losses = [period for period in periods if period.type in _LOSS_TYPES and measure_overlap(period.span, nearby)]
    stalls = [period for period in losses if period.type is ImpactType.STALLED]
    others = [period for period in periods if period not in losses]
    return [*others, _merge_stalls(probed, stalls)]


def _merge_stalls(probed: ImpactPeriod, counted: Sequence[ImpactPeriod]) -> ImpactPeriod:
    """Merge a read probe stall with the matching stalls from the store counters or the consistency check.

    Neither source shows the whole stall. The probes miss its start, because reads keep working for one leader lease
    after writes have stalled. The counters miss its end, because a client that is catching up inflates them.
    """
    if not counted:
        return probed
    began = min(probed.began, counted[0].began)
    ended = max(probed.ended, counted[-1].ended)
    if ended - began <= probed.seconds + MIN_MISSED_S:
        return probed
    is_ongoing = probed.is_ongoing or counted[-1].is_ongoing
    last = max(probed, counted[-1], key=lambda period: period.ended)
    return replace(
        counted[0], began=began, ended=ended, is_ongoing=is_ongoing, is_end_unknown=last.is_end_unknown, served=()
    )
