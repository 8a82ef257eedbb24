"""Describes where the extra database time goes, and which statement accounts for it."""

from collections.abc import Sequence

from console.model.cluster import Cluster
from console.model.sql.database_time import Wait, list_waits, measure_latency, measure_rise_by_type
from console.model.sql.error_codes import describe_code
from console.model.sql.sql_evidence import RunningStatements, SqlMetric, SqlRates
from console.util.formatting import join_words, pluralize

WAIT_WINDOW_S = 8.0  # A wait is counted when it ends, and a backoff can last several seconds.
MIN_DATABASE_TIME = 0.01  # per second; below it, the waits are those of TiDB's background requests
MIN_LISTED_SHARE = 0.1
MAX_LISTED_WAITS = 3
NEW_PLAN = "slower with a new plan"
MIN_BATCH_LATENCY_S = 0.1
ONSET_MARGIN_S = 10.0  # A statement or plan that began this long before the incident still counts as new.


def find_waits(cluster: Cluster) -> list[Wait]:
    rates = cluster.sql.measure_rates(cluster.t, WAIT_WINDOW_S)
    store_names = {str(store.pd.id): name for name, store in cluster.stores.items() if store.pd is not None}
    return [] if rates is None else list_waits(rates, cluster.sql, store_names)


def describe_database_time(rates: SqlRates, baseline: SqlRates | None, waits: Sequence[Wait]) -> list[str]:
    """Return sentences on the size of the rise, its destinations, and the statement type that it affects most."""
    normal = "" if baseline is None else f" (baseline {baseline.database_time or baseline.get(SqlMetric.SECONDS):.2f}s)"
    database_time = rates.database_time or rates.get(SqlMetric.SECONDS)
    sentences = [f"Database time is {database_time:.2f}s per second{normal}."]
    total = sum(wait.seconds for wait in waits)
    listed = [wait for wait in waits[:MAX_LISTED_WAITS] if wait.seconds >= MIN_LISTED_SHARE * total]
    if listed and database_time >= MIN_DATABASE_TIME:
        sentences.append(f"Extra time: {join_words([f'{wait.seconds / total:.0%} {wait.name}' for wait in listed])}.")
    if baseline is not None and (rises := measure_rise_by_type(rates, baseline)):
        name = max(rises, key=rises.__getitem__)
        latency, normal = (_format_latency(measure_latency(each, name)) for each in (rates, baseline))
        sentences.append(f"{name.upper()} takes {latency} (baseline {normal}).")
    return sentences


def describe_lead_statement(statements: Sequence[RunningStatements], incident_age_s: float) -> str:
    """Describe the statement that best explains an incident: one with a new plan, another change, or most sessions."""

    def rank(running: RunningStatements) -> tuple[bool, bool]:
        trend = describe_trend(running, incident_age_s)
        return trend != NEW_PLAN, not trend

    suspects = [each for each in statements if not _is_background(each, incident_age_s)]
    return next(filter(None, (describe_statement(each, incident_age_s) for each in sorted(suspects, key=rank))), "")


def _is_background(running: RunningStatements, incident_age_s: float) -> bool:
    """Return whether a statement was already running, or already slow, well before the incident."""
    recent_s = incident_age_s + ONSET_MARGIN_S
    history = running.history
    if running.age_s > recent_s:
        return True
    if history is None or history.plan_s <= recent_s:
        return False
    earlier_s = history.seconds - running.count * recent_s
    return earlier_s >= MIN_BATCH_LATENCY_S * history.executions


def describe_statement(running: RunningStatements, incident_age_s: float) -> str:
    """Return an empty string if the statement may have been caught running by chance."""
    trend = describe_trend(running, incident_age_s)
    if not (trend or _is_waiting(running)):
        return ""
    facts = (f"user {running.user}", pluralize(running.count, "session"), trend)
    text = running.text.replace("`", "").replace(" ,", ",") or "A statement that has never finished"
    return f"{text} ({', '.join(filter(None, facts))})."


def describe_trend(running: RunningStatements, incident_age_s: float) -> str:
    """Say whether a statement is new, more frequent or slower, if its summary reaches back far enough to tell."""
    history = running.history
    recent_s = incident_age_s + ONSET_MARGIN_S
    if history is None or not history.executions or history.window_s <= recent_s:
        return ""
    if history.seen_s <= recent_s:
        return "new"
    if history.current_per_s is None:
        return ""
    mean_per_s = history.executions / history.seen_s
    if history.current_per_s >= 2 * mean_per_s and history.current_per_s >= mean_per_s + 3 * mean_per_s**0.5:
        return "more frequent"
    mean_s = history.seconds / history.executions
    latency_s = running.count / history.current_per_s if history.current_per_s else running.age_s + 1  # Little's law
    if history.plan_s <= recent_s:
        return NEW_PLAN
    return "slower" if _is_waiting(running) and latency_s >= 2 * mean_s else ""


def _is_waiting(running: RunningStatements) -> bool:
    return running.count > 1 or running.age_s > 0


def _format_latency(seconds: float) -> str:
    return f"{1000 * seconds:.0f}ms" if seconds < 1 else f"{seconds:.1f}s"


def describe_sql_activity(cluster: Cluster) -> list[str]:
    """Return what TiDB's metrics show right now, whether or not there is an incident."""
    rates = cluster.sql.measure_rates(cluster.t)
    if rates is None:
        return []
    errors = rates.list_by_label(SqlMetric.ERRORS_BY_CODE)[:1]
    sentences = [f"{rate:,.1f} statements per second fail with {describe_code(code)}." for code, rate in errors]
    return sentences + describe_database_time(rates, cluster.sql.baseline, find_waits(cluster))
