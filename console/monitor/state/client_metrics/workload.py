"""Folds load generator output into the cluster: throughput reports and client logs (docs/facts/tikv.md 0.1).

Reports come in three formats:

- go-ycsb prints cumulative summaries, which `SummaryReader` converts to intervals.
- sysbench and Java YCSB print one row per interval, with the time since they started (`IntervalRow.elapsed_s`).
- go-tpc prints one row per operation type, with the time that the row covers (`IntervalRow.active_s`). It prints
  nothing while no operation completes, so the console adds *empty reports* in its place.

Errors in the client's log are grouped into *bursts* by component and error type, and stored in `Workload.complaints`.
"""

import re
from collections.abc import Iterable, Sequence
from enum import Enum, auto
from statistics import median

from console.model.clients.workload import ClientErrorBurst, OutageState, TrafficSample, Workload
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.load_tool import ToolPhase
from console.model.observation import YCSB, Observation
from console.model.servers.state import Instance
from console.model.sql.error_codes import ErrorCodes, read_error_codes, sum_error_codes
from console.model.vocabulary import ClientErrorKind
from console.monitor.impact.reference_rates import measure_baseline_before
from console.monitor.impact.thresholds import MAX_INTERVALS, MIN_BASELINE_INTERVALS
from console.tikv.address import resolve_component
from console.tikv.ycsb_output import (
    IntervalRow,
    SummaryRow,
    is_decoration,
    is_last_word,
    parse_error_code,
    parse_interval,
    parse_rows,
    strip_line,
)
from console.util.input.shapes import read_mapping
from console.util.redaction import REDACTED_TEXT
from console.util.structs import replace

from .summary_reader import SummaryReader

# Window sizes for detection and diagnosis, in intervals.
RECENT_INTERVALS = 3
MAX_REPORT_DELAY_S = 2.0
MIN_REPORTS_FOR_PERIOD = 2  # the first report is shorter than the others
MAX_ERROR_BURSTS = 200
MAX_PROPERTIES = 100
_STORE_ADDRESS = re.compile(r"\[(?:target|store|addr)=([\w.-]+:\d+)\]")
_PROPERTY_LINE = re.compile(r'^"([\w.-]+)"="(.*)"$')
_PD_ADDRESS = re.compile(r"(?:address|stream-addr|url)=https?://([\w.-]+)")
_HEALTHY_RESPONSE = "unknown service grpc.health"  # the store responded, but has no health service
# The first match wins, because a refused dial also logs "connection error".
_ERROR_KIND_BY_TEXT: tuple[tuple[str, ClientErrorKind], ...] = (
    ("connection refused", ClientErrorKind.REFUSED),
    ("connection reset by peer", ClientErrorKind.RESET),
    ("no such host", ClientErrorKind.NO_SUCH_HOST),
    ("connection timed out", ClientErrorKind.TIMED_OUT),
    ("i/o timeout", ClientErrorKind.TIMED_OUT),
    ("no route to host", ClientErrorKind.TIMED_OUT),
    ("keepalive ping failed", ClientErrorKind.KEEPALIVE),
    ("no available connections", ClientErrorKind.NO_CONNECTION),
    ("server is busy", ClientErrorKind.BUSY),
    ("DeadlineExceeded", ClientErrorKind.DEADLINE),
)
_STORE_MESSAGES = ("[health check]", "need be refill", "no available connections", "sending batch commands")
# Non-summary lines that go-ycsb and Java YCSB are known to print.
_GO_YCSB_PREFIXES = ("***", "Using request distribution", "Run finished", "INSERT", "[", "20")
_JAVA_YCSB_PREFIXES = ("YCSB Client", "Command line:", "Loading workload", "Starting test", "DBWrapper:")
_KNOWN_PREFIXES = _GO_YCSB_PREFIXES + _JAVA_YCSB_PREFIXES
_EXIT_SIGNAL_PREFIX = "Got signal ["  # go-ycsb and go-tpc then cancel their pending requests, and report them as errors
_THROUGHPUT_PATTERN = re.compile(r"Takes\(s\)|\b(?:tps|qps|tpm|ops/sec):?", re.IGNORECASE)  # from other load tools
_SAME_INTERVAL_S = 0.5  # a client prints one line per operation type, in quick succession
_MAX_PERIOD_ERROR = 0.2  # the fraction of its period by which a punctual report can be early or late
_MAX_INTERVAL_S = 300.0
_MAX_BURST_GAP_S = 5.0  # the same error starts a new burst after a gap this long


class ThroughputSource(Enum):
    """Where the workload's intervals come from. `fallback_throughput.py` describes the precedence."""

    CLIENT = auto()  # a load generator
    CHECK = auto()  # the clients of the consistency check
    TIDB = auto()  # TiDB's statement counters
    STORES = auto()  # TiKV's request counters


def fold_line(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply one raw line of load tool output, which can be a throughput report, log message or property."""
    line = strip_line(str(obs.data))
    load = replace(cluster.workload, last_line=obs.t)
    if REDACTED_TEXT in line:
        load = replace(load, secret_lines=load.secret_lines + 1)
    summary = parse_rows(line, obs.t)
    if summary is not None:
        load = _add_summary(load, obs.t, summary)
    elif (row := parse_interval(line)) is not None:
        load = _add_interval(load, obs.t, row)
    elif code := parse_error_code(line):
        load = _add_error_codes(load, ((code, 1),))
    elif line.startswith(_EXIT_SIGNAL_PREFIX):
        load = replace(load, is_exiting=True)
    elif line.startswith("[20"):  # a log line starts with its date
        load = _add_log_line(load, obs.t, line, cluster.instances.values())
    elif line.startswith('"'):
        load = _add_property(load, line)
    elif line.startswith("Run finished") or is_last_word(line):  # the tool's final summary
        load = replace(load, finished=cluster.load_tool is None)  # The supervisor reports its own tool's exit.
    elif not is_decoration(line):
        load = _add_unknown_line(load, line)
    return replace(cluster, workload=load)


def switch_source(load: Workload, source: ThroughputSource) -> Workload:
    """Start a new workload history for a source, because metrics from two sources are not comparable."""
    return replace(
        load,
        by_stores=source in (ThroughputSource.STORES, ThroughputSource.TIDB),
        by_sql=source is ThroughputSource.TIDB,
        by_check=source is ThroughputSource.CHECK,
        skips_empty_reports=False,
        intervals=(),
        outages=OutageState(),
        earlier_outages=OutageState(),
        counters=replace(load.counters, restarts=load.counters.restarts + 1),
        finished=False,
        pending_errors=(),
        is_exiting=False,
    )


def _add_unknown_line(load: Workload, line: str) -> Workload:
    """Count an unrecognized line, such as a truncated summary. Known boilerplate is ignored."""
    if load.finished or not line.strip():
        return load
    if line.startswith(_KNOWN_PREFIXES) and not _THROUGHPUT_PATTERN.search(line):
        return load
    return replace(load, not_understood=load.not_understood + 1)


def fold_suppressed(cluster: Cluster, obs: Observation) -> Cluster:
    """Add the number of duplicate log lines that the source suppressed."""
    count = obs.data if isinstance(obs.data, int) else 0
    load = cluster.workload
    return replace(cluster, workload=replace(load, suppressed=load.suppressed + count, last_line=obs.t))


def fold_errors(cluster: Cluster, obs: Observation) -> Cluster:
    """Add the error codes from lines that the source suppressed."""
    return replace(cluster, workload=_add_error_codes(cluster.workload, read_error_codes(read_mapping(obs.data))))


def _add_error_codes(load: Workload, codes: ErrorCodes) -> Workload:
    if load.is_exiting:
        return load
    return replace(load, pending_errors=sum_error_codes([load.pending_errors, codes]))


def _set_intervals(load: Workload, intervals: Sequence[TrafficSample]) -> Workload:
    """Set the workload's intervals, and assign the pending error codes to the latest one."""
    if not intervals:
        return load
    latest = replace(intervals[-1], error_codes=sum_error_codes([intervals[-1].error_codes, load.pending_errors]))
    if load.is_exiting and latest.t > (load.last_summary or 0.0):
        latest = replace(latest, errors=0)
    return replace(load, intervals=(*intervals[:-1], latest)[-MAX_INTERVALS:], pending_errors=(), is_exiting=False)


def _add_property(load: Workload, line: str) -> Workload:
    match = _PROPERTY_LINE.match(line)
    if not match or len(load.properties) > MAX_PROPERTIES:
        return load
    return replace(load, properties={**load.properties, match[1]: match[2]}, finished=False, is_exiting=False)


def _add_summary(load: Workload, t: float, summary: Sequence[SummaryRow]) -> Workload:
    if not summary:
        return replace(load, malformed=load.malformed + 1)
    if load.counted_by != "client":
        load = switch_source(load, ThroughputSource.CLIENT)
    reader = SummaryReader(load.counters, load.intervals)
    if not reader.read(summary, t):
        return replace(load, counters=reader.counters)
    return replace(
        _set_intervals(load, reader.intervals),
        counters=reader.counters,
        last_summary=t,
        finished=False,
        not_understood=0,
    )


def _add_interval(load: Workload, t: float, row: IntervalRow) -> Workload:
    """Add an interval reported by the client, or merge another operation type into the latest interval.

    The row's fields identify the tool: go-tpc sets only `active_s`, while sysbench and Java YCSB set only `elapsed_s`.
    """
    if load.counted_by != "client":
        load = switch_source(load, ThroughputSource.CLIENT)
    is_same_report = load.last_summary is not None and t - load.last_summary < _SAME_INTERVAL_S
    if load.intervals and row.elapsed_s is None and is_same_report:
        # Another row of the go-tpc report that is already the latest interval.
        earlier_intervals = load.intervals[:-1]
        interval = load.intervals[-1]
    elif row.active_s is not None:
        # The first row of a go-tpc report. It covers the last `active_s` seconds, so it replaces the empty reports that
        # end in that time, allowing `_SAME_INTERVAL_S` of tolerance.
        earlier_intervals, dropped_codes = _drop_empty_reports(load.intervals, t - row.active_s + _SAME_INTERVAL_S)
        load = _add_error_codes(load, dropped_codes)
        previous = _find_previous_interval(load, earlier_intervals)
        interval = _start_go_tpc_interval(load, previous, t, row.active_s)
    else:
        # A sysbench or Java YCSB report, which is a single row.
        earlier_intervals = load.intervals
        previous = _find_previous_interval(load, earlier_intervals)
        interval = _start_elapsed_interval(load, previous, t, row.elapsed_s or 0.0)
    return replace(
        _set_intervals(load, [*earlier_intervals, _add_row(interval, row)]),
        last_summary=t,
        finished=False,
        not_understood=0,
        skips_empty_reports=row.active_s is not None,
    )


def _drop_empty_reports(
    intervals: tuple[TrafficSample, ...], after: float
) -> tuple[tuple[TrafficSample, ...], ErrorCodes]:
    """Drop trailing empty reports that end after `after`.

    Return the remaining intervals and the dropped error codes.

    `add_empty_report` cannot tell a missing report from a late one. When a late report arrives, the empty reports that
    were added in its place must be removed.
    """
    kept_count = len(intervals)
    codes = list[ErrorCodes]()
    for interval in reversed(intervals):
        if interval.count or interval.errors or interval.t <= after:
            break
        codes.append(interval.error_codes)
        kept_count -= 1
    return intervals[:kept_count], sum_error_codes(codes)


def _find_previous_interval(load: Workload, intervals: Sequence[TrafficSample]) -> TrafficSample | None:
    """Return the latest interval of the running process, or None before its first report."""
    if not intervals or load.finished or load.last_summary is None:
        return None
    return intervals[-1]


def _start_go_tpc_interval(load: Workload, previous: TrafficSample | None, t: float, active_s: float) -> TrafficSample:
    """Return an empty interval from the previous go-tpc report until `t`."""
    if previous is None:
        # go-tpc counts from its first completion, which can be just before the report.
        return _build_empty_interval(t, min(_MAX_INTERVAL_S, max(active_s, _estimate_report_period(load))))
    gap_s = t - previous.t
    # If the tool had been running during a longer gap, empty reports would have filled it.
    was_stopped = gap_s > active_s + previous.seconds + MAX_REPORT_DELAY_S
    covered_s = active_s if was_stopped else max(gap_s, active_s)
    seconds = min(_MAX_INTERVAL_S, covered_s)
    return _build_empty_interval(t, seconds, idle_s=seconds)


def _find_regular_period(load: Workload, since: float) -> float | None:
    """Return the report period, if most of the latest reports since that time agree on one."""
    lengths = [interval.seconds for interval in load.intervals[-MIN_BASELINE_INTERVALS:] if interval.t > since]
    period_s = _estimate_report_period(load)
    regular_count = sum(abs(seconds - period_s) <= _MAX_PERIOD_ERROR * period_s for seconds in lengths)
    return period_s if regular_count > MIN_BASELINE_INTERVALS / 2 else None


def _start_elapsed_interval(
    load: Workload, previous: TrafficSample | None, t: float, elapsed_s: float
) -> TrafficSample:
    """Return an empty interval that ends at `t`, and starts at the previous report or the tool's start.

    A report covers one period even if it arrives late, in a burst, or after lost reports.
    """
    seconds = elapsed_s if previous is None else min(t - previous.t, elapsed_s)
    period_s = _find_regular_period(load, since=t - elapsed_s)
    if period_s is not None and abs(seconds - period_s) > _MAX_PERIOD_ERROR * period_s:
        seconds = period_s
    return _build_empty_interval(t, min(_MAX_INTERVAL_S, max(seconds, 0.0)))


def _build_empty_interval(t: float, seconds: float, idle_s: float = 0.0) -> TrafficSample:
    return TrafficSample(t=t, seconds=seconds, count=0, ops=0.0, mean_us=None, errors=0, p99_us=None, idle_s=idle_s)


def _estimate_report_period(load: Workload) -> float:
    lengths = [interval.seconds for interval in load.intervals[-MIN_BASELINE_INTERVALS:]]
    return max(1.0, median(lengths)) if lengths else 1.0


def _add_row(interval: TrafficSample, row: IntervalRow) -> TrafficSample:
    """Add a row's operations to an interval. A row without `active_s` covers the whole interval."""
    active_s = interval.seconds if row.active_s is None else row.active_s
    count = round(row.ops * active_s)
    total = interval.count + count
    spent_us = interval.spent_us + round(count * 1000 * (row.mean_ms or 0.0))
    # The length of go-tpc's first interval is unknown, so use that of its longest row.
    seconds = min(_MAX_INTERVAL_S, max(interval.seconds, active_s))
    # `idle_s` is the time before the interval's first completion, so the longest row with completions determines it.
    idle_s = interval.idle_s
    if count:
        idle_s = min(idle_s, seconds - active_s)
    return replace(
        interval,
        seconds=seconds,
        count=total,
        ops=_combine_ops(interval, row, seconds),
        percentile=row.percentile,
        mean_us=spent_us / total if total and spent_us else None,
        errors=interval.errors + round(row.errors * active_s),
        spent_us=spent_us,
        idle_s=idle_s,
    )


def _combine_ops(interval: TrafficSample, row: IntervalRow, seconds: float) -> float:
    """Return an interval's ops/s after adding the row for another operation type.

    If the row states how long it covers, its rate is weighted by that duration.
    """
    if not row.active_s:
        return interval.ops + row.ops
    return (interval.ops * interval.seconds + row.ops * row.active_s) / seconds


def add_empty_report(cluster: Cluster, now: float) -> Cluster:
    """Add an empty report if the load tool is running and its next report is overdue.

    Tools such as go-tpc print nothing while no operation completes.
    """
    load = cluster.workload
    if load.finished or len(load.intervals) < MIN_REPORTS_FOR_PERIOD:
        return cluster
    period_s = _estimate_report_period(load)
    due = load.intervals[-1].t + period_s
    # A report may arrive `MAX_REPORT_DELAY_S` late. After that, there is one period in which to fill it in. An older
    # gap stays unfilled, which `_start_go_tpc_interval` takes to mean that the tool was stopped.
    is_overdue = due + MAX_REPORT_DELAY_S < now <= due + period_s + MAX_REPORT_DELAY_S
    if not is_overdue or not _can_report(cluster):
        return cluster
    intervals = (*load.intervals, _build_empty_interval(due, period_s))
    if load.last_line is not None and load.last_line > due:
        # The pending errors may be newer than this report. They belong to a later one, or to the tool's failure.
        load = replace(load, intervals=intervals[-MAX_INTERVALS:])
    else:
        load = _set_intervals(load, intervals)
    return replace(cluster, workload=replace(load, last_summary=due))


def _can_report(cluster: Cluster) -> bool:
    """Return whether the load tool is running, and the console can read its output."""
    if cluster.load_tool is not None:
        return cluster.load_tool.phase is ToolPhase.RUNNING
    source = cluster.sources.get(YCSB)
    if source is not None and not source.ok:
        return False
    tools = [instance for instance in cluster.instances.values() if instance.role is Role.LOAD]
    return not tools or any(tool.state == "running" for tool in tools)


def compare_throughput(load: Workload, since: float) -> tuple[float, float] | None:
    """Return the median ops/s before `since` and the latest ops/s, or None if either was not measured."""
    before = measure_baseline_before(load, since)
    after = [i.ops for i in load.intervals if i.t - i.seconds >= since][-RECENT_INTERVALS:]
    if before is None or not after:
        return None
    return before, median(after)


def _add_log_line(load: Workload, t: float, line: str, instances: Iterable[Instance]) -> Workload:
    """Record the error in a client log line that names a store or a PD member. Other lines are ignored."""
    store_match = _STORE_ADDRESS.search(line)
    if store_match and "store became reachable" not in line:
        return _add_store_log_line(load, t, line, store_match[1], instances)

    pd_match = _PD_ADDRESS.search(line)
    if pd_match is None or "[pd]" not in line:
        return load
    if "error" in line or "cannot" in line:
        address = pd_match[1]
        return _add_client_error(load, t, resolve_component(address, instances), ClientErrorKind.PD_ERROR, address)
    return load


def _add_store_log_line(load: Workload, t: float, line: str, address: str, instances: Iterable[Instance]) -> Workload:
    if not any(message in line for message in _STORE_MESSAGES):
        return load
    service = resolve_component(address, instances)
    if _HEALTHY_RESPONSE in line:
        return _clear_client_errors(load, service)
    for text, kind in _ERROR_KIND_BY_TEXT:
        if text in line:
            return _add_client_error(load, t, service, kind, address)
    return load


def _clear_client_errors(load: Workload, service: str) -> Workload:
    """Clear the client errors for a component that has responded."""
    kept_bursts = {(name, kind): burst for (name, kind), burst in load.complaints.items() if name != service}
    if len(kept_bursts) == len(load.complaints):
        return load
    return replace(load, complaints=kept_bursts)


def _add_client_error(load: Workload, t: float, service: str, kind: ClientErrorKind, address: str) -> Workload:
    bursts = load.complaints
    earlier_burst = bursts.get((service, kind))
    if earlier_burst and t - earlier_burst.at <= _MAX_BURST_GAP_S:
        burst = replace(earlier_burst, at=t, count=earlier_burst.count + 1)
    else:
        burst = ClientErrorBurst(at=t, first=t, kind=kind, address=address)
    if earlier_burst is None and len(bursts) >= MAX_ERROR_BURSTS:
        return load
    return replace(load, complaints={**bursts, (service, kind): burst})
