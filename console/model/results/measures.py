"""Defines the cluster metrics, each with its unit, `Sample` field and steady-state limit.

Abort conditions, steady-state checks, gauges, reports and `status --json` all use these definitions.
"""

import math
import statistics
from collections.abc import Callable, Iterable, Mapping, Sequence

from msgspec import Struct

from console.model.clients.traffic_source import find_traffic_source
from console.model.clients.workload import TrafficSample
from console.model.cluster import Cluster, is_instance_source
from console.model.component import Role
from console.model.health.cluster_level import count_well
from console.model.health.component_health import is_unable_to_lead, list_failing
from console.model.health.membership import has_votes
from console.model.servers.state import Store
from console.util.formatting import format_quantity
lazy from console.model.experiment import Sample, SteadyStateLimits

from .run_values import MeasureKey


def describe_load(cluster: Cluster, names: Iterable[str]) -> str:
    """Describe the components' leader counts and CPU usage, with one total for the stores.

    Components with no load data are omitted.
    """
    stores = []
    descriptions = []
    for name in names:
        if name in cluster.stores:
            stores.append(name)
        elif name == cluster.leader:
            descriptions.append(f"{name} is the PD leader and handles all cluster operations")
        else:
            descriptions.append(_describe_total_load(cluster, [name]))
    if stores:
        descriptions.insert(0, _describe_total_load(cluster, stores))
    return "; ".join(text for text in descriptions if text)


def map_leader_counts(cluster: Cluster) -> dict[str, int]:
    """Return the leader count of each store for which PD reports one."""
    counts = {}
    for name, store in cluster.stores.items():
        if store.pd is not None and store.pd.leaders is not None:
            counts[name] = store.pd.leaders
    return counts


def _describe_total_load(cluster: Cluster, names: Sequence[str]) -> str:
    """Describe one component, or several stores together."""
    is_single = len(names) == 1
    parts = []
    if leaders := _describe_leader_share(cluster, names):
        parts.append(f"{'leads' if is_single else 'lead'} {leaders}")
    if (cpu_percent := _sum_cpu_percent(cluster, names)) is not None:
        parts.append(f"{'uses' if is_single else 'use'} {cpu_percent:.0f}% of a core")
    subject = names[0] if is_single else f"{len(names)} stores"
    return f"{subject} {' and '.join(parts)}" if parts else ""


def _describe_leader_share(cluster: Cluster, names: Sequence[str]) -> str:
    """Return text such as `4 of 12 regions (33%)`, or an empty string unless every leader count is known."""
    counts = map_leader_counts(cluster)
    total = sum(counts.values())
    if not total or any(name not in counts for name in names):
        return ""
    leaders = sum(counts[name] for name in names)
    share = f"{100 * leaders / total:.0f}%"
    other_counts = [count for name, count in counts.items() if name not in names]
    if len(names) == 1 and other_counts and leaders > max(other_counts):
        share += ", most of any store"
    return f"{leaders:,} of {total:,} regions ({share})"


def _sum_cpu_percent(cluster: Cluster, names: Sequence[str]) -> float | None:
    """Return the total CPU usage, or None unless every component was measured."""
    total = 0.0
    for name in names:
        instance = cluster.instances.get(name)
        if instance is None or instance.stats is None or instance.stats.cpu_pct is None:
            return None
        total += instance.stats.cpu_pct
    return total


METRICS_FRESH_S = 15.0  # stores are scraped every five seconds
_BUCKET_PREFIX = "grpc_le/"


def measure_stores_p99_ms(cluster: Cluster) -> float | None:
    """Estimate the stores' p99 latency in milliseconds between the last two scrapes.

    Interpolates linearly within a bucket. Returns None if no store exports the histogram or there were no requests.
    """
    rates: dict[float, float] = {}
    for store in cluster.stores.values():
        metrics = store.metrics
        if metrics is None or cluster.t - metrics.at > METRICS_FRESH_S:
            continue
        for name, rate in metrics.rates.items():
            if not name.startswith(_BUCKET_PREFIX):
                continue
            bound = _parse_bucket_bound(name)
            if bound is not None:
                rates[bound] = rates.get(bound, 0.0) + max(0.0, rate)
    return _estimate_quantile_ms(sorted(rates.items()), 0.99)


def _parse_bucket_bound(name: str) -> float | None:
    try:
        return float(name.removeprefix(_BUCKET_PREFIX))
    except ValueError:
        return None


def _estimate_quantile_ms(buckets: Sequence[tuple[float, float]], share: float) -> float | None:
    """Estimate a quantile in milliseconds from cumulative (upper bound in seconds, requests/s) buckets."""
    total = buckets[-1][1] if buckets else 0.0
    if total <= 0:
        return None
    rank = share * total
    lower_bound = 0.0
    count_below = 0.0
    for bound, count in buckets:
        if count >= rank and count > count_below:
            if math.isinf(bound):
                return lower_bound * 1000  # the last finite bound
            return (lower_bound + (bound - lower_bound) * (rank - count_below) / (count - count_below)) * 1000
        if not math.isinf(bound):
            lower_bound = bound
        count_below = count
    return lower_bound * 1000


ClusterReader = Callable[[Cluster], float | None]
type BoundReader = Callable[[SteadyStateLimits], Bound]


class Bound(Struct, frozen=True):
    """An upper or lower steady-state limit, in the metric's unit."""

    at_most: bool
    value: float

    def is_kept_by(self, value: float) -> bool:
        """Return whether a value is within the bound."""
        return value <= self.value if self.at_most else value >= self.value

    def __str__(self) -> str:
        comparison = "<=" if self.at_most else ">="
        return f"{comparison} {self.value:g}"


class Measure(Struct, frozen=True):
    """A cluster metric that abort conditions and success criteria can refer to."""

    name: str
    unit: str
    read_cluster: ClusterReader  # returns the current value, or None if unknown
    key: str = ""  # `MeasureKey` in reports; empty if not reported
    field: str = ""  # `Sample` field name; empty if not sampled
    bound: BoundReader | None = None  # the steady-state limit
    # Reduces the values of several samples to the one that is compared with the limit.
    pick: Callable[[Sequence[float]], float] = statistics.median

    @property
    def label(self) -> str:
        return MeasureKey.find_label(self.key)

    def read_sample(self, sample: Sample) -> float | None:
        value: float | None = getattr(sample, self.field)
        return value

    def describe_deviation(self, samples: Sequence[Sample], limits: SteadyStateLimits) -> str:
        """Describe how the samples violate this metric's steady-state limit, or return an empty string."""
        if self.bound is None:
            return ""
        readings = [self.read_sample(sample) for sample in samples]
        values = [value for value in readings if value is not None]
        if not values:
            return f"{self.name} could not be measured"
        bound = self.bound(limits)
        value = self.pick(values)
        if bound.is_kept_by(value):
            return ""
        side = "over" if bound.at_most else "below"
        measured = format_quantity(value, self.unit, ".4g")
        return f"{self.name} {measured} is {side} {format_quantity(bound.value, self.unit)}"


def find_last_interval(cluster: Cluster) -> TrafficSample | None:
    """Return the latest workload interval, or None if it is stale."""
    if find_traffic_source(cluster) is None or cluster.is_tool_down:
        return None
    last = cluster.workload.intervals[-1]
    stale_after_s = 3 * max(last.seconds, 1.0)
    if cluster.t - last.t > stale_after_s:
        return None
    return last


def measure_cluster(name: str, cluster: Cluster) -> float | None:
    """Return a metric's current value. Raises KeyError for an unknown metric."""
    return MEASURES_BY_NAME[name].read_cluster(cluster)


def _measure_throughput(cluster: Cluster) -> float | None:
    work = cluster.workload
    if find_traffic_source(cluster) is None or work.finished or cluster.is_tool_down:
        return None
    # A client whose requests all hang prints nothing, so missing intervals mean zero throughput.
    last = find_last_interval(cluster)
    return 0.0 if last is None else last.ops


def _measure_errors(cluster: Cluster) -> float | None:
    last = find_last_interval(cluster)
    if last is None:
        return None
    operation_count = last.count + last.errors
    if not operation_count:
        return None
    return 100 * last.errors / operation_count


def _measure_latency(cluster: Cluster) -> float | None:
    last = find_last_interval(cluster)
    if last is None:
        return None
    if last.mean_us is not None:
        return last.mean_us / 1000
    return None if last.percentile is None else last.percentile[1]


def _choose_leader_counts(cluster: Cluster) -> Mapping[str, int]:
    """Return the leader counts that can be compared with the number of regions.

    The store list is polled separately, so a split or merge can change its sum. If that differs, use the counts that
    PD sent with the number of regions.
    """
    counts = map_leader_counts(cluster)
    if cluster.regions.leaders and sum(counts.values()) != cluster.regions.total:
        return cluster.regions.leaders
    return counts


def _count_leaderless(cluster: Cluster) -> float | None:
    """Count the regions without a working leader.

    PD lists a lost store's leaders until their successors report, so those do not count. A partitioned store looks
    healthy to PD for longer than an election takes, and only the read probes show that its regions are unavailable.
    """
    total = cluster.regions.total
    leader_counts = _choose_leader_counts(cluster)
    if total is None or not leader_counts:
        return None
    leaders = sum(count for name, count in leader_counts.items() if not is_unable_to_lead(cluster, name))
    return max(total - leaders, _estimate_stalled_regions(cluster, total))


def _estimate_stalled_regions(cluster: Cluster, total: int) -> int:
    """Extrapolate the number of unavailable regions from those that the read probes sample."""
    reads = cluster.reads.find_present_round(cluster.t)
    if reads is None or not reads.is_stall or not reads.regions:
        return 0
    return math.ceil(total * len(reads.stalled) / reads.regions)


def _measure_coverage(cluster: Cluster) -> float | None:
    total = cluster.regions.total
    leaderless = _count_leaderless(cluster)
    if not total or leaderless is None:
        return None
    return 100 * (total - leaderless) / total


def measure_reported_coverage(cluster: Cluster) -> float | None:
    """Return the percentage of regions for which PD lists a leader, even one that is lost and not yet replaced."""
    total = cluster.regions.total
    leader_counts = _choose_leader_counts(cluster)
    if not total or not leader_counts:
        return None
    return 100 * min(total, sum(leader_counts.values())) / total


def _measure_imbalance(cluster: Cluster) -> float | None:
    """Return the spread of the stores' peer counts as a percentage of the mean. 0 means balanced."""
    peer_counts = [s.pd.regions for s in cluster.stores.values() if s.pd is not None and has_votes(s.pd)]
    known_counts = [n for n in peer_counts if n is not None]
    if len(known_counts) <= 1 or not any(known_counts):
        return None
    spread = max(known_counts) - min(known_counts)
    return 100 * spread / statistics.mean(known_counts)


def _measure_moving_time(cluster: Cluster) -> float | None:
    """Return how long PD has been continuously moving replicas or leaders."""
    if cluster.regions.total is None:
        return None
    return 0.0 if cluster.operators_since is None else cluster.t - cluster.operators_since


def _measure_cpu(cluster: Cluster) -> float | None:
    """Return the CPU usage of the busiest store, as a percentage of its limit."""
    usages = [measure_store_cpu(store) for store in cluster.stores.values()]
    return max((usage for usage in usages if usage is not None), default=None)


def measure_store_cpu(store: Store) -> float | None:
    """Return a store's CPU usage as a percentage of its limit."""
    metrics = store.metrics
    if metrics is None or not metrics.values.get("cores") or "cpu_s" not in metrics.rates:
        return None
    return 100 * metrics.rates["cpu_s"] / metrics.values["cores"]


def _measure_staleness(cluster: Cluster) -> float | None:
    ages = []
    for source in cluster.sources.values():
        # A silent PD member is a finding, not a monitoring failure.
        if source.name == "probes" or is_instance_source(source.name):
            updated_at = source.since if source.last_ok is None else source.last_ok
            ages.append(cluster.t - updated_at)
    return max(ages, default=None)


ALL_MEASURES = (
    Measure("throughput", "ops/s", _measure_throughput, MeasureKey.THROUGHPUT, "ops"),
    Measure(
        "latency",
        unit="ms",
        read_cluster=_measure_latency,
        key=MeasureKey.LATENCY,
        field="latency_ms",
        bound=lambda x: Bound(at_most=True, value=x.latency_ms),
    ),
    Measure(
        "errors",
        unit="%",
        read_cluster=_measure_errors,
        key=MeasureKey.ERRORS,
        field="errors_percent",
        bound=lambda x: Bound(at_most=True, value=x.errors_percent),
    ),
    Measure(
        "coverage",
        unit="%",
        read_cluster=_measure_coverage,
        key=MeasureKey.COVERAGE,
        field="coverage_percent",
        bound=lambda x: Bound(at_most=False, value=x.coverage_percent),
        pick=min,
    ),
    Measure("stores", "", lambda c: count_well(c, Role.STORE), MeasureKey.STORES, "stores"),
    Measure("members", "", lambda c: count_well(c, Role.PD), MeasureKey.MEMBERS, "members"),
    Measure("rebalance", "%", _measure_imbalance, MeasureKey.IMBALANCE, "rebalance_percent"),
    Measure("moving", "s", _measure_moving_time, MeasureKey.MOVING, "moving_s", pick=max),
    Measure("cpu", "%", _measure_cpu, MeasureKey.CPU, "cpu_percent"),
    Measure("leaderless", "regions", _count_leaderless),
    Measure("affected", "components", lambda c: float(len(list_failing(c)))),
    Measure("stale", "s", _measure_staleness),
)
MEASURES_BY_NAME: Mapping[str, Measure] = {m.name: m for m in ALL_MEASURES}
SAMPLED_MEASURES = tuple(m for m in ALL_MEASURES if m.field)  # in report order
