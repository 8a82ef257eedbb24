"""Facts about capacity: disk space and growth, peak throughput, redundancy and load balance."""

import time
from collections import defaultdict
from collections.abc import Sequence
from statistics import linear_regression
from string.templatelib import Template
from typing import NamedTuple

from console.model.component import Role, natural_sort_key
from console.model.health.cluster_level import count_well
from console.model.health.component_health import Condition, evaluate_components
from console.model.health.membership import list_components
from console.model.health.quorum import Quorums, build_quorums
from console.model.incidents.diagnosis import SuggestedAction
from console.model.servers.placement import Placement
from console.model.servers.state import Store
from console.storage import StorageError, runs, watch_log
from console.storage.watch_log import StoreSpace
from console.util.formatting import join_words, pluralize
from console.util.markdown import join_blocks, join_lines
from console.util.quantity import format_size, parse_size

from .fact import AdviceRequest, Fact, format_list, format_live_source

TREND_DAYS = 30
MIN_TREND_HOURS = 6  # minimum time span for a reliable trend
BUSY_SHARE = 0.7  # fraction of peak throughput above which latency rises faster than throughput
HOT_FACTOR = 1.5  # a store above this multiple of the mean counts as overloaded
MIN_DAILY_GROWTH_SHARE = 1e-5  # fraction of disk capacity; slower growth counts as none
DEFAULT_REPLICAS = 3


class _DiskSpace(NamedTuple):
    capacity: float  # bytes
    available: float


class _Peak(NamedTuple):
    ops_per_s: float
    run_id: str


async def describe_capacity(request: AdviceRequest) -> list[Fact]:
    """Describe the requested aspect of capacity, or by default disk space, growth and peak throughput."""
    facts_by_resource = {
        "space": describe_disk_space(request) if request.cluster_view is not None else [],
        "growth": await describe_growth(request),
        "peak": await compare_with_peak(request),
    }
    requested_facts = facts_by_resource.get(request.detail)
    if not requested_facts:
        return [*facts_by_resource["space"], *facts_by_resource["growth"], *facts_by_resource["peak"]]
    if request.detail == "growth":
        return [*requested_facts, *facts_by_resource["space"]]
    return requested_facts


def describe_disk_space(request: AdviceRequest) -> list[Fact]:
    """Return the disk usage of each store according to PD."""
    stores = request.view.cluster.stores
    lines = []
    for name in sorted(stores, key=natural_sort_key):
        disk = _read_disk_space(stores[name])
        if disk is None:
            continue
        used_share = 1 - disk.available / disk.capacity
        lines.append(
            f"{name}: {format_size(disk.available)} of {format_size(disk.capacity)} free, {used_share:.0%} used"
        )
    return [Fact(format_list(lines), format_live_source("PD store list"))] if lines else []


def _read_disk_space(store: Store) -> _DiskSpace | None:
    """Return a store's disk space, or None if PD has not reported it."""
    if store.pd is None:
        return None
    capacity = parse_size(store.pd.capacity)
    available = parse_size(store.pd.available)
    if not capacity or available is None:
        return None
    return _DiskSpace(capacity, available)


async def describe_growth(request: AdviceRequest) -> list[Fact]:
    """Estimate when each store's disk will be full at its recent growth rate."""
    db = request.sources.db
    if db is None:
        return [Fact(t"Growth tracking requires a database, and this session has none.", "store space")]

    first_hour = int(time.time() // 3600) - TREND_DAYS * 24
    try:
        rows = await watch_log.list_space_since(db, request.sources.lab, first_hour)
    except StorageError as error:
        return [Fact(t"Failed to read growth data: {error}.", "store space")]

    samples_by_store = defaultdict[str, list[StoreSpace]](list)
    for row in rows:
        samples_by_store[row.store].append(row)

    lines = []
    for name, samples in sorted(samples_by_store.items()):
        if line := _describe_store_growth(name, samples):
            lines.append(line)
    if not lines:
        hours = max((samples[-1].hour - samples[0].hour for samples in samples_by_store.values()), default=0)
        text = t"No trend yet: {pluralize(hours, 'hour')} recorded, {MIN_TREND_HOURS} are needed."
        return [Fact(text, "store space")]
    return [Fact(format_list(lines), f"store space of the last {TREND_DAYS} days")]


def _describe_store_growth(name: str, samples: Sequence[StoreSpace]) -> str:
    """Extrapolate disk usage linearly, or return an empty string if there is too little data."""
    latest = samples[-1]
    if latest.hour - samples[0].hour < MIN_TREND_HOURS:
        return ""

    trend = linear_regression([sample.hour for sample in samples], [sample.used for sample in samples])
    bytes_per_day = trend.slope * 24
    if bytes_per_day <= latest.capacity * MIN_DAILY_GROWTH_SHARE:
        return f"{name}: no growth"
    return f"{name}: grows by {format_size(bytes_per_day)} a day, full in {latest.available / bytes_per_day:,.0f} days"


async def compare_with_peak(request: AdviceRequest) -> list[Fact]:
    """Compare the current throughput with the cluster's measured peak."""
    peak = await _find_peak(request)
    current = request.view.impact.baseline_ops if request.cluster_view is not None else None
    if peak is None:
        proposals = (SuggestedAction("experiments", "`load-ramp` measures it"),)
        current_text = "" if current is None else f"Current throughput is {current:,.0f} ops/s. "
        return [Fact(t"{current_text}No peak has been measured on this cluster.", "runs", proposals)]
    if current is None:
        return [Fact(t"Peak throughput is {peak.ops_per_s:,.0f} ops/s.", f"run {peak.run_id}")]

    share = current / peak.ops_per_s
    if share < BUSY_SHARE:
        headroom = "there is headroom"
    else:
        headroom = "there is little headroom, so latency will rise faster than throughput"
    text = (
        t"Peak throughput is {peak.ops_per_s:,.0f} ops/s; "
        t"current throughput is {current:,.0f} ({share:.0%}): {headroom}."
    )
    return [Fact(text, f"run {peak.run_id} and live state")]


async def _find_peak(request: AdviceRequest) -> _Peak | None:
    """Return the latest measured peak throughput, or None. A step that served no requests measured no peak."""
    if request.sources.db is None:
        return None
    try:
        stored_runs = await runs.list_run_summaries(request.sources.db, facts=["loads"])
    except StorageError:
        return None

    peak = None
    for run in stored_runs:  # oldest first, so the latest peak wins
        loads = run.facts.get("loads")
        if not isinstance(loads, list):
            continue
        for load in loads:
            # Each entry is a stored `MeasuredLoad`. Only the unthrottled peak step has no `percent`.
            is_peak_load = isinstance(load, dict) and load.get("percent") is None
            if is_peak_load and isinstance(load.get("reached"), (int, float)) and load["reached"] > 0:
                peak = _Peak(float(load["reached"]), run.id)
    return peak


def describe_redundancy(request: AdviceRequest) -> list[Fact]:
    """Describe how losing another store or PD member would affect quorum and disk usage."""
    cluster = request.view.cluster
    stores = list_components(cluster, Role.STORE)
    healthy_stores = count_well(cluster, Role.STORE)
    members = list_components(cluster, Role.PD)
    healthy_members = count_well(cluster, Role.PD) or 0
    if not stores or healthy_stores is None:
        return []

    replicas = cluster.config.get("rules", {}).get("replicas")
    placement = Placement.from_count(replicas) if isinstance(replicas, int) and replicas > 0 else Placement()
    quorums = build_quorums(cluster, placement)

    lines = []
    answers = []
    for role, names, healthy_count in ((Role.STORE, stores, healthy_stores), (Role.PD, members, healthy_members)):
        noun = role.traits.title
        spare_count = _count_spare(quorums, role)
        if spare_count > 0:
            tolerance = f"can tolerate losing {pluralize(spare_count, noun)}"
        else:
            tolerance = f"cannot tolerate losing a {noun}"
        lines.append(t"- {healthy_count} of {pluralize(len(names), noun)} healthy: {tolerance}")
        if named_components := [name for name in request.question.components if name in names]:
            answers.append(_evaluate_loss(request, named_components, spare_count))

    lines += _describe_spare_space(request, len(stores))
    return [Fact(join_blocks(*answers, join_lines(*lines)), format_live_source("health"))]


def _describe_spare_space(request: AdviceRequest, store_count: int) -> list[Template]:
    """Describe whether the other stores have room for a failed store's replicas. Returns at most one line."""
    if store_count == DEFAULT_REPLICAS:
        return [t"- three stores leave no spare for re-replication; a fourth would provide one"]

    reported_disks = map(_read_disk_space, request.view.cluster.stores.values())
    disks = [disk for disk in reported_disks if disk is not None]
    if store_count < DEFAULT_REPLICAS or len(disks) != store_count:
        return []

    used_bytes = sum(disk.capacity - disk.available for disk in disks)
    capacities = [disk.capacity for disk in disks]
    remaining_capacity = sum(capacities) - max(capacities)
    return [t"- without the largest store, the others would be {used_bytes / remaining_capacity:.0%} full"]


def _count_spare(quorums: Quorums, role: Role) -> int:
    """Return how many more servers of a role can fail without losing quorum.

    Placement rules are ignored, so all servers of the role are interchangeable.
    """
    available = quorums.list_available(role)
    for spare_count in range(len(available)):
        if quorums.find_losses(available[: spare_count + 1]):
            return spare_count
    return 0


def _evaluate_loss(request: AdviceRequest, named_components: Sequence[str], spare_count: int) -> Template:
    """Describe whether the named components, which all have the same role, can be taken down together."""
    cluster = request.view.cluster
    healths = [*evaluate_components(cluster, Role.STORE), *evaluate_components(cluster, Role.PD)]
    lost_components = [h.name for h in healths if h.name in named_components and h.condition is Condition.LOST]
    if lost_components and not request.sources.in_drill:
        return t"Already down: {join_words(lost_components)}."
    if len(named_components) <= spare_count:
        return t"{join_words(named_components)} can be taken down now without losing quorum."
    return t"Do not take {join_words(named_components)} down now: quorum could be lost."


def describe_balance(request: AdviceRequest) -> list[Fact]:
    """List the stores whose leader count or CPU usage is well above the average."""
    cluster = request.view.cluster
    leaders = {name: float(store.pd.leaders or 0) for name, store in cluster.stores.items() if store.pd is not None}
    cpu_usage = {}
    for name, instance in cluster.instances.items():
        stats = instance.stats
        if name in cluster.stores and stats is not None and stats.cpu_pct is not None:
            cpu_usage[name] = stats.cpu_pct

    lines = [*_describe_hot_stores("leads", leaders), *_describe_hot_stores("uses CPU", cpu_usage)]
    text = format_list(lines) if lines else t"Leaders and CPU usage are balanced across stores."
    return [Fact(text, format_live_source("stores"))]


def _describe_hot_stores(verb: str, values_by_store: dict[str, float]) -> list[str]:
    if not values_by_store:
        return []
    mean = sum(values_by_store.values()) / len(values_by_store)
    return [
        f"{name} {verb} {value / mean:.1f} times as much as the store average"
        for name, value in values_by_store.items()
        if mean > 0 and value > HOT_FACTOR * mean
    ]
