"""Finds the periods in which a server failure left rows locked, so that no SQL client could use them.

A failed TiDB server leaves locks until they expire. A transaction that waits for a failed store keeps its locks until
TiDB gives up on that request, even if its client has disconnected. TiDB counts lock waits for all clients together, so
only a clear rise above the baseline is attributed to the failure. Without one, constant contention leaves it unknown.
"""

import statistics
from collections.abc import Iterator, Sequence
from itertools import groupby, pairwise

from console.model.application import Period, SqlRound

ORPHANED_LOCK_S = 24.0  # TiDB's lock TTL of 20s, plus one retry of the waiter and the delay of its metrics
STUCK_TRANSACTION_S = 34.0  # TiDB's 30s timeout for a request to a hung store, plus the same margin
MIN_LOCK_WAIT_ROUNDS = 3  # a blocked client waits for a lock every second, TiDB's background jobs only occasionally
MIN_BASELINE_RATIO = 2.0  # for both the rate of waits, and the share of rounds that have them
BASELINE_ROUNDS = 30


def list_lock_outages(
    rounds: Sequence[SqlRound], storage_outages: Sequence[Period], lease_s: float
) -> Iterator[Period]:
    """Yield the periods from each failure to the last lock wait that it can explain."""
    if not any(each.lock_waits for each in rounds):
        return
    windows = list(_list_lock_windows(rounds, storage_outages))
    # Writes to a partitioned store block one lease before its reads do.
    disturbed = [*windows, *(Period(outage.began - lease_s, outage.ended) for outage in storage_outages)]
    undisturbed = [each for each in rounds if not any(_began_in(each, period) for period in disturbed)]
    for window in windows:
        baseline = [each.lock_waits for each in undisturbed if each.t <= window.began][-BASELINE_ROUNDS:]
        waits = _list_excess_waits([each for each in rounds if _began_in(each, window)], baseline)
        if waits:
            yield Period(window.began, waits[-1].t)


def list_contended_periods(rounds: Sequence[SqlRound], storage_outages: Sequence[Period]) -> Iterator[Period]:
    """Yield the periods after each failure in which some client kept waiting for locks, whoever held them."""
    if not any(each.lock_waits for each in rounds):
        return
    for window in _list_lock_windows(rounds, storage_outages):
        inside = (each for each in rounds if _began_in(each, window))
        for has_waits, group in groupby(inside, key=lambda each: each.lock_waits > 0):
            consecutive = list(group)
            if has_waits and len(consecutive) >= MIN_LOCK_WAIT_ROUNDS:
                yield Period(window.began, consecutive[-1].t)


def _list_lock_windows(rounds: Sequence[SqlRound], storage_outages: Sequence[Period]) -> Iterator[Period]:
    """Yield the periods after each failure in which rows can stay locked through no fault of the app."""
    for outage in storage_outages:
        yield Period(outage.began, outage.began + STUCK_TRANSACTION_S)
    for previous, current in pairwise(rounds):
        if set(current.failed_servers) - set(previous.failed_servers):
            failed_at = current.t - current.seconds
            yield Period(failed_at, failed_at + ORPHANED_LOCK_S)


def _began_in(sql_round: SqlRound, period: Period) -> bool:
    return period.began <= sql_round.t - sql_round.seconds <= period.ended


def _list_excess_waits(rounds: Sequence[SqlRound], baseline: Sequence[float]) -> list[SqlRound]:
    """Return the rounds with unusually many lock waits, unless the baseline is missing or has such rounds as often."""
    if not baseline:
        return []
    limit = MIN_BASELINE_RATIO * statistics.median(baseline)
    expected_count = len(rounds) * statistics.fmean(rate > limit for rate in baseline)
    waits = [each for each in rounds if each.lock_waits > limit]
    return waits if len(waits) >= MIN_LOCK_WAIT_ROUNDS + MIN_BASELINE_RATIO * expected_count else []
