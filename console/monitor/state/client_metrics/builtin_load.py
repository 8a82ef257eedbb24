"""Folds reports from the built-in workload into the cluster.

The workload appears as an ordinary load client instance with ordinary intervals, so other code needs no special case.
"""

import math

import msgspec

from console.model.clients.builtin_load import LOAD_COMPONENT, BuiltinLoadState, LoadPhase, LoadTick, is_load_run
from console.model.clients.traffic_source import find_traffic_source
from console.model.clients.workload import SummaryCounters, TrafficSample, Workload
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.observation import Observation
from console.model.servers.state import Instance
from console.model.sql.error_codes import read_error_codes
from console.monitor.impact.sources import is_steady_traffic
from console.monitor.impact.thresholds import MAX_INTERVALS, MIN_HUNG_S
from console.util.structs import replace

from .workload import ThroughputSource, switch_source

MAX_FIGURE = 2**63


def fold_state(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a status report from the built-in workload.

    The report is ignored if the cluster already has a load generator instance.
    """
    state = msgspec.convert(obs.data, BuiltinLoadState)
    other_instances = {name: instance for name, instance in cluster.instances.items() if not is_load_run(instance.id)}
    has_generator = any(instance.role is Role.LOAD for instance in other_instances.values())
    if has_generator or LOAD_COMPONENT in other_instances or not is_load_run(state.run):
        return (
            cluster if len(other_instances) == len(cluster.instances) else replace(cluster, instances=other_instances)
        )
    load_instance = cluster.instances.get(LOAD_COMPONENT)
    load = cluster.workload
    if state.phase is LoadPhase.ENDED:
        return (
            cluster if load_instance is None else replace(cluster, instances=other_instances, workload=_end_load(load))
        )
    if load_instance is None or load_instance.id != state.run:
        load_instance = Instance(
            name=LOAD_COMPONENT,
            service=LOAD_COMPONENT,
            role=Role.LOAD,
            state="running",
            since=obs.t,
            id=state.run,
            started_at=obs.t,
        )
        cluster = replace(cluster, instances={**other_instances, LOAD_COMPONENT: load_instance})
        load = _end_load(load)
    if state.phase is LoadPhase.FINISHING:
        load = replace(load, finished=load.finished or load.counted_by == "client")
    elif state.tick is not None and _is_plausible(state.tick):
        load = _add_tick(load, obs.t, state.tick, state.rate)
    return replace(cluster, workload=load)


def has_client(cluster: Cluster) -> bool:
    """Return whether the project has a load generator, or the console runs a workload or probes an application."""
    if cluster.application is not None or cluster.load_tool is not None:
        return True
    return any(instance.role is Role.LOAD for instance in cluster.instances.values())


def is_serving_load(cluster: Cluster) -> bool:
    """Return whether the cluster has steady client traffic, even from a client that the console does not monitor."""
    source = find_traffic_source(cluster)
    return source is not None and not cluster.workload.finished and is_steady_traffic(cluster.workload.intervals)


def _end_load(load: Workload) -> Workload:
    """Mark the workload as finished, so that the missing output is not reported as a symptom."""
    is_ours = bool(load.intervals) and load.counted_by == "client"
    counters = SummaryCounters(restarts=load.counters.restarts)
    return replace(
        load, finished=load.finished or is_ours, last_summary=None, last_line=None, properties={}, counters=counters
    )


def _is_plausible(tick: LoadTick) -> bool:
    figures = (tick.count, tick.errors, tick.spent_us)
    return math.isfinite(tick.seconds) and tick.seconds >= 0.001 and all(0 <= figure < MAX_FIGURE for figure in figures)


def _add_tick(load: Workload, t: float, tick: LoadTick, rate: int) -> Workload:
    if load.counted_by != "client" or load.last_summary is None:
        load = switch_source(load, ThroughputSource.CLIENT)
    interval = TrafficSample(
        t=t,
        seconds=tick.seconds,
        count=tick.count,
        ops=tick.count / tick.seconds,
        mean_us=tick.spent_us / tick.count if tick.count else None,
        errors=tick.errors,
        p99_us=None,
        spent_us=tick.spent_us,
        error_codes=read_error_codes(tick.error_codes),
        hung=sum(wait_s >= MIN_HUNG_S for wait_s in tick.waits_s),
    )
    before = load.counters
    counters = replace(
        before,
        count=(before.count or 0) + tick.count,
        takes_s=before.takes_s + tick.seconds,
        spent_us=before.spent_us + tick.spent_us,
        errors=before.errors + tick.errors,
    )
    return replace(
        load,
        intervals=(*load.intervals, interval)[-MAX_INTERVALS:],
        counters=counters,
        properties={"target": str(rate)},
        last_summary=t,
        last_line=t,
    )
