"""What the Apps pane reports: the condition of each SQL app, or the reason why apps are not measured."""

from enum import StrEnum
from itertools import takewhile
from typing import NamedTuple

from console.model.clients.workload import AppLoad
from console.model.cluster import Cluster
from console.model.component import natural_sort_key
from console.model.health.cluster_level import has_lost_sql
from console.model.impact_periods import ImpactType
from console.model.sql.app_traffic import MAX_ROUND_AGE_S, OTHER_APPS
from console.model.view import View
from console.monitor.impact.apps.app_state import AppState, evaluate_app, find_monitoring_problem
from console.util.private_text import hide_private
from console.util.secrets import SQL_PASSWORD_VARIABLE

TEST_RUNNING = "a test is running"
TIDB_DOWN = "all TiDB servers are down"
ENDPOINT_FAILING = "the SQL endpoint is failing"
NO_COUNTS = "waiting for counts from every TiDB server"
NOT_RECORDED = "the recording has no app counts up to this time"
NO_LOGIN = f"no SQL login; pass --sql HOST:PORT and set {SQL_PASSWORD_VARIABLE}"


class Condition(StrEnum):
    """An `AppState`, refined by the client impact that the other panes report. Worst first; values are display text."""

    DOWN = "down"
    STALLED = "stalled"
    FAILING = "failing"
    SUSPECT = "suspect"
    SLOWED = "slowed"
    NOT_MEASURED = "not measured"
    SERVED = "served"
    IDLE = "idle"


_CONDITION_BY_STATE = {
    AppState.DOWN: Condition.DOWN,
    AppState.UNDECIDED: Condition.SUSPECT,
    AppState.NOT_MEASURED: Condition.NOT_MEASURED,
    AppState.SERVED: Condition.SERVED,
    AppState.IDLE: Condition.IDLE,
}
_CONDITION_BY_IMPACT_TYPE = {
    ImpactType.STALLED: Condition.STALLED,
    ImpactType.FAILING: Condition.FAILING,
    ImpactType.DEGRADED: Condition.SLOWED,
    ImpactType.HIGH_LATENCY: Condition.SLOWED,
}
_RANK_BY_CONDITION = {condition: rank for rank, condition in enumerate(Condition)}
_RANK_BY_CONDITION[Condition.IDLE] = _RANK_BY_CONDITION[Condition.SERVED]  # A periodic job keeps its row.


class AppReading(NamedTuple):
    name: str
    condition: Condition


class AppRates(NamedTuple):
    """Successful and failed statements per second."""

    successes: float
    errors: float


def list_app_names(cluster: Cluster) -> set[str]:
    return {*cluster.apps.loads, *cluster.apps.latest.unmeasured}


def list_readings(view: View) -> list[AppReading]:
    """Return the apps, worst first and then by name, so that a row moves only when a condition changes."""
    readings = (AppReading(name, _evaluate_condition(view, name)) for name in list_app_names(view.cluster))
    return sorted(readings, key=_rank_reading)


def _rank_reading(reading: AppReading) -> tuple[object, ...]:
    name, condition = reading
    return _RANK_BY_CONDITION[condition], name == OTHER_APPS, natural_sort_key(name), name


def _evaluate_condition(view: View, name: str) -> Condition:
    condition = _CONDITION_BY_STATE[evaluate_app(view.cluster, name)]
    impact = view.impact.apps.get(name)
    if condition is Condition.NOT_MEASURED or impact is None or not impact.periods:
        return condition
    if not view.needs_attention or view.cluster.t - impact.t > MAX_ROUND_AGE_S:
        return condition  # While all is well, the impact is rarely updated, so its periods may be over.
    ongoing = [each for impact_type, each in _CONDITION_BY_IMPACT_TYPE.items() if impact.find_ongoing(impact_type)]
    return min([condition, *ongoing], key=_RANK_BY_CONDITION.__getitem__)


def measure_rates(load: AppLoad, t: float) -> AppRates:
    """Return the rates of a measured app, over the same time as its state."""
    recent = list(takewhile(lambda each: t - each.t <= MAX_ROUND_AGE_S, reversed(load.intervals)))
    seconds = sum(each.seconds for each in recent)
    return AppRates(sum(each.count for each in recent) / seconds, sum(each.errors for each in recent) / seconds)


def explain_unmeasured(view: View) -> str:
    """Return why no app is measured, or an empty string if they are."""
    cluster = view.cluster
    if cluster.apps.is_counted(cluster.t) and not cluster.apps.latest.problem:
        return ""
    if problem := find_monitoring_problem(cluster):
        return hide_private(problem) if view.is_presented else problem
    if view.is_testing and view.background_task is None:
        return TEST_RUNNING
    if has_lost_sql(cluster):
        return TIDB_DOWN
    probe = cluster.sql.find_round(cluster.t)
    if probe is not None and probe.has_failed:
        return ENDPOINT_FAILING
    has_polled = cluster.apps.counted_at >= 0 or cluster.apps.latest.poll_s > 0
    if has_polled or cluster.t < MAX_ROUND_AGE_S:
        return NO_COUNTS
    if view.playback is not None:
        return NOT_RECORDED
    return NO_COUNTS if cluster.sql.rounds else NO_LOGIN
