"""A statistical model of a busy TiDB's metrics, with latency histograms and random arrivals."""

import math
import random
from collections import Counter
from dataclasses import dataclass

from console.model.sql.sql_evidence import LATENCY_LIMITS
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from tests.monitor.detect.sql_metrics import IDLE, TidbFeed

MIX = {"Select": 0.7, "Update": 0.1, "Insert": 0.1, "Delete": 0.1}
LATENCY_S = 0.002


def count_statements(statement_type: str, count: float, latency_s: float) -> Counter:
    metrics = Counter({"sql_n": count, f"sql_type_n/{statement_type}": count})
    metrics.update({"sql_s": count * latency_s, f"sql_type_s/{statement_type}": count * latency_s})
    metrics.update(
        {f"sql_within_n/{statement_type}/{each}": count for each in LATENCY_LIMITS if latency_s <= float(each)}
    )
    return metrics


def draw_poisson(rng: random.Random, mean: float) -> int:
    if mean > 30:
        return max(0, round(rng.gauss(mean, math.sqrt(mean))))
    count, elapsed = 0, rng.expovariate(1)
    while elapsed < mean:
        count, elapsed = count + 1, elapsed + rng.expovariate(1)
    return count


@dataclass
class App:
    """An app with a fixed pool. Once every connection is busy, its throughput falls."""

    traffic: float = 1.0
    delay_s: float = 0.0  # added to each statement
    delay_metric: str = "sql_read_s/1"
    error: tuple[int, float] = (0, 0.0)  # the code, and the fraction of statements
    failed_logins: int = 0
    is_connected: bool = True

    def count_second(self, qps: int, rng: random.Random) -> Counter:
        pool = (6 + qps // 100) * self.is_connected
        latency_s = LATENCY_S + self.delay_s
        rate = min(qps * self.traffic, pool / latency_s)
        metrics = Counter(sql_connections=pool, sql_failed_logins=self.failed_logins)
        for name, share in MIX.items():
            metrics.update(count_statements(name, draw_poisson(rng, rate * share), latency_s))
        is_pool_full = rate < qps * self.traffic
        metrics["sql_in_flight"] = pool if is_pool_full else min(pool, draw_poisson(rng, rate * latency_s))
        metrics[self.delay_metric] += rate * self.delay_s
        code, share = self.error
        if code:
            metrics["sql_errors"] = metrics[f"sql_error/{code}"] = round(share * metrics["sql_n"])
        return metrics


def count_throttled_job(t: int) -> Counter:
    return count_statements("Update", 4, 1.0) + Counter(
        {"sql_throttled_s/batch": 4}, sql_in_flight=4, sql_connections=4
    )


def count_long_deletes(t: int) -> Counter:
    """Two sessions, 3s apart, repeat a 30s statement and a 10s pause."""
    metrics = Counter(sql_connections=2)
    for age_s in (t % 40, (t - 3) % 40):
        if age_s < 30:
            metrics.update({"sql_in_flight": 1, "sql_read_s/2": 0.8})
        elif age_s == 30:
            metrics.update(count_statements("Delete", 1, 30))
    return metrics


def count_ddl(t: int) -> Counter:
    if t % 50 == 49:
        return Counter(sql_n=4, sql_s=4 * 49, sql_connections=4)
    return Counter(sql_in_flight=4, sql_ddl_in_flight=4, sql_connections=4)


def count_all_jobs(t: int) -> Counter:
    return count_throttled_job(t) + count_long_deletes(t) + count_ddl(t)


JOBS = {
    "throttled job": count_throttled_job,
    "long deletes": count_long_deletes,
    "DDL": count_ddl,
    "all": count_all_jobs,
}


def run_busy_tidb(seconds: list[App], qps: int, job: str = "", job_start_s: int = 0, seed: int = 1) -> list:
    """Return the diagnosed incidents, given the app's state in each second."""
    pipeline = DiagnosisPipeline()
    tidb = TidbFeed(pipeline)
    rng = random.Random(seed)
    for t, app in enumerate(seconds, start=1):
        metrics = app.count_second(qps, rng)
        if job and t >= job_start_s:
            metrics.update(JOBS[job](t - job_start_s))
        tidb.add_second(t, IDLE | metrics)
    return list(pipeline.diagnosed)
