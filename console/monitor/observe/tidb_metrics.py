"""Extracts the values that the console uses from a TiDB server's Prometheus text."""

import math
import re
from collections import Counter
from collections.abc import Iterator

from console.model.sql.error_codes import OTHER_CODE
from console.model.sql.sql_evidence import FAST_NETWORK_LIMIT, LATENCY_LIMITS, SqlMetric
from console.util.finite_number import is_in_counter_range, parse_int

MAX_VALUES = 1000  # Each error code and resource group adds one, and each store five.
MAX_LABEL_LENGTH = 64
_QUERIES = "tidb_server_query_total"
_DURATION_COUNT = "tidb_server_handle_query_duration_seconds_count"
_DURATION_SUM = "tidb_server_handle_query_duration_seconds_sum"
_DURATION_BUCKET = "tidb_server_handle_query_duration_seconds_bucket"
_ERRORS = "tidb_server_execute_error_total"
_THROTTLING = "resource_manager_client_request_success_sum"
_BACKOFF = "tidb_tikvclient_backoff_seconds_sum"
_REQUEST_SECONDS = "tidb_tikvclient_request_seconds_sum"
_REQUESTS_BY_SOURCE = "tidb_tikvclient_request_counter"
_NETWORK_LATENCY = "tidb_tikvclient_rpc_net_latency_seconds"
_NETWORK_PREFIX_BY_SERIES = {
    f"{_NETWORK_LATENCY}_count": SqlMetric.NETWORK_COUNT,
    f"{_NETWORK_LATENCY}_sum": SqlMetric.NETWORK_SECONDS,
    f"{_NETWORK_LATENCY}_bucket": SqlMetric.NETWORK_FAST,
}
_STARTED = "started "  # by statement type
_STATEMENT_TYPES = ("Select", "Insert", "Replace", "Update", "Delete", "Commit")
# By series and `type` label. An empty type matches any.
_METRIC_BY_SERIES: dict[tuple[str, str], str] = {
    ("process_start_time_seconds", ""): "process_start_time_seconds",
    (_QUERIES, ""): SqlMetric.STATEMENTS,
    (_DURATION_COUNT, ""): SqlMetric.TIMED,
    (_DURATION_SUM, ""): SqlMetric.SECONDS,
    ("tidb_server_tokens", ""): SqlMetric.IN_FLIGHT,
    ("tidb_ddl_waiting_jobs", ""): SqlMetric.DDL_IN_FLIGHT,
    ("tidb_executor_mpp_coordinator_stats", "active"): SqlMetric.TIFLASH_IN_FLIGHT,
    ("tidb_executor_mpp_coordinator_stats", "overTime"): SqlMetric.TIFLASH_LEAKED,
    (_REQUEST_SECONDS, "BatchCop"): SqlMetric.TIFLASH_SECONDS,
    (_REQUEST_SECONDS, "DispatchMPPTask"): SqlMetric.TIFLASH_SECONDS,
    (_REQUEST_SECONDS, "EstablishMPPConnection"): SqlMetric.TIFLASH_SECONDS,
    ("tidb_server_connections", ""): SqlMetric.CONNECTIONS,
    ("tidb_server_handshake_error_total", ""): SqlMetric.FAILED_LOGINS,
    ("tidb_server_get_token_duration_seconds_sum", ""): SqlMetric.TOKEN_WAIT_US,  # Despite its name.
    ("tidb_tikvclient_lock_resolver_actions_total", "not_expired"): SqlMetric.LOCK_WAITS,
    ("pd_client_cmd_handle_cmds_duration_seconds_count", "wait"): SqlMetric.TIMESTAMPS,
    ("pd_client_cmd_handle_cmds_duration_seconds_sum", "wait"): SqlMetric.PD_SECONDS,
    (_BACKOFF, "pdRPC"): SqlMetric.PD_SECONDS,
    (_BACKOFF, "txnLock"): SqlMetric.LOCK_SECONDS,
    (_BACKOFF, "tikvLockFast"): SqlMetric.LOCK_SECONDS,
    (_REQUEST_SECONDS, "PessimisticLock"): SqlMetric.LOCK_SECONDS,
    ("process_cpu_seconds_total", ""): SqlMetric.CPU_SECONDS,
    ("tidb_server_maxprocs", ""): SqlMetric.CORES,
    ("tidb_executor_statement_total", "Begin"): SqlMetric.BEGINS_AND_ROLLBACKS,
    ("tidb_executor_statement_total", "Rollback"): SqlMetric.BEGINS_AND_ROLLBACKS,
    **{("tidb_executor_statement_total", name): _STARTED + name for name in ("Set", *_STATEMENT_TYPES)},
}
_PREFIX_BY_REQUEST = {
    **dict.fromkeys(("Get", "BatchGet", "Scan", "Cop"), SqlMetric.READ_SECONDS),
    **dict.fromkeys(("Prewrite", "Commit"), SqlMetric.WRITE_SECONDS),
}
_PREFIX_BY_SERIES = {_DURATION_COUNT: SqlMetric.COUNT_BY_TYPE, _DURATION_SUM: SqlMetric.SECONDS_BY_TYPE}
_UNCOUNTED_COMMANDS = ("Ping", "Quit", "Sleep", "InitDB", "StmtPrepare", "StmtClose", "StmtReset")
_LABEL = re.compile(r'(?:^|,)(\w+)="([^"]*)"')
_ERROR_CODE = re.compile(r":([0-9]{4,5})\Z")


def _compile_lines(*series: str) -> re.Pattern[str]:
    # A leading newline is much faster to find than `^`.
    return re.compile(rf"\n({'|'.join(series)})(?:\{{([^\n]*)\}})? ([0-9.e+-]{{1,40}})\r?$", re.MULTILINE)


_USED_BUCKETS = rf'{_DURATION_BUCKET}(?=[^\n]*le="(?:{"|".join(map(re.escape, LATENCY_LIMITS))})")'
_USED_NETWORK_SERIES = rf'{_NETWORK_LATENCY}_(?:count|sum|bucket(?=[^\n]*le="{re.escape(FAST_NETWORK_LIMIT)}"))'
_USED_LINES = _compile_lines(
    *sorted({series for series, _ in _METRIC_BY_SERIES}), _ERRORS, _THROTTLING, _USED_BUCKETS, _USED_NETWORK_SERIES
)
_STORE_REQUEST_LINES = _compile_lines("tidb_tikvclient_request_seconds_count", _REQUESTS_BY_SOURCE)


class SqlTotals:
    """Sums the values of `SqlMetric` while a page streams in. Labels differ by version, so all of them are summed."""

    def __init__(self) -> None:
        counters = (SqlMetric.ERRORS, SqlMetric.STATEMENTS, SqlMetric.SECONDS, SqlMetric.TIMED)
        self._totals = {metric.value: 0.0 for metric in counters}
        self.page_size = 0  # in characters

    def add_lines(self, text: str) -> None:
        """Add a block of whole lines."""
        self.page_size += len(text)
        totals = self._totals
        for series, labels, value in _read_client_series(_USED_LINES, text):
            for name in map(str, _list_metrics(series, labels)):
                total = totals.get(name, 0.0) + value
                has_room = name in totals or "/" not in name or (value > 0 and len(totals) < MAX_VALUES)
                if has_room and is_in_counter_range(total):
                    totals[name] = total

    def build_values(self) -> dict[str, float]:
        """Return the totals without SET statements, which drivers send after each login even if every query fails."""
        totals = dict(self._totals)
        totals[SqlMetric.STATEMENTS] = max(0.0, totals[SqlMetric.STATEMENTS] - totals.pop(f"{_STARTED}Set", 0.0))
        for name in _STATEMENT_TYPES:
            _remove_commands(totals, name)
        return totals


def _remove_commands(totals: dict[str, float], statement_type: str) -> None:
    """Correct the latency histogram, which counts a ping or a close as one more statement of the previous type."""
    count = SqlMetric.COUNT_BY_TYPE + statement_type
    commands = totals.get(count, 0.0) - totals.pop(_STARTED + statement_type, math.inf)
    for name in (count, *(f"{SqlMetric.FINISHED_WITHIN}{statement_type}/{limit}" for limit in LATENCY_LIMITS)):
        if commands > 0 and name in totals:
            totals[name] = max(0.0, totals[name] - commands)


def reduce_sql_metrics(text: str) -> dict[str, float]:
    """Return the values of `SqlMetric` for a whole page."""
    totals = SqlTotals()
    totals.add_lines(text)
    return totals.build_values()


def _list_metrics(series: str, labels: dict[str, str]) -> Iterator[str]:
    """Yield the metrics that one series adds to."""
    type_label = labels.get("type", "")
    statement_type = labels.get("sql_type", "")
    if statement_type == "Set":
        return
    if statement_type in _STATEMENT_TYPES and series in _PREFIX_BY_SERIES:
        yield _PREFIX_BY_SERIES[series] + statement_type
    if statement_type in _STATEMENT_TYPES and labels.get("le") in LATENCY_LIMITS:
        yield f"{SqlMetric.FINISHED_WITHIN}{statement_type}/{labels['le']}"
    elif series == _ERRORS:
        code = _ERROR_CODE.search(type_label)
        yield SqlMetric.ERRORS_BY_CODE + (code[1] if code else OTHER_CODE)
    elif series == _THROTTLING:
        yield SqlMetric.THROTTLED_SECONDS + labels.get("resource_group", labels.get("name", ""))[:MAX_LABEL_LENGTH]
    elif metric := _METRIC_BY_SERIES.get((series, type_label)) or _METRIC_BY_SERIES.get((series, "")):
        yield metric
        if labels.get("result") == "Error":
            yield SqlMetric.ERRORS
    elif series in _NETWORK_PREFIX_BY_SERIES:
        yield _NETWORK_PREFIX_BY_SERIES[series] + labels.get("store", "")[:MAX_LABEL_LENGTH]
    elif series == _BACKOFF:
        yield SqlMetric.BACKOFF_SECONDS + (type_label[:MAX_LABEL_LENGTH] or "other")
    elif series == _REQUEST_SECONDS and type_label in _PREFIX_BY_REQUEST:
        yield _PREFIX_BY_REQUEST[type_label] + labels.get("store", "")[:MAX_LABEL_LENGTH]


def count_store_requests(text: str) -> Counter[int]:
    """Return the number of client requests that a TiDB server sent to each store, by store ID."""
    counts = Counter[int]()
    for series, labels, value in _read_client_series(_STORE_REQUEST_LINES, text):
        if "scope" in labels:
            is_counted = series != _REQUESTS_BY_SOURCE
        else:  # TiDB 6.5 identifies internal requests only by their source.
            is_counted = series == _REQUESTS_BY_SOURCE and not labels.get("source", "").startswith("internal")
        if is_counted and (store_id := parse_int(labels.get("store", ""))) is not None:
            counts[store_id] += int(value)
    return counts


def _read_client_series(lines: re.Pattern[str], text: str) -> Iterator[tuple[str, dict[str, str], float]]:
    """Yield the name, labels and value of each valid series, except for TiDB's internal work."""
    for series, label_text, value_text in lines.findall(f"\n{text}"):
        labels = dict(_LABEL.findall(label_text))
        is_internal = labels.get("sql_type") == "internal" or labels.get("scope") == "true"
        # Go's driver prepares each query, and never executes one that fails there.
        is_failed_prepare = (labels.get("type"), labels.get("result")) == ("StmtPrepare", "Error")
        if is_internal or (labels.get("type") in _UNCOUNTED_COMMANDS and not is_failed_prepare):
            continue
        try:
            value = float(value_text)
        except ValueError:
            continue
        if value >= 0 and is_in_counter_range(value):
            yield series, labels, value
