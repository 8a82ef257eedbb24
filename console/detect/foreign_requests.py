"""Detector of load from other clients by the stores' counters: they serve far more than the client asks for.

The counters also show where the additional requests go: to one store (hot keys), or to all that lead regions.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from statistics import median
from typing import ClassVar

from console.model.cluster import Cluster, StoreMetrics
from console.model.incident import Finding, Vantage
from console.model.vocabulary import Symptom

from .open_incident import SLOWNESS
from .standing_findings import Ledger
from .store_baseline import FRESH_SCRAPE_S, MAX_PAST_SCRAPES, MIN_PAST_SCRAPES
from .throughput import find_newer_intervals

# Times the requests that the client explains. TiKV publishes its counters in bursts, so a small excess has to last,
# unless the engine's counters show it too.
MIN_GROWTH, MIN_CLEAR_GROWTH, MIN_EXCESS_ROUNDS = 1.5, 2.5, 3
MAX_ENDED_GROWTH = 1.3
MIN_INCREASE = 20.0  # requests a second
COUNTER_DELAY_S = 3.0  # a scrape may count requests from so long before the previous one
RECOVERY_S = 10.0  # after a failure, clients repeat requests until they have found the new leaders
NEW_NORMAL_S = 600.0
MAX_COLD_SHARE = 0.3  # of the additional requests that the other stores would get from a general load
MAX_USUAL_HOT_SHARE = 0.9  # a store that usually serves more gets nearly all of any load
SHARE_ROUNDS = 4  # PD moves leaders, so only the latest rounds tell the usual share of a store
_KEY = Vantage.PROBE, Symptom.FOREIGN_LOAD, None


@dataclass(frozen=True, slots=True)
class _Round:
    """One scrape of every store, and the operations a second of the client: their mean and highest level meanwhile."""

    began: float
    middle: float  # of the busiest store's scrape: the most likely time of a change that this round shows first
    ended: float
    requests: Mapping[str, float]
    mean_ops: float
    peak_ops: float

    @property
    def total(self) -> float:
        """The requests a second of all stores."""
        return sum(self.requests.values())


@dataclass
class _Excess:
    """The rounds in a row with more requests than the client explains."""

    first: _Round
    votes: Counter[str] = field(default_factory=Counter)  # rounds by their hot store; "" for none


class ForeignRequestsDetector:
    """Detector over the requests that stores serve for each operation of the client."""

    raises: ClassVar[tuple[Symptom, ...]] = (Symptom.FOREIGN_LOAD,)

    def __init__(self) -> None:
        self._judged_at = -1.0
        self._troubled_at = -RECOVERY_S
        self._run = 0
        self._past: deque[_Round] = deque(maxlen=MAX_PAST_SCRAPES)
        self._placed: deque[_Round] = deque(maxlen=SHARE_ROUNDS)  # also those after a failure, which moves leaders
        self._excess: _Excess | None = None

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge the requests once every store has been scraped again."""
        if any(f.component is not None and f.alone and f.symptom not in SLOWNESS for f in ledger.active.values()):
            self._troubled_at = cluster.t
        is_new_normal = self._excess is not None and cluster.t - self._excess.first.began > NEW_NORMAL_S
        if cluster.workload.counters.restarts != self._run or is_new_normal:
            self._run = cluster.workload.counters.restarts
            self._past.clear()
        now = _read_round(cluster, self._judged_at)
        if now is None:
            if cluster.t - self._judged_at > 2 * FRESH_SCRAPE_S:
                self._end_excess(self._judged_at, ledger)
            return
        self._judged_at = now.ended
        if now.began - self._troubled_at < RECOVERY_S and self._excess is None:
            self._note_shares(now)
            return
        growth = self._calculate_growth(now)
        if growth >= (MAX_ENDED_GROWTH if ledger.has_finding(*_KEY) else MIN_GROWTH):
            self._judge_excess(now, growth, ledger)
            return
        self._end_excess(now.began, ledger)
        if now.mean_ops > 0 and now.total > 0:
            self._past.append(now)
            self._note_shares(now)

    def _note_shares(self, now: _Round) -> None:
        if now.total > 0:
            self._placed.append(now)

    def _end_excess(self, t: float, ledger: Ledger) -> None:
        self._excess = None
        ledger.clear_finding(*_KEY, t)

    def _calculate_growth(self, now: _Round) -> float:
        """Return the requests as a multiple of those that the client explains, or of the usual ones if it does less."""
        if len(self._past) < MIN_PAST_SCRAPES:
            return 1.0
        ops = (now.mean_ops + now.peak_ops) / 2  # the scrapes may cover only the client's faster seconds
        expected = max(self._find_requests_per_op() * ops, min(r.total for r in list(self._past)[-SHARE_ROUNDS:]))
        return now.total / expected if now.total - expected >= MIN_INCREASE else 1.0

    def _find_requests_per_op(self) -> float:
        return median(r.total / r.mean_ops for r in self._past)

    def _judge_excess(self, now: _Round, growth: float, ledger: Ledger) -> None:
        excess = self._excess = self._excess or _Excess(now)
        excess.votes[self._find_hot_store(now)] += 1
        is_clear = growth >= MIN_CLEAR_GROWTH or ledger.has_finding(Vantage.DOCKER, Symptom.FOREIGN_LOAD, None)
        if not is_clear and excess.votes.total() < MIN_EXCESS_ROUNDS:
            return
        hot = excess.votes.most_common(1)[0][0] if 2 * excess.votes[""] < excess.votes.total() else ""
        text = f"the stores serve {growth:.1f} times the requests of the client: others load {hot or 'them'}"
        only = next((name for name, share in self._find_shares(now).items() if share > MAX_USUAL_HOT_SHARE), "")
        attrs = {"hot_store": hot, "only_store": "" if hot else only}
        ledger.raise_finding(Finding(*_KEY, excess.first.middle, now.ended, text, value=growth, attrs=attrs))
        ledger.describe_finding(*_KEY, text, attrs)

    def _find_shares(self, now: _Round) -> dict[str, float]:
        return {name: median(r.requests.get(name, 0.0) / r.total for r in self._placed) for name in now.requests}

    def _find_hot_store(self, now: _Round) -> str:
        """Return the store that gets nearly all additional requests, far beyond its usual share; else ""."""
        own = self._find_requests_per_op() * now.mean_ops
        shares = self._find_shares(now)
        added = {name: max(0.0, rate - shares[name] * own) for name, rate in now.requests.items()}
        first = max(added, key=lambda name: added[name])
        total = sum(added.values())
        is_hot = (
            total - added[first] < MAX_COLD_SHARE * (1 - shares[first]) * total and shares[first] <= MAX_USUAL_HOT_SHARE
        )
        return first if is_hot else ""


def _read_round(cluster: Cluster, after: float) -> _Round | None:
    """Return the newest scrapes if all are later than `after` and the client has reported on their time."""
    scrapes: dict[str, StoreMetrics] = {}
    for name, store in cluster.stores.items():
        metrics = store.metrics
        if metrics is None or cluster.t - metrics.at > 2 * FRESH_SCRAPE_S:
            continue
        if metrics.at <= after or "grpc_n" not in metrics.rates:
            return None
        scrapes[name] = metrics
    if not scrapes or cluster.workload.by_stores:
        return None
    began, ended = min(m.at - m.seconds for m in scrapes.values()), max(m.at for m in scrapes.values())
    intervals = find_newer_intervals(cluster.workload, began - COUNTER_DELAY_S)
    seconds = sum(i.seconds for i in intervals)
    if seconds <= 0 or intervals[-1].t < ended - 1.0:
        return None
    requests = {name: m.rates["grpc_n"] for name, m in scrapes.items()}
    busiest = max(scrapes.values(), key=lambda m: m.rates["grpc_n"])
    mean_ops, peak_ops = sum(i.count for i in intervals) / seconds, max(i.ops for i in intervals)
    return _Round(began, busiest.at - busiest.seconds / 2, ended, requests, mean_ops, peak_ops)
