"""Defines `fold`, which dispatches each observation to the handler for its source and kind."""

from collections.abc import Callable, Iterable, Mapping

import msgspec

from console.model.application import APPLICATION, REPORT_KIND, SQL_ROUND_KIND, VERIFY_KIND
from console.model.clients.reads import PAUSE_KIND, READER, ROUND_KIND
from console.model.cluster import (
    BUSY_MEMORY_S,
    BUSY_PRESSURE,
    CLIENT_USE_KIND,
    PATH_KIND,
    SQL_METRICS_KIND,
    SQL_SERVERS_KIND,
    Cluster,
    SourceHealth,
)
from console.model.component import PLAIN_ROLES, Role
from console.model.consistency import CheckState, Verdict
from console.model.crash import CRASH_LOG_KIND
from console.model.health.membership import is_in_other_cluster
from console.model.impact_periods import Source
from console.model.load_tool import STATE_KIND
from console.model.observation import (
    BUILTIN_LOAD,
    CHECK,
    CONSOLE,
    FORGOTTEN_KIND,
    LAB,
    LOAD_TOOL,
    NOTES_KIND,
    PLATFORM_SOURCES,
    YCSB,
    HttpResponse,
    Observation,
    Reach,
)
from console.model.platform import PLATFORM_BY_SOURCE
from console.model.servers.regions import REGION_LIST_KIND
from console.model.servers.state import Store
from console.model.sql.app_traffic import APPS_KIND
from console.model.sql.sql_evidence import GREETINGS_KIND, INSPECTION_KIND, LOGIN_KIND, PROBE_KIND, SQL_MONITOR
from console.monitor.impact.floor import update_outages
from console.tikv.names import find_role
from console.util.finite_number import read_finite
from console.util.structs import replace

from . import engine, pd, pd_stores, reads, servers, sql_evidence
from .client_metrics import app_traffic, application, builtin_load, load_tool, workload
from .client_metrics.fallback_throughput import add_check_interval, add_sql_intervals
from .probes import add_probe_response, drop_old_paths, fold_path
from .servers import add_store

SICK_LAG_MS = 200.0  # higher lag means that the console is stalled (docs/facts/diagnosis.md 3.1)
MAX_CHECK_TICKS = 3600  # one tick per second
MAX_EARLIER_CHECKS = 40
SICK_FOR_S = 3.0
_Folder = Callable[[Cluster, Observation], Cluster]


def _fold_probe(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `status`, `direct` or `tcp` probe result. A component with no known role is assumed to be a store."""
    response = HttpResponse.parse(obs.data)
    instance = cluster.instances.get(obs.src)
    is_port_unconfirmed = (
        instance is not None and instance.role.traits.is_port_guessed and obs.src not in cluster.probes
    )
    if is_port_unconfirmed and response.reach is not Reach.OK:
        return cluster  # the guessed port may be wrong, so its failure says nothing about the server

    # Unless the source is known to be only a store, its role decides whether to track it as a member or a store.
    if obs.src not in cluster.stores or obs.src in cluster.members:
        role = find_role(cluster, obs.src)
        if role is Role.PD and obs.kind != "status":
            cluster, _ = pd.fold_response(cluster, obs, obs.kind)
            return cluster
        if role not in PLAIN_ROLES:
            cluster = add_store(cluster, cluster.stores.get(obs.src) or Store(obs.src))

    cluster = add_probe_response(cluster, obs, obs.kind, response)
    if obs.src in cluster.sql_traffic.servers and response.reach is not Reach.OK:
        return add_sql_intervals(cluster, obs.t)  # with all TiDB servers down, no scrapes arrive
    return cluster


def _fold_tick(cluster: Cluster, obs: Observation) -> Cluster:
    lag_ms = 0.0
    if isinstance(obs.data, Mapping):
        lag_ms = read_finite(obs.data.get("lag_ms")) or 0.0
    observer = replace(cluster.observer, at=obs.t, lag_ms=lag_ms)
    if lag_ms > SICK_LAG_MS:
        if obs.t >= observer.sick_until:  # a new stall begins
            observer = replace(observer, sick_since=obs.t, late_ms=lag_ms)
        observer = replace(observer, sick_until=obs.t + SICK_FOR_S, late_ms=max(lag_ms, observer.late_ms))
    return replace(drop_old_paths(cluster, obs.t), observer=observer)


def _fold_host(cluster: Cluster, obs: Observation) -> Cluster:
    data = obs.data if isinstance(obs.data, Mapping) else {}
    pressure = read_finite(data.get("pressure"))
    load = read_finite(data.get("load"))
    busy_until = cluster.observer.busy_until
    if pressure is not None and pressure >= BUSY_PRESSURE:
        busy_until = obs.t + BUSY_MEMORY_S
    observer = replace(cluster.observer, pressure=pressure, load=load, pressure_at=obs.t, busy_until=busy_until)
    return replace(cluster, observer=observer)


def _fold_source(cluster: Cluster, obs: Observation) -> Cluster:
    name = obs.kind.split("/", 1)[1]
    data = obs.data if isinstance(obs.data, Mapping) else {}
    ok = data.get("ok") is True
    before = cluster.sources.get(name) or SourceHealth(name, ok, obs.t)
    period_s = data.get("period_s")
    if ok:
        last_ok: float | None = obs.t
        error = ""
    else:
        last_ok = before.last_ok
        error = str(data.get("error", ""))
    health = SourceHealth(
        name=name,
        ok=ok,
        since=before.since if before.ok == ok else obs.t,
        at=obs.t,
        last_ok=last_ok,
        error=error,
        period_s=float(period_s) if isinstance(period_s, (int, float)) else before.period_s,
    )
    platform = PLATFORM_BY_SOURCE.get(name, cluster.platform)
    return replace(cluster, sources={**cluster.sources, name: health}, platform=platform)


def _fold_client_use(cluster: Cluster, obs: Observation) -> Cluster:
    source = Source.APPLICATION if obs.src == APPLICATION else Source.CLIENT
    return replace(cluster, client_use={**cluster.client_use, source: obs.data is True})


def _fold_check(cluster: Cluster, obs: Observation) -> Cluster:
    state = msgspec.convert(obs.data, CheckState)
    before = cluster.consistency
    earlier_checks = cluster.earlier_checks
    if before is not None and before.run != state.run:
        earlier_checks = _add_earlier_check(earlier_checks, before)
        before = None
    cluster = add_check_interval(cluster, state, obs.t)
    check = _continue_check(before or CheckState(state.run, launched=obs.t), state)
    return replace(cluster, consistency=check, earlier_checks=earlier_checks)


def _add_earlier_check(checks: tuple[CheckState, ...], finished: CheckState) -> tuple[CheckState, ...]:
    """Append a finished check, keeping at most `MAX_EARLIER_CHECKS` checks and `MAX_CHECK_TICKS` ticks in total."""
    kept: list[CheckState] = []
    remaining = MAX_CHECK_TICKS
    for check in reversed((*checks, finished)[-MAX_EARLIER_CHECKS:]):
        ticks = check.ticks[-remaining:] if remaining else ()
        remaining -= len(ticks)
        kept.append(replace(check, ticks=ticks))
    return tuple(reversed(kept))


def _continue_check(old_state: CheckState, state: CheckState) -> CheckState:
    """Merge a new check state with the history accumulated from earlier states."""
    recorded = old_state.recorded
    if state.ticks:
        began = state.ticks[0].began if recorded is None else recorded[0]
        recorded = (began, state.ticks[-1].ended)
    is_stale = state.stale_reads and old_state.analysis.verdict is not Verdict.VIOLATED
    return replace(
        state,
        ticks=(*old_state.ticks, *state.ticks)[-MAX_CHECK_TICKS:],
        was_stale=old_state.was_stale or is_stale,
        recorded=recorded,
        launched=old_state.launched,
    )


def _fold_platform(cluster: Cluster, obs: Observation) -> Cluster:
    return replace(cluster, platform=obs.data) if isinstance(obs.data, str) else cluster


# Handlers by observation kind. A key that ends in "/" matches every kind with that prefix.
_FOLDERS_BY_KIND: dict[str, _Folder] = {
    "stores": pd_stores.fold_stores,
    "members": pd.fold_members,
    "leader": pd.fold_leader,
    "etcd": pd.fold_etcd,
    "health": pd.fold_health,
    "ping": pd.fold_ping,
    "regions": pd.fold_region_stats,
    REGION_LIST_KIND: pd.fold_region_list,
    "operators": pd.fold_operators,
    "schedulers": pd.fold_schedulers,
    "status": _fold_probe,
    "tcp": _fold_probe,
    "direct": _fold_probe,
    PATH_KIND: fold_path,
    "metrics": servers.fold_metrics,
    SQL_METRICS_KIND: servers.fold_sql_metrics,
    SQL_SERVERS_KIND: servers.fold_sql_servers,
}
_FOLDERS_OF_PLATFORMS: dict[str, _Folder] = {
    "event": engine.fold_event,
    "containers": engine.fold_instances,
    "stats/": engine.fold_stats,
    CRASH_LOG_KIND: engine.fold_crash_log,
    FORGOTTEN_KIND: engine.fold_forgotten,
    NOTES_KIND: engine.fold_notes,
}
_FOLDERS_OF_LOAD_OUTPUT: dict[str, _Folder] = {
    "line": workload.fold_line,
    "suppressed": workload.fold_suppressed,
    "errors": workload.fold_errors,
}
_FOLDERS_BY_SOURCE: dict[str, dict[str, _Folder]] = {
    **dict.fromkeys(PLATFORM_SOURCES, _FOLDERS_OF_PLATFORMS),
    CHECK: {"state": _fold_check},
    READER: {ROUND_KIND: reads.fold_round, PAUSE_KIND: reads.fold_pause},
    APPLICATION: {
        REPORT_KIND: application.fold_report,
        VERIFY_KIND: application.fold_verification,
        SQL_ROUND_KIND: application.fold_sql_round,
        CLIENT_USE_KIND: _fold_client_use,
    },
    SQL_MONITOR: {
        PROBE_KIND: sql_evidence.fold_probe,
        GREETINGS_KIND: sql_evidence.fold_greetings,
        INSPECTION_KIND: sql_evidence.fold_inspection,
        LOGIN_KIND: sql_evidence.fold_login,
        APPS_KIND: app_traffic.fold_round,
    },
    BUILTIN_LOAD: {"state": builtin_load.fold_state},
    YCSB: _FOLDERS_OF_LOAD_OUTPUT,
    LOAD_TOOL: {**_FOLDERS_OF_LOAD_OUTPUT, STATE_KIND: load_tool.fold_state, CLIENT_USE_KIND: _fold_client_use},
    CONSOLE: {"tick": _fold_tick, "host": _fold_host, "source/": _fold_source, "platform": _fold_platform},
}
_FOLDERS_OF_MEMBERS: dict[str, _Folder] = {**_FOLDERS_BY_KIND, "check/": pd.fold_check, "config/": pd.fold_config}


def fold(cluster: Cluster, obs: Observation) -> Cluster:
    """Return the cluster snapshot that results from applying one observation.

    This function is pure and never raises, whatever the observation contains. Unknown kinds only advance the time, and
    `lab` observations are ignored.
    """
    if obs.src == LAB:
        return cluster

    prefix, slash, _ = obs.kind.partition("/")
    handlers = _FOLDERS_BY_SOURCE.get(obs.src, _FOLDERS_OF_MEMBERS)
    handler = handlers.get(prefix + slash)
    # While the user's load tool is configured, output from the other load generators is ignored.
    is_replaced_by_tool = obs.src in (YCSB, BUILTIN_LOAD) and cluster.load_tool is not None
    intervals = cluster.workload.intervals
    if handler is not None and not is_replaced_by_tool and not _is_from_non_member(cluster, obs):
        try:
            folded = handler(cluster, obs)
        except msgspec.ValidationError:  # The data does not have the type that the handler converts it to.
            folded = cluster
        cluster = folded if obs.src == APPLICATION else application.keep_application_count(cluster, folded)

    if cluster.workload.skips_empty_reports:
        cluster = workload.add_empty_report(cluster, obs.t)
    if cluster.workload.intervals is not intervals:
        cluster = replace(cluster, workload=update_outages(cluster.workload))
    return cluster if obs.t <= cluster.t else replace(cluster, t=obs.t)


def _is_from_non_member(cluster: Cluster, obs: Observation) -> bool:
    """Return whether the source uses PD's port but is not a member, such as etcd or another cluster's PD."""
    if obs.src in cluster.members:
        return False
    instance = cluster.instances.get(obs.src)
    return instance is not None and instance.role is Role.PD and is_in_other_cluster(cluster, obs.src)


def fold_all(observations: Iterable[Observation], start: Cluster | None = None) -> Cluster:
    cluster = start or Cluster()
    for obs in observations:
        cluster = fold(cluster, obs)
    return cluster
