"""Detects network problems from TCP retransmissions, round-trip times and capped outbound traffic.

These signals do not depend on process speed or host load (docs/facts/diagnosis.md 3.6).
"""

import math
from collections import defaultdict, deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from statistics import median

from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES
from console.model.servers.state import Probe
from console.model.vocabulary import Symptom
from console.monitor.detect.baseline import Baseline, Tuning
from console.monitor.detect.ledger import WITHDRAWN, Detector, Ledger, Samples
from console.monitor.detect.symptoms import MOMENT_S

PATH_LENGTH = Tuning(ratio=2.0, least=1.5, run=3, warm_up=10, window=120)
RESEND_WINDOW_S = 12.0
MIN_RESENT = 3  # a healthy bridge has no retransmissions
MIN_REMOTE_RESENT = 6  # a published port may be behind a link that always loses a few packets
SHARED_LOSS_FACTOR = 3  # times the retransmissions that the link causes to other servers
# Added latency is nearly constant: at 50ms, 19 of 20 samples were 46-54ms. Queueing delay varies: under a bandwidth
# cap, 8 of 19 samples deviated.
QUEUE_DEVIATION = 0.25
MIN_DEVIATING = 2
MIN_DEVIATING_SHARE = 0.3


@dataclass
class _Path:
    length: Baseline = field(default_factory=lambda: Baseline(PATH_LENGTH))
    is_responding: bool = True
    resent: int = 0
    shortest_ms: float = math.inf
    answered_at: float = 0.0
    far_since: float | None = None  # the first of the consecutive samples with a long round trip
    excess_ms: float = 0.0  # by how much the latest response exceeded the usual round-trip time
    resends: deque[float] = field(default_factory=deque)  # time of each retransmission
    long_lengths: list[float] = field(default_factory=list)  # distinct samples since the round-trip time rose

    @property
    def usual_ms(self) -> float:
        """The learned round-trip time, or until then the shortest one."""
        return self.length.expected or self.shortest_ms


class PathDetector(Detector):
    """Detects packet loss, latency and queueing from the TCP statistics of probes, or from inside the cluster.

    Loss or delay that most other servers share is on the link that the measurements have in common, so it is not
    reported.
    """

    raises = (Symptom.RESENDS, Symptom.FAR, Symptom.QUEUED)
    reads = (Symptom.CAPPED,)

    def __init__(self) -> None:
        self._samples = Samples()
        self._paths: dict[str, _Path] = defaultdict(_Path)
        self._measured_inside: set[str] = set()

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate the new probe result of each server."""
        self._restart_changed_sources(cluster, ledger)
        for name in cluster.probes:
            probe = cluster.get_path_probe(name)
            has_statistics = probe.path_ms is not None or name in cluster.paths
            if not has_statistics or not self._samples.take(name, probe.at):
                continue
            path = self._paths[name]
            is_direct = probe is cluster.get_probe(name, "direct")
            _count_resends(name, path, probe, ledger)
            path.is_responding = not probe.lost
            if not probe.reach.answered:
                continue
            if len(path.resends) >= MIN_RESENT:
                self._report_loss(name, is_direct, ledger)
            if probe.path_ms is None:
                continue
            path.answered_at = probe.at
            path.shortest_ms = min(path.shortest_ms, probe.path_ms)
            path.excess_ms = (probe.rtt_ms or 0.0) - path.usual_ms
            if is_direct or not self._is_delay_shared(name, probe.path_ms):
                _evaluate_length(name, path, probe.at, probe.path_ms, ledger)

    def _restart_changed_sources(self, cluster: Cluster, ledger: Ledger) -> None:
        """Forget a path when its measurements inside the cluster begin or end, since the probes count separately."""
        for name in sorted(self._measured_inside ^ cluster.paths.keys()):
            self._paths.pop(name, None)
            for symptom in self.raises:
                ledger.clear(symptom, name, cluster.t)
        self._measured_inside = set(cluster.paths)

    def _report_loss(self, name: str, is_direct: bool, ledger: Ledger) -> None:
        resends = self._paths[name].resends
        own_count: float = len(resends)
        if not is_direct:
            other_counts = [len(other.resends) for other in self._list_others(name)] or [0]
            # Most servers are polled too rarely to show a little loss. A count near this one may be the same fault.
            background = max((count for count in other_counts if 2 * count < own_count), default=0)
            own_count -= SHARED_LOSS_FACTOR * max(median(other_counts), background)
        if own_count >= MIN_RESENT:
            ledger.report(Symptom.RESENDS, name, resends[0], is_strong=is_direct or own_count >= MIN_REMOTE_RESENT)

    def _is_delay_shared(self, name: str, path_ms: float) -> bool:
        path = self._paths[name]
        if not PATH_LENGTH.deviates(path_ms, path.usual_ms):
            path.far_since = None
            return False
        far_since = path.far_since = path.far_since or path.answered_at
        others = self._list_others(name)
        if others and far_since < path.answered_at:  # Only later responses show whether the delay is shared.
            others = [each for each in others if each.answered_at >= far_since]
            if not others:
                return True
        return median([each.excess_ms for each in others] or [0.0]) > (path_ms - path.usual_ms) / 2

    def _list_others(self, name: str) -> list[_Path]:
        """Return the paths to the other servers that respond, or whose timeouts may come from packet loss."""
        return [path for other, path in self._paths.items() if other != name and (path.is_responding or path.resends)]


def _count_resends(name: str, path: _Path, probe: Probe, ledger: Ledger) -> None:
    path.resends += [probe.at] * min(MIN_RESENT, probe.resent - path.resent)
    path.resent = probe.resent
    while path.resends and path.resends[0] < probe.at - RESEND_WINDOW_S:
        last_at = path.resends.popleft()
        if not path.resends:
            ledger.clear(Symptom.RESENDS, name, last_at)


def _evaluate_length(name: str, path: _Path, t: float, ms: float, ledger: Ledger) -> None:
    is_far = path.length.add_value(t, ms)
    if not is_far and ledger.find(Symptom.QUEUED, name) and ledger.find(Symptom.CAPPED, name):
        return  # the queue behind a bandwidth cap is occasionally empty
    ledger.report_series(Symptom.FAR, name, path.length)
    if path.length.deviates(ms):
        path.long_lengths = path.long_lengths[-PATH_LENGTH.window :] + ([] if ms in path.long_lengths[-1:] else [ms])
    elif not is_far:
        path.long_lengths = []
    if is_far and _is_queue(path.long_lengths):
        ledger.report(Symptom.QUEUED, name, t, value=max(path.long_lengths))
    else:
        ledger.clear(Symptom.QUEUED, name, WITHDRAWN if is_far else t)


def _is_queue(lengths: Sequence[float]) -> bool:
    """Return whether the round-trip times vary enough to indicate queueing rather than a constant delay."""
    middle = median(lengths)
    deviating_count = sum(abs(x - middle) > QUEUE_DEVIATION * middle for x in lengths)
    return len(lengths) > MIN_DEVIATING and deviating_count >= max(MIN_DEVIATING, MIN_DEVIATING_SHARE * len(lengths))


# A token bucket produces a constant byte rate, within 6%, or 17% when a busy host samples unevenly. Under latency,
# rates vary by 70%. A reduced load can be just as constant, so this is only a hint.
CEILING_TUNING = Tuning(ratio=0.7, window=60, adapts=True)
FLAT_SAMPLES = 4
FLAT_SPREAD = 0.03
EXTREME_SPREAD = 0.17  # allowed variation for a rate far below the baseline
# Labels for a rate within each of the two spreads. Packet loss can also produce a rate within the wider one.
CONSTANT = "constant"
NEARLY_CONSTANT = "nearly constant"
MIN_RATE = 4000.0  # bytes/s; heartbeat traffic is also constant, but stays below this


class EgressDetector(Detector):
    """Detects a bandwidth cap from an outbound byte rate that is low and constant."""

    raises = (Symptom.CAPPED,)
    reads = (Symptom.SILENT,)

    def __init__(self) -> None:
        self._samples = Samples()
        self._rates: dict[tuple[str, bool], deque[tuple[float, float]]] = defaultdict(
            lambda: deque(maxlen=FLAT_SAMPLES)
        )
        # A PD follower sends much less than the leader, at a steady rate, so each role has a separate baseline.
        self._ceilings: dict[tuple[str, bool], Baseline] = defaultdict(lambda: Baseline(CEILING_TUNING))

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate the new usage sample of each server."""
        for name, instance in cluster.instances.items():
            stats = instance.stats
            if instance.role not in SERVER_ROLES or stats is None:
                continue
            if stats.tx_rate and self._samples.take(name, stats.at):
                key = name, cluster.leader == name
                self._rates[key].append((stats.at, stats.tx_rate))
                _evaluate_rates(name, list(self._rates[key]), self._ceilings[key], ledger)


def _evaluate_rates(name: str, samples: list[tuple[float, float]], ceiling: Baseline, ledger: Ledger) -> None:
    # A paused or partitioned process sends almost nothing, so two samples are enough while it is unresponsive.
    silence = ledger.find(Symptom.SILENT, name)
    cap = ledger.find(Symptom.CAPPED, name)
    t = samples[-1][0]
    in_silence = silence is not None and len(samples) > 1 and samples[-2][0] - silence.onset > MOMENT_S
    evaluated_samples = samples[-2:] if in_silence else samples
    low = min(rate for _, rate in evaluated_samples)
    high = max(rate for _, rate in evaluated_samples)
    if not ceiling.add_value(t, high):
        ledger.clear(Symptom.CAPPED, name, t)
    elif cap is not None and (1 - EXTREME_SPREAD) * high / 1000 > (cap.value or 0.0):
        ledger.clear(Symptom.CAPPED, name, WITHDRAWN if cap.seen >= samples[0][0] else t)  # coincidence, or cap lifted
    elif low >= max(MIN_RATE, (1 - (EXTREME_SPREAD if ceiling.is_extreme else FLAT_SPREAD)) * high):
        evenness = CONSTANT if low >= (1 - FLAT_SPREAD) * high else NEARLY_CONSTANT
        ledger.report(Symptom.CAPPED, name, evaluated_samples[0][0], value=high / 1000, detail=evenness)
