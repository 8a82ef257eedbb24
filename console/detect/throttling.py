"""Detector of containers that their CPU quota throttles, over several samples.

Throttling comes in bursts, and a quiet process is throttled for longer than it runs.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import ClassVar

from console.model.cluster import Cluster, ContainerStats
from console.model.component import Role
from console.model.incident import Finding, Vantage
from console.model.vocabulary import Symptom

from .standing_findings import Ledger

_WATCHED_ROLES = (Role.PD, Role.STORE, Role.LOAD)
WINDOW_S = 10.0
MIN_THROTTLED_PERCENT = 20.0  # percent of the time, summed over all threads
MIN_QUIET_THROTTLED_PERCENT = 2.0  # percent; enough if it is nearly as long as the process runs
MIN_SHARE_OF_RUNNING = 0.8
MIN_SAMPLES = 2  # with any throttling; a container without a quota has none
CALM_S = 6.5


@dataclass
class _ThrottledSamples:
    at: float = -1.0
    samples: deque[tuple[float, float, float, float]] = field(default_factory=deque)  # t, seconds, throttled %, cpu %

    def add_sample(self, stats: ContainerStats, throttled: float) -> None:
        """Add a sample, and drop those that are older than the window, unless a slow engine leaves too few."""
        self.samples.append((stats.at, min(WINDOW_S, stats.at - self.at), throttled, stats.cpu_pct or 0.0))
        self.at = stats.at
        while len(self.samples) > MIN_SAMPLES and self.samples[0][0] < stats.at - WINDOW_S:
            self.samples.popleft()

    def calculate_mean(self, which: int) -> float:
        """Return the mean of one column since the first throttled sample."""
        first = next((i for i, s in enumerate(self.samples) if s[2] > 0), 0)
        rows = list(self.samples)[first:]
        return sum(s[1] * s[which] for s in rows) / (sum(s[1] for s in rows) or 1.0)


class ThrottlingDetector:
    """Detector over the engine's CPU counters."""

    raises: ClassVar[tuple[Symptom, ...]] = (Symptom.THROTTLED,)

    def __init__(self) -> None:
        self._samples: dict[str, _ThrottledSamples] = {}

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge the samples that are new."""
        for c in cluster.containers.values():
            stats = c.stats
            if c.role not in _WATCHED_ROLES or stats is None or stats.throttled_pct is None:
                continue
            samples = self._samples.setdefault(c.service, _ThrottledSamples(stats.at))
            if stats.at > samples.at:
                samples.add_sample(stats, stats.throttled_pct)
                self._judge_container(c.service, samples, ledger)

    @staticmethod
    def _judge_container(name: str, samples: _ThrottledSamples, ledger: Ledger) -> None:
        marks = [t for t, _, throttled, _ in samples.samples if throttled > 0]
        if not marks or samples.at - marks[-1] >= CALM_S:
            ledger.clear_finding(Vantage.DOCKER, Symptom.THROTTLED, name, marks[-1] if marks else samples.at)
            return
        throttled, ran = samples.calculate_mean(2), samples.calculate_mean(3)
        if len(marks) >= MIN_SAMPLES and (
            throttled >= MIN_THROTTLED_PERCENT
            or (throttled >= MIN_QUIET_THROTTLED_PERCENT and throttled >= MIN_SHARE_OF_RUNNING * ran)
        ):
            text = f"{name} is limited by its CPU quota: throttled {throttled:.0f} % of the time, running {ran:.0f} %"
            onset = marks[0] - 1.0  # a sample covers the seconds before it
            ledger.raise_finding(
                Finding(Vantage.DOCKER, Symptom.THROTTLED, name, onset, samples.at, text, value=throttled)
            )
