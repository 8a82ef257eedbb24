"""Detects load from unmonitored clients, and stores that serve nearly all traffic.

Hot keys are detected from store counters, because PD takes at least 25s to list them.
"""

import math
from collections import Counter, defaultdict, deque
from collections.abc import Mapping
from itertools import takewhile
from statistics import median

from msgspec import Struct

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.consistency import CheckPhase
from console.model.incidents.incident import Finding
from console.model.servers.state import InstanceStats, StoreMetrics
from console.model.vocabulary import Symptom
from console.monitor.detect.baseline import Baseline, Tuning
from console.monitor.detect.ledger import Detector, Ledger
from console.monitor.detect.symptoms import MOMENT_S, Signal

from .clients import find_newer_intervals
from .metrics import FRESH_SCRAPE_S, find_middle

# TiKV updates its counters in bursts and instances are sampled at different times, so an excess must persist.
REQUESTS_PER_OP = Tuning(ratio=1.5, run=2, adapts=True)
BYTES_PER_BYTE = Tuning(ratio=1.6, run=3, window=40, adapts=True)
MIN_TOTAL_GROWTH = 1.15  # total load must also grow, because a slower client alone raises the ratio
MIN_INCREASE = 20.0
NOISE_SIGMAS = 3  # A count of N random arrivals has a standard deviation of sqrt(N).
SHARE_ROUNDS = 4  # PD moves leaders, so only recent rounds show a store's normal share
MAX_COLD_SHARE = 0.3  # maximum fraction of their expected extra load that the other stores may get
MAX_SHARE = 0.85  # a store above this share gets nearly all of any load
_NO_HOT_STORE = ""  # the extra load is spread evenly


class _Round(Struct, frozen=True):
    """One sample of every store."""

    t: float  # estimated time of a change first seen in this round
    ended: float
    client: float  # load from the monitored client
    served: Mapping[str, float]  # load received by each store
    noise: float = 0.0  # the relative error of `client`, which is large if it counts few operations
    has_stall: bool = False  # The catch-up after a stall distorts `client`.

    @property
    def total(self) -> float:
        return sum(self.served.values())


class _Meter:
    """Tracks the ratio of store load to client load, which is constant unless another client is active."""

    def __init__(self, signal: Signal, tuning: Tuning) -> None:
        self.signal = signal
        self.evaluated_at = -1.0
        self._ratios = Baseline(tuning)
        self._normal_rounds: deque[_Round] = deque(maxlen=SHARE_ROUNDS)
        # Counts the rounds with excess load by their hot store, or under `_NO_HOT_STORE`.
        self._excess_rounds: Counter[str] = Counter()

    def evaluate_round(self, latest: _Round, ledger: Ledger) -> None:
        """Report or clear load from unmonitored clients, based on one sample of every store.

        The sample is also recorded as normal or as having excess load, for use by `report_spread`.
        """
        self.evaluated_at = latest.ended
        ratios = self._ratios
        if ledger.noise.is_unusable(self.signal) and not ratios.is_unusual:
            return

        if latest.has_stall and not ratios.expected:
            return

        ratio = self._measure_ratio(latest)
        is_unusual = ratios.add_value(latest.t, ratio)
        if not is_unusual:
            ledger.clear(Symptom.FOREIGN_LOAD, None, ratios.since, self.signal)
        elif ratios.expected:
            growth = ratios.level / ratios.expected
            ledger.report(Symptom.FOREIGN_LOAD, None, ratios.since, value=growth, signal=self.signal)

        if ratios.deviates(ratio):
            self._excess_rounds[self._find_hot_store(latest)] += 1
        elif not is_unusual and latest.total:
            self._normal_rounds.append(latest)
            self._excess_rounds.clear()

    def _measure_ratio(self, latest: _Round) -> float:
        """Return the ratio of store load to client load, or the normal ratio if the client explains the excess."""
        ratio = latest.total / max(latest.client, 1.0)
        expected = self._ratios.expected
        if not expected or not self._ratios.deviates(ratio):
            return ratio
        is_significant = self._ratios.is_unusual or ratio > expected * (1 + latest.noise)
        return ratio if is_significant and self._has_total_grown(latest) else expected

    def _has_total_grown(self, latest: _Round) -> bool:
        normal_total = 0.0
        if self._normal_rounds:
            normal_total = median(normal.total for normal in self._normal_rounds)
        min_growth = 1 if self._ratios.is_unusual else MIN_TOTAL_GROWTH
        return latest.total >= max(normal_total * min_growth, normal_total + MIN_INCREASE)

    def _is_mostly_hot(self) -> bool:
        """Return whether most rounds with excess load had a hot store."""
        even_count = self._excess_rounds[_NO_HOT_STORE]
        hot_count = self._excess_rounds.total() - even_count
        return hot_count > even_count

    def report_spread(self, ledger: Ledger) -> None:
        """Report whether the extra load goes to one store or to all of them.

        Nothing is reported if one store was already serving nearly all traffic.
        """
        excess = ledger.find(Symptom.FOREIGN_LOAD, None, self.signal)
        if excess is None or max(self._find_shares().values(), default=1.0) > MAX_SHARE:
            for symptom in (Symptom.ONE_BUSY, Symptom.ALL_BUSY):
                ledger.clear(symptom, None, self._ratios.since)
        elif self._is_mostly_hot():
            ledger.withdraw(Symptom.ALL_BUSY, None)
            [(hot_store, _count)] = self._excess_rounds.most_common(1)
            ledger.report(Symptom.ONE_BUSY, None, excess.onset, detail=hot_store)
        else:
            ledger.withdraw(Symptom.ONE_BUSY, None)
            ledger.report(Symptom.ALL_BUSY, None, excess.onset)

    def _find_shares(self) -> dict[str, float]:
        """Return each store's median fraction of the total load in the recent normal rounds."""
        if not self._normal_rounds:
            return {}
        shares = {}
        for name in self._normal_rounds[-1].served:
            shares[name] = median(normal.served.get(name, 0.0) / normal.total for normal in self._normal_rounds)
        return shares

    def _find_hot_store(self, latest: _Round) -> str:
        """Return the store that receives a disproportionate share of the extra load, or `_NO_HOT_STORE`."""
        shares = self._find_shares()
        # Estimate the total store load that the monitored client alone would cause. Whatever a store serves beyond its
        # normal share of that total is extra load.
        expected_total = 0.0
        if shares:
            expected_total = latest.client * median(
                normal.total / max(normal.client, 1.0) for normal in self._normal_rounds
            )
        added_ops = {
            name: max(0.0, rate - shares.get(name, 0.0) * expected_total) for name, rate in latest.served.items()
        }

        # The busiest store is hot if the others get far less of the extra load than their normal share.
        busiest = max(added_ops, key=added_ops.__getitem__)
        total = sum(added_ops.values())
        added_to_others = total - added_ops[busiest]
        normal_share_of_others = 1 - shares.get(busiest, 0.0)
        if added_to_others < MAX_COLD_SHARE * normal_share_of_others * total:
            return busiest
        return _NO_HOT_STORE


class ForeignLoadDetector(Detector):
    """Detects load from other clients, using store request counters and network byte counters."""

    raises = (Symptom.FOREIGN_LOAD, Symptom.ALL_BUSY, Symptom.ONE_BUSY)

    def __init__(self) -> None:
        self._load_identity: object = None
        self._reset_meters()

    def _reset_meters(self) -> None:
        self._request_meter = _Meter(Signal.REQUESTS, REQUESTS_PER_OP)
        self._byte_meter = _Meter(Signal.TRAFFIC, BYTES_PER_BYTE)

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate each meter once all stores have a new sample."""
        load_identity = _identify_load(cluster)
        if load_identity != self._load_identity:
            self._load_identity = load_identity
            self._reset_meters()
            ledger.clear_all(self.raises)
        for meter, read_round in ((self._request_meter, _read_request_round), (self._byte_meter, _read_byte_round)):
            latest = read_round(cluster, meter.evaluated_at)
            if latest is not None:
                meter.evaluate_round(latest, ledger)
            elif cluster.t - meter.evaluated_at > 2 * FRESH_SCRAPE_S:
                ledger.clear(Symptom.FOREIGN_LOAD, None, meter.evaluated_at, meter.signal)
        # Byte counters cannot locate a hot spot, because writes are replicated to other stores.
        self._request_meter.report_spread(ledger)


def _identify_load(cluster: Cluster) -> object:
    """Return a value that changes when the monitored client restarts or a consistency check changes phase.

    The caller resets its baselines when the value changes.
    """
    restarts = cluster.workload.counters.restarts
    check = cluster.consistency
    if check is None:
        return (restarts,)
    # The consistency check adds load, which is steady only in its recording phase. In the phases around it, the time
    # is part of the value, so that the baselines are reset on every tick.
    if check.phase in (CheckPhase.STARTING, CheckPhase.FINISHING):
        return restarts, check.run, check.phase, cluster.t
    return restarts, check.run, check.phase


def _read_request_round(cluster: Cluster, after_time: float) -> _Round | None:
    """Return the stores' request rates, if all scrapes are after `after_time` and client reports cover them."""
    scrapes = {}
    for name, store in cluster.stores.items():
        if store.metrics is not None and cluster.t - store.metrics.at <= 2 * FRESH_SCRAPE_S:
            if store.metrics.at <= after_time or "grpc_n" not in store.metrics.rates:
                return None
            scrapes[name] = store.metrics
    if not scrapes or cluster.workload.counted_by != "client":
        return None
    began = min(m.at - m.seconds for m in scrapes.values())
    ended_at = max(m.at for m in scrapes.values())
    intervals = find_newer_intervals(cluster.workload, began - MOMENT_S)  # scrapes count requests slightly late
    seconds = sum(i.seconds for i in intervals)
    if seconds <= 0 or intervals[-1].t < ended_at - 1.0:
        return None
    if intervals[0].t - intervals[0].seconds > began + MOMENT_S:
        return None  # The client started during the scrape, so the ratio would be too low to learn from.
    # Bias toward the peak rate, because the scrapes may cover only the client's busiest seconds.
    client_load = (sum(i.count for i in intervals) / seconds + max(i.ops for i in intervals)) / 2
    served_ops = {}
    for name, metrics in scrapes.items():
        served_ops[name] = max(0.0, metrics.rates["grpc_n"] - _measure_check_rates(cluster, metrics).get(name, 0.0))
    busiest = max(served_ops, key=served_ops.__getitem__)
    # A check over SQL does not know which stores serve it, so its operations count as the monitored client's.
    for server, rate in _measure_check_rates(cluster, scrapes[busiest]).items():
        if server not in cluster.stores:
            client_load += rate
    noise = NOISE_SIGMAS / math.sqrt(max(1.0, client_load * scrapes[busiest].seconds))
    has_stall = not all(each.count for each in intervals)
    return _Round(find_middle(scrapes[busiest]), ended_at, client_load, served_ops, noise, has_stall)


def _measure_check_rates(cluster: Cluster, metrics: StoreMetrics) -> dict[str, float]:
    """Return the consistency check's request rate to each store or SQL endpoint, over the period of a scrape."""
    if cluster.consistency is None or not metrics.seconds:
        return {}
    sent = Counter[str]()
    for tick in takewhile(lambda tick: tick.ended > metrics.at - metrics.seconds, reversed(cluster.consistency.ticks)):
        if tick.ended <= metrics.at:
            sent.update(tick.sent)
    return {server: count / metrics.seconds for server, count in sent.items()}


def _read_byte_round(cluster: Cluster, after_time: float) -> _Round | None:
    """Return the stores' inbound byte rates, if the client has a sample after `after_time`."""
    client = _find_client_stats(cluster)
    if client is None or client.at <= after_time or not client.tx_rate:
        return None
    if cluster.consistency is not None and cluster.consistency.is_running:
        return None  # the check's bytes cannot be separated from the rest
    received_rates = {}
    for name, instance in cluster.instances.items():
        if instance.role is Role.STORE and instance.stats:
            received_rates[name] = instance.stats.rx_rate or 0.0
    if not received_rates:
        return None
    return _Round(client.at - 1.0, client.at, client.tx_rate, received_rates)


def _find_client_stats(cluster: Cluster) -> InstanceStats | None:
    for instance in cluster.instances.values():
        if instance.role is Role.LOAD and instance.stats:
            return instance.stats
    return None


MIN_SENT_RATE = 20_000.0  # total bytes/s of all stores; heartbeats and Raft alone stay below this
SENT_TUNING = Tuning(ratio=0.0)  # only the baseline is used


class HotStoreDetector(Detector):
    """Identifies a store that was serving nearly all traffic when clients slowed down, which makes it the likely cause.

    In a small benchmark, all keys are in one region, whose leader serves every request (docs/facts/tikv.md 0.3).
    """

    raises = (Symptom.CARRIES_ALL,)
    reads = (Symptom.FALLEN, Symptom.STALLED)

    def __init__(self) -> None:
        self._leaders: dict[str, float] = {}
        self._sent_baselines: dict[str, Baseline] = defaultdict(lambda: Baseline(SENT_TUNING))
        self._sampled_at = 0.0

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Report the store that serves nearly all traffic, if clients are currently affected.

        While they are not, record each store's normal share of the traffic or leaders.
        """
        impact = self._find_client_impact(ledger)
        if impact is None:
            ledger.clear(Symptom.CARRIES_ALL, None, cluster.t)
            self._learn_shares(cluster)
            return
        hot_store = self._find_hot_store(cluster)
        if hot_store is not None:
            ledger.report(Symptom.CARRIES_ALL, None, impact.onset, detail=hot_store)

    def _find_client_impact(self, ledger: Ledger) -> Finding | None:
        for symptom in self.reads:
            finding = ledger.find(symptom, None)
            if finding is not None:
                return finding
        return None

    def _find_hot_store(self, cluster: Cluster) -> str | None:
        """Return the store with nearly all traffic, or with nearly all leaders if traffic samples are missing."""
        sent_rates = {}
        for name, baseline in self._sent_baselines.items():
            if baseline.expected is not None:
                sent_rates[name] = baseline.expected
        if len(sent_rates) == len(cluster.stores):
            shares = sent_rates
            min_total = MIN_SENT_RATE
        else:
            shares = self._leaders
            min_total = 1
        if len(shares) < 2:
            return None
        total = sum(shares.values())
        if total >= min_total and max(shares.values()) >= MAX_SHARE * total:
            return max(shares, key=shares.__getitem__)
        return None

    def _learn_shares(self, cluster: Cluster) -> None:
        sampled_at = self._sampled_at
        self._sampled_at = cluster.t
        for name, store in cluster.stores.items():
            if store.pd is not None and store.pd.leaders is not None:
                self._leaders[name] = store.pd.leaders
            stats = cluster.instances[name].stats if name in cluster.instances else None
            if stats is not None and stats.tx_rate is not None and stats.at > sampled_at:
                self._sent_baselines[name].add_value(stats.at, stats.tx_rate)
