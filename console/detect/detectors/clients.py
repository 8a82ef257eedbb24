"""Client-side detectors for throughput, latency, missing output, log errors and consistency violations."""

from __future__ import annotations

from abc import abstractmethod
from itertools import takewhile
from statistics import median

from console.cluster.engine import ENDED_STATES
from console.detect.baseline import Baseline, Tuning
from console.detect.ledger import Detector, Ledger
from console.detect.symptoms import Signal
from console.impact.thresholds import (
    HIGH_LATENCY_MARGIN_MS,
    HIGH_LATENCY_RATIO,
    STALL_SHARE,
)
from console.model.cluster import Cluster, Instance, Interval, Workload
from console.model.component import SERVER_ROLES, Role
from console.model.consistency import CHECKED_COMPONENT
from console.model.observation import name_engine_source
from console.model.vocabulary import SYMPTOM_BY_COMPLAINT, ClientErrorKind, FaultWord, Symptom
from console.tikv.names import find_role

MAX_STALLED_SHARE = 0.02  # of the baseline; slow-link signatures need anything higher to be FALLEN
THROUGHPUT_TUNING = Tuning(ratio=0.55, run=5, warm_up=8, window=120, adapts=True)
MIN_OWN_AVERAGE = 0.9  # a rate-limited client catches up after an outage, then returns to its average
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
        is_off = is_load_off(cluster) and not (load.by_check or load.by_application)
        if load.counters.restarts != self._restarts or load.finished or is_off:
            self._restarts = load.counters.restarts
            self._series = Baseline(self.tuning)
            ledger.clear_all(self.raises)
        for interval in find_newer_intervals(load, self._evaluated_at):
            self._evaluated_at = interval.t
            if not ledger.noise.is_void(Signal.PACE):
                self._evaluate_interval(interval, load, ledger)

    @abstractmethod
    def _evaluate_interval(self, interval: Interval, load: Workload, ledger: Ledger) -> None: ...


class ThroughputDetector(_IntervalDetector):
    """Detects stalled or reduced throughput.

    Server-side counters cannot distinguish a finished client from a stalled one, so they provide only hints.
    """

    raises = (Symptom.STALLED, Symptom.FALLEN)
    tuning = THROUGHPUT_TUNING

    def _evaluate_interval(self, interval: Interval, load: Workload, ledger: Ledger) -> None:
        series = self._series
        is_standalone = not load.by_stores
        midpoint = interval.t - interval.seconds / 2

        # The client's cumulative average provides a baseline from before the session.
        average = 0.0
        if load.counted_by == "client":
            average = (load.counters.count or 0) / max(1.0, load.counters.takes_s)
        baseline = series.expected or average

        # A stall: the current run of low intervals, newest first, includes one with almost no throughput.
        low_intervals = list(takewhile(lambda each: each.ops < STALL_SHARE * baseline, reversed(load.intervals)))
        stalled_count = sum(each.ops <= MAX_STALLED_SHARE * baseline for each in low_intervals)
        if stalled_count:
            subject = "the clients" if is_standalone else "the servers"
            onset = _estimate_onset(low_intervals[-1], baseline)
            ledger.report(Symptom.STALLED, None, onset, other=subject, alone=is_standalone and stalled_count > 1)
        elif not low_intervals:
            ledger.clear(Symptom.STALLED, None, midpoint)

        # Reduced throughput that is not a stall.
        series.add_value(midpoint, interval.ops, learn=not stalled_count)
        if load.by_application:  # the console controls the probe rate, and lowers it while a probe is pending
            return
        is_at_average = 0 < MIN_OWN_AVERAGE * average <= series.level <= average / MIN_OWN_AVERAGE
        if series.is_unusual and is_at_average:
            ledger.clear(Symptom.FALLEN, None, interval.t)
            self._series = Baseline(self.tuning)
        elif not stalled_count:
            is_at_stall_level = series.is_unusual and series.level <= MAX_STALLED_SHARE * baseline
            if not is_at_stall_level:
                ledger.report_series(Symptom.FALLEN, None, series, alone=is_standalone)


class ClientLatencyDetector(_IntervalDetector):
    """Detects high client latency, which can increase tenfold at a fixed rate without affecting throughput."""

    raises = (Symptom.CLIENT_SLOW,)
    tuning = LATENCY_TUNING

    def _evaluate_interval(self, interval: Interval, load: Workload, ledger: Ledger) -> None:
        if interval.mean_us is not None and interval.count >= MIN_OPS_PER_S * max(1.0, interval.seconds):
            self._series.add_value(interval.t, interval.mean_us / 1000)
            ledger.report_series(Symptom.CLIENT_SLOW, None, self._series, alone=not load.by_stores)


def is_load_off(cluster: Cluster) -> bool:
    """Return whether the load generator is stopped."""
    if cluster.load_tool is not None:
        return not cluster.load_tool.is_on
    return any(instance.role is Role.LOAD and instance.state in ENDED_STATES for instance in cluster.instances.values())


def _estimate_onset(first_interval: Interval, baseline: float) -> float:
    """Estimate when throughput dropped within the first low interval, assuming the baseline rate until then."""
    began = first_interval.t - first_interval.seconds
    normal_s = min(first_interval.seconds, first_interval.count / baseline)
    return max(0.0, began + normal_s)


def find_newer_intervals(load: Workload, t: float) -> list[Interval]:
    """Return the intervals that ended after `t`, in order."""
    newer = []
    for interval in reversed(load.intervals):
        if interval.t <= t:
            break
        newer.append(interval)
    newer.reverse()
    return newer


MAX_QUIET_INTERVALS = 3.5
COMPLAINT_LASTS_S = 4.0
KEEPALIVE_S = 13.0  # time for a client to drop a silent connection: a ping after 10s, plus a 3s timeout
OLD_LINES_S = 0.5  # a session starts by reading the log tail, whose lines may be of any age
# The number of errors required to open an incident. The default is one.
_MIN_COUNT_BY_COMPLAINT = {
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
        self._complaints: set[tuple[str, ClientErrorKind]] = set()  # errors that have an active finding

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Check the age of the last output line, and report recent client errors."""
        load = cluster.workload
        if load.last_summary is not None and _expects_output(cluster):
            _evaluate_silence(load.last_summary, cluster, ledger)
        if self._first_line is None:
            self._first_line = load.last_line

        recent = {key: burst for key, burst in load.complaints.items() if cluster.t - burst.at <= COMPLAINT_LASTS_S}
        for name, kind in self._complaints - recent.keys():
            ended_burst = load.complaints.get((name, kind))
            ended_at = cluster.t if ended_burst is None else ended_burst.at
            ledger.clear(SYMPTOM_BY_COMPLAINT[kind], name, ended_at)
        self._complaints = set(recent)

        for (name, kind), burst in recent.items():
            if find_role(cluster, name) not in SERVER_ROLES:
                continue
            is_new = burst.at > (self._first_line or 0.0) + OLD_LINES_S
            is_standalone = is_new and burst.count >= _MIN_COUNT_BY_COMPLAINT.get(kind, 1)
            onset = burst.first
            if kind is ClientErrorKind.KEEPALIVE:
                onset -= KEEPALIVE_S
            ledger.report(SYMPTOM_BY_COMPLAINT[kind], name, onset, alone=is_standalone)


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
    elif _can_read_output(instance, cluster, last_output + 2 * period_s) and not ledger.noise.is_void(Signal.PACE):
        ledger.report(Symptom.NO_LINES, name, last_summary + period_s / 2)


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
                Symptom.VIOLATION, CHECKED_COMPONENT, check.violated_at, other=message, fault=FaultWord.INCONSISTENCY
            )
        elif check is None or not check.is_running or check.run != self._reported_check:
            ledger.clear(Symptom.VIOLATION, CHECKED_COMPONENT, cluster.t)
