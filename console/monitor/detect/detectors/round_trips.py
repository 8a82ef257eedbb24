"""Detects a process whose probe responses are constantly or frequently slower than its baseline.

A busy host slows all processes at the same time, so each process is also compared with the others, by both the
frequency and the size of its delays.
"""

from collections import defaultdict, deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from statistics import median, median_low

from console.model.cluster import Cluster
from console.model.observation import Reach
from console.model.servers.state import MISSES_UNTIL_LOST, Probe
from console.model.vocabulary import Symptom
from console.monitor.detect.baseline import Baseline, Tuning
from console.monitor.detect.ledger import Detector, Ledger, Samples
from console.monitor.detect.noise import MIN_PROBED, list_published_probes
from console.monitor.detect.symptoms import Signal

# Even on a noisy host, one in twelve responses is fast. If all packets are delayed, none is.
ROUND_TRIP = Tuning(ratio=2.0, least=12.0, run=12, warm_up=30, window=480)
RECENT_S = 10.0
MIN_LATE = 6
MIN_LATE_SHARE = 0.2  # fraction of recent responses
MIN_LATE_EXCESS = 2.5  # required multiple of any other process's slow fraction
MAX_EVEN_SPREAD = 0.3  # (median - fastest) / median; a busy host affects only the slower half
MAX_CPU_WAIT_MS = 115.0  # a throttled process responds within the next 100ms CPU period
TIMEOUT_MS = 500.0  # latency assigned to an isolated timeout; consecutive timeouts are an outage


@dataclass
class _Target:
    series: Baseline = field(default_factory=lambda: Baseline(ROUND_TRIP))
    recent: deque[tuple[float, float]] = field(default_factory=deque)  # (time, ms) of recent responses
    late: deque[tuple[float, float]] = field(default_factory=deque)  # the slow subset of `recent`
    late_at: float = 0.0

    @property
    def late_share(self) -> float:
        return len(self.late) / len(self.recent) if self.late else 0.0

    @property
    def answered_at(self) -> float:
        return self.recent[-1][0]

    def calculate_wait_ms(self, share: float) -> float:
        """Return the median excess latency of the slowest `share` of recent responses."""
        delays = sorted((ms for _, ms in self.recent), reverse=True)
        fast_ms = min(delays[-1], self.series.expected or delays[-1])
        return median(delays[: max(1, round(share * len(delays)))]) - fast_ms

    def add_answer(self, t: float, ms: float, *, learn: bool) -> None:
        self.recent.append((t, ms))
        if self.series.deviates(ms):
            self.late.append((t, ms))
            self.late_at = t
        self.series.add_value(t, ms, learn=learn)
        while self.recent[0][0] < t - RECENT_S:
            self.recent.popleft()
        while self.late and self.late[0][0] < t - RECENT_S:
            self.late.popleft()


class RoundTripDetector(Detector):
    """Detects slow servers from probe round-trip times, if the observations include them."""

    raises = (Symptom.DELAYED, Symptom.SLOW, Symptom.LONG_TAIL, Symptom.ALL_LATE)

    def __init__(self) -> None:
        self._samples = Samples()
        self._targets: dict[str, _Target] = defaultdict(_Target)

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate each process with a new response, then check for host-wide slowness."""
        answered_probes = []
        for name, probe in list_published_probes(cluster):
            if self._samples.take(name, probe.at) and (ms := _read_delay(name, probe, ledger)) is not None:
                is_calm = not ledger.noise.is_unusable(Signal.DELAY, name) and not ledger.find(Symptom.SLOW, name)
                self._targets[name].add_answer(probe.at, ms, learn=is_calm)
                answered_probes.append(name)
        if not answered_probes:
            return
        fresh = [
            target for target in self._targets.values() if target.recent and cluster.t - target.answered_at < RECENT_S
        ]
        if not fresh:  # The console was suspended after these responses.
            return
        shares = sorted((target.late_share for target in fresh), reverse=True)
        for name in answered_probes:
            target = self._targets[name]
            if target.late or ledger.active:
                _evaluate_delay(name, target, fresh, cluster, ledger)
                is_worst = target.late_share == shares[0]
                other_shares = shares[1:] if is_worst else shares
                _evaluate_lateness(name, target, max(other_shares, default=0.0), fresh, ledger)
        if len(shares) > MIN_PROBED and median(shares) >= MIN_LATE_SHARE:
            ledger.report(Symptom.ALL_LATE, None, cluster.t)
        else:
            ledger.clear(Symptom.ALL_LATE, None, cluster.t)


def _read_delay(name: str, probe: Probe, ledger: Ledger) -> float | None:
    if probe.reach is Reach.OK:
        return probe.rtt_ms
    is_single = probe.reach is Reach.SILENT and probe.misses <= MISSES_UNTIL_LOST and probe.baseline_rtt_ms is not None
    return TIMEOUT_MS if is_single and not ledger.noise.is_unusable(Signal.TIMEOUT, name) else None


def _evaluate_delay(name: str, target: _Target, fresh: Iterable[_Target], cluster: Cluster, ledger: Ledger) -> None:
    """Report a process whose responses are all delayed by about the same amount.

    If TCP round-trip statistics are available for the process, this finding can only support an incident, not open one.
    """
    series = target.series
    if not series.is_unusual or not series.deviates(series.values[-1]):
        ledger.clear(Symptom.DELAYED, name, target.answered_at)
    elif (
        series.level - min(series.values) < MAX_EVEN_SPREAD * series.level
        and _calculate_common_ms(target, fresh) * ROUND_TRIP.ratio < series.level
    ):
        onset = max([series.since, *(t for t, ms in target.late if ms * ROUND_TRIP.ratio < series.level)])
        is_strong = not cluster.is_path_measured(name)
        ledger.report(Symptom.DELAYED, name, onset, value=series.level, baseline=series.expected, is_strong=is_strong)
    if ledger.find(Symptom.DELAYED, name):  # the constant delay explains these slow responses
        target.late.clear()


def _calculate_common_ms(target: _Target, fresh: Iterable[_Target]) -> float:
    """Return the typical response time of all processes during the target's run of slow responses.

    The latest responses alone are not enough: when a slow link recovers, one process is the last to show it.
    """
    since = target.recent[-min(ROUND_TRIP.run, len(target.recent))][0]
    runs = ([ms for t, ms in each.recent if t >= min(since, each.answered_at)] for each in fresh)
    return median_low(max(median_low(run), run[-1]) for run in runs)


def _evaluate_lateness(
    name: str, target: _Target, highest_share: float, fresh_targets: Iterable[_Target], ledger: Ledger
) -> None:
    """Report a process with frequent slow responses.

    Args:
        highest_share: The highest fraction of slow responses among the other processes.
        fresh_targets: All processes that have responded recently.
    """
    delays = sorted(ms for _, ms in target.late)
    if len(delays) >= MIN_LATE and target.late_share >= max(MIN_LATE_SHARE, MIN_LATE_EXCESS * highest_share):
        onset = target.late[1][0]  # the first slow response may be noise
        is_strong = _is_slower_than_others(target, fresh_targets)
        ledger.report(
            Symptom.SLOW, name, onset, value=median(delays), baseline=target.series.expected, is_strong=is_strong
        )
        if delays[-2] > MAX_CPU_WAIT_MS:  # retransmission backoff produces longer delays
            ledger.report(Symptom.LONG_TAIL, name, onset, value=delays[-1])
    elif target.late_share <= max(highest_share, MIN_LATE_SHARE / MIN_LATE_EXCESS):
        for symptom in (Symptom.SLOW, Symptom.LONG_TAIL):
            ledger.clear(symptom, name, target.late[0][0] if target.late else target.late_at)


def _is_slower_than_others(target: _Target, fresh_targets: Iterable[_Target]) -> bool:
    """Return whether a process's slow responses are much slower than those of the other processes.

    Counting slow responses is not enough. Each process has its own threshold, so on a busy host, equally slow responses
    exceed some thresholds and not others.
    """
    share = target.late_share
    waits_ms = [other_target.calculate_wait_ms(share) for other_target in fresh_targets if other_target is not target]
    return target.calculate_wait_ms(share) > ROUND_TRIP.ratio * max(waits_ms, default=0.0)
