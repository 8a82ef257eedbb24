"""Folds TiDB scrapes, SQL probes and inspections into `Cluster.sql`. Invalid observations are ignored."""

import msgspec

from console.model.cluster import Cluster
from console.model.observation import Observation
from console.model.servers.state import StoreMetrics
from console.model.sql.sql_evidence import (
    MAX_PROBLEM_LENGTH,
    MIN_SUSTAINED_SAMPLES,
    SqlEvidence,
    SqlGreetings,
    SqlInspection,
    SqlMetric,
    SqlProbeRound,
    SqlSample,
    scale_max_age,
)
from console.monitor.impact.floor import discount_inspection
from console.util.finite_number import is_in_counter_range
from console.util.safe_output import clean_line
from console.util.structs import replace

SAMPLE_RETENTION_S = 12.0
MAX_SAMPLES = 2000
MAX_ROUNDS = 6
MIN_SAMPLE_S = 0.01
_WAIT_METRICS = (SqlMetric.LOCK_SECONDS, SqlMetric.BACKOFF_SECONDS, SqlMetric.THROTTLED_SECONDS)


def add_sample(evidence: SqlEvidence, server: str, before: StoreMetrics | None, after: StoreMetrics) -> SqlEvidence:
    """Add what a server counted between two scrapes, unless it restarted in between."""
    if before is None or not after.rates or after.seconds < MIN_SAMPLE_S:
        return evidence
    if not all(map(is_in_counter_range, (*before.values.values(), *after.values.values()))):
        return evidence
    increases = {name: max(0.0, value - before.values.get(name, 0.0)) for name, value in after.values.items()}
    mpp_queries = after.values.get(SqlMetric.TIFLASH_IN_FLIGHT, 0.0) - after.values.get(SqlMetric.TIFLASH_LEAKED, 0.0)
    sample = SqlSample(
        t=after.at,
        server=server,
        seconds=after.seconds,
        increases=increases,
        in_flight=max(0.0, after.values.get(SqlMetric.IN_FLIGHT, 0.0) - after.values.get(SqlMetric.DDL_IN_FLIGHT, 0.0)),
        connections=after.values.get(SqlMetric.CONNECTIONS, 0.0),
        cores=after.values.get(SqlMetric.CORES, 0.0),
        uses_tiflash=mpp_queries > 0 or bool(increases.get(SqlMetric.TIFLASH_SECONDS)),
    )
    if SqlMetric.IN_FLIGHT not in after.values:
        sample = replace(sample, in_flight=_estimate_in_flight(sample))
    recent = [each for each in evidence.samples[-MAX_SAMPLES:] if _is_retained(each, after.at)]
    return replace(evidence, samples=(*recent, sample))


def _estimate_in_flight(sample: SqlSample) -> float:
    """Apply Little's law to the measured waits, because `tidb_simplified_metrics` removes the gauge."""
    increases = sample.increases
    waits_s = sum(value for name, value in increases.items() if name.startswith(_WAIT_METRICS))
    repeated_lock_waits = increases.get(SqlMetric.LOCK_WAITS, 0.0) - increases.get(SqlMetric.STATEMENTS, 0.0)
    seconds = max(increases.get(SqlMetric.SECONDS, 0.0), waits_s, repeated_lock_waits)
    return min(seconds / sample.seconds, sample.connections)


def _is_retained(sample: SqlSample, now: float) -> bool:
    return now - sample.t < scale_max_age(SAMPLE_RETENTION_S, sample.seconds, scrapes=MIN_SUSTAINED_SAMPLES - 1)


def fold_probe(cluster: Cluster, obs: Observation) -> Cluster:
    latest = replace(msgspec.convert(obs.data, SqlProbeRound), t=obs.t)
    rounds = (*cluster.sql.rounds, latest)[-MAX_ROUNDS:]
    has_reached = cluster.sql.has_reached_endpoint or latest.has_connected
    return replace(cluster, sql=replace(cluster.sql, rounds=rounds, has_reached_endpoint=has_reached))


def fold_greetings(cluster: Cluster, obs: Observation) -> Cluster:
    greetings = replace(msgspec.convert(obs.data, SqlGreetings), t=obs.t)
    return replace(cluster, sql=replace(cluster.sql, greetings=greetings))


def fold_inspection(cluster: Cluster, obs: Observation) -> Cluster:
    inspection = replace(msgspec.convert(obs.data, SqlInspection), t=obs.t)
    workload = cluster.workload if cluster.apps.is_counted(obs.t) else discount_inspection(cluster.workload)
    return replace(cluster, sql=replace(cluster.sql, inspection=inspection), workload=workload)


def fold_login(cluster: Cluster, obs: Observation) -> Cluster:
    if not isinstance(obs.data, str):
        return cluster
    return replace(cluster, sql=replace(cluster.sql, login_problem=clean_line(obs.data, MAX_PROBLEM_LENGTH)))
