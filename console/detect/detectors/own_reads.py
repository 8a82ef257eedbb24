"""Detectors over the console's own reads: regions that do not serve, a slow store, and a cut between two stores."""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass

from console.detect.baseline import Baseline
from console.detect.ledger import Detector, Ledger, Samples
from console.detect.symptoms import Witness
from console.model.cluster import MISSES_UNTIL_LOST, Cluster
from console.model.reads import ReadRound
from console.model.vocabulary import Symptom

from .clients import LATENCY_TUNING

_STALL_SYMPTOMS = (Symptom.UNSERVED, Symptom.UNCONFIRMED)


class OwnReadsDetector(Detector):
    """Judges each round of the reading client."""

    raises = (*_STALL_SYMPTOMS, Symptom.READS_SLOW)

    def __init__(self) -> None:
        self._samples = Samples()
        self._waits: dict[str, Baseline] = defaultdict(lambda: Baseline(LATENCY_TUNING))
        self._stalled_store: str | None = None

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge the latest round, if it is new. Without rounds nothing is known, so the findings end."""
        latest = cluster.reads.find_present_round(cluster.t)
        if latest is None:
            if not ledger.noise.is_void(Witness.READS):
                self._stalled_store = None
                ledger.clear_all(self.raises)
        elif self._samples.take("round", latest.t):
            names = _map_store_names(cluster)
            self._judge_stall(latest, names, ledger)
            self._judge_waits(latest, names, ledger)

    def _judge_stall(self, latest: ReadRound, names: dict[int, str], ledger: Ledger) -> None:
        """Report a stall for the store that led most of its regions. The finding stays there while they come back."""
        if not latest.is_stall:
            for symptom in _STALL_SYMPTOMS:
                ledger.clear(symptom, self._stalled_store, latest.t - latest.seconds / 2)
            self._stalled_store = None
            return
        counts = Counter(names[store] for store in latest.stalled if store in names)
        if self._stalled_store is None and counts:
            self._stalled_store = counts.most_common(1)[0][0]
        name = self._stalled_store
        if name is None:
            return
        onset = latest.t - latest.waited_s
        earlier = ledger.find(Symptom.UNSERVED, name)
        most_stalled: float = len(latest.stalled)
        if earlier is not None and earlier.value is not None:
            most_stalled = max(most_stalled, earlier.value)
        ledger.report(Symptom.UNSERVED, name, onset, value=most_stalled, other=str(latest.regions))
        if any(names.get(store) == name for store in latest.unconfirmed):
            ledger.report(Symptom.UNCONFIRMED, name, onset)

    def _judge_waits(self, latest: ReadRound, names: dict[int, str], ledger: Ledger) -> None:
        """Judge the fastest read of each store: one that waited for an election says nothing about the new leader.

        A single read a second follows every hiccup of the host, so slow reads support an incident, but open none.
        """
        fastest_ms: dict[str, float] = {}
        for read in latest.served:
            if (name := names.get(read.store)) is not None:
                fastest_ms[name] = min(read.ms, fastest_ms.get(name, read.ms))
        for name, ms in fastest_ms.items():
            if not ledger.noise.is_void(Witness.PACE):
                self._waits[name].add_value(latest.t, ms)
                ledger.report_series(Symptom.READS_SLOW, name, self._waits[name], alone=False)
        for name, series in self._waits.items():
            if series.is_unusual and latest.t - series.latest_at > LATENCY_TUNING.run * latest.seconds:
                ledger.clear(Symptom.READS_SLOW, name, series.latest_at)  # the store leads no sampled region any more


@dataclass(slots=True)
class _Misses:
    """The confirmations that one follower has not given to one leader."""

    first_at: float  # of those in the present row
    latest_at: float
    in_a_row: int = 0


class LinkCutDetector(Detector):
    """Detector of two stores that miss each other in both directions, while neither has missed a third one."""

    raises = (Symptom.LINK_CUT,)

    def __init__(self) -> None:
        self._samples = Samples()
        self._misses: dict[tuple[str, str], _Misses] = {}  # by leader and follower

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge the followers that the latest round has asked."""
        latest = cluster.reads.find_present_round(cluster.t)
        if latest is None:
            self._misses.clear()
            ledger.clear_all(self.raises)
        elif self._samples.take("round", latest.t):
            names = _map_store_names(cluster)
            for link in latest.links:
                if link.leader in names and link.follower in names:
                    self._note_answer(names[link.leader], names[link.follower], link.is_heard, latest.t, ledger)
            for leader, follower in self._misses:
                if (onset := self._find_cut(leader, follower)) is not None:
                    ledger.report(Symptom.LINK_CUT, leader, onset - latest.seconds, other=follower)

    def _note_answer(self, leader: str, follower: str, is_heard: bool, t: float, ledger: Ledger) -> None:
        misses = self._misses.get((leader, follower))
        if not is_heard:
            if misses is None or not misses.in_a_row:
                misses = self._misses[leader, follower] = _Misses(first_at=t, latest_at=t)
            misses.latest_at = t
            misses.in_a_row += 1
        elif misses is not None:
            misses.in_a_row = 0
            for name, other in ((leader, follower), (follower, leader)):
                finding = ledger.find(Symptom.LINK_CUT, name)
                if finding is not None and finding.other == other:
                    ledger.clear(Symptom.LINK_CUT, name, misses.latest_at)

    def _find_cut(self, one: str, other: str) -> float | None:
        """Return since when the link of two stores is the only one that either of them misses; None if it is not."""
        there = self._misses[one, other]
        back = self._misses.get((other, one))
        if back is None or min(there.in_a_row, back.in_a_row) < MISSES_UNTIL_LOST:
            return None
        onset = min(there.first_at, back.first_at)
        neighbours = (misses for ends, misses in self._misses.items() if len({one, other}.intersection(ends)) == 1)
        return None if any(misses.latest_at >= onset for misses in neighbours) else onset


def _map_store_names(cluster: Cluster) -> dict[int, str]:
    return {store.pd.id: name for name, store in cluster.stores.items() if store.pd is not None}
