"""Compares database time, the time spent in SQL statements per second, with its baseline.

Its unit is sessions: four sessions that wait all the time add 4 seconds per second.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from .sql_causes import Layer
from .sql_evidence import LATENCY_LIMITS, SqlEvidence, SqlMetric, SqlRates

MAX_NORMAL_EXTRA = 0.5
MIN_SLOW_LATENCY_S = 0.128  # one of `LATENCY_LIMITS`
LARGE_RISE = 3.0  # of the time per statement
NORMAL_LATENCY_SHARE = 0.9  # of the baseline's statements finish within their normal latency
MIN_TYPE_RATE = 1.0  # Rarer statement types are too noisy to compare.
TIFLASH_OR_TIDB = "TiFlash or TiDB"


class Wait(NamedTuple):
    """One destination of the extra database time."""

    seconds: float  # per second
    layer: Layer | None
    name: str  # Completes the phrase "statements wait for".
    is_read: bool = False


def measure_latency(rates: SqlRates, statement_type: str = "") -> float:
    """Return the mean latency of the finished statements of one type, or of all. It is 0 without any."""
    count = rates.get(SqlMetric.STATEMENTS)
    seconds = rates.get(SqlMetric.SECONDS)
    if statement_type:
        count = rates.get(SqlMetric.COUNT_BY_TYPE + statement_type)
        seconds = rates.get(SqlMetric.SECONDS_BY_TYPE + statement_type)
    return seconds / count if count else 0.0


def list_statement_types(baseline: SqlRates) -> list[str]:
    return [name for name, rate in baseline.list_by_label(SqlMetric.COUNT_BY_TYPE) if rate >= MIN_TYPE_RATE]


def measure_rise_by_type(rates: SqlRates, baseline: SqlRates) -> dict[str, float]:
    """Return the extra time of each statement type whose latency has had a large rise."""
    extra_by_type = {}
    for name in list_statement_types(baseline):
        latency_s = measure_latency(rates, name)
        normal_s = measure_latency(baseline, name)
        if latency_s >= LARGE_RISE * normal_s:
            extra_by_type[name] = rates.get(SqlMetric.COUNT_BY_TYPE + name) * (latency_s - normal_s)
    return extra_by_type


def measure_foreground_time(rates: SqlRates) -> float:
    """Return the database time that follows the traffic. Quota waits and a slow minority of statements do not."""
    quick_count = quick_s = 0.0
    for name, seconds in rates.list_by_label(SqlMetric.SECONDS_BY_TYPE):
        count = estimate_s = 0.0
        for limit in LATENCY_LIMITS[: LATENCY_LIMITS.index(str(MIN_SLOW_LATENCY_S)) + 1]:
            in_bucket = rates.get(f"{SqlMetric.FINISHED_WITHIN}{name}/{limit}") - count
            estimate_s += in_bucket * float(limit) / 2
            count += in_bucket
        quick_count += count
        quick_s += min(seconds, estimate_s)
    if quick_count > rates.get(SqlMetric.STATEMENTS) / 2:
        return quick_s
    return max(0.0, rates.get(SqlMetric.SECONDS) - rates.throttled)


def measure_background_time(rates: SqlRates) -> float:
    return max(0.0, rates.in_flight - measure_foreground_time(rates))


def measure_extra_time(rates: SqlRates, baseline: SqlRates) -> float:
    """Return the database time that a large rise in latency has added, for all statements or for some types."""
    expected = measure_foreground_time(baseline) * _measure_load(rates, baseline)
    actual = rates.database_time - measure_background_time(baseline)
    if actual >= LARGE_RISE * expected:
        return actual - expected
    partial = sum(measure_rise_by_type(rates, baseline).values()) + rates.unfinished - baseline.unfinished
    # A long statement adds its whole latency when it ends, but was only ever one statement in flight.
    return max(0.0, min(partial, actual - expected, actual - expected + rates.in_flight - rates.database_time))


def measure_slow_time(rates: SqlRates, baseline: SqlRates | None) -> float:
    """Return the extra time, unless all statements are still quick. Without a baseline, only unfinished ones count."""
    if baseline is None:
        return max(rates.unfinished, rates.min_in_flight - 2 * rates.successes)
    extra = measure_extra_time(rates, baseline)
    latency_s = max(measure_latency(rates, name) for name in ("", *list_statement_types(baseline)))
    return extra if latency_s >= MIN_SLOW_LATENCY_S else min(extra, rates.unfinished)


def measure_timely_share(rates: SqlRates, recent: SqlRates, windows: Sequence[SqlRates]) -> float:
    """Return the rate of statements that finish on time, relative to the quietest of `windows`, for the worst type.

    A batch job adds slow statements, and leaves this at 1. In an outage, the slow statements replace timely ones.
    """
    metrics = [_list_timely_buckets(recent, name)[1] for name in list_statement_types(recent)]
    shares = [1.0]
    for metric in (SqlMetric.STATEMENTS, *metrics):
        usual = max(min(each.get(metric) for each in windows), recent.get(metric) / 2)
        if usual >= MIN_TYPE_RATE:
            shares.append(rates.get(metric) / usual)
    return min(shares)


def measure_late_share(rates: SqlRates, baseline: SqlRates) -> float:
    """Return the fraction of the most frequent statement type that exceeds its normal latency."""
    types = list_statement_types(baseline)
    if not types:  # Without histograms, the mean stands for every statement.
        seconds = min(rates.get(SqlMetric.SECONDS), rates.min_in_flight) - rates.throttled
        return float(seconds >= LARGE_RISE * measure_latency(baseline) * rates.get(SqlMetric.STATEMENTS))
    count = rates.get(SqlMetric.COUNT_BY_TYPE + types[0])
    return 1 - rates.get(_list_timely_buckets(baseline, types[0])[0]) / count if count >= MIN_TYPE_RATE else 0.0


def _list_timely_buckets(baseline: SqlRates, statement_type: str) -> list[str]:
    """Return the metrics that count the statements within their normal latency, and within four times that."""
    total = SqlMetric.COUNT_BY_TYPE + statement_type
    buckets = [f"{SqlMetric.FINISHED_WITHIN}{statement_type}/{limit}" for limit in LATENCY_LIMITS]
    normal = [each for each in buckets if baseline.get(each) >= NORMAL_LATENCY_SHARE * baseline.get(total)]
    return [*normal, total, total][:2]


def choose_baseline(rates: SqlRates, evidence: SqlEvidence) -> SqlRates | None:
    """Prefer the recent baseline, which includes background work, unless it has absorbed a gradual slowdown."""
    if evidence.recent is not None and measure_extra_time(rates, evidence.recent) > MAX_NORMAL_EXTRA:
        return evidence.baseline and evidence.recent
    return evidence.baseline


def _measure_load(rates: SqlRates, baseline: SqlRates) -> float:
    return rates.get(SqlMetric.STATEMENTS) / max(1.0, baseline.get(SqlMetric.STATEMENTS))


def subtract_baseline(rates: SqlRates, baseline: SqlRates | None, metric: str) -> float:
    """Return the part of a rate that the statements would not have caused at the baseline."""
    if baseline is None:
        return rates.get(metric)
    return max(0.0, rates.get(metric) - _measure_load(rates, baseline) * baseline.get(metric))


def measure_quota_time(rates: SqlRates, baseline: SqlRates) -> float:
    """Return the extra time spent on quotas. A throttled job waits just as much when other traffic falls."""
    return max(0.0, rates.throttled - baseline.throttled)


def measure_lock_time(rates: SqlRates, baseline: SqlRates | None) -> float:
    """Return the extra time spent on locks. Each waiter also counts one lock wait per second."""
    blocked = min(rates.database_time, subtract_baseline(rates, baseline, SqlMetric.LOCK_WAITS))
    return (
        subtract_baseline(rates, baseline, SqlMetric.LOCK_SECONDS) if SqlMetric.LOCK_SECONDS in rates.rates else blocked
    )


def list_waits(rates: SqlRates, evidence: SqlEvidence, store_names: Mapping[str, str]) -> list[Wait]:
    """Return where the extra time goes, largest first. The time that no request accounts for is TiDB's own.

    Args:
        store_names: By store ID.
    """
    baseline = choose_baseline(rates, evidence)

    def measure(metric: str) -> float:
        extra = subtract_baseline(rates, baseline, metric)
        if baseline is not None and baseline.get(metric) > measure_foreground_time(baseline):
            return min(extra, rates.get(metric) - baseline.get(metric))  # Background work continues at any traffic.
        return extra

    waits = [
        Wait(measure(SqlMetric.PD_SECONDS), Layer.PD, "PD timestamps"),
        Wait(measure_lock_time(rates, baseline), Layer.TRANSACTIONS, "row locks"),
        Wait(measure(SqlMetric.STORE_SECONDS), Layer.STORES, "store requests"),
    ]
    for reason, _ in rates.list_by_label(SqlMetric.BACKOFF_SECONDS):
        waits.append(Wait(measure(SqlMetric.BACKOFF_SECONDS + reason), Layer.STORES, f"{reason} backoffs"))
    for prefix, requests in ((SqlMetric.READ_SECONDS, "reads from"), (SqlMetric.WRITE_SECONDS, "writes to")):
        for store_id, _ in rates.list_by_label(prefix):
            if store_id != "0":  # This ID stands for the system tables of other TiDB servers.
                store = store_names.get(store_id, f"store {store_id}")
                waits.append(
                    Wait(
                        measure(prefix + store_id),
                        Layer.STORES,
                        f"{requests} {store}",
                        prefix is SqlMetric.READ_SECONDS,
                    )
                )
    extra = rates.database_time if baseline is None else measure_extra_time(rates, baseline)
    extra -= rates.throttled if baseline is None else measure_quota_time(rates, baseline)
    remainder = extra - sum(max(0.0, wait.seconds) for wait in waits)
    if SqlMetric.STORE_SECONDS in rates.rates:  # Older recordings omit scans and lock requests.
        waits.append(Wait(remainder, None, "unrecorded waits"))
    elif any(sample.uses_tiflash for sample in evidence.samples):  # TiDB does not time its waits for TiFlash.
        waits.append(Wait(remainder, None, TIFLASH_OR_TIDB))
    else:
        waits.append(Wait(remainder, Layer.TIDB, "TiDB itself"))
    return sorted((wait for wait in waits if wait.seconds > 0), key=lambda wait: -wait.seconds)
