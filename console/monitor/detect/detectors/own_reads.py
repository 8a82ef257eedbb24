"""Detects unavailable regions and slow stores from the read probes."""

from collections import Counter, defaultdict

from console.model.clients.reads import ReadRound
from console.model.cluster import Cluster
from console.model.vocabulary import Symptom
from console.monitor.detect.baseline import Baseline
from console.monitor.detect.ledger import Detector, Ledger, Samples
from console.monitor.detect.symptoms import Signal

from .clients import LATENCY_TUNING


class OwnReadsDetector(Detector):
    raises = (Symptom.UNSERVED, Symptom.READS_SLOW)

    def __init__(self) -> None:
        self._samples = Samples()
        self._waits: dict[str, Baseline] = defaultdict(lambda: Baseline(LATENCY_TUNING))
        self._stalled_store: str | None = None

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate the latest round if it is new. Missing rounds end no finding, unless the probes are paused."""
        latest = cluster.reads.find_present_round(cluster.t)
        if latest is None:
            if cluster.reads.pause_reason:
                self._stalled_store = None
                ledger.clear_all(self.raises)
        elif self._samples.take("round", latest.t):
            names = _map_store_names(cluster)
            self._evaluate_stall(latest, names, ledger)
            self._evaluate_waits(latest, names, ledger)

    def _evaluate_stall(self, latest_round: ReadRound, names: dict[int, str], ledger: Ledger) -> None:
        """Attribute a stall to the store that led most of the stalled regions, until the stall ends."""
        if not latest_round.is_stall:
            ledger.clear(Symptom.UNSERVED, self._stalled_store, latest_round.t - latest_round.seconds / 2)
            self._stalled_store = None
            return
        counts = Counter(names[store] for store in latest_round.stalled if store in names)
        if self._stalled_store is None and counts:
            self._stalled_store = counts.most_common(1)[0][0]
        name = self._stalled_store
        if name is None:
            return
        onset = latest_round.t - latest_round.waited_s
        earlier_finding = ledger.find(Symptom.UNSERVED, name)
        most_stalled: float = len(latest_round.stalled)
        if earlier_finding is not None and earlier_finding.value is not None:
            most_stalled = max(most_stalled, earlier_finding.value)
        ledger.report(Symptom.UNSERVED, name, onset, value=most_stalled, detail=str(latest_round.regions))

    def _evaluate_waits(self, latest_round: ReadRound, names: dict[int, str], ledger: Ledger) -> None:
        """Detect slow stores from the latency of the read probes.

        Only each store's fastest read is used, because slower ones may have waited for an election. One read per second
        is sensitive to host noise, so slow reads can support an incident but never open one.
        """
        fastest_ms: dict[str, float] = {}
        for read in latest_round.served:
            if (name := names.get(read.store)) is not None:
                fastest_ms[name] = min(read.ms, fastest_ms.get(name, read.ms))
        for name, ms in fastest_ms.items():
            if not ledger.noise.is_unusable(Signal.PERFORMANCE):
                self._waits[name].add_value(latest_round.t, ms)
                ledger.report_series(Symptom.READS_SLOW, name, self._waits[name], is_strong=False)
        for name, series in self._waits.items():
            if series.is_unusual and latest_round.t - series.latest_at > LATENCY_TUNING.run * latest_round.seconds:
                ledger.clear(Symptom.READS_SLOW, name, series.latest_at)  # the store no longer leads a sampled region


def _map_store_names(cluster: Cluster) -> dict[int, str]:
    return {store.pd.id: name for name, store in cluster.stores.items() if store.pd is not None}
