"""Describes each server for the model: its state, probes and metrics, and how they have changed.

A store's metrics are taken as the rules get them, so a newly scraped count or timer appears here too.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import groupby

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.component_health import is_waiting_for_scrape
from console.model.observation import Reach
from console.model.servers.state import EngineEvent, StoreMetrics
from console.model.sql.sql_evidence import SqlMetric
from console.tikv.names import find_role

from .history import ClusterHistory

ROLE_NAMES = {Role.STORE: "store", Role.PD: "PD member", Role.TIDB: "TiDB server"}
LARGE_CHANGE = 2.0  # ratio to the baseline
MIN_CHANGE = 1.0  # in the measurement's own unit, which is chosen so that less does not matter
MAX_CHANGES = 5  # per server
MAX_PROBE_RUNS = 8
MAX_PROCESS_EVENTS = 6
MAX_EVENT_AGE_S = 180.0
MAX_PROBE_AGE_S = 2.0
MAX_METRICS_AGE_S = 8.0
MIN_THROTTLED_PCT = 5.0
SERIES_POINTS = 4
KIB = 1024
MIB = KIB * KIB
CPU = "CPU % of a core"
SLOW_SCORE = "slow score in PD"
_KEY_MEASUREMENTS = (CPU, "requests/s", "requests ms", "log appends ms", "statements/s", "in flight")
# Healthy servers vary by more than `MIN_CHANGE` in these units.
_MIN_CHANGE_BY_UNIT = {" ms": 5.0, " KiB/s": 100.0, " MiB": 100.0, CPU: 10.0}
_PROCESS_EVENTS = {"die": "exited", "start": "started", "pause": "paused", "unpause": "resumed"}
_STORE_LABELS = {
    "grpc": "requests",
    "append": "log appends",
    "commit": "log commits",
    "wait": "Raft queue",
    "probe": "disk checks",
    "net": "pings",
    "unreachable": "failed Raft messages",
    "busy_writes": "writes rejected as busy",
    "read_pool_full": "reads rejected by a full read pool",
    "read_quota_full": "reads rejected by the memory quota",
    "flow_control": "write flow control delays",
}
_BATCHED_COUNTS = ("commit_n", "wait_n")  # TiKV updates these less often than they are scraped, so they have no rate.
_STORE_FAILURES = ("errors", "disk_full_errors", "pd_failures", "unreachable")
_SQL_RATES = {SqlMetric.STATEMENTS: "statements/s", SqlMetric.ERRORS: "errors/s"}


def format_number(value: float) -> str:
    return f"{value:.1f}" if abs(value) < 10 else f"{value:.0f}"


def format_baseline(value: float | None) -> str:
    return "" if value is None else f" (usual {format_number(value)})"


def name_role(cluster: Cluster, name: str) -> str:
    """Return a server's name with its role, which an address does not show."""
    return f"{ROLE_NAMES.get(find_role(cluster, name), 'client')} {name}"


def measure_server(name: str, cluster: Cluster, since: float = -math.inf) -> dict[str, float]:
    """Return everything that has been measured about a server after `since`, by a label that includes the unit."""
    port = cluster.get_port_probe(name)
    values: dict[str, float | None] = {"probe ms": port.rtt_ms if port.reach is Reach.OK else None}
    if cluster.is_path_measured(name):
        values["TCP round trip ms"] = cluster.get_path_probe(name).path_ms
    server = cluster.sql_servers.get(name)
    if server and server.metrics and server.metrics.at >= since and _is_current(server.metrics, name, cluster):
        values |= _measure_sql_server(server.metrics)
    if store := cluster.stores.get(name):
        if store.metrics and store.metrics.at >= since and _is_current(store.metrics, name, cluster):
            values |= _measure_store(store.metrics, cluster)
        if store.pd:
            values |= {"leaders": store.pd.leaders, SLOW_SCORE: store.pd.slow_score}
    instance = cluster.instances.get(name)
    if instance and instance.stats and instance.stats.at >= since and instance.state == "running":
        stats = instance.stats
        rates = {"sent KiB/s": stats.tx_rate, "received KiB/s": stats.rx_rate, "disk writes KiB/s": stats.written_rate}
        values |= {label: rate / KIB for label, rate in rates.items() if rate is not None}
        values |= {CPU: stats.cpu_pct, "memory MiB": stats.mem / MIB}
    return {label: value for label, value in values.items() if value is not None}


def _measure_sql_server(metrics: StoreMetrics) -> dict[str, float | None]:
    values = {label: metrics.rates.get(metric) for metric, label in _SQL_RATES.items()}
    if SqlMetric.CPU_SECONDS in metrics.rates:
        values[CPU] = 100 * metrics.rates[SqlMetric.CPU_SECONDS]
    gauges = {"in flight": SqlMetric.IN_FLIGHT, "connections": SqlMetric.CONNECTIONS, "cores": SqlMetric.CORES}
    return values | {label: metrics.values.get(metric) for label, metric in gauges.items()}


def _measure_store(metrics: StoreMetrics, cluster: Cluster) -> dict[str, float | None]:
    """Turn each pair of a count, `X_n`, and its seconds, `X_s`, into a rate and a mean. A `/` adds a peer's ID."""
    peers = {str(store.pd.id): name for name, store in cluster.stores.items() if store.pd}
    values: dict[str, float | None] = {}
    for series, rate in metrics.rates.items():
        metric, slash, peer = series.partition("/")
        timer = metric.removesuffix("_n")
        label = _STORE_LABELS.get(timer, timer.replace("_", " ")) + (f" to {peers.get(peer, peer)}" if slash else "")
        if metric == "cpu_s":
            values[CPU] = 100 * rate
        elif metric == "quota_delay_us":
            values["write quota delay ms/s"] = rate / 1000
        elif (metric.endswith("_n") and metric not in _BATCHED_COUNTS) or metric in _STORE_FAILURES:
            values[f"{label}/s"] = rate
        if metric.endswith("_n") and rate and (seconds := metrics.rates.get(f"{timer}_s{slash}{peer}")) is not None:
            values[f"{label} ms"] = 1000 * seconds / rate
    gauges = {"cores": metrics.values.get("cores"), "regions without a leader": metrics.values.get("leader_missing")}
    sizes = {"free disk MiB": metrics.values.get("available"), "memory MiB": metrics.values.get("rss")}
    return values | {label: size and size / MIB for label, size in sizes.items()} | gauges


def _is_current(metrics: StoreMetrics, name: str, cluster: Cluster) -> bool:
    instance = cluster.instances.get(name)
    is_running = instance is None or instance.state == "running"
    return is_running and cluster.t - metrics.at <= max(MAX_METRICS_AGE_S, 2 * metrics.seconds)


def describe_server(name: str, cluster: Cluster, history: ClusterHistory, began: float) -> Iterator[str]:
    """Yield the lines about one server. Times are relative to `began`."""
    yield f"{name_role(cluster, name)}: {'; '.join(_list_states(name, cluster, history, began))}"
    events = [each for each in cluster.events if each.service == name and each.action in _PROCESS_EVENTS]
    if recent := [each for each in events[-MAX_PROCESS_EVENTS:] if each.t >= began - MAX_EVENT_AGE_S]:
        yield f"  {', '.join(_describe_event(each, began) for each in recent)}"
    now = measure_server(name, cluster, since=began)
    baseline = history.find_baseline(began, partial(measure_server, name))
    changed = _list_changed(now, baseline)[:MAX_CHANGES]
    key_labels = [] if name in cluster.members else [label for label in _KEY_MEASUREMENTS if label in now]
    key_labels += [SLOW_SCORE] if now.get(SLOW_SCORE, 0) > 1 else []  # It stays high long after its cause.
    for labels in (changed, [label for label in key_labels if label not in changed]):
        values = [f"{label} {format_number(now[label])}{format_baseline(baseline.get(label))}" for label in labels]
        if values:
            yield f"  {'changed: ' if labels is changed else ''}{'; '.join(values)}"
    if sequence := _describe_probe_sequence(name, history.list_since(began), began):
        yield f"  probe results over time: {sequence}"


def _list_changed(now: Mapping[str, float], baseline: Mapping[str, float]) -> list[str]:
    """Return the labels of the measurements that have doubled or halved, the largest change first.

    A store exports some counters only after their first event, so a rate that its earlier scrapes lack was zero.
    """
    ratios = {}
    for label, value in now.items():
        usual = baseline.get(label, 0.0 if "requests/s" in baseline and label.endswith("/s") else value)
        noise = next((each for unit, each in _MIN_CHANGE_BY_UNIT.items() if label.endswith(unit)), MIN_CHANGE)
        low, high = sorted((value, usual))
        if high >= LARGE_CHANGE * low and high - low >= noise:
            ratios[label] = high / max(low, noise)
    return sorted(ratios, key=lambda label: (-ratios[label], label))


def _list_states(name: str, cluster: Cluster, history: ClusterHistory, began: float) -> Iterator[str]:
    instance = cluster.instances.get(name)
    if instance is not None:
        has_code = instance.exit_code is not None and instance.state == "exited"
        yield f"process {instance.state}" + (f" with code {instance.exit_code}" if has_code else "")
        if instance.state == "running" and instance.stats and (instance.stats.throttled_pct or 0) >= MIN_THROTTLED_PCT:
            yield "held back by its CPU quota"
    if find_role(cluster, name) in ROLE_NAMES:
        yield f"probe {_describe_probe(name, cluster, began)}"
    earlier = history.list_since(began)[:1]
    if earlier and (count := cluster.get_path_probe(name).resent - earlier[0].get_path_probe(name).resent) > 0:
        yield f"{count} TCP retransmissions since {earlier[0].t - began:+.1f}"
    if (store := cluster.stores.get(name)) and (pd := store.pd):
        beat = "" if pd.beat_at is None else f", last heartbeat at {min(pd.beat_at, cluster.t) - began:+.1f}"
        yield f"PD says {pd.state}{beat}, leads {pd.leaders or 0} of {pd.regions or 0} regions"
    if member := cluster.members.get(name):
        yield from ["PD leader"] if name == cluster.leader else []
        if unreachable := sorted(other for other, is_healthy in member.health.items() if not is_healthy):
            yield f"cannot reach {', '.join(unreachable)}"
    if (server := cluster.sql_servers.get(name)) and server.address not in ("", name):
        yield f"SQL address {server.address}"


def _describe_event(event: EngineEvent, began: float) -> str:
    code = f" (code {event.exit_code})" if event.action == "die" and event.exit_code is not None else ""
    return f"{_PROCESS_EVENTS[event.action]} at {event.t - began:+.1f}{code}"


def _describe_probe(name: str, cluster: Cluster, began: float) -> str:
    probe = cluster.get_port_probe(name)
    if probe.reach is Reach.UNKNOWN:
        return "has no result"
    if probe.reach is Reach.OK:
        is_current = cluster.sparse or probe.at >= max(began, cluster.t - MAX_PROBE_AGE_S)
        return "ok" if is_current else f"last answered at {probe.at - began:+.1f}, no later result"
    since = (probe.since if probe.down_since is None else probe.down_since) - began
    if probe.reach.timed_out and not probe.lost:
        return f"timed out once, at {since:+.1f}, which a slow response can cause"
    if probe.reach is Reach.SILENT and name in cluster.stores and is_waiting_for_scrape(name, probe, cluster):
        return f"pending since {since:+.1f}, which a slow metrics scrape can cause"
    return f"{probe.reach.value} since {since:+.1f}"


def _describe_probe_sequence(name: str, snapshots: Sequence[Cluster], began: float) -> str:
    """Return when each run of equal results began, if the server has come back at least once."""
    runs = [
        f"{reach.value} from {next(group).t - began:+.0f}"
        for reach, group in groupby(snapshots, lambda each: each.get_port_probe(name).reach)
    ]
    return ", ".join(runs[-MAX_PROBE_RUNS:]) if len(runs) > 2 else ""


def describe_metric_series(name: str, cluster: Cluster, history: ClusterHistory, began: float) -> Iterator[str]:
    """Yield every nonzero measurement of a server at a few times since `began`, the largest changes first."""
    earlier = [each for each in history.list_since(began) if each.t < cluster.t]
    step = math.ceil(len(earlier) / SERIES_POINTS) or 1
    snapshots = [*earlier[step - 1 :: step][: SERIES_POINTS - 1], cluster]
    previous_times = [began, *(each.t for each in snapshots[:-1])]  # One scrape must not pass for several.
    samples = [measure_server(name, each, since) for each, since in zip(snapshots, previous_times, strict=True)]
    baseline = history.find_baseline(began, partial(measure_server, name))
    times = " ".join(f"{each.t - began:+.0f}" for each in snapshots)
    yield f"{name_role(cluster, name)} at {times} (- is no new value)"
    changed = [label for sample in reversed(samples) for label in _list_changed(sample, baseline)]
    nonzero = sorted({label for sample in samples for label, value in sample.items() if value})
    for label in dict.fromkeys([*changed, *nonzero]):
        series = " ".join(format_number(sample[label]) if label in sample else "-" for sample in samples)
        yield f"{label}: {series}{format_baseline(baseline.get(label))}"
