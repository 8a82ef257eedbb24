"""The fold of what servers answer themselves: probes, the stores' metrics, and the load by their counters."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from console.boundary import caps
from console.model.cluster import MAX_UNREAD_LINES, NEVER_PROBED, Cluster, Interval, Probe, Store, StoreMetrics
from console.model.component import Role
from console.model.component_health import Condition, is_load_running, judge_components
from console.model.observation import HttpAnswer, Observation, Reach

from .workload import MAX_INTERVALS, start_anew

# TiKV lists these counters only from their first event on, so a missing one is zero.
_EVENT_COUNTERS = frozenset(("pd_failures", "errors", "disk_full_errors"))


def fold_metrics(cluster: Cluster, obs: Observation) -> Cluster:
    """Fold `metrics`: `{series: value}` of one store. A failed scrape is a source error and does not arrive here."""
    if not isinstance(obs.data, Mapping):
        return cluster
    values = {str(k): float(v) for k, v in obs.data.items() if isinstance(v, (int, float)) and not isinstance(v, bool)}
    store = cluster.stores.get(obs.src) or Store(obs.src)
    before = store.metrics
    restarted = before is None or values.get("process_start_time_seconds") != before.values.get(
        "process_start_time_seconds"
    )
    rates = {} if restarted or before is None else _calculate_rates(before, values, obs.t)
    seconds = max(0.0, obs.t - before.at) if before is not None else 0.0
    store = replace(store, metrics=StoreMetrics(at=obs.t, values=values, rates=rates, seconds=seconds))
    return add_served_interval(add_store(cluster, store), obs.t)


def _calculate_rates(before: StoreMetrics, values: Mapping[str, float], t: float) -> dict[str, float]:
    seconds = t - before.at
    if seconds <= 0:
        return dict(before.rates)
    return {
        k: (v - before.values.get(k, 0.0)) / seconds
        for k, v in values.items()
        if k in before.values or k in _EVENT_COUNTERS
    }


MIN_INTERVAL_S = 4.5  # stores are scraped every five seconds, each at its own moment
CLIENT_SILENT_S = 30.0  # a client prints every ten seconds at the latest, and two summaries make an interval
SCRAPED_S = 15.0  # of a session: after it, each store that can be asked has been scraped twice
MIN_SERVED = 1.0  # requests/s, from which on a load is taken to be there although the known client has ended


def add_served_interval(cluster: Cluster, t: float) -> Cluster:
    """Add an interval with what the stores served, unless a client tells its own figures. `t`: time of a scrape."""
    load = cluster.workload
    if not load.by_stores and _is_client_heard(cluster, t):
        return cluster
    latest = load.intervals[-1].t if load.by_stores and load.intervals else None
    if latest is not None and t - latest < MIN_INTERVAL_S:
        return cluster
    counted = _list_counted(cluster, t)
    if not counted or (t < SCRAPED_S and len(counted) < len(cluster.stores)):
        return cluster
    interval = _sum_up(counted, t, t - latest if latest is not None else max(m.seconds for m in counted))
    if not load.by_stores:
        if load.last_summary is not None and interval.ops < MIN_SERVED:
            return cluster
        load = start_anew(load, by_stores=True)
    return replace(cluster, workload=replace(load, intervals=(*load.intervals, interval)[-MAX_INTERVALS:]))


def _is_client_heard(cluster: Cluster, t: float) -> bool:
    """Return whether a client has told its figures of late, or may begin to."""
    load, source = cluster.workload, cluster.sources.get("ycsb")
    if load.last_summary is not None and t - load.last_summary <= CLIENT_SILENT_S:
        return True
    if not is_load_running(cluster) or (source is not None and not source.ok):
        return False
    return load.last_summary is not None or (load.not_understood < MAX_UNREAD_LINES and t < CLIENT_SILENT_S)


def _list_counted(cluster: Cluster, t: float) -> list[StoreMetrics]:
    """Return the metrics of the stores that can serve at this moment, each with its rates."""
    lost = {h.name for h in judge_components(cluster, Role.STORE) if h.condition is Condition.LOST}
    known = (s.metrics for s in cluster.stores.values() if s.name not in lost)
    return [metrics for metrics in known if metrics is not None and _is_current(metrics, t)]


def _is_current(metrics: StoreMetrics, t: float) -> bool:
    return "grpc_n" in metrics.rates and t - metrics.at <= 2 * metrics.seconds


def _sum_up(counted: list[StoreMetrics], t: float, seconds: float) -> Interval:
    rates = {name: sum(m.rates.get(name, 0.0) for m in counted) for name in ("grpc_n", "grpc_s", "errors")}
    failed = min(rates["grpc_n"], max(0.0, rates["errors"]))
    served = max(0.0, rates["grpc_n"] - failed)
    mean_us = 1e6 * rates["grpc_s"] / rates["grpc_n"] if rates["grpc_n"] > 0 else None
    count = round(served * seconds)
    return Interval(
        t=t,
        seconds=seconds,
        count=count,
        ops=served,
        mean_us=mean_us if count else None,
        errors=round(failed * seconds),
        p99_us=None,
        spent_us=round(count * (mean_us or 0.0)),
    )


# Assumed duration of a request that timed out, if the record does not hold it (flight-record: silence for 2 s).
SILENCE_S = 2.0
_TIMED_OUT = (Reach.SILENT, Reach.UNREACHABLE)


def find_request_start(t: float, answer: HttpAnswer) -> float:
    """Return when the request for this answer was made; for a time-out the silence began then."""
    if answer.reach not in _TIMED_OUT:
        return t
    waited = SILENCE_S if answer.rtt_ms is None else answer.rtt_ms / 1000
    return t - waited


def add_answer(cluster: Cluster, obs: Observation, endpoint: str, answer: HttpAnswer) -> Cluster:
    """Return the cluster after one more answer of a component. Only known ones have probes, as a limit."""
    if obs.src not in cluster.stores and obs.src not in cluster.members and obs.src not in cluster.containers:
        return cluster
    probes = cluster.get_probes(obs.src)
    probe = update_probe(probes.get(endpoint, NEVER_PROBED), obs.t, answer)
    return replace(cluster, probes={**cluster.probes, obs.src: {**probes, endpoint: probe}})


def update_probe(probe: Probe, t: float, answer: HttpAnswer) -> Probe:
    """Return the probe after one more answer."""
    if answer.reach is Reach.UNKNOWN:  # no information: the previous state neither ends nor is confirmed
        return replace(probe, at=t if probe.reach is Reach.UNKNOWN else probe.at, detail=answer.detail)
    ok = answer.reach is Reach.OK
    start = find_request_start(t, answer)
    same = answer.reach is probe.reach
    usual, rtt = probe.rtt_usual_ms, answer.rtt_ms
    if ok and rtt is not None:
        usual = rtt if usual is None else usual + (rtt - usual) * 0.05
    return Probe(
        reach=answer.reach,
        since=probe.since if same else max(start, probe.since if probe.reach is not Reach.UNKNOWN else start),
        at=t,
        last_ok=t if ok else probe.last_ok,
        rtt_ms=rtt if ok else probe.rtt_ms,
        rtt_usual_ms=usual,
        detail="" if ok else answer.detail[:200],
        misses=0 if ok else probe.misses + 1,
        down_since=None if ok else (start if probe.down_since is None else probe.down_since),
        missed_at=probe.missed_at if ok else t,
        resent=probe.resent + answer.resent,
        path_ms=answer.path_ms if answer.path_ms is not None else probe.path_ms,
    )


def add_store(cluster: Cluster, store: Store) -> Cluster:
    """Return the cluster with a store added or replaced; a new store beyond the limit is left out."""
    if store.name not in cluster.stores and len(cluster.stores) >= caps.MAX_STORES:
        return cluster
    return replace(cluster, stores={**cluster.stores, store.name: store})
