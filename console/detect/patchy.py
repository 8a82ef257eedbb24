"""Detector of patchy connections: a live process of which some requests get an answer and others do not.

A silent process misses every request. Flapping alternates between whole seconds with and without answers. A patchy
connection is neither: the network loses packets.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from itertools import pairwise
from typing import ClassVar

from console.model.cluster import Cluster, Probe
from console.model.cluster_level import is_console_delayed
from console.model.component_health import may_wait_for_scrape
from console.model.incident import Finding, Vantage
from console.model.observation import Reach
from console.model.vocabulary import Symptom

from .probe import list_own_probes, list_targets
from .standing_findings import Ledger

WINDOW_S = 10.0
MIN_OUTCOMES = 4  # missed requests, and as many answered ones
MIN_CHANGES = 5  # changes between answered and missed within the window
CALM_S = 6.0  # without a missed request the finding is cleared


@dataclass
class _ProbeOutcomes:
    """The outcomes at one address of a process. Outcomes of two addresses together would look patchy in any silence."""

    seen: deque[tuple[float, bool]] = field(default_factory=deque)  # (time, answered)
    missed: deque[float] = field(default_factory=deque)  # times of the missed requests

    def add_outcome(self, probe: Probe) -> bool:
        """Add the newest outcome; return False if it is not new."""
        if self.seen and probe.at <= self.seen[-1][0]:
            return False
        answered = probe.reach.answered
        self.seen.append((probe.at, answered))
        if not answered:
            self.missed.append(probe.at)
        while self.seen[0][0] < probe.at - WINDOW_S:
            if not self.seen.popleft()[1]:
                self.missed.popleft()
        return True

    @property
    def patchy(self) -> bool:
        """Whether there are enough outcomes of both kinds, in frequent alternation."""
        missed = len(self.missed)
        if missed < MIN_OUTCOMES or len(self.seen) - missed < MIN_OUTCOMES:
            return False
        return sum(a[1] != b[1] for a, b in pairwise(self.seen)) >= MIN_CHANGES


class PatchyDetector:
    """Detector over the console's requests, at the published port and at each process's own address."""

    raises: ClassVar[tuple[Symptom, ...]] = (Symptom.PATCHY,)

    def __init__(self) -> None:
        self._probed: dict[str, dict[str, _ProbeOutcomes]] = {}

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge the new outcomes of every process."""
        if is_console_delayed(cluster):
            return
        for name, probe, _ in list_targets(cluster):
            self._judge_probe(name, "published", probe, cluster, ledger)
        for name, probe in list_own_probes(cluster):
            self._judge_probe(name, "own", probe, cluster, ledger)

    def _judge_probe(self, name: str, address: str, probe: Probe, cluster: Cluster, ledger: Ledger) -> None:
        is_excused = probe.reach is Reach.SILENT and may_wait_for_scrape(name, cluster)
        if is_excused and not ledger.has_finding(Vantage.PROBE, Symptom.RESENDS, name):
            return
        outcomes_by_address = self._probed.setdefault(name, {})
        outcomes = outcomes_by_address.setdefault(address, _ProbeOutcomes())
        if not outcomes.add_outcome(probe):
            return
        if outcomes.patchy:
            missed = outcomes.missed
            text = f"{name} answers only some requests: {len(missed)} of {len(outcomes.seen)} failed within 10 s"
            share = len(missed) / len(outcomes.seen)
            ledger.raise_finding(Finding(Vantage.PROBE, Symptom.PATCHY, name, missed[0], probe.at, text, value=share))
            return
        last = max((w.missed[-1] for w in outcomes_by_address.values() if w.missed), default=None)
        if last is None or probe.at - last >= CALM_S:
            ledger.clear_finding(Vantage.PROBE, Symptom.PATCHY, name, probe.at if last is None else last)
