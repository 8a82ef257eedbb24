"""Measures each source on its own. A track classifies the recent samples, and settles those that have become old."""

import math
from bisect import bisect_right
from collections.abc import Sequence
from operator import attrgetter

from console.model.application import PROBES_PER_S, ApplicationState, Period
from console.model.clients.client_impact import Measurement
from console.model.clients.reads import ReadRound
from console.model.clients.workload import Outage, OutageState, TrafficSample
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.sql.error_codes import count_errors
from console.monitor.impact.probe_errors import ProbeCounts, discount_baseline_errors
from console.util.structs import replace

from . import sources
from .baseline import Baseline, Facts, RatedSample, Rater, is_in_any
from .classifier import classify_samples
from .period_log import PeriodLog
from .thresholds import GAP_SHARE, HOLD_S, MAX_INTERVALS, MAX_MISSING_SAMPLES, REVISION_S

_CONTEXT_S = REVISION_S / 2  # the settled time that the classifier still sees, and the step in which time is settled
_FULL_AVAILABILITY = Baseline(ops=sources.AVAILABLE_OPS, errors_per_s=0.0)


class TrafficTrack:
    """Measures the intervals of one workload against its baseline."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self._log = PeriodLog()
        self._settled_t = -math.inf  # the time of the last settled interval
        self._settled_samples: tuple[TrafficSample, ...] = ()
        self._settled_rater = Rater(source)
        self._context: list[RatedSample] = []  # the last settled samples
        self._span: Period | None = None  # of the settled samples
        # The recent samples, which are rated again only if their facts change.
        self._facts: list[Facts] = []
        self._events: tuple[Sequence[float], Sequence[float]] = ((), ())
        self._rated: list[RatedSample | None] = []
        self._rater = Rater(source)

    def update(
        self,
        intervals: Sequence[TrafficSample],
        faults: Sequence[Period],
        outages: OutageState | None = None,
        probe_stalls: Sequence[Period] = (),
        restarts: Sequence[float] = (),
        load_changes: Sequence[float] = (),
        *,
        login_failures: Sequence[Period] = (),
    ) -> Measurement | None:
        """Return the measurement, or None if there is no sample. See `Rater.rate` for `restarts` and `load_changes`.

        Args:
            login_failures: When detection found failing logins. They count as errors then, and during outages.
        """
        recent = sources.select_reports(intervals, _count_until(intervals, self._settled_t), self._source)
        self._rate(self._list_facts(recent, faults, outages or OutageState(), login_failures), restarts, load_changes)
        rated = [*self._context, *filter(None, self._rated)]
        if not rated:
            return None

        samples = (*self._settled_samples, *(facts.sample for facts in self._facts))
        if self._source is Source.STORES:
            found = [each for each in classify_samples(rated, self._source) if _is_seen_by_all_stores(each, samples)]
        else:
            found = classify_samples(rated, self._source, probe_stalls, restarts)
        latest = rated[-1]
        span = _extend_span(self._span, rated) or Period(latest.ended, latest.ended)
        periods = self._log.add_recent(found, rated)

        until = latest.ended - REVISION_S
        if outages is not None and (outage := outages.current) is not None:  # It may yet be confirmed, or end earlier.
            until = min(until, outage.tried_at if outage.is_confirmed or outage.is_in_doubt else outage.began)
        count = min(_count_until(recent, until), len(recent) - MAX_MISSING_SAMPLES)
        # A tool can print an error's code one report before it counts the error. Avoid settling between the two.
        is_between = count > 0 and count_errors(recent[count - 1].error_codes) > recent[count - 1].errors
        if count > 0 and until - self._settled_t >= (REVISION_S if is_between else _CONTEXT_S):
            self._settled_t = recent[count - 1].t
            self._settle(len(self._facts) - len(sources.convert_intervals(recent[count:], self._source)), found, rated)
        return Measurement(self._source, samples, periods, span, latest.baseline.ops, latest.share, latest.is_in_fault)

    def _list_facts(
        self,
        intervals: Sequence[TrafficSample],
        faults: Sequence[Period],
        state: OutageState,
        login_failures: Sequence[Period],
    ) -> list[Facts]:
        since = self._log.settled_until
        faults = [fault for fault in faults if fault.ended > since]
        outages = [
            each for each in (*state.earlier, state.current) if each and each.is_confirmed and each.ended > since
        ]
        if state.ongoing is not None:  # A few successes do not interrupt it.
            outages.append(replace(state.ongoing, ended=state.t))
        facts = []
        for sample in sources.convert_intervals(intervals, self._source):
            outage = _find_outage(sample, outages) if outages else None
            if sample.sessions.failed_logins:
                sample = _add_login_errors(sample, outages, login_failures, state)
            facts.append(Facts(sample, bool(faults) and is_in_any(sample, faults), outage is not None))
        return facts

    def _rate(self, facts: list[Facts], restarts: Sequence[float], load_changes: Sequence[float]) -> None:
        if facts[: len(self._facts)] != self._facts or (restarts, load_changes) != self._events:
            self._rater = replace(self._settled_rater)
            self._rated = []
        self._rated += [self._rater.rate(each, restarts, load_changes) for each in facts[len(self._rated) :]]
        self._facts = facts
        self._events = (restarts, load_changes)

    def _settle(self, count: int, found: Sequence[ImpactPeriod], rated: Sequence[RatedSample]) -> None:
        """Settle the first `count` recent samples."""
        settled_facts = self._facts[:count]
        self._facts = self._facts[count:]
        self._rated = self._rated[count:]
        self._settled_samples = (*self._settled_samples, *(facts.sample for facts in settled_facts))[-MAX_INTERVALS:]
        settled = list(filter(None, [self._settled_rater.rate(facts, *self._events) for facts in settled_facts]))
        if not settled:
            return
        until = settled[-1].ended
        self._log.settle(until, found, rated)
        self._span = _extend_span(self._span, settled)
        context = [*self._context, *(_label(sample, found) for sample in settled)]
        start = bisect_right(context, until - _CONTEXT_S, key=attrgetter("ended"))
        self._context = context[max(0, min(start, len(context) - MAX_MISSING_SAMPLES)) :]


def _count_until[Timed: (TrafficSample, ReadRound)](series: Sequence[Timed], t: float) -> int:
    return bisect_right(series, t, key=attrgetter("t"))


def _find_outage(sample: TrafficSample, outages: Sequence[Outage], margin_s: float = 0.0) -> Outage | None:
    middle = sample.t - sample.seconds / 2
    return next((each for each in outages if each.began - margin_s < middle < each.ended + margin_s), None)


def _add_login_errors(
    sample: TrafficSample, outages: Sequence[Outage], login_failures: Sequence[Period], state: OutageState
) -> TrafficSample:
    """Count the failed logins beyond those of health checks as errors, if they belong to an outage or an incident."""
    nearby = _find_outage(sample, outages, HOLD_S)  # Logins begin to fail while the last statements still succeed.
    if nearby is None and not is_in_any(sample, login_failures):
        return sample
    logins = sample.sessions.failed_logins - (nearby or state).usual_logins_per_s * sample.seconds
    return replace(sample, errors=sample.errors + max(0, round(logins)))


def _label(sample: RatedSample, periods: Sequence[ImpactPeriod]) -> RatedSample:
    for period in periods:
        if period.type in (ImpactType.STALLED, ImpactType.DEGRADED) and period.began < sample.ended <= period.ended:
            return replace(sample, settled_as=period.type)
    return sample


def _extend_span(span: Period | None, samples: Sequence[RatedSample]) -> Period | None:
    known = [sample for sample in samples if sample.baseline.ops is not None or sample.is_in_outage]
    return Period((span or known[0]).began, known[-1].ended) if known else span


def _is_seen_by_all_stores(period: ImpactPeriod, samples: Sequence[TrafficSample]) -> bool:
    """Return whether the period is a stall confirmed by a scrape of all stores. Any other may have served requests."""
    inside = samples[_count_until(samples, period.began) : _count_until(samples, period.ended)]
    max_ops = GAP_SHARE * (period.baseline_ops or 0.0)
    return period.type is ImpactType.STALLED and any(
        each.scraped_at is not None and each.ops <= max_ops for each in inside
    )


class ProbeTrack:
    """Measures the read probes and the TSO probe."""

    def __init__(self) -> None:
        self._log = PeriodLog()
        self._latency = TrafficTrack(Source.PROBES)
        self._samples: tuple[TrafficSample, ...] = ()
        self._began = math.inf

    def update(self, rounds: Sequence[ReadRound], faults: Sequence[Period]) -> Measurement | None:
        if not rounds:
            return None
        recent = rounds[max(0, _count_until(rounds, self._log.settled_until - _CONTEXT_S) - 1) :]
        older_samples = self._samples[: _count_until(self._samples, recent[0].t - sources.INSTANT_S)]
        self._samples = samples = (*older_samples, *sources.convert_read_latencies(recent))[-MAX_INTERVALS:]
        self._began = min(self._began, rounds[0].t - rounds[0].seconds)
        periods = list(_update_log(self._log, _classify_probes(recent), rounds[-1].t))

        available = [sample for sample in samples if sample.ops == sources.AVAILABLE_OPS]
        if available and (latency := self._latency.update(available, faults)) is not None:
            is_current = available[-1] is samples[-1]
            for period in latency.periods:
                if period.type is ImpactType.HIGH_LATENCY:
                    periods.append(period if is_current else replace(period, is_ongoing=False))
        span = Period(self._began, rounds[-1].t)
        share = samples[-1].ops / sources.AVAILABLE_OPS
        return Measurement(Source.PROBES, samples, tuple(periods), span, sources.AVAILABLE_OPS, share)


class ApplicationTrack:
    """Measures the probes of the user's app. The console sets their rate, so a lower one is no loss of throughput."""

    def __init__(self) -> None:
        self.baseline = ProbeCounts()
        self._log = PeriodLog()
        self._began = math.inf

    def update(
        self, application: ApplicationState, intervals: tuple[TrafficSample, ...], faults: Sequence[Period]
    ) -> Measurement:
        since = self._log.settled_until - _CONTEXT_S
        recent = replace(application, failures=application.failures[bisect_right(application.failures, since) :])
        samples = sources.convert_application(discount_baseline_errors(recent, self.baseline), since)
        rated = _rate_availability(samples, Source.APPLICATION, faults)
        periods = _update_log(self._log, classify_samples(rated, Source.APPLICATION), application.t, rated)
        self._began = min(self._began, intervals[0].t - intervals[0].seconds)
        peak_ops = max(interval.ops for interval in intervals)  # Late responses after a stall can exceed the set rate.
        span = Period(self._began, application.t)
        return Measurement(Source.APPLICATION, intervals, periods, span, min(peak_ops, PROBES_PER_S) or None)


def _update_log(
    log: PeriodLog, found: Sequence[ImpactPeriod], now: float, samples: Sequence[RatedSample] = ()
) -> tuple[ImpactPeriod, ...]:
    periods = log.add_recent(found, samples)
    if now - REVISION_S - log.settled_until >= _CONTEXT_S:
        log.settle(now - REVISION_S, found, samples)
    return periods


def _classify_probes(rounds: Sequence[ReadRound]) -> list[ImpactPeriod]:
    """Return the periods in which reads stalled, transactions were blocked, or reads were not measured."""
    periods = classify_samples(_rate_availability(sources.convert_read_probes(rounds), Source.PROBES), Source.PROBES)
    if not any(each.is_timestamp_stall for each in rounds):
        return periods
    for period in classify_samples(_rate_availability(sources.convert_tso_probe(rounds), Source.PROBES), Source.PROBES):
        if period.type is ImpactType.STALLED:
            is_fresh = rounds[-1].t - period.ended <= MAX_MISSING_SAMPLES * rounds[-1].seconds
            periods.append(replace(period if is_fresh else period.cut_off(), type=ImpactType.BLOCKED))
    return sorted(periods, key=lambda period: period.began)


def _rate_availability(
    samples: Sequence[TrafficSample], source: Source, faults: Sequence[Period] = ()
) -> list[RatedSample]:
    rater = Rater(source, _FULL_AVAILABILITY, is_fixed=True)
    return list(filter(None, [rater.rate(Facts(sample, is_in_any(sample, faults))) for sample in samples]))
