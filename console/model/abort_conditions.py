"""Abort conditions: limits on the state of the cluster during an injection; exceeding one reverts every injection.

    errors > 5% [for 3 s]         share of failed operations in the client's last interval
    throughput < 30% for 10 s     share of the throughput before the injection; `throughput < 100/s`: operations/s
    latency > 200 ms for 5 s      mean of the client's last interval
    stores < 2                    stores that answer and that PD calls Up
    members < 2                   PD members that answer
    leaderless > 0 for 15 s       regions without a leader, as PD counts them
    affected > 1 for 5 s          stores and PD members that are not well, including the target of the injection
    rebalance > 40% for 60 s      spread of the stores' numbers of region peers, as a share of their mean
    moving > 120 s                for how long PD has been moving replicas or leaders without a break
    cpu > 80% for 10 s            CPU of the busiest store, as a share of what it may use
    stale > 15 s                  age of the latest answer of the engine and the probes

The module is pure: it reads the folded cluster, whose times are the only clock. A condition that cannot be measured
does not trip; use `stale` for the case that nothing can be measured.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from msgspec import Struct, field

from console.util.structs import replace

from .cluster import Cluster
from .health.region_health import MoveSeries, hash_placement
from .measures import measure_baseline_ops, measure_cluster

_UNITS_BY_METRIC = {
    "errors": ("%",), "throughput": ("%", "/s"), "latency": ("ms", "s"), "stores": ("",), "members": ("",),
    "leaderless": ("",), "affected": ("",), "rebalance": ("%",), "moving": ("s",), "cpu": ("%",), "stale": ("s",),
}  # fmt: skip
_CONDITION_PATTERN = re.compile(
    r"(?P<metric>[a-z][a-z0-9_-]*)\s*(?P<op>[<>])\s*(?P<value>\d+(?:\.\d+)?)\s*(?P<unit>%|ms|s|/s)?"
    r"(?:\s+for\s+(?P<hold>\d+(?:\.\d+)?)\s*s)?"
)


class AbortError(ValueError):
    """A condition that cannot be read, or cannot be measured on this cluster; the message is one line."""


class AbortCondition(Struct, frozen=True):
    """`metric` `op` `value` (unit), true for `hold_s` seconds in a row."""

    metric: str
    below: bool
    value: float
    unit: str
    hold_s: float = 0.0

    def __str__(self) -> str:
        hold_text = f" for {self.hold_s:g}s" if self.hold_s else ""
        return f"{self.metric} {'<' if self.below else '>'} {self.value:g}{self.unit}{hold_text}"


def parse_condition(text: str) -> AbortCondition:
    """Return the condition that a text describes. Raises AbortError with the reason where it is not one."""
    match = _CONDITION_PATTERN.fullmatch(" ".join(text.lower().split()))
    if match is None:
        raise AbortError(
            f"abort condition {text!r}: expected METRIC < or > NUMBER [UNIT] [for N s], such as "
            f"'latency > 200ms for 5s'; metrics: {', '.join(_UNITS_BY_METRIC)}"
        )
    metric = match["metric"]
    unit = match["unit"] or ""
    if metric not in _UNITS_BY_METRIC:
        raise AbortError(
            f"abort condition {text!r}: unknown metric {metric!r}; available: {', '.join(_UNITS_BY_METRIC)}"
        )
    if unit not in _UNITS_BY_METRIC[metric]:
        wanted_units = " or ".join(u or "no unit" for u in _UNITS_BY_METRIC[metric])
        raise AbortError(f"abort condition {text!r}: {metric} is measured in {wanted_units}")
    return AbortCondition(metric, match["op"] == "<", float(match["value"]), unit, float(match["hold"] or 0))


class TrippedCondition(Struct, frozen=True):
    """The condition that became true, what was measured, and since when (session time, seconds)."""

    condition: AbortCondition
    measured: float
    since: float

    def __str__(self) -> str:
        return f"{self.condition} (measured {self.measured:.4g}{self.condition.unit})"


class AbortWatch(Struct, frozen=True):
    """Conditions that are checked during one injection."""

    conditions: tuple[AbortCondition, ...]
    ops: float | None = None  # throughput before it, per second; None if unmeasured
    since: Mapping[AbortCondition, float] = field(default_factory=dict)
    moves: MoveSeries = field(default_factory=MoveSeries)

    def check_cluster(self, cluster: Cluster) -> tuple[AbortWatch, TrippedCondition | None]:
        """Return the watch updated with this cluster, and the first condition that has been true for long enough."""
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


def start_watch(conditions: Iterable[str], cluster: Cluster, default_conditions: Iterable[str] = ()) -> AbortWatch:
    """Return a watch that begins now, on the requested conditions and on those that hold for every injection.

    Raises AbortError for a text that is no condition, and for a share of the throughput where there was none before.
    """
    requested_conditions = [parse_condition(t) for t in conditions]
    ops = measure_baseline_ops(cluster)
    for condition in requested_conditions:
        if condition.metric == "throughput" and condition.unit == "%" and not ops:
            raise AbortError(f"abort condition {condition}: a percentage requires baseline throughput")
    return AbortWatch(
        tuple(dict.fromkeys([*requested_conditions, *(parse_condition(t) for t in default_conditions)])), ops
    )


def measure_condition(condition: AbortCondition, cluster: Cluster, ops: float | None) -> float | None:
    """Return the value of the condition's metric in the condition's unit, or None if it cannot be measured."""
    value = measure_cluster(condition.metric, cluster)
    if value is None:
        return None
    if condition.metric == "throughput" and condition.unit == "%":
        return 100 * value / ops if ops else None
    return value / 1000 if condition.metric == "latency" and condition.unit == "s" else value
