"""Detects network latency from TiDB's requests, for stores whose path the console cannot measure.

TiDB times each request, and subtracts the time that TiKV reports for it. Queues on a busy server inflate the result,
but some requests still pass quickly. Under a network delay, none does.
"""

from typing import NamedTuple

from console.model.cluster import Cluster
from console.model.sql.sql_evidence import SqlMetric, SqlRates
from console.model.vocabulary import Symptom
from console.monitor.detect.ledger import Detector, Ledger

EVALUATION_PERIOD_S = 0.9
MIN_REQUESTS_PER_S = 2.0
MIN_FAST_SHARE = 0.5  # of the requests to a nearby store


class _Requests(NamedTuple):
    fast_share: float
    mean_ms: float


class RpcLatencyDetector(Detector):
    """Detects a store that used to be near TiDB, and that no request now reaches quickly, unlike most other stores."""

    raises = (Symptom.RPC_LATENCY,)

    def __init__(self) -> None:
        self._evaluated_at = 0.0
        self._usual_ms: dict[str, float] = {}  # by store, when it was last near

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        if not cluster.sql.samples or cluster.t - self._evaluated_at < EVALUATION_PERIOD_S:
            return
        self._evaluated_at = cluster.t
        rates = cluster.sql.measure_rates(cluster.t)
        requests_by_store = {} if rates is None else _list_requests(cluster, rates)
        near_count = sum(each.fast_share >= MIN_FAST_SHARE for each in requests_by_store.values())
        has_control = 2 * near_count >= len(requests_by_store)  # otherwise the delay is at TiDB
        far_stores = []
        for name, requests in requests_by_store.items():
            if requests.fast_share >= MIN_FAST_SHARE:
                self._usual_ms[name] = min(requests.mean_ms, self._usual_ms.get(name, requests.mean_ms))
            elif not requests.fast_share and name in self._usual_ms and not cluster.is_path_measured(name):
                far_stores.append(name)
        if rates is not None and has_control:
            for name in far_stores:
                mean_ms = requests_by_store[name].mean_ms
                ledger.report(Symptom.RPC_LATENCY, name, rates.began, value=mean_ms, baseline=self._usual_ms[name])
        ledger.clear_all(self.raises, but=far_stores)


def _list_requests(cluster: Cluster, rates: SqlRates) -> dict[str, _Requests]:
    """Return the statistics of each store that gets enough requests."""
    found = {}
    for name, store in cluster.stores.items():
        if store.pd is None:
            continue
        rate = rates.get(f"{SqlMetric.NETWORK_COUNT}{store.pd.id}")
        if rate >= MIN_REQUESTS_PER_S:
            fast_rate = rates.get(f"{SqlMetric.NETWORK_FAST}{store.pd.id}")
            seconds = rates.get(f"{SqlMetric.NETWORK_SECONDS}{store.pd.id}")
            found[name] = _Requests(fast_rate / rate, 1000 * seconds / rate)
    return found
