"""Scrapes `/metrics` from stores and TiDB servers, with a size limit, and extracts the few values that are used.

For metric names and meanings in v8.5.5, see docs/facts/tikv.md 3.2. TiKV updates its metrics every 1-10s, so they are
scraped every 5s. A TiDB server with clients is scraped every second. A store that returns 404 is retried once a minute.
"""

import asyncio
import re
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import NamedTuple

from console.model.cluster import SQL_METRICS_KIND
from console.model.component import Role
from console.model.observation import NOT_FORWARDED_STATUSES, Observation
from console.model.servers.election_settings import RAFT_FIGURES
from console.model.sql.sql_evidence import MAX_SQL_PERIOD_S, SqlMetric
from console.tikv.http_connections import HttpConnections
from console.tikv.tls import NO_TLS, TlsAccess
from console.util.finite_number import is_in_counter_range
from console.util.http import http_body
from console.util.http.http_client import HttpError
from console.util.input import caps

from .clock import Clock
from .pace import FIXED_PACE, PERIODS, Pace, Poll
from .supervised_source import Emit, HealthReporter, SourceError, repeat_every
from .tidb_metrics import SqlTotals

UNSERVED_PERIOD_S = 60.0
SQL_CLIENT_MEMORY_S = 660.0  # longer than any fault, so that fast scrapes continue until a stall ends
FIRST_SQL_RATES_S = 10.0  # fast scrapes at startup, to find out whether there are clients
DEADLINE_S = 4.0  # a store on a busy host needs this long, and keeps working after a timeout
PAGE_DEADLINE_FACTOR = 2  # the whole download may take this many deadlines
PAGE_ROUND_TRIPS = 4  # per deadline; TCP slow start needs eight for a 2 MB page
SQL_BYTES_PER_S = 6_000_000  # larger TiDB pages are scraped less often
MAX_PEERS = 64
SCRAPE_DELAY_S = 0.15  # scrape after the other probes, which would otherwise queue behind it


class _Label(NamedTuple):
    """A label filter for a series."""

    name: str
    value: str


class _PlainSeries(NamedTuple):
    """Maps a Prometheus series to one console metric. Matching values are summed."""

    metric: str  # console metric name
    label: _Label | None = None


class _PeerSeries(NamedTuple):
    """Maps a Prometheus series to one console metric per peer store."""

    metric: str  # console metric name; the store ID is appended
    store_label: str


# A `NAME_s` and `NAME_n` pair holds the total seconds and the count of a histogram, whose quotient is the mean.
_PLAIN_SERIES = {
    "process_start_time_seconds": _PlainSeries("process_start_time_seconds"),
    "process_cpu_seconds_total": _PlainSeries("cpu_s"),
    "process_resident_memory_bytes": _PlainSeries("rss"),
    "tikv_server_memory_quota_bytes": _PlainSeries("memory_quota"),
    "tikv_server_cpu_cores_quota": _PlainSeries("cores"),
    "tikv_raftstore_leader_missing": _PlainSeries("leader_missing"),
    "tikv_raftstore_slow_score": _PlainSeries("slow_score", _Label("type", "raft")),  # for the Raft log disk
    "tikv_raftstore_region_count": _PlainSeries("leaders", _Label("type", "leader")),
    "tikv_pd_reconnect_total": _PlainSeries("pd_failures", _Label("type", "failure")),
    "tikv_raftstore_raft_ready_handled_total": _PlainSeries("snapshots_applied", _Label("type", "snapshot")),
    "tikv_store_size_bytes": _PlainSeries("available", _Label("type", "available")),
    "tikv_grpc_msg_duration_seconds_sum": _PlainSeries("grpc_s"),
    "tikv_grpc_msg_duration_seconds_count": _PlainSeries("grpc_n"),
    "tikv_raftstore_append_log_duration_seconds_sum": _PlainSeries("append_s"),
    "tikv_raftstore_append_log_duration_seconds_count": _PlainSeries("append_n"),
    "tikv_raftstore_disk_probe_duration_seconds_count": _PlainSeries("probe_n", _Label("disk", "raft")),
    "tikv_raftstore_commit_log_duration_seconds_sum": _PlainSeries("commit_s"),
    "tikv_raftstore_commit_log_duration_seconds_count": _PlainSeries("commit_n"),
    "tikv_raftstore_request_wait_time_duration_secs_sum": _PlainSeries("wait_s"),
    "tikv_raftstore_request_wait_time_duration_secs_count": _PlainSeries("wait_n"),
    "tikv_scheduler_too_busy_total": _PlainSeries("busy_writes_n"),
    "tikv_scheduler_throttle_duration_seconds_sum": _PlainSeries("flow_control_s"),
    "tikv_scheduler_throttle_duration_seconds_count": _PlainSeries("flow_control_n"),
    "tikv_txn_command_throttle_time_total": _PlainSeries("quota_delay_us"),
}
# These series are unlabeled in older versions. The slow score is labeled since 8.5.0 (docs/facts/tikv.md 3.2).
_LATER_LABELLED_SERIES = ("tikv_raftstore_slow_score",)
_PEER_SERIES = {
    "tikv_server_report_failure_msg_total": _PeerSeries("unreachable", "store_id"),
    "tikv_raftstore_inspect_network_duration_seconds_sum": _PeerSeries("net_s", "target"),
    "tikv_raftstore_inspect_network_duration_seconds_count": _PeerSeries("net_n", "target"),
}


# Request types used by stores and tools. All others come from clients (docs/facts/tikv.md 3.2).
_INTERNAL_REQUESTS = frozenset(
    {
        "check_leader",
        "get_health_feedback",
        "register_lock_observer",
        "check_lock_observer",
        "remove_lock_observer",
        "kv_gc",
        "unsafe_destroy_range",
        "split_region",
        "raw_checksum",  # used by backups and the read probes
    }
)
_FAILED_SERIES = "tikv_grpc_msg_fail_total"
_MESSAGE_SERIES = "tikv_raftstore_raft_sent_message_total"  # by type and status
# Series in which the value of one label selects the console metrics.
_SERIES_BY_LABEL: dict[str, tuple[str, Mapping[str, tuple[str, ...]]]] = {
    # The other results are redirects or lock information.
    "tikv_storage_engine_async_request_total": (
        "status",
        {
            **dict.fromkeys(("err_timeout", "err_undetermind", "err_other", "err_server_is_busy"), ("errors",)),
            "err_disk_full": ("errors", "disk_full_errors"),
        },
    ),
    "tikv_coprocessor_request_error": (
        "reason",
        {"max_pending_tasks_exceeded": ("read_pool_full_n",), "memory_quota_exceeded": ("read_quota_full_n",)},
    ),
    # `/config` hides the tick settings (docs/facts/tikv.md 2.2).
    "tikv_config_raftstore": ("name", {setting: (setting,) for setting in RAFT_FIGURES}),
}

_REQUEST_METRIC = "tikv_grpc_msg_duration_seconds"  # half of the response: 200 series, nearly all zero
_BUCKET_SERIES = f"{_REQUEST_METRIC}_bucket"  # latency buckets, summed over all request types
MAX_BUCKETS = 64
_MAX_METRICS = len(_PLAIN_SERIES) + len(RAFT_FIGURES) + len(_PEER_SERIES) * MAX_PEERS  # excluding buckets
_NONZERO_VALUE = re.compile(r" (?!0\r?\n)[^\n]*")
_ALL_SERIES = (
    *_PLAIN_SERIES,
    *_PEER_SERIES,
    _BUCKET_SERIES,
    _FAILED_SERIES,
    _MESSAGE_SERIES,
    *_SERIES_BY_LABEL,
)
_METRICS = sorted({re.sub(r"_(sum|count|bucket)$", "", series) for series in _ALL_SERIES})


def reduce_metrics(text: str) -> dict[str, float]:
    """Extract `{name: value}` from TiKV's Prometheus text, skipping unknown series and invalid numbers."""
    totals: dict[str, float] = {}
    for line in _find_lines(text):
        series, brace, rest = line.partition("{")
        if brace:
            labels, _, value = rest.rpartition("} ")
        else:
            series, _, value = line.partition(" ")
            labels = ""
        names = _find_metric_names(series, labels, len(totals))
        if not names:
            continue
        try:
            number = float(value.split(" ", 1)[0])
        except ValueError:
            continue
        for name in names:
            total = totals.get(name, 0.0) + number
            if is_in_counter_range(total):
                totals[name] = total
    return totals


def _find_lines(text: str) -> Iterator[str]:
    """Yield the lines of the metrics that are used.

    A real store returns 13,000 lines, of which a few hundred matter. Each metric's lines are contiguous and metrics are
    sorted by name, so each search starts where the previous one ended.
    """
    text = f"\n{text}\n"  # every line is now enclosed in newlines
    # Cut out the largest metric, so that the searches for missing ones do not scan it.
    requests = ""
    if (start := text.find(f"\n{_REQUEST_METRIC}")) >= 0:
        end = text.find("\n", text.rfind(f"\n{_REQUEST_METRIC}") + 1)
        requests = text[start + 1 : end + 1]
        text = text[:start] + text[end:]
    previous_end = 0
    for metric in _METRICS:
        if metric == _REQUEST_METRIC:
            yield from _drop_zeros(requests)
            continue
        prefix = f"\n{metric}"
        start = text.find(prefix, previous_end)
        if start < 0:
            start = text.find(prefix)  # the metrics may be out of order
        if start < 0:
            continue

        # `start` and `end` are the offsets of the newlines that enclose the metric's lines.
        end = _find_block_end(text, prefix, start)
        for line in text[start + 1 : end].split("\n"):
            yield line.rstrip("\r")
        previous_end = end


def _find_block_end(text: str, prefix: str, start: int) -> int:
    """Return the offset of the newline after the consecutive lines that begin with `prefix`."""
    end = start
    while text.startswith(prefix, end):
        end = text.find("\n", end + 1)
    return end


def _drop_zeros(text: str) -> Iterator[str]:
    """Yield the nonzero lines of a histogram.

    Its first lines are yielded even if they are zero, because they define the buckets, one per line.
    """
    start = 0
    for _ in range(MAX_BUCKETS):
        line_end = text.find("\n", start)
        if line_end < 0:
            return
        yield text[start:line_end]
        start = line_end + 1
    for value in _NONZERO_VALUE.finditer(text, start):
        line_start = text.rfind("\n", 0, value.start()) + 1
        yield text[line_start : value.end()]


def _find_metric_names(series: str, labels: str, metric_count: int) -> tuple[str, ...]:
    """Return the console metrics that a series contributes to.

    Args:
        metric_count: The number of metrics extracted so far. Above a limit, buckets and peers are ignored.
    """
    if series.startswith("tikv_grpc_msg_") and _read_label(labels, "type") in _INTERNAL_REQUESTS:
        return ()
    if series in _SERIES_BY_LABEL:
        label, metrics_by_value = _SERIES_BY_LABEL[series]
        return metrics_by_value.get(_read_label(labels, label), ())
    if series == _FAILED_SERIES:
        return ("errors",)
    if series == _MESSAGE_SERIES:
        is_sent = _read_label(labels, "type") == "snapshot" and _read_label(labels, "status") == "accept"
        return ("snapshots_sent",) if is_sent else ()
    if plain := _PLAIN_SERIES.get(series):
        if plain.label is None:
            return (plain.metric,)
        if not labels and series in _LATER_LABELLED_SERIES:
            return (plain.metric,)
        return (plain.metric,) if _read_label(labels, plain.label.name) == plain.label.value else ()
    if series == _BUCKET_SERIES:
        bound = _read_label(labels, "le")
        return (f"grpc_le/{bound}",) if bound and metric_count <= _MAX_METRICS + MAX_BUCKETS else ()
    peer = _PEER_SERIES.get(series)
    if peer is None or metric_count > _MAX_METRICS:
        return ()
    store_id = _read_label(labels, peer.store_label)
    return (f"{peer.metric}/{store_id}",) if store_id.isdecimal() else ()


def _read_label(labels: str, name: str) -> str:
    """Return a label's value from text such as `type="get",le="0.1"`, or an empty string if it is missing."""
    start = f",{labels}".find(f',{name}="')
    if start < 0:
        return ""
    start += len(name) + 2  # skip `name="`
    return labels[start : labels.find('"', start)]


class StoreMetricsSource:
    """Periodically scrapes the metrics of one store or TiDB server."""

    def __init__(
        self,
        name: str,
        url: Callable[[], str | None],
        clock: Clock,
        emit: Emit,
        tls: TlsAccess = NO_TLS,
        pace: Pace = FIXED_PACE,
        role: Role = Role.STORE,
    ) -> None:
        self._kind = SQL_METRICS_KIND if role is Role.TIDB else "metrics"
        self.name = name
        self._pace = pace
        self._url = url
        self._clock = clock
        self._emit = emit
        self._tls = tls
        self._statements: float | None = None  # at the last scrape of a TiDB server
        self._min_period_s = 0.0  # grows with the page of a TiDB server
        self.health = HealthReporter(f"{name} metrics", emit, clock, PERIODS[Poll.STORE_METRICS].full)

    async def run(self) -> None:
        """Scrape until canceled."""
        connections = HttpConnections(self._tls)
        try:
            if self._kind != SQL_METRICS_KIND:
                await self._clock.sleep(self._pace.choose_first_delay(Poll.STORE_METRICS))
            await repeat_every(self._clock, self._get_period, lambda: self._observe_once(connections))
        finally:
            await connections.close()

    def _get_period(self) -> float:
        poll = Poll.STORE_METRICS
        if self._kind == SQL_METRICS_KIND and self._clock.now() < self._pace.sql_clients_until:
            poll = Poll.SQL_METRICS
        return max(self._min_period_s, self._pace.get_period(poll, share=self._pace.get_share()))

    def _compute_deadline(self) -> float:
        return self._pace.deadlines.compute(self.name, self._clock.to_real_seconds(DEADLINE_S), PAGE_ROUND_TRIPS)

    def _note_statements(self, statements: float, in_flight: float) -> None:
        """Speed up the scrapes of all TiDB servers while one has clients."""
        if in_flight or (statements and statements != self._statements):
            may_be_old = self._statements is None and not in_flight  # the counter runs since the server started
            until = self._clock.now() + (FIRST_SQL_RATES_S if may_be_old else SQL_CLIENT_MEMORY_S)
            self._pace.sql_clients_until = max(until, self._pace.sql_clients_until)
        self._statements = statements

    async def _observe_once(self, connections: HttpConnections) -> None:
        await self._clock.sleep(SCRAPE_DELAY_S)
        url = self._url()
        if url is None:
            return
        try:
            async with asyncio.timeout(PAGE_DEADLINE_FACTOR * self._compute_deadline()):
                with self._pace.expect_delay(self.name):
                    values = await self._tls.connect_by_name(url, partial(self._read_page, connections, url))
        except HttpError, TimeoutError:
            return  # the status probe already reports the store's health
        except caps.ExcessError as error:
            raise SourceError(f"{self.name}: metrics response rejected: {error}") from error
        if values is None:
            await self._clock.sleep(UNSERVED_PERIOD_S)
            return

        if self._kind == SQL_METRICS_KIND and values:
            self._note_statements(values[SqlMetric.STATEMENTS], values.get(SqlMetric.IN_FLIGHT, 0.0))
        if values:
            self._emit(Observation(self._clock.now(), self.name, self._kind, values))
        self.health.period_s = self._get_period()
        self.health.report_ok()

    async def _read_page(self, connections: HttpConnections, url: str, tls_name: str) -> dict[str, float] | None:
        """Return the metrics, or None if the server does not serve `/metrics`.

        The result is empty if a proxy did not forward the request. Raises ExcessError if the page is too large.

        Args:
            tls_name: The name that the server's certificate must have.
        """
        deadline = self._compute_deadline()
        async with connections.stream("GET", f"{url}/metrics", deadline_s=deadline, name=tls_name) as response:
            if response.status_code in NOT_FORWARDED_STATUSES:
                return {}
            if response.status_code != 200:
                return None
            if self._kind == SQL_METRICS_KIND:
                totals = SqlTotals()
                try:
                    await http_body.stream_lines(response, caps.SQL_METRICS_PAGE, totals.add_lines)
                finally:
                    self._min_period_s = min(MAX_SQL_PERIOD_S, totals.page_size / SQL_BYTES_PER_S)
                return totals.build_values() if totals.page_size else {}
            page = await http_body.read_body(response, caps.METRICS_PAGE)
        caps.METRICS_PAGE.check_count(page.count(b"\n"), "lines")
        return reduce_metrics(page.decode(errors="replace"))
