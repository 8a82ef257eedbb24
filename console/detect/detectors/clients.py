"""Detectors over the clients: their throughput, their latency, their silence, and what their log complains about."""

from __future__ import annotations

from abc import abstractmethod
from itertools import takewhile
from statistics import median

from console.detect.baseline import Baseline, Tuning
from console.detect.ledger import Detector, Ledger
from console.detect.symptoms import Signal
from console.impact.thresholds import (
    HIGH_LATENCY_MARGIN_MS,
    HIGH_LATENCY_RATIO,
    STALL_SHARE,
)
from console.model.cluster import Cluster, Interval, Workload
from console.model.component import SERVER_ROLES, Role
from console.model.consistency import CHECKED_COMPONENT
from console.model.observation import name_engine_source
from console.model.vocabulary import SYMPTOM_BY_COMPLAINT, ClientErrorKind, FaultWord, Symptom
from console.tikv.names import find_role

MAX_STALLED_SHARE = 0.02  # for the symptom; the signatures of slow links expect a trickle to be FALLEN
THROUGHPUT_TUNING = Tuning(ratio=0.55, run=5, warm_up=8, window=120, adapts=True)
MIN_OWN_AVERAGE = 0.9  # a client with a target works faster after an outage, and then at its average again
# The fastest of a run counts, because a short stall of the host spares one interval.
LATENCY_TUNING = Tuning(
    ratio=HIGH_LATENCY_RATIO, least=HIGH_LATENCY_MARGIN_MS, run=6, warm_up=20, window=120, adapts=True
)
MIN_OPS_PER_S = 10  # the mean latency of fewer says little


class _IntervalDetector(Detector):
    """A detector of one series of the client's intervals, which begins anew with every run of the client."""

    tuning: Tuning

    def __init__(self) -> None:
        self._evaluated_at = -1.0
        self._run = 0
        self._series = Baseline(self.tuning)

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate the intervals that are new."""
        load = cluster.workload
        is_off = is_load_off(cluster) and not (load.by_check or load.by_application)
        if load.counters.restarts != self._run or load.finished or is_off:
            self._run = load.counters.restarts
            self._series = Baseline(self.tuning)
            ledger.clear_all(self.raises)
        for interval in find_newer_intervals(load, self._evaluated_at):
            self._evaluated_at = interval.t
            if not ledger.noise.is_void(Signal.PACE):
                self._evaluate_interval(interval, load, ledger)

    @abstractmethod
    def _evaluate_interval(self, now: Interval, load: Workload, ledger: Ledger) -> None: ...


class ThroughputDetector(_IntervalDetector):
    """Detector of stalled or fallen throughput.

    To the stores a client that ends is like one that is stuck, so their counters give only hints.
    """

    raises = (Symptom.STALLED, Symptom.FALLEN)
    tuning = THROUGHPUT_TUNING

    def _evaluate_interval(self, now: Interval, load: Workload, ledger: Ledger) -> None:
        series = self._series
        is_standalone = not load.by_stores
        # The client's own total tells what it did before the session.
        average = (load.counters.count or 0) / max(1.0, load.counters.takes_s) if load.counted_by == "client" else 0.0
        baseline = series.expected or average
        low = list(takewhile(lambda i: i.ops < STALL_SHARE * baseline, reversed(load.intervals)))
        stalled_count = sum(i.ops <= MAX_STALLED_SHARE * baseline for i in low)
        if stalled_count:
            subject = "the clients" if is_standalone else "the servers"
            onset = _estimate_onset(low[-1], baseline)
            ledger.report(Symptom.STALLED, None, onset, other=subject, alone=is_standalone and stalled_count > 1)
        elif not low:
            ledger.clear(Symptom.STALLED, None, now.t - now.seconds / 2)
        series.add_value(now.t - now.seconds / 2, now.ops, learn=not stalled_count)
        if load.by_application:  # the console sets the rate of its probes, and lowers it while one is open
            return
        is_at_average = 0 < MIN_OWN_AVERAGE * average <= series.level <= average / MIN_OWN_AVERAGE
        if series.is_unusual and is_at_average:
            ledger.clear(Symptom.FALLEN, None, now.t)
            self._series = Baseline(self.tuning)
        elif not stalled_count and (not series.is_unusual or series.level > MAX_STALLED_SHARE * baseline):
            ledger.report_series(Symptom.FALLEN, None, series, alone=is_standalone)


class ClientLatencyDetector(_IntervalDetector):
    """Detector of slower operations: at a fixed rate each may take ten times as long while the throughput holds."""

    raises = (Symptom.CLIENT_SLOW,)
    tuning = LATENCY_TUNING

    def _evaluate_interval(self, now: Interval, load: Workload, ledger: Ledger) -> None:
        if now.mean_us is not None and now.count >= MIN_OPS_PER_S * max(1.0, now.seconds):
            self._series.add_value(now.t, now.mean_us / 1000)
            ledger.report_series(Symptom.CLIENT_SLOW, None, self._series, alone=not load.by_stores)


def is_load_off(cluster: Cluster) -> bool:
    """Return whether the instance of the load has ended."""
    if cluster.load_tool is not None:
        return not cluster.load_tool.is_on
    return any(
        c.role is Role.LOAD and c.state in ("exited", "created", "dead", "removed") for c in cluster.instances.values()
    )


def _estimate_onset(first_interval: Interval, baseline: float) -> float:
    """Return when the throughput broke off within the first low interval, assuming the usual rate until then."""
    return max(
        0.0, first_interval.t - first_interval.seconds + min(first_interval.seconds, first_interval.count / baseline)
    )


def find_newer_intervals(load: Workload, t: float) -> list[Interval]:
    """Return the intervals that ended after `t`, in order."""
    return list(takewhile(lambda i: i.t > t, reversed(load.intervals)))[::-1]


MAX_QUIET_INTERVALS = 3.5
COMPLAINT_LASTS_S = 4.0
KEEPALIVE_S = 13.0  # of silence before a client gives up on a connection: it pings after 10 s, and waits for 3 s
OLD_LINES_S = 0.5  # a session begins with the end of the log, whose lines may be of any age
# For an incident; of the others one.
_MIN_COUNT_BY_COMPLAINT = {
    ClientErrorKind.NO_SUCH_HOST: 2,
    ClientErrorKind.DEADLINE: 4,
}


class ClientLogDetector(Detector):
    """Detector of a client that prints nothing, which is not zero throughput, and of errors in its log that name a
    component (docs/facts/tikv.md 0.5: the fastest signal)."""

    raises = (Symptom.NO_LINES, *SYMPTOM_BY_COMPLAINT.values())

    def __init__(self) -> None:
        self._first_line: float | None = None
        self._complaints: set[tuple[str, ClientErrorKind]] = set()  # that have a finding

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate the age of the last line, and each complaint."""
        load = cluster.workload
        if (
            load.last_summary is not None
            and load.counted_by == "client"
            and cluster.load_tool is None  # its supervisor reports why it is silent
            and len(load.intervals) >= THROUGHPUT_TUNING.warm_up
        ):
            _evaluate_silence(load.last_summary, cluster, ledger)
        self._first_line = load.last_line if self._first_line is None else self._first_line
        present = {key: c for key, c in load.complaints.items() if cluster.t - c.at <= COMPLAINT_LASTS_S}
        for name, kind in self._complaints - present.keys():
            ended_complaint = load.complaints.get((name, kind))
            ledger.clear(SYMPTOM_BY_COMPLAINT[kind], name, cluster.t if ended_complaint is None else ended_complaint.at)
        self._complaints = set(present)
        for (name, kind), c in present.items():
            if find_role(cluster, name) in SERVER_ROLES:
                is_standalone = c.at > (
                    self._first_line or 0.0
                ) + OLD_LINES_S and c.count >= _MIN_COUNT_BY_COMPLAINT.get(kind, 1)
                onset = c.first - (KEEPALIVE_S if kind is ClientErrorKind.KEEPALIVE else 0.0)
                ledger.report(SYMPTOM_BY_COMPLAINT[kind], name, onset, alone=is_standalone)


def _evaluate_silence(last_summary: float, cluster: Cluster, ledger: Ledger) -> None:
    load = cluster.workload
    instance = next((c for c in cluster.instances.values() if c.role is Role.LOAD), None)
    name = instance.service if instance else "ycsb"
    period_s = median(i.seconds for i in load.intervals[-THROUGHPUT_TUNING.warm_up :])
    last = max(last_summary, load.last_line or 0.0)
    is_starting = instance is not None and (instance.started_at or 0.0) > last_summary
    if cluster.t - last <= MAX_QUIET_INTERVALS * period_s or load.finished or is_starting or is_load_off(cluster):
        ledger.clear(Symptom.NO_LINES, name, last)
        return
    # The lines come through the engine of the client's host, which may be the one that is silent.
    source = cluster.sources.get("ycsb")
    engine = cluster.sources.get(name_engine_source(instance.host)) if instance and instance.host else None
    is_heard = (source is None or source.ok) and (engine is None or (engine.last_ok or 0.0) >= last + 2 * period_s)
    if is_heard and not ledger.noise.is_void(Signal.PACE):
        ledger.report(Symptom.NO_LINES, name, last_summary + period_s / 2)


class ViolationDetector(Detector):
    """Detector of a violation that the consistency check has found. Nothing mends one; it ends with the check."""

    raises = (Symptom.VIOLATION,)

    def __init__(self) -> None:
        self._reported_check = ""  # the check

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Report the violation of each check once, also if only its last read has found it."""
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
