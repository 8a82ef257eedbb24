"""The floor below every baseline: if clients keep trying and nothing succeeds for `OUTAGE_S`, that is an outage.

The fold applies this rule to each new interval. It knows nothing about faults, so detection and client impact both use
its result.

A load tool or a probe is always trying. A SQL app's attempts are its errors and its waiting sessions. TiDB's metrics
have only totals, so there an attempt is a failed statement, a failed login beyond those of health checks, or a waiting
session beyond those that always wait. A few successes are taken for monitoring queries, unless the apps are counted.
So are a few errors that have not replaced any successes. They leave an outage in doubt, which is only a warning.

In TiDB's totals, the limits are:

- Failed statements count from the third, if they are at most 60s apart. A `BEGIN` or `ROLLBACK` around one is no
  success.
- Waiting sessions count once there are three more than while clients were served. When traffic has just stopped, one
  more suffices if three sessions, or all, are waiting. Sessions that read from the stores, wait for a quota or run DDL
  are left out, because they may be exports.
- Failed logins count at three times the usual rate, or above 10 per second without earlier traffic.
- Up to one success per second is taken for monitoring, if that is under 30% of the attempts. So is up to one error per
  2s, with fewer than three at once.
- An outage ends with the first success, or with the last attempt if none follows within 10s or three times the longest
  backoff.
"""

import math
from bisect import bisect_right
from collections.abc import Sequence
from operator import attrgetter
from statistics import fmean, median

from console.model.clients.workload import AppLoads, Outage, OutageState, TrafficSample, Workload
from console.model.impact_periods import Source
from console.model.sql.app_traffic import SLOW_POLL_S
from console.util.structs import replace

from .thresholds import (
    ERROR_RATE_RATIO,
    GAP_SHARE,
    HOLD_S,
    MAX_BRIDGED_S,
    MAX_HEALTH_CHECKS_PER_S,
    MIN_BASELINE_INTERVALS,
    MIN_BASELINE_S,
    MIN_CLIENT_OPS,
    MIN_HUNG_SESSIONS,
    MIN_UNEXPLAINED_ERRORS,
    OUTAGE_S,
    STALL_SHARE,
)

_MAX_TOLERATED_SUCCESSES = MIN_CLIENT_OPS * OUTAGE_S
_BURST_SUCCESSES = _MAX_TOLERATED_SUCCESSES / 2  # of one round of monitoring queries
_MAX_MONITORING_ERRORS_PER_S = MIN_CLIENT_OPS / 2


def update_outages(load: Workload) -> Workload:
    """Apply the intervals that are new, and the latest one again if it has changed."""
    source = Source(load.counted_by)
    if source is Source.STORES:  # Clients retry the errors of stores.
        return load
    earlier = load.earlier_outages
    state = load.outages
    if load.intervals and load.intervals[-1].t <= state.t:
        state = earlier
    for interval in load.intervals[bisect_right(load.intervals, state.t, key=attrgetter("t")) :]:
        earlier = state
        state = _add_interval(earlier, interval, source)
    return replace(load, earlier_outages=earlier, outages=state)


def add_app_interval(state: OutageState, interval: TrafficSample) -> OutageState:
    """Apply the next interval of one SQL app."""
    if state.current is None and not interval.errors and not interval.sessions.waiting:
        served = (*state.served[1 - MIN_BASELINE_INTERVALS :], interval) if interval.count else state.served
        return replace(state, t=interval.t, served=served)
    return _add_interval(state, interval, Source.SQL_APP)


def end_app_outage(state: OutageState) -> OutageState:
    """End an app's outage with its last measured attempt, because it has been served at some time since."""
    outage = state.current
    if outage is None or not outage.is_confirmed:
        return replace(state, current=None)
    earlier = (*state.earlier, replace(outage, is_ongoing=False))
    return replace(state, current=None, earlier=earlier[-MIN_BASELINE_INTERVALS:])


def apply_app_counts(load: Workload, apps: AppLoads) -> Workload:
    """Replace the guesses about TiDB's totals with the apps' latest round, and its count of monitoring queries."""
    if not load.by_sql:
        return load
    state = load.outages
    outage = state.current
    if apps.served_at == apps.counted_at:
        if outage is not None and outage.is_confirmed:  # The next success ends it.
            outage = replace(outage, tolerated_successes=-_MAX_TOLERATED_SUCCESSES, proven_until=0.0)
        elif outage is not None and outage.began <= apps.counted_at - apps.latest.seconds:
            outage = None
        return replace(load, outages=replace(state, current=outage))

    unserved = [each for app in apps.loads.values() if (each := app.outages.current) and each.is_ongoing]
    confirmed = [each for each in unserved if each.is_confirmed and each.tried_at - apps.served_at >= OUTAGE_S]
    if confirmed and state.ongoing is None:
        outage = replace(
            confirmed[0],
            began=max(confirmed[0].began, apps.served_at),
            min_waiting=state.standing_sessions + 0.5,
            usual_logins_per_s=state.usual_logins_per_s,
        )
    if outage is not None:
        outage = replace(
            outage,
            began=min([outage.began, *(max(each.began, apps.served_at) for each in unserved)]),
            tried_at=max([outage.tried_at, *(each.tried_at for each in confirmed)]),
            ended=max([outage.ended, *(each.ended for each in confirmed)]),
            proven_until=apps.counted_at + SLOW_POLL_S if confirmed else 0.0,
            tolerated_successes=outage.tolerated_successes + apps.latest.monitoring,
        )
    return replace(load, outages=replace(state, current=outage))


def discount_inspection(load: Workload) -> Workload:
    """Keep the statements with which the console has just inspected TiDB from ending an outage."""
    outage = load.outages.current
    if outage is None or not load.by_sql:
        return load
    tolerated = outage.tolerated_successes + _BURST_SUCCESSES
    outage = replace(outage, tolerated_successes=tolerated, inspection_queries=_BURST_SUCCESSES)
    return replace(load, outages=replace(load.outages, current=outage))


def shows_failing_clients(interval: TrafficSample) -> bool:
    """Return whether an interval of TiDB could begin an outage, although no client has been seen before."""
    return _add_interval(OutageState(), interval, Source.TIDB).current is not None


def _add_interval(state: OutageState, interval: TrafficSample, source: Source) -> OutageState:
    began = interval.t - interval.seconds
    if state.current is not None and not state.current.is_confirmed and began - state.t > HOLD_S:
        state = replace(state, current=None)  # Unmeasured time does not count toward `OUTAGE_S`.
    state, failed_logins = _discount_health_checks(replace(state, t=interval.t), interval)
    health_checks = interval.sessions.failed_logins - failed_logins
    outage = state.current
    if outage is None:
        first_at = min(_find_first_attempt(state.served, began), max(state.waiting_since, began - HOLD_S))
        if source is Source.SQL_APP:
            first_at = _find_first_app_attempt(state.served, interval)
        min_waiting = _find_min_waiting(state, began) if source is Source.TIDB else 1.0
        outage = Outage(first_at, first_at, began, min_waiting, state.usual_logins_per_s)
        if source is Source.TIDB:
            outage = replace(outage, monitoring_errors_per_s=_find_monitoring_error_rate(state, began))

    attempts = interval.errors + failed_logins
    if not source.is_server_side:
        attempts += interval.seconds
    elif interval.sessions.waiting >= outage.min_waiting:
        attempts += interval.sessions.waiting * interval.seconds
    outage = _discount_monitoring_errors(outage, interval, attempts)

    if (attempts or state.current) and (continued := _continue_outage(outage, interval, attempts, source)):
        if state.healthy_s < MIN_BASELINE_S:  # A session that starts in an outage has no better time to learn them.
            state = _learn_health_checks(state, interval, health_checks)
        return replace(state, current=continued)
    if outage.is_confirmed:
        earlier = (*state.earlier, replace(outage, is_ongoing=False))
        state = replace(state, earlier=earlier[-MIN_BASELINE_INTERVALS:])
    elif source is Source.SQL_APP and outage.tried_at - outage.began >= HOLD_S:
        state = replace(state, unconfirmed=(*state.unconfirmed[1 - MIN_BASELINE_INTERVALS :], outage))
    state = replace(state, current=None, healthy_errors=state.healthy_errors + interval.errors)
    return _learn_sessions(_learn_health_checks(state, interval, health_checks), interval)


def _continue_outage(outage: Outage, interval: TrafficSample, attempts: float, source: Source) -> Outage | None:
    """Return the outage with one more interval, or None if clients are served again or have left."""
    successes = interval.ops * interval.seconds
    if successes <= GAP_SHARE * interval.errors:  # The counters of one page are not read at the same moment.
        successes = 0.0
    tolerated = outage.tolerated_successes - successes
    if source is Source.TIDB:  # It also counts monitoring queries, including inspection queries.
        tolerated += min(STALL_SHARE * attempts, MIN_CLIENT_OPS * interval.seconds)
    silence_s = interval.t - interval.seconds - outage.tried_at
    # Monitoring queries come in bursts, so an outage can run into debt until it is long enough to be confirmed.
    may_borrow = source is Source.TIDB and outage.attempts and not outage.is_confirmed
    min_tolerated = -_BURST_SUCCESSES if may_borrow else 0.0
    if interval.t <= outage.proven_until:
        tolerated = max(tolerated, _BURST_SUCCESSES)
    if (successes and tolerated <= min_tolerated) or silence_s > MAX_BRIDGED_S:
        return None
    is_unserved = successes <= max(outage.inspection_queries, MIN_CLIENT_OPS * interval.seconds)
    inspection_queries = 0.0 if successes else outage.inspection_queries
    outage = replace(
        outage, tolerated_successes=min(tolerated, _MAX_TOLERATED_SUCCESSES), inspection_queries=inspection_queries
    )

    if attempts:
        ended = interval.t if is_unserved else outage.ended
        outage = replace(outage, tried_at=interval.t, ended=ended, is_ongoing=True)
        outage = replace(outage, attempts=outage.attempts + attempts, backoff_s=max(outage.backoff_s, silence_s))
    elif silence_s > max(OUTAGE_S, ERROR_RATE_RATIO * outage.backoff_s):  # too long even for an exponential backoff
        return replace(outage, ended=min(outage.ended, outage.tried_at), is_ongoing=False)
    elif not interval.count and interval.t - max(outage.ended, outage.tried_at) <= 1.5 * interval.seconds:
        outage = replace(outage, ended=interval.t)  # Nothing has succeeded since the last attempt.

    is_trying = interval.t - outage.tried_at <= 2 * outage.backoff_s  # The next attempt may not be due yet.
    is_long = interval.t - outage.began >= OUTAGE_S and outage.attempts >= MIN_UNEXPLAINED_ERRORS
    if is_trying and is_long and tolerated >= 0 and not outage.is_confirmed:
        if outage.monitoring_errors_per_s:
            return replace(outage, is_in_doubt=True)
        tolerated = _MAX_TOLERATED_SUCCESSES if source is Source.TIDB else 0.0
        return replace(outage, is_confirmed=True, tolerated_successes=tolerated)
    return outage


def _find_monitoring_error_rate(state: OutageState, t: float) -> float:
    """Return the error rate that monitoring can explain from `t` on. New errors that replace successes always count."""
    if not state.served or t - state.served[-1].t > MAX_BRIDGED_S:
        return _MAX_MONITORING_ERRORS_PER_S
    if state.healthy_errors < MIN_UNEXPLAINED_ERRORS:
        return 0.0
    return min(_MAX_MONITORING_ERRORS_PER_S, ERROR_RATE_RATIO * state.healthy_errors / state.healthy_s)


def _discount_monitoring_errors(outage: Outage, interval: TrafficSample, attempts: float) -> Outage:
    """Stop blaming monitoring at the first sign of a client. An outage that was in doubt begins only then."""
    if not outage.monitoring_errors_per_s:
        return outage
    excess = max(0.0, outage.excess_errors - outage.monitoring_errors_per_s * interval.seconds) + interval.errors
    if attempts <= interval.errors and excess < MIN_UNEXPLAINED_ERRORS:
        return replace(outage, excess_errors=excess)
    if not outage.is_in_doubt:
        return replace(outage, monitoring_errors_per_s=0.0)
    began = interval.t - interval.seconds
    return Outage(began, began, began, outage.min_waiting, outage.usual_logins_per_s)


def _discount_health_checks(state: OutageState, interval: TrafficSample) -> tuple[OutageState, float]:
    """Return the new state, and the failed logins beyond those that a proxy's health checks can explain."""
    max_per_s = MAX_HEALTH_CHECKS_PER_S
    has_seen_client = bool(state.served) or state.current is not None
    if has_seen_client and state.healthy_s >= MIN_BASELINE_S:  # A rare check may have been missed, so count one more.
        max_per_s = ERROR_RATE_RATIO * (state.healthy_failed_logins + 1) / state.healthy_s
    tolerated = state.tolerated_logins + max_per_s * interval.seconds - interval.sessions.failed_logins
    return replace(state, tolerated_logins=min(max(0.0, tolerated), max_per_s * OUTAGE_S + 1)), max(0.0, -tolerated)


def _find_first_attempt(served: Sequence[TrafficSample], t: float) -> float:
    """Return `t`, unless new errors came with the last successes, and clients may have backed off since then."""
    if len(served) <= 1 or t - served[-1].t >= OUTAGE_S:
        return t
    has_new_errors = served[-1].errors > ERROR_RATE_RATIO * fmean(each.errors for each in served[:-1])
    return min(t, served[-1].t) if has_new_errors else t


def _find_first_app_attempt(served: Sequence[TrafficSample], interval: TrafficSample) -> float:
    """Return when an app's first error or wait began. Errors that came with its last successes followed them."""
    began = interval.t - interval.seconds
    waiting_since = min(began, interval.t - interval.sessions.waited_s)
    if not served:
        return waiting_since
    last = served[-1]
    if last.errors and began - last.t < interval.seconds / 2:
        return last.t - last.seconds * last.errors / (last.errors + last.count)
    return max(last.t, waiting_since)


def _find_min_waiting(state: OutageState, t: float) -> float:
    """Return how many sessions must wait from time `t` on to show that clients hang.

    One or two sessions are more likely an export or a standby worker, unless they are the last ones of a pool whose
    traffic has just stopped. Limits lie halfway between whole sessions, because the measurements are means.
    """
    served = state.served
    has_just_stopped = len(served) == MIN_BASELINE_INTERVALS and t - served[-1].t <= HOLD_S
    has_client = bool(served) and _has_client(served, t)
    standing_waiters = state.standing_sessions
    if has_client:
        standing_waiters = min(standing_waiters, median(each.sessions.waiting for each in served))
    if not has_just_stopped or not has_client:
        return standing_waiters + MIN_HUNG_SESSIONS - 0.5
    busy = median(each.sessions.in_flight for each in served) - state.standing_sessions
    connected = fmean(each.sessions.connected for each in served) or MIN_HUNG_SESSIONS
    rise = min(MIN_HUNG_SESSIONS, 1 + busy / 2) - 0.5  # A busier client leaves more doubt about the standing sessions.
    return max(standing_waiters + rise, min(MIN_HUNG_SESSIONS, connected) - 0.5)


def _has_client(served: Sequence[TrafficSample], t: float) -> bool:
    """Return whether more statements succeeded than monitoring queries can explain."""
    return sum(each.count for each in served) > MIN_CLIENT_OPS * max(HOLD_S, t - served[0].t + served[0].seconds)


def _learn_sessions(state: OutageState, interval: TrafficSample) -> OutageState:
    served = state.served
    standing_sessions = min(state.standing_sessions, interval.sessions.in_flight)
    if interval.count:
        served = (*served, interval)[-MIN_BASELINE_INTERVALS:]
        if len(served) > 1 and _has_client(served, interval.t):  # A hang may have begun in most of a few.
            unfinished = [each.sessions.unfinished for each in served]
            standing_sessions = median(unfinished) if len(served) == MIN_BASELINE_INTERVALS else min(unfinished)
    is_waiting = not interval.count and interval.sessions.waiting >= standing_sessions + 0.5
    waiting_since = min(state.waiting_since, interval.t - interval.seconds) if is_waiting else math.inf
    return replace(state, served=served, standing_sessions=standing_sessions, waiting_since=waiting_since)


def _learn_health_checks(state: OutageState, interval: TrafficSample, count: float) -> OutageState:
    healthy_s = state.healthy_s + interval.seconds
    return replace(state, healthy_s=healthy_s, healthy_failed_logins=state.healthy_failed_logins + count)
