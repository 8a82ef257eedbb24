"""Facts about capacity: disk space and growth, peak throughput, redundancy and load balance."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Sequence
from statistics import linear_regression

from console.model.component import Role, natural_sort_key
from console.model.diagnosis import SuggestedAction
from console.model.health.cluster_level import count_well
from console.model.health.component_health import Condition, evaluate_components, list_components
from console.model.health.quorum import Quorums, build_quorums
from console.model.measures import measure_baseline_ops
from console.model.placement import Placement
from console.storage import StorageError, runs, watch_log
from console.storage.watch_log import StoreSpace
from console.util.formatting import join_words, pluralize
from console.util.quantity import format_size, parse_size

from .fact import AdviceRequest, Fact, format_list, format_live_source

TREND_DAYS = 30
MIN_TREND_HOURS = 6  # minimum time span for a reliable trend
BUSY_SHARE = 0.7  # fraction of peak throughput above which latency rises faster than throughput
HOT_FACTOR = 1.5  # a store above this multiple of the mean counts as overloaded


async def describe_capacity(request: AdviceRequest) -> list[Fact]:
    """Describe the requested aspect of capacity, or by default disk space, growth and peak throughput."""
    facts_by_resource = {
        "space": describe_disk_space(request) if request.cluster_view is not None else [],
        "growth": await describe_growth(request),
        "peak": await compare_with_peak(request),
    }
    first = facts_by_resource.pop(request.detail, [])
    if not first:
        return [fact for facts in facts_by_resource.values() for fact in facts]
    return [*first, *facts_by_resource["space"]] if request.detail == "growth" else list(first)


def describe_disk_space(request: AdviceRequest) -> list[Fact]:
    """Return the disk usage of each store according to PD."""
    facts = []
    for name in sorted(request.view.cluster.stores, key=natural_sort_key):
        pd = request.view.cluster.stores[name].pd
        whole, left = (parse_size(pd.capacity), parse_size(pd.available)) if pd is not None else (None, None)
        if whole and left is not None:
            facts.append(f"{name}: {format_size(left)} of {format_size(whole)} free, {1 - left / whole:.0%} used")
    return [Fact(format_list(facts), format_live_source("PD store list"))] if facts else []


async def describe_growth(request: AdviceRequest) -> list[Fact]:
    """Estimate when each store's disk will be full at its recent growth rate."""
    db = request.sources.db
    if db is None:
        return [Fact("Growth tracking requires a database, and this session has none.", "store space")]
    try:
        kept_rows = await watch_log.list_space_since(
            db, request.sources.lab, int(time.time() // 3600) - TREND_DAYS * 24
        )
    except StorageError as error:
        return [Fact(f"Failed to read growth data: {error}.", "store space")]
    by_store = defaultdict[str, list[StoreSpace]](list)
    for row in kept_rows:
        by_store[row.store].append(row)
    lines = [
        text
        for name, store_samples in sorted(by_store.items())
        if (text := _describe_store_growth(name, store_samples))
    ]
    if not lines:
        hours = max((r[-1].hour - r[0].hour for r in by_store.values()), default=0)
        return [
            Fact(f"No trend yet: {pluralize(hours, 'hour')} recorded, {MIN_TREND_HOURS} are needed.", "store space")
        ]
    return [Fact(format_list(lines), f"store space of the last {TREND_DAYS} days")]


def _describe_store_growth(name: str, hours: Sequence[StoreSpace]) -> str:
    """Extrapolate disk usage linearly, or return an empty string if there is too little data."""
    if hours[-1].hour - hours[0].hour < MIN_TREND_HOURS:
        return ""
    slope = linear_regression([r.hour for r in hours], [r.used for r in hours]).slope * 24
    if slope <= hours[-1].capacity * 1e-5:
        return f"{name}: no growth"
    return f"{name}: grows by {format_size(slope)} a day, full in {hours[-1].available / slope:,.0f} days"


async def compare_with_peak(request: AdviceRequest) -> list[Fact]:
    """Compare the current throughput with the cluster's measured peak."""
    peak = await _find_peak(request)
    now = measure_baseline_ops(request.view.cluster) if request.cluster_view is not None else None
    if peak is None:
        ramp = (SuggestedAction("experiments", "`load-ramp` measures it"),)
        present = "" if now is None else f"Current throughput is {now:,.0f} ops/s. "
        return [Fact(f"{present}No peak has been measured on this cluster.", "runs", ramp)]
    reached, run = peak
    if now is None:
        return [Fact(f"Peak throughput is {reached:,.0f} ops/s.", f"run {run}")]
    share = now / reached
    word = (
        "there is headroom"
        if share < BUSY_SHARE
        else "there is little headroom, so latency will rise faster than throughput"
    )
    text = f"Peak throughput is {reached:,.0f} ops/s; current throughput is {now:,.0f} ({share:.0%}): {word}."
    return [Fact(text, f"run {run} and live state")]


async def _find_peak(request: AdviceRequest) -> tuple[float, str] | None:
    """Return the latest measured peak in ops/s and its run ID, or None."""
    if request.sources.db is None:
        return None
    try:
        stored_runs = await runs.list_runs(request.sources.db)
    except StorageError:
        return None
    peak = None
    for run in stored_runs:
        loads = run.facts.get("loads")
        if isinstance(loads, list):
            for load in loads:
                if (
                    isinstance(load, dict)
                    and load.get("percent") is None
                    and isinstance(load.get("reached"), (int, float))
                ):
                    peak = float(load["reached"]), run.id
    return peak


def describe_redundancy(request: AdviceRequest) -> list[Fact]:
    """Describe how losing another store or PD member would affect quorum and disk usage."""
    cluster = request.view.cluster
    stores = list_components(cluster, Role.STORE)
    healthy_count = count_well(cluster, Role.STORE)
    members = list_components(cluster, Role.PD)
    members_well = count_well(cluster, Role.PD)
    if not stores or healthy_count is None:
        return []
    replicas = cluster.config.get("rules", {}).get("replicas")
    quorums = build_quorums(
        cluster, Placement.from_count(replicas) if isinstance(replicas, int) and replicas > 0 else Placement()
    )
    lines = []
    answers = []
    for role, names, alive_count in ((Role.STORE, stores, healthy_count), (Role.PD, members, members_well or 0)):
        word = role.traits.title
        number = len(names)
        spare_count = _count_spare(quorums, role)
        spare_text = (
            f"can tolerate losing {pluralize(spare_count, word)}"
            if spare_count > 0
            else (f"cannot tolerate losing a {word}")
        )
        lines.append(f"- {alive_count} of {pluralize(number, word)} healthy: {spare_text}")
        if named_components := [name for name in request.question.components if name in names]:
            answers.append(_evaluate_loss(request, named_components, spare_count))
    sizes = [
        (parse_size(s.pd.capacity), parse_size(s.pd.available)) for s in cluster.stores.values() if s.pd is not None
    ]
    known_sizes = [(c, a) for c, a in sizes if c and a is not None]
    if len(known_sizes) == len(stores) > 3:
        used_bytes = sum(c - a for c, a in known_sizes)
        remaining_capacity = sum(c for c, _ in known_sizes) - max(c for c, _ in known_sizes)
        lines.append(f"- without the largest store, the others would be {used_bytes / remaining_capacity:.0%} full")
    elif len(stores) == 3:
        lines.append("- three stores leave no spare for re-replication; a fourth would provide one")
    return [Fact("\n\n".join([*answers, "\n".join(lines)]), format_live_source("health"))]


def _count_spare(quorums: Quorums, role: Role) -> int:
    """Return how many more servers of a role can fail without losing quorum.

    Placement rules are ignored, so all servers of the role are interchangeable.
    """
    available = quorums.list_available(role)
    return next((count for count in range(len(available)) if quorums.find_losses(available[: count + 1])), 0)


def _evaluate_loss(request: AdviceRequest, named_components: Sequence[str], spare_count: int) -> str:
    """Describe whether the named components, which all have the same role, can be taken down together."""
    healths = (h for role in (Role.STORE, Role.PD) for h in evaluate_components(request.view.cluster, role))
    lost_components = [h.name for h in healths if h.name in named_components and h.condition is Condition.LOST]
    if lost_components and not request.sources.in_drill:
        return f"Already down: {join_words(lost_components)}."
    if len(named_components) <= spare_count:
        return f"{join_words(named_components)} can be taken down now without losing quorum."
    return f"Do not take {join_words(named_components)} down now: quorum could be lost."


def describe_balance(request: AdviceRequest) -> list[Fact]:
    """List the stores whose leader count or CPU usage is well above the average."""
    cluster = request.view.cluster
    lines = []
    for word, values in (
        ("leads", {n: float(s.pd.leaders or 0) for n, s in cluster.stores.items() if s.pd is not None}),
        (
            "uses CPU",
            {
                n: c.stats.cpu_pct
                for n, c in cluster.instances.items()
                if n in cluster.stores and c.stats is not None and c.stats.cpu_pct is not None
            },
        ),
    ):
        mean = sum(values.values()) / len(values) if values else 0.0
        hot = [n for n, v in values.items() if mean > 0 and v > HOT_FACTOR * mean]
        lines += [f"{n} {word} {values[n] / mean:.1f} times as much as the store average" for n in hot]
    even = "Leaders and CPU usage are balanced across stores."
    return [Fact(format_list(lines) or even, format_live_source("stores"))]
