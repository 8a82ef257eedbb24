"""Parses and evaluates abort conditions, the thresholds at which all active faults are reverted.

The supported metrics, by example::

    errors > 5% [for 3s]         percentage of failed operations in the latest workload interval
    throughput < 30% for 10s     percentage of the baseline; use `throughput < 100/s` for an absolute rate
    latency > 200ms for 5s       mean latency in the latest workload interval
    stores < 2                   stores that respond and that PD reports as Up
    members < 2                  PD members that respond
    leaderless > 0 for 15s       regions whose leader is missing, down or not serving read probes
    affected > 1 for 5s          unhealthy stores and PD members, including the fault's target
    rebalance > 40% for 60s      spread of the stores' peer counts, as a percentage of the mean
    moving > 120s                how long PD has been continuously moving replicas or leaders
    cpu > 80% for 10s            CPU usage of the busiest store, as a percentage of its limit
    stale > 15s                  age of the latest response from the platform and the probes

All times come from the `Cluster` snapshot. A request that hangs counts as failed, and its wait as latency. A condition
that cannot be measured never trips. Use `stale` to abort when monitoring data stops arriving.
"""

import re
from collections.abc import Iterable, Mapping

from msgspec import Struct, field

from console.model.cluster import Cluster
from console.model.health.region_health import MoveSeries, hash_placement
from console.model.results.measures import find_last_interval, measure_cluster
from console.util.structs import replace

MIN_HUNG_S = 5.0  # A shorter silence may be the pause of a light workload.
UNITS_BY_METRIC = {
    "errors": ("%",), "throughput": ("%", "/s"), "latency": ("ms", "s"), "stores": ("",), "members": ("",),
    "leaderless": ("",), "affected": ("",), "rebalance": ("%",), "moving": ("s",), "cpu": ("%",), "stale": ("s",),
}  # fmt: skip
_CONDITION_PATTERN = re.compile(
    r"(?P<metric>[a-z][a-z0-9_-]*)\s*(?P<op>[<>])\s*(?P<value>\d+(?:\.\d+)?)\s*(?P<unit>%|ms|s|/s)?"
    r"(?:\s+for\s+(?P<hold>\d+(?:\.\d+)?)\s*s)?"
)


class AbortError(ValueError):
    """An abort condition is invalid or cannot be measured on this cluster."""


class AbortCondition(Struct, frozen=True):
    """A threshold on a metric that trips after it has been crossed for `hold_s` consecutive seconds."""

    metric: str
    below: bool
    value: float
    unit: str
    hold_s: float = 0.0

    @property
    def needs_baseline(self) -> bool:
        return self.metric == "throughput" and self.unit == "%"

    @property
    def needs_monitoring(self) -> bool:
        """Whether it applies after the console exits. `stale` is only about that console's own monitoring."""
        return self.metric != "stale"

    def __str__(self) -> str:
        hold_text = f" for {self.hold_s:g}s" if self.hold_s else ""
        comparison = "<" if self.below else ">"
        return f"{self.metric} {comparison} {self.value:g}{self.unit}{hold_text}"


def parse_condition(text: str) -> AbortCondition:
    """Parse a condition such as `errors > 5% for 3s`. Raises AbortError if it is invalid."""
    match = _CONDITION_PATTERN.fullmatch(" ".join(text.lower().split()))
    if match is None:
        raise AbortError(
            f"abort condition {text!r}: expected METRIC < or > NUMBER [UNIT] [for N s], such as "
            f"'latency > 200ms for 5s'; metrics: {', '.join(UNITS_BY_METRIC)}"
        )
    metric = match["metric"]
    unit = match["unit"] or ""
    if metric not in UNITS_BY_METRIC:
        raise AbortError(
            f"abort condition {text!r}: unknown metric {metric!r}; available: {', '.join(UNITS_BY_METRIC)}"
        )
    if unit not in UNITS_BY_METRIC[metric]:
        wanted_units = " or ".join(u or "no unit" for u in UNITS_BY_METRIC[metric])
        raise AbortError(f"abort condition {text!r}: {metric} is measured in {wanted_units}")
    return AbortCondition(metric, match["op"] == "<", float(match["value"]), unit, float(match["hold"] or 0))


class TrippedCondition(Struct, frozen=True):
    """A condition that tripped, with the measured value and the session time at which the threshold was crossed."""

    condition: AbortCondition
    measured: float
    since: float

    def __str__(self) -> str:
        return f"{self.condition} (measured {self.measured:.4g}{self.condition.unit})"


class AbortWatch(Struct, frozen=True):
    conditions: tuple[AbortCondition, ...]
    ops: float | None = None  # baseline ops/s; None if not measured
    since: Mapping[AbortCondition, float] = field(default_factory=dict)
    moves: MoveSeries = field(default_factory=MoveSeries)

    def check_cluster(self, cluster: Cluster) -> tuple[AbortWatch, TrippedCondition | None]:
        """Evaluate the conditions. Return the updated watch and the first condition that tripped, if any."""
        since: dict[AbortCondition, float] = {}
        tripped_condition: TrippedCondition | None = None
        moves = self.moves
        if any(c.metric == "moving" for c in self.conditions):
            moves = moves.add_look(cluster.t, hash_placement(cluster), has_cause=moves.placement is None)
        for condition in self.conditions:
            value = measure_condition(condition, cluster, self.ops)
            if value is None:
                continue
            if condition.metric == "moving":
                value = max(value, moves.seconds)
            if (value < condition.value) if condition.below else (value > condition.value):
                began = since[condition] = self.since.get(condition, cluster.t)
                if tripped_condition is None and cluster.t - began >= condition.hold_s:
                    tripped_condition = TrippedCondition(condition, value, began)
        return replace(self, since=since, moves=moves), tripped_condition


def start_watch(
    conditions: Iterable[str], baseline_ops: float | None, default_conditions: Iterable[str] = ()
) -> AbortWatch:
    """Create a watch for the requested conditions plus the defaults.

    Raises:
        AbortError: A condition is invalid, or is a throughput percentage and there is no baseline.
    """
    parsed = tuple(dict.fromkeys(map(parse_condition, (*conditions, *default_conditions))))
    for condition in parsed:
        if condition.needs_baseline and not baseline_ops:
            raise AbortError(f"abort condition {condition}: a percentage requires baseline throughput")
    return AbortWatch(parsed, baseline_ops)


def _add_hung_requests(metric: str, value: float | None, cluster: Cluster) -> float | None:
    """Count the requests that hang in `errors` and `latency`, which clients report only for finished requests."""
    throughput = measure_cluster("throughput", cluster)
    if metric not in ("errors", "latency") or throughput is None:
        return value
    intervals = cluster.workload.intervals
    answered_at = next((each.t for each in reversed(intervals) if each.count or each.errors), cluster.t)
    if not throughput and (silent_s := cluster.t - answered_at) >= MIN_HUNG_S:
        return 100.0 if metric == "errors" else 1000 * silent_s
    last = find_last_interval(cluster)
    if last is None or not last.hung:
        return value
    failed = last.errors + last.hung
    return 100 * failed / (last.count + failed) if metric == "errors" else max(value or 0.0, 1000 * MIN_HUNG_S)


def measure_condition(condition: AbortCondition, cluster: Cluster, ops: float | None) -> float | None:
    """Return the value of the condition's metric in the condition's unit, or None if it cannot be measured."""
    value = _add_hung_requests(condition.metric, measure_cluster(condition.metric, cluster), cluster)
    if value is None:
        return None
    if condition.metric == "throughput" and condition.unit == "%":
        return 100 * value / ops if ops else None
    return value / 1000 if condition.metric == "latency" and condition.unit == "s" else value
