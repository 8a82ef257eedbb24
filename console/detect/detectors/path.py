"""Detectors over the network path alone: resent packets, round trips, and a ceiling on the bytes that leave.

None depends on the speed of the process or the load of its host (docs/facts/diagnosis.md 3.6).
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from statistics import median

from console.detect.baseline import Baseline, Tuning
from console.detect.ledger import WITHDRAWN, Detector, Ledger, Samples
from console.detect.symptoms import MOMENT_S
from console.model.cluster import Cluster, Probe
from console.model.component import SERVER_ROLES
from console.model.vocabulary import Symptom

PATH_LENGTH = Tuning(ratio=5.0, least=1.5, run=3, warm_up=10, window=120)
RESEND_WINDOW_S = 12.0
MIN_RESENT = 3  # a healthy path resends no segment
# Added latency is the same each time (measured at 50 ms: 46 to 54, except for one in twenty); a queue is sometimes full
# and sometimes not (under a cap: eight in nineteen differ).
QUEUE_DEVIATION = 0.25
MIN_DEVIATING = 2
MIN_DEVIATING_SHARE = 0.3


@dataclass
class _Path:
    length: Baseline = field(default_factory=lambda: Baseline(PATH_LENGTH))
    resent: int = 0
    resends: deque[float] = field(default_factory=deque)  # the time of each segment
    long_lengths: list[float] = field(default_factory=list)  # since the path grew, each counted once


class PathDetector(Detector):
    """Detector over the console's connections to each process's own address, if the system counts their packets."""

    raises = (Symptom.RESENDS, Symptom.FAR, Symptom.QUEUED)
    reads = (Symptom.CAPPED,)

    def __init__(self) -> None:
        self._samples = Samples()
        self._paths: dict[str, _Path] = defaultdict(_Path)

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate the new answers on every path."""
        for name in (*cluster.stores, *cluster.members):
            probe = cluster.get_probe(name, "direct")
            if probe.path_ms is not None and self._samples.take(name, probe.at):
                _evaluate_losses(name, self._paths[name], probe, ledger)
                if probe.reach.answered:
                    _evaluate_length(name, self._paths[name], probe.at, probe.path_ms, ledger)


def _evaluate_losses(name: str, path: _Path, probe: Probe, ledger: Ledger) -> None:
    path.resends += [probe.at] * min(MIN_RESENT, probe.resent - path.resent)
    path.resent = probe.resent
    while path.resends and path.resends[0] < probe.at - RESEND_WINDOW_S:
        last_at = path.resends.popleft()
        if not path.resends:
            ledger.clear(Symptom.RESENDS, name, last_at)
    if len(path.resends) >= MIN_RESENT and probe.reach.answered:
        ledger.report(Symptom.RESENDS, name, path.resends[0])


def _evaluate_length(name: str, path: _Path, t: float, ms: float, ledger: Ledger) -> None:
    is_far = path.length.add_value(t, ms)
    if not is_far and ledger.find(Symptom.QUEUED, name) and ledger.find(Symptom.CAPPED, name):
        return  # the queue of a cap is empty now and then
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
    """Return whether the lengths of a path differ too much for a constant delay."""
    middle = median(lengths)
    deviating_count = sum(abs(x - middle) > QUEUE_DEVIATION * middle for x in lengths)
    return len(lengths) > MIN_DEVIATING and deviating_count >= max(MIN_DEVIATING, MIN_DEVIATING_SHARE * len(lengths))


# A token bucket lets out the same number of bytes every second: within 6 %, and within 17 % where a busy machine
# samples unevenly. Under latency the rates are 70 % apart. A lowered load may be as constant, so this is only a hint.
CEILING_TUNING = Tuning(ratio=0.7, window=60, adapts=True)
FLAT_SAMPLES = 4
FLAT_SPREAD = 0.03
EXTREME_SPREAD = 0.17  # a ceiling far below the usual one may be less even
# The words for a rate within each of the two spreads. Packet loss may leave a rate within the wider one too.
CONSTANT = "constant"
NEARLY_CONSTANT = "nearly constant"
MIN_RATE = 4000.0  # bytes a second; heartbeats alone are below it, and as regular


class EgressDetector(Detector):
    """Detector of a bandwidth cap, by the engine's count of sent bytes: their highest rate is low, and constant."""

    raises = (Symptom.CAPPED,)
    reads = (Symptom.SILENT,)

    def __init__(self) -> None:
        self._samples = Samples()
        self._rates: dict[tuple[str, bool], deque[tuple[float, float]]] = defaultdict(
            lambda: deque(maxlen=FLAT_SAMPLES)
        )
        # A follower of PD sends much less than a leader, and evenly: each part has a baseline of its own.
        self._ceilings: dict[tuple[str, bool], Baseline] = defaultdict(lambda: Baseline(CEILING_TUNING))

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate the samples that are new."""
        for name, c in cluster.instances.items():
            stats = c.stats
            if c.role in SERVER_ROLES and stats and stats.tx_rate and self._samples.take(name, stats.at):
                key = name, cluster.leader == name
                self._rates[key].append((stats.at, stats.tx_rate))
                _evaluate_rates(name, list(self._rates[key]), self._ceilings[key], ledger)


def _evaluate_rates(name: str, samples: list[tuple[float, float]], ceiling: Baseline, ledger: Ledger) -> None:
    # A process that is frozen or cut off sends next to nothing, so two samples in a silence are enough.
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
        ledger.clear(Symptom.CAPPED, name, WITHDRAWN if cap.seen >= samples[0][0] else t)  # even by chance, or lifted
    elif low >= max(MIN_RATE, (1 - (EXTREME_SPREAD if ceiling.is_extreme else FLAT_SPREAD)) * high):
        evenness = CONSTANT if low >= (1 - FLAT_SPREAD) * high else NEARLY_CONSTANT
        ledger.report(Symptom.CAPPED, name, evaluated_samples[0][0], value=high / 1000, other=evenness)
