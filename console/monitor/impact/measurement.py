"""Keeps a session's one record of client impact."""

import math
from collections.abc import Collection, Iterable, Iterator, Sequence

from console.model.application import Period
from console.model.clients import traffic_source
from console.model.clients.client_impact import ClientImpact, Measurement, TrafficHistory
from console.model.cluster import Cluster
from console.model.impact_periods import ImpactPeriod, ImpactType, Source, merge_periods, subtract_periods
from console.model.incidents.incident import Incident
from console.model.load_tool import ToolDowntime
from console.model.vocabulary import Symptom, Trait
from console.monitor.impact.probe_errors import ProbeCounts
from console.util.structs import replace

from .apps.app_impact import AppImpactLog
from .client_reaction import has_reacted
from .merging import add_probe_periods, interpret_server_periods
from .reference_rates import list_load_changes
from .thresholds import HOLD_S, MAX_BRIDGED_S, MAX_DETECTION_LAG_S, MAX_INTERVALS, MAX_MISSING_SAMPLES, RELEARN_S
from .tool_downtime import add_downtimes
from .total_stalls import correct_total_stalls
from .tracks import ApplicationTrack, ProbeTrack, TrafficTrack


class ImpactLog:
    """Measures client impact during a session. The cost of an update does not grow with the session or an outage.

    Update it before the cluster discards samples, which happens after `MAX_INTERVALS` or when the source changes::

        log = ImpactLog()
        stall = log.update(cluster, incidents).find_ongoing(ImpactType.STALLED)

    Incidents, injected faults and tests are excluded from the baseline, and a smaller drop counts during them.

    Attributes:
        injected: When each injected fault was active. Detection never reads the log, so it stays blind to them.
        latest: The result of the last update.
    """

    def __init__(self) -> None:
        self.injected: Sequence[Period] = ()
        self._test: tuple[Period, ...] = ()
        self.latest = ClientImpact()
        self._cluster = Cluster()  # as of the last update
        self._faults: list[Period] = []
        self._login_failures: list[Period] = []
        self._probe_track = ProbeTrack()
        self._application_track = ApplicationTrack()
        self._app_log = AppImpactLog()
        self._traffic_track: TrafficTrack | None = None
        self._earlier_traffic = TrafficHistory()  # of the workloads before the current one
        self._final: tuple[ImpactPeriod, ...] = ()  # the periods that ended by `_final_until`
        self._final_until = -math.inf

    def set_probe_baseline(self, counts: ProbeCounts) -> None:
        """Ignore the failed app probes that this error rate explains."""
        self._application_track.baseline = counts

    def start_test(self, began: float) -> None:
        """Treat all time from a test's first injection as a fault, because impact can return after its incident."""
        self._test = (Period(began, math.inf),)

    def end_test(self) -> None:
        self._test = tuple(Period(span.began, min(span.ended, self._cluster.t)) for span in self._test)

    def update(self, cluster: Cluster, incidents: Collection[Incident] = ()) -> ClientImpact:
        """Return the impact until `cluster.t`."""
        load_changes = list_load_changes(cluster)
        faults = merge_periods([*_list_incident_spans(incidents, load_changes), *self.injected, *self._test])
        before = self._cluster
        has_same_faults = faults == self._faults
        if cluster is before and has_same_faults:
            return self.latest
        if is_workload_replaced(before, cluster):
            self._finish_workload()
        self._cluster = cluster
        self._faults = faults
        self._login_failures = list(_list_login_failures(incidents))

        impact = replace(self.latest, t=cluster.t, has_tidb=traffic_source.has_tidb(cluster), load_changes=load_changes)
        if not has_same_faults or cluster.reads.rounds is not before.reads.rounds:
            impact = replace(impact, probes=self._probe_track.update(cluster.reads.rounds, faults))
        is_probing = cluster.reads.find_present_round(cluster.t) is not None
        probe_periods = self._select_recent(impact.probes, is_live=is_probing)

        source = traffic_source.find_traffic_source(cluster)
        has_same_samples = cluster.workload.intervals is before.workload.intervals and impact.traffic is not None
        has_same_clients = cluster.application is before.application and cluster.load_tool is before.load_tool
        if source is None or not (has_same_faults and has_same_samples and has_same_clients):
            impact = replace(impact, traffic=self._measure_traffic(source, probe_periods, impact.load_changes))

        impact, recent = self._merge_sources(impact, probe_periods, is_probing=is_probing)
        periods = self._add_recent(recent, [*probe_periods, *recent])
        history = impact.history
        if impact.traffic is not self.latest.traffic or impact.shows_probes != self.latest.shows_probes:
            history = _extend_history(self._earlier_traffic, impact)
        apps = self._app_log.update(cluster.apps, cluster.t, faults, periods) if cluster.apps.loads else impact.apps
        impact = replace(impact, periods=periods, history=replace(history, periods=periods), apps=apps)
        self.latest = self._add_client_use(impact) if cluster.client_use else impact
        return self.latest

    def _add_client_use(self, impact: ClientImpact) -> ClientImpact:
        is_unseen = impact.traffic is not None and self._cluster.client_use.get(impact.traffic.source) is False
        has_client_reacted = impact.has_client_reacted or (is_unseen and has_reacted(impact, self.injected))
        is_unproven = is_unseen and not has_client_reacted
        return replace(impact, has_client_reacted=has_client_reacted, is_client_unproven=is_unproven)

    def _select_recent(self, measurement: Measurement | None, *, is_live: bool) -> list[ImpactPeriod]:
        periods = () if measurement is None else measurement.periods
        recent = [period for period in periods if period.ended > self._final_until or (period.is_ongoing and is_live)]
        return recent if is_live else [period.cut_off() for period in recent]

    def _measure_traffic(
        self, source: Source | None, probe_periods: Sequence[ImpactPeriod], load_changes: Sequence[float]
    ) -> Measurement | None:
        cluster = self._cluster
        load = cluster.workload
        if source is None:
            return None
        if source is Source.APPLICATION and cluster.application is not None:
            return self._application_track.update(cluster.application, load.intervals, self._faults)
        self._traffic_track = self._traffic_track or TrafficTrack(source)
        stalls = _list_probe_stalls(probe_periods, source)
        restarts = tuple(downtime.began for downtime in _list_downtimes(cluster))
        return self._traffic_track.update(
            load.intervals,
            self._faults,
            load.outages,
            stalls,
            restarts,
            load_changes,
            login_failures=self._login_failures,
        )

    def _merge_sources(
        self, impact: ClientImpact, probe_periods: list[ImpactPeriod], *, is_probing: bool
    ) -> tuple[ClientImpact, list[ImpactPeriod]]:
        """Choose the source of the current state, and return the periods that are not final."""
        cluster = self._cluster
        traffic = impact.traffic
        if traffic is None:
            return replace(impact, shows_probes=is_probing, is_traffic_live=False), probe_periods

        expects_reports = not cluster.workload.finished and not cluster.is_tool_down
        is_overdue = expects_reports and _is_report_overdue(traffic, cluster)
        is_reporting = expects_reports and not is_overdue
        periods = self._select_recent(traffic, is_live=is_reporting)
        if traffic.source.is_server_side:
            periods = interpret_server_periods(periods, self._faults, _list_probe_stalls(probe_periods, traffic.source))
            periods = list(correct_total_stalls(periods, impact.apps.values()))
        downtimes = [each for each in _list_downtimes(cluster) if (each.ended or math.inf) > self._final_until]
        periods = add_downtimes(periods, downtimes, traffic.samples, cluster.t)
        if is_overdue:
            periods.append(_build_silence_period(traffic, cluster.t))

        # Servers keep reporting while they have no clients, but their traffic then says nothing about impact.
        has_clients = not traffic.source.is_server_side or traffic.baseline_ops is not None or not traffic.share
        is_live = is_reporting and has_clients
        covered = Period(traffic.span.began, math.inf) if is_live else traffic.span
        periods = add_probe_periods(periods, probe_periods, traffic.source, covered)
        has_impact = any(period.is_ongoing and period.source is traffic.source for period in periods)
        is_preferred = traffic.source is not Source.STORES and (is_live or has_impact)
        return replace(impact, shows_probes=is_probing and not is_preferred, is_traffic_live=is_live), periods

    def _add_recent(self, recent: Sequence[ImpactPeriod], related: Sequence[ImpactPeriod]) -> tuple[ImpactPeriod, ...]:
        """Return all periods. Those before the latest calm moment that is old enough become final."""
        recent = _remove_overlaps(
            [each for each in recent if each.ended > self._final_until or each.is_ongoing], self._final
        )
        periods = (*self._final, *recent)
        until = self._cluster.t - MAX_BRIDGED_S
        for span in merge_periods((period.span for period in related), MAX_DETECTION_LAG_S):
            if span.began < until <= span.ended + MAX_DETECTION_LAG_S:
                until = span.began
        if until > self._final_until:
            self._finalize(until, [period for period in recent if period.ended <= until])
        return periods

    def _finalize(self, until: float, periods: Sequence[ImpactPeriod]) -> None:
        if periods:
            self._final = (*self._final, *(period.cut_off() for period in periods))[-MAX_INTERVALS:]
        self._final_until = until

    def _finish_workload(self) -> None:
        """Keep what the previous workload measured. Only the ongoing periods of the probes can still change."""
        impact = self.latest
        recent = [period for period in impact.periods if period.ended > self._final_until and period not in self._final]
        self._finalize(impact.t, [each for each in recent if each.source is not Source.PROBES or not each.is_ongoing])
        self._earlier_traffic = impact.history
        self._traffic_track = None
        self.latest = replace(impact, traffic=None)


def is_workload_replaced(before: Cluster, after: Cluster) -> bool:
    """Return whether the later snapshot has discarded all intervals of the earlier one."""
    old = before.workload.intervals
    new = after.workload.intervals
    return bool(old) and (not new or new[0].t > old[-1].t)


def _list_incident_spans(incidents: Iterable[Incident], load_changes: Sequence[float]) -> Iterator[Period]:
    """Yield when each incident was open. A mere slow server does not keep the data check's load out of the baseline."""
    for incident in incidents:
        if incident.is_transient:
            continue
        span = Period(incident.began, math.inf if incident.ended is None else incident.ended)
        changes = [Period(t - HOLD_S, t + RELEARN_S) for t in load_changes if span.began < t - HOLD_S < span.ended]
        is_harmless = changes and not incident.facts and not affects_clients(incident)
        yield from subtract_periods([span], changes) if is_harmless else [span]


def _list_login_failures(incidents: Iterable[Incident]) -> Iterator[Period]:
    for incident in incidents:
        for finding in incident.findings:
            if finding.symptom is Symptom.SQL_LOGINS_FAIL:
                yield Period(finding.onset - HOLD_S, math.inf if finding.cleared is None else finding.cleared + HOLD_S)


def affects_clients(incident: Incident) -> bool:
    """Return whether detection has attached a client symptom to an incident."""
    return any(finding.symptom.has(Trait.CLIENT_IMPACT) and not finding.is_left_over for finding in incident.findings)


def _remove_overlaps(periods: Iterable[ImpactPeriod], earlier: Sequence[ImpactPeriod]) -> list[ImpactPeriod]:
    """Start each period no earlier than the end of the previous one of its type, which another source measured."""
    kept = list[ImpactPeriod]()
    for period in sorted(periods, key=lambda each: each.began):
        same_type = (each for series in (kept, earlier) for each in reversed(series) if each.type is period.type)
        previous = next(same_type, None)
        if previous is None or previous.ended <= period.began:
            kept.append(period)
        elif previous.is_ongoing and period.is_ongoing and previous in kept:  # Both sources report the same impact.
            kept[kept.index(previous)] = replace(previous, ended=max(previous.ended, period.ended))
        elif previous.ended < period.ended:
            kept.append(replace(period, began=previous.ended))
    return kept


def _extend_history(earlier: TrafficHistory, impact: ClientImpact) -> TrafficHistory:
    traffic = impact.traffic
    if traffic is None:
        return earlier
    had_sql_clients = traffic.source is Source.TIDB and traffic.span.seconds > 0
    if traffic.source.is_server_side and not had_sql_clients and impact.shows_probes:
        return earlier  # the read probes say more than these counters
    if (earlier.source is Source.APPLICATION) != (traffic.source is Source.APPLICATION):
        earlier = TrafficHistory()  # App probes have a fixed rate, so they cannot share a chart with throughput.
    samples = traffic.samples
    if earlier.samples:
        since = earlier.samples[-1].t
        samples = (*earlier.samples[-MAX_INTERVALS:], *(sample for sample in samples if sample.t > since))
    return TrafficHistory(traffic.source, traffic.baseline_ops or earlier.baseline_ops, samples)


def _list_probe_stalls(probe_periods: Sequence[ImpactPeriod], source: Source) -> list[Period]:
    stall_types = (ImpactType.STALLED, ImpactType.BLOCKED) if source is Source.TIDB else (ImpactType.STALLED,)
    return [period.span for period in probe_periods if period.type in stall_types]


def _list_downtimes(cluster: Cluster) -> tuple[ToolDowntime, ...]:
    if cluster.load_tool is None or cluster.workload.counted_by != Source.CLIENT:
        return ()
    return cluster.load_tool.downtimes


def _is_report_overdue(traffic: Measurement, cluster: Cluster) -> bool:
    if cluster.application is not None and cluster.application.is_paused:
        return False
    silence_s = cluster.t - traffic.samples[-1].t
    report_period_s = max(1.0, *(sample.seconds for sample in traffic.samples[-3:]))
    return silence_s > MAX_MISSING_SAMPLES * report_period_s


def _build_silence_period(traffic: Measurement, now: float) -> ImpactPeriod:
    """Return the period since the last sample, as `UNKNOWN` or `NO_TRAFFIC`.

    It is `NO_TRAFFIC` if a client stopped reporting during a fault, because the client has probably crashed.
    """
    has_stopped = traffic.is_in_fault and traffic.source is Source.CLIENT
    impact_type = ImpactType.NO_TRAFFIC if has_stopped else ImpactType.UNKNOWN
    return ImpactPeriod(impact_type, traffic.source, traffic.span.ended, now, is_ongoing=has_stopped)
