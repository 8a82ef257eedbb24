"""Describes the request path for the model: client errors, probes, TiDB metrics and inspected sessions.

The lines are measurements, never the rule-based conclusion. They contain untrusted text, which the caller sanitizes.
"""

from collections import Counter
from collections.abc import Collection, Iterator

from console.model.cluster import Cluster
from console.model.sql.database_time import choose_baseline
from console.model.sql.error_codes import describe_code, describe_error_codes, sum_error_codes
from console.model.sql.sql_evidence import InspectionTopic, RunningStatements, SqlInspection, SqlMetric, SqlRates
from console.monitor.impact.sql_text import describe_database_time, find_waits

from .servers import format_baseline, format_number

MAX_ROWS = 3  # per list, so that SQL evidence leaves room for the rest of the bundle
RECENT_DDL_S = 180
_RATE_LABELS = {
    SqlMetric.STATEMENTS: "statements/s",
    SqlMetric.ERRORS: "errors/s",
    SqlMetric.FAILED_LOGINS: "failed logins/s",
    SqlMetric.LOCK_WAITS: "waits of over 1s for a lock/s",
    SqlMetric.TIMESTAMPS: "PD timestamps/s",
}
_TIME_LABELS = {
    SqlMetric.SECONDS: "finished statements",
    SqlMetric.STORE_SECONDS: "store requests",
    SqlMetric.PD_SECONDS: "PD requests",
    SqlMetric.CPU_SECONDS: "TiDB CPU",
}


def group_sql_metrics(rates: SqlRates) -> dict[str, dict[str, float]]:
    """Return the metrics that TiDB reported, by topic and label."""
    traffic, times = (
        {label: rates.get(metric) for metric, label in labels.items() if metric in rates.rates}
        for labels in (_RATE_LABELS, _TIME_LABELS)
    )
    if SqlMetric.IN_FLIGHT in rates.rates:  # missing from older recordings
        traffic |= {"statements in flight": rates.in_flight, "connections": rates.connections}
    if SqlMetric.TOKEN_WAIT_US in rates.rates:
        times["token-limit queue"] = rates.get(SqlMetric.TOKEN_WAIT_US) / 1e6
    throttled = rates.list_by_label(SqlMetric.THROTTLED_SECONDS)[:MAX_ROWS]
    errors = rates.list_by_label(SqlMetric.ERRORS_BY_CODE)[:MAX_ROWS]
    return {
        "traffic": traffic,
        "errors/s by code": {f"{describe_code(code)}:": rate for code, rate in errors},
        "time spent (s/s)": times | {f"quota wait in resource group {name}": rate for name, rate in throttled},
    }


def describe_request_path(cluster: Cluster, began: float) -> Iterator[str]:
    """Describe each measured hop, from the clients down to the stores. Times are relative to `began`."""
    intervals = [each for each in cluster.workload.intervals if each.t >= began]
    failed = sum(each.errors for each in intervals)
    codes = describe_error_codes(sum_error_codes(each.error_codes for each in intervals))
    if failed or codes:
        counts = f"{failed} ({codes})" if failed and codes else failed or codes
        yield f"failed requests since the incident began, counted by {cluster.workload.counted_by}: {counts}"
    yield from _describe_sql_probes(cluster)
    if rates := cluster.sql.measure_rates(cluster.t):
        usual = choose_baseline(rates, cluster.sql)
        baseline = {} if usual is None else group_sql_metrics(usual)
        for topic, metrics in group_sql_metrics(rates).items():
            usual_values = baseline.get(topic, {})
            zeros = [label for label, value in metrics.items() if not round(value + usual_values.get(label, 0.0), 1)]
            values = [
                f"{label} {format_number(value)}{format_baseline(usual_values.get(label, 0.0) if baseline else None)}"
                for label, value in metrics.items()
                if label not in zeros
            ]
            values += [f"about zero: {', '.join(zeros)}"] if zeros else []
            if values:
                yield f"TiDB {topic} since {rates.began - began:+.1f}: {'; '.join(values)}"
        if rates.database_time >= 1:
            waits = [] if rates.without_timestamps else find_waits(cluster)  # TiDB records only waits that end.
            yield " ".join(describe_database_time(rates, usual, waits))
        if rates.without_timestamps:
            yield f"received no PD timestamps: {', '.join(rates.without_timestamps)}"
    if reads := cluster.reads.find_present_round(cluster.t):
        slowest = "" if reads.slowest_ms is None else f", slowest successful read {reads.slowest_ms:.0f}ms"
        yield f"read probes, direct to stores: {len(reads.stalled)} of {reads.regions} sampled regions stalled{slowest}"
        if leaders := _count_stalled_leaders(cluster, reads.stalled):
            yield f"last known leaders of the stalled regions: {leaders}"
        if (waited_s := reads.timestamp_waited_s) is not None:
            yield "TSO probe, direct to PD: " + (f"no timestamp for {waited_s:.0f}s" if waited_s else "ok")


def _count_stalled_leaders(cluster: Cluster, store_ids: Collection[int]) -> str:
    names = {store.pd.id: name for name, store in cluster.stores.items() if store.pd}
    leaders = Counter(names.get(store_id, "unknown") for store_id in store_ids)
    return ", ".join(f"{name} ({count})" for name, count in leaders.most_common(MAX_ROWS))


def describe_apps(cluster: Cluster) -> Iterator[str]:
    """Describe the latest round of the apps that have errors or slow sessions, and of the one that takes most time."""
    latest = cluster.apps.latest
    if not latest.seconds or not cluster.apps.is_counted(cluster.t):
        return
    ranked = sorted(
        latest.apps.items(),
        key=lambda pair: (
            not (pair[1].errors or pair[1].waiting or pair[1].pending),
            -pair[1].successes * pair[1].latency_s,
        ),
    )
    for name, counts in ranked[:MAX_ROWS]:
        parts = [
            f"{counts.successes} successes" + (f", mean {1000 * counts.latency_s:.0f}ms" if counts.successes else "")
        ]
        parts += [f"{count} × {describe_code(code)}" for code, count in list(counts.errors.items())[:MAX_ROWS]]
        if counts.waiting or counts.pending:
            parts.append(f"{counts.waiting + counts.pending} slow sessions, oldest {counts.waited_s:.0f}s")
        yield f"{name}, last {latest.seconds:.0f}s: {'; '.join(parts)}"


def _describe_sql_probes(cluster: Cluster) -> Iterator[str]:
    latest = cluster.sql.find_round(cluster.t)
    if latest is None:
        if cluster.sql_servers:
            yield "SQL endpoint: not probed"
        return
    code = f" with {describe_code(latest.code)}" if latest.code else ""
    history = Counter(each.result for each in cluster.sql.rounds)
    recent = ", ".join(f"{count} × {result}" for result, count in history.items())
    yield f"SQL endpoint {latest.endpoint} {latest.result}{code} ({latest.seconds:g}s); recent probes: {recent}"
    if latest.is_greeting_only:
        yield "only the greeting was read, which TiProxy sends even without a backend"
    if latest.direct_login is not None:
        yield f"with a direct login, a TiDB server {latest.direct_login}"
    for result in sorted(set(latest.servers.values())):
        names = ", ".join(name for name, each in latest.servers.items() if each is result)
        yield f"SQL port {result} (direct, without a login): {names}"


def describe_inspection(
    inspection: SqlInspection, topics: Collection[InspectionTopic] = tuple(InspectionTopic), max_rows: int = MAX_ROWS
) -> Iterator[str]:
    """Describe the first `max_rows` results for each of these topics that was inspected.

    By default, only the first of the harmless transactions and of the old DDL jobs is listed.
    """
    if inspection.problem:
        yield f"incomplete: {inspection.problem}"
    jobs = inspection.ddl_jobs[:max_rows]
    statements = inspection.statements[:max_rows]
    lines_by_topic = {
        InspectionTopic.LOCKS: [
            f"transaction in session {each.session} (user {each.user}): open {each.age_s}s, {each.state}, "
            f"blocks {each.waiters} statements{f' on {each.table}' if each.table else ''}"
            for index, each in enumerate(inspection.transactions[:max_rows])
            if each.waiters or not index or max_rows > MAX_ROWS
        ],
        InspectionTopic.DDL: [
            f"DDL job, {job.age_s}s old: {job.type} on {job.target}, {job.state}"
            for index, job in enumerate(jobs)
            if job.age_s < RECENT_DDL_S or job.state != "synced" or not index or max_rows > MAX_ROWS
        ],
        InspectionTopic.STATEMENTS: [
            line
            for index, each in enumerate(statements)
            for line in _describe_statement(
                each, is_repeat=any(each.text == other.text for other in statements[:index])
            )
        ],
    }
    for topic, lines in lines_by_topic.items():
        is_empty = not lines and not inspection.problem and topic in (inspection.topics or ())
        if topic in topics:
            yield from [f"found no {topic}"] if is_empty else lines


def _describe_statement(group: RunningStatements, *, is_repeat: bool) -> Iterator[str]:
    """TiDB keeps one history for all users of a statement, so it is given only once."""
    text = group.text.replace("`", "") or "a statement that has never finished, so TiDB has no text for it"
    yield f"{group.count} running (user {group.user}), oldest {group.age_s}s: {text}"
    if is_repeat:
        return
    if (history := group.history) is not None:
        current = "" if history.current_per_s is None else f", now {history.current_per_s:g}/s"
        newest = "" if group.plans else f"newest plan {history.plan_s}s ago, "
        yield (
            f"  in a summary of {history.window_s}s: first run {history.seen_s}s ago, {newest}"
            f"{history.executions} executions in {history.seconds:.1f}s{current}"
        )
    for plan in group.plans[:MAX_ROWS]:
        parts = [f"{plan.executions} executions", f"mean {1000 * plan.mean_s:.0f}ms"]
        if plan.mean_keys or plan.indexes:  # Lookups by primary key, inserts and commits have neither.
            parts += [f"{plan.mean_keys} keys scanned", f"indexes {plan.indexes or 'none'}"]
        parts += [f"up to {plan.max_bytes >> 20} MiB"] if plan.max_bytes >> 20 else []
        yield f"  plan used from {plan.first_s}s to {plan.last_s}s ago: {', '.join(parts)}"
