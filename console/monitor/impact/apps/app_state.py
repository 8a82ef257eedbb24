"""Decides the current state of each SQL app, and when the header names apps instead of all clients."""

from enum import StrEnum

from console.model.clients.client_impact import ClientImpact
from console.model.clients.traffic_source import has_tidb
from console.model.cluster import Cluster
from console.model.impact_periods import ImpactType
from console.model.sql.app_traffic import MAX_ROUND_AGE_S
from console.util.safe_output import clean_line

MAX_WARNING_CHARS = 600
NO_APP_SEEN = "no app ran a statement"
NO_LOGIN = "no TiDB server was queried; check the SQL login and --sql HOST:PORT with `chaos-console status`"


class AppState(StrEnum):
    """The values appear in `status --json`."""

    SERVED = "served"
    DOWN = "down"
    UNDECIDED = "undecided"  # its attempts fail, but not yet for long enough to be an outage
    IDLE = "idle"
    NOT_MEASURED = "not measured"


def evaluate_app(cluster: Cluster, name: str) -> AppState:
    """Return an app's state over the last `MAX_ROUND_AGE_S`."""
    load = cluster.apps.loads.get(name)
    if load is None or not load.is_current(cluster.t) or cluster.apps.latest.problem:
        return AppState.NOT_MEASURED
    if load.outages.ongoing is not None:
        return AppState.DOWN
    since = cluster.t - MAX_ROUND_AGE_S
    outage = load.outages.current
    if outage is not None and outage.is_ongoing and outage.tried_at >= since:
        return AppState.UNDECIDED
    return AppState.SERVED if any(each.count for each in load.intervals if each.t >= since) else AppState.IDLE


def find_monitoring_problem(cluster: Cluster) -> str:
    """Return why the SQL login or its queries fail, or an empty string."""
    return cluster.sql.login_problem or cluster.apps.latest.problem


def explain_uncounted_apps(cluster: Cluster) -> str:
    """Return a warning if the cluster has TiDB and no app has been counted, or else an empty string."""
    if not has_tidb(cluster) or cluster.apps.loads:
        return ""
    fallback = NO_APP_SEEN if cluster.apps.counted_at >= 0 else NO_LOGIN
    reason = find_monitoring_problem(cluster) or fallback
    return clean_line(f"apps are not measured, and TiDB's totals can hide a stalled app: {reason}", MAX_WARNING_CHARS)


def list_named_outages(cluster: Cluster, *, are_totals_stalled: bool) -> list[str]:
    """Return the apps that are down, unless it says as much that all clients are stalled."""
    apps = cluster.apps
    down = apps.list_down() if apps.is_counted(cluster.t) else []
    if not down or not are_totals_stalled:
        return down
    states = [load.outages for load in apps.loads.values()]
    began = max(state.ongoing.began for state in states if state.ongoing)
    is_any_served = any(each.t - each.seconds >= began for state in states for each in state.served[-1:])
    unserved_count = sum(state.current is not None and state.current.is_ongoing for state in states)
    return down if is_any_served or unserved_count == 1 < len(states) else []


def list_failing_apps(impact: ClientImpact) -> list[str]:
    """Return the apps that get more errors than usual, unless that is all of them."""
    failing = sorted(name for name, app in impact.apps.items() if app.find_ongoing(ImpactType.FAILING))
    return failing if len(failing) < len(impact.apps) else []


def measure_downtime(cluster: Cluster, impact: ClientImpact, name: str) -> float:
    """Return how long an app has been down, as its impact summary reports it: until it was last measured."""
    stall = impact.apps[name].find_ongoing(ImpactType.STALLED) if name in impact.apps else None
    if stall is not None:
        return stall.seconds
    state = cluster.apps.loads[name].outages
    assert state.ongoing is not None
    return state.t - state.ongoing.began
