"""Detector over the network path alone: resent packets and round trips, as this machine's kernel counts them.

Neither depends on the speed of the process or the load of its host (docs/facts/diagnosis.md 3.6).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from statistics import median
from typing import ClassVar

from console.model.cluster import Cluster, Probe
from console.model.incident import Finding, Vantage
from console.model.vocabulary import Symptom

from .probe import list_own_probes
from .standing_findings import Ledger

WINDOW_S = 12.0
MIN_RESENT = 3  # within the window; a healthy path has none
MAX_PAST_ANSWERS, MIN_PAST_ANSWERS = 120, 10
MIN_CONSECUTIVE = 3  # answers in a row over a longer path
MIN_GROWTH, MIN_INCREASE_MS = 5.0, 1.5
# Added latency is the same each time (measured at 50 ms: 46 to 54, except for one in twenty); a queue is sometimes full
# and sometimes not (under a cap: eight in nineteen differ).
MIN_LENGTHS, MIN_DEVIATING, MIN_DEVIATING_SHARE = 8, 2, 1 / 3
QUEUE_DEVIATION = 0.25  # from the median of the lengths
# A full queue lets few answers through. Fewer lengths are enough if the longest is so many times the shortest.
MIN_WIDE_RATIO = 3.0


@dataclass
class _Path:
    at: float = -1.0
    resent: int = 0
    resends: deque[tuple[float, int]] = field(default_factory=deque)  # (time, segments)
    usual: deque[float] = field(default_factory=lambda: deque(maxlen=MAX_PAST_ANSWERS))
    longer: list[float] = field(default_factory=list)  # times of the answers in a row over a longer path
    lengths: deque[float] = field(default_factory=lambda: deque(maxlen=24))  # of the longer path, each counted once


class PathDetector:
    """Detector over the console's connections to each process's own address, if the system counts their packets."""

    raises: ClassVar[tuple[Symptom, ...]] = (Symptom.RESENDS, Symptom.FAR)

    def __init__(self) -> None:
        self._paths: dict[str, _Path] = {}

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge the new answers on every path."""
        for name, probe in list_own_probes(cluster):
            path = self._paths.setdefault(name, _Path())
            if probe.path_ms is None or probe.at <= path.at:
                continue
            path.at = probe.at
            self._judge_losses(name, path, probe, ledger)
            if probe.reach.answered:
                self._judge_length(name, path, probe.path_ms, ledger)

    @staticmethod
    def _judge_losses(name: str, path: _Path, probe: Probe, ledger: Ledger) -> None:
        new, path.resent = probe.resent - path.resent, probe.resent
        if new > 0:
            path.resends.append((probe.at, new))
        while path.resends and path.resends[0][0] < probe.at - WINDOW_S:
            path.resends.popleft()
        count = sum(n for _, n in path.resends)
        if count >= MIN_RESENT and probe.reach.answered:
            text = f"packets to and from {name} are lost: {count} had to be sent again within {WINDOW_S:.0f} s"
            onset = path.resends[0][0]
            ledger.raise_finding(
                Finding(Vantage.PROBE, Symptom.RESENDS, name, onset, probe.at, text, value=float(count))
            )
        elif not path.resends:
            ledger.clear_finding(Vantage.PROBE, Symptom.RESENDS, name, probe.at - WINDOW_S)

    @staticmethod
    def _judge_length(name: str, path: _Path, ms: float, ledger: Ledger) -> None:
        usual = median(path.usual) if len(path.usual) >= MIN_PAST_ANSWERS else None
        if usual is None or ms <= max(MIN_GROWTH * usual, usual + MIN_INCREASE_MS):
            path.usual.append(ms)
            path.longer.clear()
            path.lengths.clear()
            ledger.clear_finding(Vantage.PROBE, Symptom.FAR, name, path.at)
            return
        path.longer.append(path.at)
        if not path.lengths or path.lengths[-1] != ms:
            path.lengths.append(ms)
        if len(path.longer) >= MIN_CONSECUTIVE:
            text = f"every packet to {name} and back takes {ms:.1f} ms, usually {usual:.1f} ms"
            ledger.raise_finding(Finding(Vantage.PROBE, Symptom.FAR, name, path.longer[0], path.at, text, value=ms))
            path.longer = path.longer[:MIN_CONSECUTIVE]
        if _is_queue(path.lengths):
            text = f"packets to {name} and back wait in a queue: {min(path.lengths):.0f} to {max(path.lengths):.0f} ms"
            ledger.describe_finding(Vantage.PROBE, Symptom.FAR, name, text, {"queue": "yes"})


def _is_queue(lengths: Sequence[float]) -> bool:
    """Return whether the lengths of a path differ too much for a constant delay."""
    is_wide = max(lengths) > MIN_WIDE_RATIO * min(lengths)
    middle = median(lengths)
    deviating = sum(abs(x - middle) > QUEUE_DEVIATION * middle for x in lengths)
    return (is_wide or len(lengths) >= MIN_LENGTHS) and deviating >= max(
        MIN_DEVIATING, MIN_DEVIATING_SHARE * len(lengths)
    )
