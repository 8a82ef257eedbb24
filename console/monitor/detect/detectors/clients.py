"""Client-side detectors for throughput, latency, missing output, log errors and consistency violations."""

from abc import abstractmethod
from itertools import takewhile
from statistics import median

from console.model.clients.workload import Outage, TrafficSample, Workload
from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES, Role
from console.model.consistency import CHECKED_COMPONENT
from console.model.observation import name_engine_source
from console.model.servers.state import Instance
from console.model.vocabulary import SYMPTOM_BY_COMPLAINT, ClientErrorKind, FaultType, Symptom
from console.monitor.detect.baseline import Baseline, Tuning
from console.monitor.detect.ledger import Detector, Ledger
from console.monitor.detect.symptoms import Signal
from console.monitor.impact.thresholds import (
    AVERAGE_TOLERANCE,
    HIGH_LATENCY_MARGIN_MS,
    HIGH_LATENCY_RATIO,
    STALL_SHARE,
)
from console.monitor.state.engine import ENDED_STATES
from console.tikv.names import find_role

# Two fractions of the baseline define a stall. It spans consecutive intervals below `STALL_SHARE`, and at least one of
# them must be at or below this lower fraction. The slow-link signatures need any higher rate to be FALLEN.
NO_THROUGHPUT_SHARE = 0.02
THROUGHPUT_TUNING = Tuning(ratio=0.55, run=5, warm_up=8, window=120, adapts=True)
# Every interval in a run must be slow, because a brief host stall leaves at least one interval unaffected.
LATENCY_TUNING = Tuning(
    ratio=HIGH_LATENCY_RATIO, least=HIGH_LATENCY_MARGIN_MS, run=6, warm_up=20, window=120, adapts=True
)
MIN_OPS_PER_S = 10  # below this rate, the mean latency is unreliable


class _IntervalDetector(Detector):
    """Base class for detectors that track one workload metric. The baseline resets when the client restarts."""

    tuning: Tuning

    def __init__(self) -> None:
        self._evaluated_at = -1.0
        self._restarts = 0  # the workload's restart count when the baseline was last reset
        self._series = Baseline(self.tuning)

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate the workload intervals added since the last call."""
        load = cluster.workload
        if load.counters.restarts != self._restarts or _has_ended(cluster):
            self._restarts = load.counters.restarts
            self._series = Baseline(self.tuning)
            ledger.clear_all(self.raises)
        for interval in find_newer_intervals(load, self._evaluated_at):
            self._evaluated_at = interval.t
            if not ledger.noise.is_unusable(Signal.PERFORMANCE):
                self._evaluate_interval(interval, load, ledger)

    @abstractmethod
    def _evaluate_interval(self, interval: TrafficSample, load: Workload, ledger: Ledger) -> None: ...


class ThroughputDetector(_IntervalDetector):
    """Detects stalled or reduced throughput.

    Server-side counters cannot distinguish a finished client from a stalled one, so they provide only hints.
    """

    raises = (Symptom.STALLED, Symptom.FALLEN)
    tuning = THROUGHPUT_TUNING
    _outage: Outage | None = None

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Report an outage whatever the baseline says, and otherwise compare the new intervals with it."""
        load = cluster.workload
        outage = None if _has_ended(cluster) or cluster.is_tool_down else load.outages.ongoing
        if outage is not None:
            ledger.report(Symptom.STALLED, None, outage.began, detail="the clients")
        elif self._outage is not None and load.by_stores:  # Lower traffic alone is no stall at the servers.
            ledger.clear(Symptom.STALLED, None, (load.outages.current or self._outage).ended)
        self._outage = outage
        super().update_findings(cluster, ledger)

    def _evaluate_interval(self, interval: TrafficSample, load: Workload, ledger: Ledger) -> None:
        # The client's average since its own start provides a baseline from before the session.
        lifetime_ops = 0.0
        if load.counted_by == "client":
            lifetime_ops = (load.counters.count or 0) / max(1.0, load.counters.takes_s)
        baseline_ops = self._series.expected or lifetime_ops
        midpoint = interval.t - interval.seconds / 2

        is_stalled = self._outage is not None or _evaluate_stall(load, baseline_ops, midpoint, ledger)
        self._series.add_value(midpoint, interval.ops, learn=not is_stalled)
        if load.by_application:  # the console controls the probe rate, and lowers it while a probe is pending
            return
        if self._has_returned_to_average(lifetime_ops):  # the baseline was too high, so learn it again
            ledger.clear(Symptom.FALLEN, None, interval.t)
            self._series = Baseline(self.tuning)
        elif not is_stalled:
            self._evaluate_drop(load, baseline_ops, ledger)

    def _has_returned_to_average(self, lifetime_ops: float) -> bool:
        """Return whether an apparent drop has only brought the client back to its lifetime average."""
        if not self._series.is_unusual or lifetime_ops <= 0:
            return False
        return AVERAGE_TOLERANCE * lifetime_ops <= self._series.level <= lifetime_ops / AVERAGE_TOLERANCE

    def _evaluate_drop(self, load: Workload, baseline_ops: float, ledger: Ledger) -> None:
        """Report or clear reduced throughput, unless the recent samples still come from a stall."""
        series = self._series
        is_at_stall_level = series.is_unusual and series.level <= NO_THROUGHPUT_SHARE * baseline_ops
        if not is_at_stall_level:
            ledger.report_series(Symptom.FALLEN, None, series, is_strong=not load.by_stores)


def _evaluate_stall(load: Workload, baseline_ops: float, t: float, ledger: Ledger) -> bool:
    """Report a stall, or clear it at `t`. Return whether the workload is stalled.

    While throughput is low but no interval is empty, the finding is left as it is.
    """
    newest_first = reversed(load.intervals)
    low_intervals = list(takewhile(lambda each: each.ops < STALL_SHARE * baseline_ops, newest_first))
    stalled_count = sum(each.ops <= NO_THROUGHPUT_SHARE * baseline_ops for each in low_intervals)
    if stalled_count:
        subject = "requests to the servers" if load.by_stores else "the clients"
        onset = _estimate_onset(low_intervals[-1], baseline_ops)
        is_strong = not load.by_stores and stalled_count > 1
        ledger.report(Symptom.STALLED, None, onset, detail=subject, is_strong=is_strong)
    elif not low_intervals:
        ledger.clear(Symptom.STALLED, None, t)
    return stalled_count > 0


class ClientLatencyDetector(_IntervalDetector):
    """Detects high client latency, which can increase tenfold at a fixed rate without affecting throughput."""

    raises = (Symptom.CLIENT_SLOW,)
    tuning = LATENCY_TUNING

    def _evaluate_interval(self, interval: TrafficSample, load: Workload, ledger: Ledger) -> None:
        if interval.mean_us is not None and interval.count >= MIN_OPS_PER_S * max(1.0, interval.seconds):
            self._series.add_value(interval.t, interval.mean_us / 1000)
            ledger.report_series(Symptom.CLIENT_SLOW, None, self._series, is_strong=not load.by_stores)


def _has_ended(cluster: Cluster) -> bool:
    load = cluster.workload
    return load.finished or (is_load_off(cluster) and not (load.by_check or load.by_application or load.by_sql))


def is_load_off(cluster: Cluster) -> bool:
    """Return whether the load generator is stopped."""
    if cluster.load_tool is not None:
        return not cluster.load_tool.is_on
    return any(instance.role is Role.LOAD and instance.state in ENDED_STATES for instance in cluster.instances.values())


def _estimate_onset(first_interval: TrafficSample, baseline: float) -> float:
    """Estimate when throughput dropped within the first low interval, assuming the baseline rate until then."""
    began = first_interval.t - first_interval.seconds
    normal_s = min(first_interval.seconds, first_interval.count / baseline)
    return max(0.0, began + normal_s)


def find_newer_intervals(load: Workload, t: float) -> list[TrafficSample]:
    """Return the intervals that ended after `t`, in order."""
    newer = []
    for interval in reversed(load.intervals):
        if interval.t <= t:
            break
        newer.append(interval)
    newer.reverse()
    return newer


MAX_QUIET_INTERVALS = 3.5
CLIENT_ERROR_LASTS_S = 4.0
KEEPALIVE_S = 13.0  # time for a client to drop a silent connection: a ping after 10s, plus a 3s timeout
OLD_LINES_S = 0.5  # a session starts by reading the log tail, whose lines may be of any age
# The number of errors required to open an incident. The default is one.
_MIN_COUNT_BY_ERROR = {
    ClientErrorKind.NO_SUCH_HOST: 2,
    ClientErrorKind.DEADLINE: 4,
}


class ClientLogDetector(Detector):
    """Detects missing client output, and client log errors that name a component.

    Missing output is not the same as zero throughput. Log errors are the fastest signal (docs/facts/tikv.md 0.5).
    """

    raises = (Symptom.NO_LINES, *SYMPTOM_BY_COMPLAINT.values())

    def __init__(self) -> None:
        self._first_line: float | None = None
        self._reported_errors: set[tuple[str, ClientErrorKind]] = set()  # those with an active finding

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Check the age of the last output line, and report recent client errors."""
        load = cluster.workload
        if load.last_summary is not None and _expects_output(cluster):
            _evaluate_silence(load.last_summary, cluster, ledger)
        if self._first_line is None:
            self._first_line = load.last_line

        recent = {key: burst for key, burst in load.complaints.items() if cluster.t - burst.at <= CLIENT_ERROR_LASTS_S}
        for name, kind in self._reported_errors - recent.keys():
            ended_burst = load.complaints.get((name, kind))
            ended_at = cluster.t if ended_burst is None else ended_burst.at
            ledger.clear(SYMPTOM_BY_COMPLAINT[kind], name, ended_at)
        self._reported_errors = set(recent)

        for (name, kind), burst in recent.items():
            if find_role(cluster, name) not in SERVER_ROLES:
                continue
            # Errors from the log tail that was read at startup may be old, so they cannot open an incident.
            is_new = burst.at > (self._first_line or 0.0) + OLD_LINES_S
            is_strong = is_new and burst.count >= _MIN_COUNT_BY_ERROR.get(kind, 1)
            onset = burst.first
            if kind is ClientErrorKind.KEEPALIVE:
                onset -= KEEPALIVE_S
            ledger.report(SYMPTOM_BY_COMPLAINT[kind], name, onset, is_strong=is_strong)


def _expects_output(cluster: Cluster) -> bool:
    """Return whether a client has reported often enough for missing output to be a symptom."""
    if cluster.load_tool is not None:  # a load tool's supervisor reports its failures
        return False
    load = cluster.workload
    return load.counted_by == "client" and len(load.intervals) >= THROUGHPUT_TUNING.warm_up


def _evaluate_silence(last_summary: float, cluster: Cluster, ledger: Ledger) -> None:
    """Report a running client that has printed nothing for several report periods."""
    load = cluster.workload
    instance = _find_load_instance(cluster)
    name = instance.service if instance else "ycsb"
    period_s = median(interval.seconds for interval in load.intervals[-THROUGHPUT_TUNING.warm_up :])
    last_output = max(last_summary, load.last_line or 0.0)

    has_recent_output = cluster.t - last_output <= MAX_QUIET_INTERVALS * period_s
    is_starting = instance is not None and (instance.started_at or 0.0) > last_summary
    if has_recent_output or is_starting or load.finished or is_load_off(cluster):
        ledger.clear(Symptom.NO_LINES, name, last_output)
        return
    overdue_at = last_output + 2 * period_s
    is_observable = ledger.noise.has_contact_since(overdue_at) and _can_read_output(instance, cluster, overdue_at)
    if is_observable and not ledger.noise.is_unusable(Signal.PERFORMANCE):
        ledger.report(Symptom.NO_LINES, name, last_summary + period_s / 2, is_strong=_has_traffic_fallen(cluster))


def _has_traffic_fallen(cluster: Cluster) -> bool:
    """Return whether the stores confirm that a silent client has stopped. Otherwise, only its output may be missing."""
    rates = [store.metrics.rates.get("grpc_n") if store.metrics else None for store in cluster.stores.values()]
    reported_ops = median(interval.ops for interval in cluster.workload.intervals[-THROUGHPUT_TUNING.warm_up :])
    return None not in rates and sum(filter(None, rates)) < THROUGHPUT_TUNING.ratio * reported_ops


def _find_load_instance(cluster: Cluster) -> Instance | None:
    for instance in cluster.instances.values():
        if instance.role is Role.LOAD:
            return instance
    return None


def _can_read_output(instance: Instance | None, cluster: Cluster, since: float) -> bool:
    """Return whether the client's log source is healthy, and its engine has responded at or after `since`.

    Client output arrives through the container engine on its host, so the engine may be what has failed.
    """
    source = cluster.sources.get("ycsb")
    if source is not None and not source.ok:
        return False
    if instance is None or not instance.host:
        return True
    engine = cluster.sources.get(name_engine_source(instance.host))
    return engine is None or (engine.last_ok or 0.0) >= since


class ViolationDetector(Detector):
    """Reports a violation found by the consistency check. The finding clears only when the check ends."""

    raises = (Symptom.VIOLATION,)

    def __init__(self) -> None:
        self._reported_check = ""  # run ID of the last reported check

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Report each check's violation once, even if it was found only by the final read."""
        check = cluster.consistency
        if check is not None and check.violated_at is not None and check.run != self._reported_check:
            self._reported_check = check.run
            message = check.analysis.reason.removesuffix(".")
            ledger.clear(Symptom.VIOLATION, CHECKED_COMPONENT, cluster.t)
            ledger.report(
                Symptom.VIOLATION, CHECKED_COMPONENT, check.violated_at, detail=message, fault=FaultType.INCONSISTENCY
            )
        elif check is None or not check.is_running or check.run != self._reported_check:
            ledger.clear(Symptom.VIOLATION, CHECKED_COMPONENT, cluster.t)
