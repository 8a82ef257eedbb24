"""Folds each `AppRound` into one series of intervals per app, to which the floor is applied."""

import msgspec

from console.model.clients.workload import AppLoad, AppLoads, SqlSessions, TrafficSample
from console.model.cluster import Cluster
from console.model.observation import Observation
from console.model.sql.app_traffic import IDLE_APP_S, MAX_APPS, MAX_ROUND_AGE_S, AppCounts, AppRound
from console.model.sql.error_codes import count_errors, read_error_codes
from console.monitor.impact.floor import add_app_interval, apply_app_counts, end_app_outage
from console.monitor.impact.thresholds import HOLD_S, MAX_JITTER_S, MIN_BASELINE_SAMPLES, MIN_HUNG_S
from console.util.safe_output import clean_line
from console.util.structs import replace

from .sql_traffic import discount_polls

MAX_APP_INTERVALS = 200  # The impact log keeps older ones.
_IDLE = AppCounts()


def fold_round(cluster: Cluster, obs: Observation) -> Cluster:
    latest = msgspec.convert(obs.data, AppRound)
    latest = replace(latest, problem=clean_line(latest.problem))
    if latest.poll_s:
        cluster = replace(cluster, sql_traffic=discount_polls(cluster.sql_traffic, latest.polls, latest.poll_s))
    before = cluster.apps
    if not 0 < latest.seconds <= MAX_ROUND_AGE_S or obs.t <= before.counted_at:
        recovered = set(map(clean_line, latest.recovered))
        loads = {
            name: replace(load, outages=end_app_outage(load.outages)) if name in recovered else load
            for name, load in before.loads.items()
        }
        return replace(cluster, apps=replace(before, loads=loads, latest=latest))

    counts = {clean_line(name): each for name, each in latest.apps.items()}
    if len({**before.loads, **counts}) == 1 and _are_totals_waiting(cluster):  # They can only be this app's sessions.
        counts = {name: replace(each, waiting=each.waiting or each.pending) for name, each in counts.items()}
    counts = {name: each for name, each in counts.items() if each.successes or each.errors or each.waiting}
    began = obs.t - latest.seconds
    counted_since = before.counted_since if began - before.counted_at < MAX_JITTER_S else began
    blocked_since = _find_endpoint_failure(cluster)
    loads = {}
    for name in {**before.loads, **counts}:
        load = before.loads.get(name) or AppLoad()
        if name not in latest.unmeasured:
            interval = _build_interval(obs.t, latest.seconds, counts.get(name, _IDLE), counted_since)
            if blocked_since is not None and name not in counts and _was_due(load, blocked_since):
                interval = replace(interval, sessions=SqlSessions(waiting=1.0, waited_s=obs.t - blocked_since))
            intervals = (*load.intervals[1 - MAX_APP_INTERVALS :], interval)
            load = AppLoad(
                intervals, add_app_interval(load.outages, interval), obs.t if name in counts else load.active_at
            )
        if load.intervals and obs.t - load.active_at < IDLE_APP_S:
            loads[name] = load
    if len(loads) > MAX_APPS:
        loads = dict(sorted(loads.items(), key=lambda pair: -pair[1].active_at)[:MAX_APPS])

    # A scan can finish during an outage, so only a quick response shows that clients are served.
    is_served = latest.has_check or any(each.successes and each.latency_s < MIN_HUNG_S for each in counts.values())
    apps = AppLoads(loads, latest, obs.t, counted_since, served_at=obs.t if is_served else before.served_at)
    return replace(cluster, apps=apps, workload=apply_app_counts(cluster.workload, apps))


def _build_interval(t: float, seconds: float, counts: AppCounts, counted_since: float) -> TrafficSample:
    """The app's other sessions may have been served before `counted_since`, so no wait begins earlier."""
    codes = read_error_codes(counts.errors) if counts.errors else ()
    waited_s = max(counts.failed_s, counts.waited_s if counts.waiting else 0.0)
    return TrafficSample(
        t=t,
        seconds=seconds,
        count=counts.successes,
        ops=counts.successes / seconds,
        mean_us=1e6 * counts.latency_s if counts.successes else None,
        errors=count_errors(codes),
        p99_us=None,
        error_codes=codes,
        sessions=SqlSessions(waiting=counts.waiting, waited_s=min(waited_s, t - counted_since)),
    )


def _are_totals_waiting(cluster: Cluster) -> bool:
    """Return whether TiDB's metrics show that sessions hang, instead of reading from the stores like an export."""
    load = cluster.workload
    outage = load.outages.current
    return load.by_sql and outage is not None and load.intervals[-1].sessions.waiting >= outage.min_waiting


def _find_endpoint_failure(cluster: Cluster) -> float | None:
    """Return since when every connection to the SQL endpoint has failed, or None if the last two have not."""
    rounds = cluster.sql.rounds if cluster.sql.has_reached_endpoint else ()
    if len(rounds) < 2 or cluster.sql.find_round(cluster.t) is None or not all(each.has_failed for each in rounds[-2:]):
        return None
    failed = [each for each in rounds if each.has_failed]
    return failed[0].t - failed[0].seconds


def _was_due(load: AppLoad, since: float) -> bool:
    """Return whether an app was in steady use until the endpoint failed. TiDB cannot see it trying from then on."""
    if load.intervals and load.intervals[-1].sessions.waiting:
        return True
    served = load.outages.served
    if len(served) < MIN_BASELINE_SAMPLES:
        return False
    usual_gap_s = (served[-1].t - served[0].t) / (len(served) - 1)
    return usual_gap_s <= MAX_ROUND_AGE_S and abs(since - served[-1].t) <= usual_gap_s + HOLD_S
