"""Predicts whether a fault will have an effect by comparing its parameters with the target's resource usage.

If no effect is expected, the prediction may suggest a more effective value.
"""

import math
from collections.abc import Callable, Mapping

from msgspec import Struct

from console.model.cluster import Cluster
from console.model.fault import Effect, Fault
from console.model.fault_types.resource import MIN_FREE_MB
from console.model.health.health_problems import RESERVED_SHARE
from console.model.vocabulary import FaultType
from console.util.formatting import format_quantity
from console.util.quantity import format_size, parse_size
from console.util.structs import replace

OFFERED_SHARE = 0.25  # suggested limit as a fraction of current usage; batching hides milder limits
MIN_LOOPS_A_CORE = 2  # workers per core of the CPU limit; this uses up the quota halfway through each period
# Measured on TiKV 8.5.7: 400ms appends on a store that led half of the regions did not change client latency.
HIDDEN_DISK = "One slow disk may have no client impact, because the other replicas commit without it"
BYTES_PER_MIB = 1 << 20
_DEFAULT_CPU_PERIOD_US = 100_000


class TargetUse(Struct, frozen=True):
    """A target's current resource usage. Unknown values are None."""

    name: str
    cpu_percent: float | None = None
    cpu_limit: float | None = None  # cores
    cores: int | None = None  # cores on the host
    memory_mb: float | None = None
    written_kb: float | None = None  # per second
    sent_kbit: float | None = None  # per second
    free_bytes: float | None = None
    capacity_bytes: float | None = None
    reserve_bytes: float | None = None  # the configured `storage.reserve-space`
    leads_nothing: bool = False


def read_use(cluster: Cluster, name: str, cores: int | None) -> TargetUse:
    """Return a component's resource usage, based on engine statistics and PD."""
    instance = cluster.instances.get(name)
    store = cluster.stores.get(name)
    stats = instance.stats if instance else None
    pd = store.pd if store else None
    limits = instance.limits if instance else {}

    use = TargetUse(name, cpu_limit=_read_cpu_limit(limits), cores=cores)
    if stats:
        use = replace(use, cpu_percent=stats.cpu_pct)
        if stats.mem:
            use = replace(use, memory_mb=stats.mem / BYTES_PER_MIB)
        if stats.written_rate is not None:
            use = replace(use, written_kb=stats.written_rate / 1024)
        if stats.tx_rate is not None:
            use = replace(use, sent_kbit=stats.tx_rate * 8 / 1000)
    if pd:
        use = replace(
            use,
            free_bytes=parse_size(pd.available),
            capacity_bytes=parse_size(pd.capacity),
            leads_nothing=pd.leaders == 0,
        )
    return use


def _read_cpu_limit(limits: Mapping[str, float]) -> float | None:
    """Return a container's CPU limit in cores, or None if it has none."""
    if nano_cpus := limits.get("NanoCpus"):
        return nano_cpus / 1e9
    period_us = limits.get("CpuPeriod") or _DEFAULT_CPU_PERIOD_US
    quota = limits.get("CpuQuota", 0) / period_us
    return quota if quota > 0 else None


def predict_effect(fault: Fault, params: Mapping[str, float], use: TargetUse) -> Effect:
    """Predict whether the fault will have a noticeable effect. The text is empty if no prediction is possible."""
    fails_every_write = fault.kind == FaultType.DISK_FULL and fault.removes_target  # No size parameter.
    rule = None if fails_every_write else _RULE_BY_KIND.get(fault.kind)
    effect = rule(fault, params, use) if rule is not None else Effect()
    if fault.kind == FaultType.DISK_SLOW and effect.text and use.capacity_bytes:
        effect = replace(effect, text=f"{effect.text}. {HIDDEN_DISK}")
    if use.leads_nothing and fault.needs_leaders:
        idle = f"{use.name} has no region leaders, so expect little client impact"
        return Effect("; ".join(filter(None, (idle, effect.text))), has_impact=False, offer=effect.offer)
    return effect


def is_slowdown_expected(fault: Fault, effect: Effect) -> bool:
    """Return whether the fault is expected to slow the requests that its target serves.

    A slow disk does not count, because the other replicas can commit without it.
    """
    if fault.failure_type != "latency" and fault.kind not in (FaultType.CPU, FaultType.CPU_STRESS):
        return False
    depends_on_usage = fault.kind in _RULE_BY_KIND
    return effect.has_impact and (bool(effect.text) or not depends_on_usage)


def needs_rates(kind: str) -> bool:
    """Return whether the prediction for this fault type needs two samples of engine statistics."""
    return kind in (FaultType.CPU, FaultType.MEMORY, FaultType.DISK_SLOW, FaultType.BANDWIDTH)


def _compare_limit(fault: Fault, params: Mapping[str, float], component: str, usage: float | None) -> Effect:
    """Compare the fault's only parameter, a limit, with the current usage. Suggest a lower limit if it has no effect.

    Args:
        component: The start of the message, with its verb, such as `tikv1 uses`.
        usage: The current usage in the parameter's unit, or None if it is unknown.
    """
    if usage is None:
        return Effect()
    param = fault.params[0]
    present = f"{component} {format_quantity(usage, param.unit, ',.0f')} now"
    if params[param.name] <= usage:
        return Effect(f"{present}, so it will hit the limit")
    rounded_limit = float(f"{usage * OFFERED_SHARE:.2g}")  # two significant digits
    offered_value = max(param.low, rounded_limit // 1)
    if offered_value > usage:
        return Effect(f"{present}, so expect no effect at any value; increase the load first", has_impact=False)
    return Effect(f"{present}, so little or no effect is expected", has_impact=False, offer={param.name: offered_value})


def _predict_stress(fault: Fault, params: Mapping[str, float], use: TargetUse) -> Effect:
    """Predict the effect of CPU stress.

    The kernel scheduler gives priority to threads that mostly sleep, such as a server's, over busy loops. The loops
    therefore slow the target only if they use up its CPU quota.
    """
    if use.cores is None:
        return Effect()
    limit = use.cpu_limit or use.cores
    workers = params["workers"]
    present = f"{use.name} may use {limit:g} of {use.cores} cores"
    needed_loops = math.ceil(limit * MIN_LOOPS_A_CORE)
    if use.cores < needed_loops:
        return Effect(f"{present}, so expect no effect at any value; use the `cpu` fault", has_impact=False)
    if workers >= needed_loops:
        return Effect(f"{present}, so {workers:g} workers will slow it if the host has idle cores for them")
    offer = {"workers": float(min(2 * needed_loops, fault.params[0].high))}
    return Effect(
        f"{present}, and {workers:g} workers leave it enough CPU; expect little or no effect",
        has_impact=False,
        offer=offer,
    )


def _predict_fill(_fault: Fault, params: Mapping[str, float], use: TargetUse) -> Effect:
    if not use.free_bytes or not use.capacity_bytes or use.reserve_bytes is None:
        return Effect()
    size = params["megabytes"] * BYTES_PER_MIB
    free = use.free_bytes
    reserve = max(use.reserve_bytes, RESERVED_SHARE * use.capacity_bytes) if use.reserve_bytes else 0
    if reserve <= MIN_FREE_MB * BYTES_PER_MIB:
        reason = f"{use.name} rejects writes only within its storage.reserve-space of {format_size(reserve)}"
        return Effect(
            f"expect no effect at any value: {reason}, and {MIN_FREE_MB} MB always stays free", has_impact=False
        )
    present = f"this fills {min(1.0, size / free):.0%} of the {format_size(free)} free on {use.name}"
    if free - size < reserve:
        return Effect(f"{present}, so it will reject writes within a minute")
    # Suggest a size that leaves the free space halfway between the store's reserve and `MIN_FREE_MB`.
    left_bytes = (reserve + MIN_FREE_MB * BYTES_PER_MIB) / 2
    offer = {"megabytes": float(math.ceil((free - left_bytes) / BYTES_PER_MIB))}
    return Effect(
        f"{present}, and it rejects writes only below {format_size(reserve)}; no effect is expected",
        has_impact=False,
        offer=offer,
    )


_RULE_BY_KIND: Mapping[str, Callable[[Fault, Mapping[str, float], TargetUse], Effect]] = {
    FaultType.CPU: lambda f, p, use: _compare_limit(f, p, f"{use.name} uses", use.cpu_percent),
    FaultType.MEMORY: lambda f, p, use: _compare_limit(f, p, f"{use.name} uses", use.memory_mb),
    FaultType.DISK_SLOW: lambda f, p, use: _compare_limit(f, p, f"{use.name} writes", use.written_kb),
    FaultType.BANDWIDTH: lambda f, p, use: _compare_limit(f, p, f"{use.name} sends", use.sent_kbit),
    FaultType.CPU_STRESS: _predict_stress,
    FaultType.DISK_FULL: _predict_fill,
}
