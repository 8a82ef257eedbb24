"""Parses load generator output: go-ycsb's running totals, and the interval reports of sysbench, go-tpc and YCSB.

go-ycsb has three output styles (pkg/util/output.go): `plain` (`READ   - Takes(s): 10.0, Count: 14445, ...`), `table`
(an ASCII table with uppercase headings) and `json` (a list of objects with string values). Older versions print no
TOTAL row, and 2018 versions print no Takes. Lines may have `docker logs -t` timestamps, end with CR, or be truncated.
"""

from __future__ import annotations

import math
import re
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import Struct

from console.boundary import caps, json_text
from console.model.error_codes import OTHER_CODE

_SYSBENCH_LINE = re.compile(
    r"^\[\s*(\d+)s\s*\] (?:thds|threads): \d+,? tps: ([\d.]+)(?:.*?(?:err/s|errors):?\s+([\d.]+))?"
)
_OLD_SYSBENCH_QUERIES = re.compile(r"reads(?:/s)?: ([\d.]+), writes(?:/s)?: ([\d.]+)")
_SYSBENCH_RECONNECTS = re.compile(r"(?:reconn/s|reconnects):?\s+([\d.]+)")
_SYSBENCH_PERCENTILE = re.compile(r"lat \(ms,(\d\d?)%\): ([\d.]+)")
# One line per failed request. go-tpc repeats the error of a failed worker without the timestamp, which is not counted.
_SYSBENCH_ERROR = re.compile(
    r"(?:FATAL|ALERT|DEBUG): (?:(?:mysql_\w+\(\) returned|Ignoring|MySQL) )?error:? (\d{4,5})\b"
)
_GO_FAILURE = re.compile(r"\[[\d :-]{19}\] execute \w+ failed, err |operation err: |failed to ping db, err ")
_GO_MYSQL_CODE = re.compile(r"\bError (\d{4,5})(?: \(\w{5}\))?:")
_MIN_GO_TPC_TAKES_S = 0.05  # it rounds to tenths of a second
_GO_TPC_LINE = re.compile(r"^\[Current\] ([A-Z_\d]{2,40}) - Takes\(s\): ([\d.]+), Count: (\d+), .*?Avg\(ms\): ([\d.]+)")
_JAVA_LINE = re.compile(r"(?:^|\s)(\d+) sec: \d+ operations;(?: ([\d.,]+) current ops/sec;)?(.*)$")
_JAVA_OPERATION = re.compile(r"\[([A-Z][A-Z_]+(?:-[A-Z_]+)?): Count=(\d+),[^\]]*?Avg=([\d.,]+), ")
_JAVA_FAILURE = "-"  # READ-FAILED, UPDATE-TIMEOUT
_CRASH_LOG = ("SQL statistics:", "[Summary]", "[OVERALL], ")  # the start of each client's final summary
_ERROR_SUFFIX = "_ERR"
MAX_FIGURE = 1e12


class IntervalRow(Struct, frozen=True):
    """The metrics of one reporting interval, or of one operation type in it."""

    ops: float
    errors: float = 0.0  # per second, like `ops`
    active_s: float | None = None  # go-tpc's rates cover only the time since the interval's first completion
    elapsed_s: float | None = None  # time since the client started, if it reports that
    mean_ms: float | None = None
    percentile: tuple[int, float] | None = None  # the percentile rank and its latency in milliseconds


def parse_interval(line: str) -> IntervalRow | None:
    """Parse an interval report, or return None for any other line."""
    if (match := _SYSBENCH_LINE.match(line)) is not None:
        return _build_sysbench_row(line, *(_read_figure(text or "0") for text in match.groups()))
    if (match := _GO_TPC_LINE.match(line)) is not None:
        seconds, count, mean_ms = (_read_figure(text) for text in match.groups()[1:])
        active_s = max(seconds, _MIN_GO_TPC_TAKES_S)
        if match[1].endswith(_ERROR_SUFFIX):
            return IntervalRow(0.0, count / active_s, active_s)
        return IntervalRow(count / active_s, active_s=active_s, mean_ms=mean_ms if count else None)
    if "operations;" in line and (match := _JAVA_LINE.search(line)) is not None:
        return _build_java_row(_read_figure(match[1]), _read_java_decimal(match[2] or "0"), match[3])
    return None


def _build_sysbench_row(line: str, elapsed_s: float, tps: float, errors: float) -> IntervalRow:
    """Build a row from a sysbench report. Reconnects count as errors, because sysbench omits the errors behind them."""
    if not tps and (queries := _OLD_SYSBENCH_QUERIES.search(line)):
        tps = sum(map(_read_figure, queries.groups()))  # sysbench 0.5 counts only explicit transactions
    reconnects = _SYSBENCH_RECONNECTS.search(line)
    errors += _read_figure(reconnects[1]) if reconnects else 0.0
    latency = _SYSBENCH_PERCENTILE.search(line)
    percentile = (int(latency[1]), _read_figure(latency[2])) if latency and tps and int(latency[1]) else None
    return IntervalRow(tps, errors, elapsed_s=elapsed_s, percentile=percentile)


def _build_java_row(elapsed_s: float, rate: float, operations: str) -> IntervalRow:
    """Build a row from a Java YCSB report.

    The reported rate includes failures, so it is split into successes and errors using the per-operation counts.
    """
    figures = [(m[1], _read_figure(m[2]), _read_java_decimal(m[3])) for m in _JAVA_OPERATION.finditer(operations)]
    figures = [f for f in figures if f[0] != "CLEANUP"]
    good = [(count, avg_us) for name, count, avg_us in figures if _JAVA_FAILURE not in name]
    total = sum(count for _, count, _ in figures)
    succeeded_count = sum(count for count, _ in good)
    share = succeeded_count / total if total else 1.0
    mean_ms = sum(count * avg_us for count, avg_us in good) / succeeded_count / 1000 if succeeded_count else None
    return IntervalRow(rate * share, rate * (1 - share), elapsed_s=elapsed_s, mean_ms=mean_ms)


def _read_java_decimal(text: str) -> float:
    """Parse a number in Java's locale-dependent format, such as 542.01 or 542,01."""
    return _read_figure(text.replace(",", "."))


def is_throughput_report(line: str) -> bool:
    """Return whether a line is an interval report, or a go-ycsb summary of successful operations."""
    return parse_interval(line) is not None or any(not row.failed for row in parse_rows(line) or ())


def parse_error_code(line: str) -> str:
    """Return the MySQL error code of a line about a failed request, or an empty string for any other line.

    Go's driver has no code for a broken connection, so that is `OTHER_CODE`.
    """
    if (match := _SYSBENCH_ERROR.match(line)) is not None:
        return match[1]
    if _GO_FAILURE.match(line) is None:
        return ""
    match = _GO_MYSQL_CODE.search(line)
    return OTHER_CODE if match is None else match[1]


def is_last_word(line: str) -> bool:
    """Return whether a line starts the summary that a client prints when it finishes."""
    return line.startswith(_CRASH_LOG)


def _read_figure(text: str) -> float:
    try:
        figure = float(text)
    except ValueError:  # such as 1.2.3
        return 0.0
    return figure if math.isfinite(figure) and figure <= MAX_FIGURE else 0.0


TOTAL_OPERATION = "TOTAL"
ERROR_SUFFIX = "_ERROR"
MAX_ROWS = 64
_PLAIN_ROW = re.compile(r"^([A-Z_]{2,40})\s*- ((?:Takes\(s\)|Count): .*)$")
_PLAIN_FIELD = re.compile(r"(?<![\w.])([\w.]++(?:\([a-z]++\))?): ([^,\s]++)")
_TIME_STAMP = re.compile(r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)[ \t]")
_OPERATION_NAME = re.compile(r"^[A-Z_]{2,40}$")
_TABLE_HEADINGS = ("operation", "takes(s)", "count", "ops", "avg(us)")
_P99_HEADING = "99th(us)"
_P99_COLUMN = 10  # used for table rows, which are parsed without headings; the order has never changed


class SummaryRow(Struct, frozen=True):
    """The cumulative metrics of one operation type since the start of the run."""

    operation: str
    takes_s: float  # the measured duration
    count: int
    avg_us: int  # over the whole run
    p99_us: int | None  # over the whole run

    @property
    def failed(self) -> bool:
        """Whether the row counts failed operations, which are excluded from the total."""
        return self.operation.endswith(ERROR_SUFFIX)


def strip_line(line: str) -> str:
    """Remove the `docker logs -t` timestamp and the line ending."""
    return _TIME_STAMP.sub("", line.rstrip("\r\n"), count=1)


def parse_rows(line: str, t: float = 0.0) -> tuple[SummaryRow, ...] | None:
    """Parse a go-ycsb summary line. Returns None for other lines, and an empty tuple for a malformed summary.

    Args:
        t: When the line was printed. This is used for clients that do not report their elapsed time.
    """
    if (plain := _PLAIN_ROW.match(line)) is not None:
        fields = {k.lower(): v for k, v in _PLAIN_FIELD.findall(plain[2])}
        return _wrap_row(_build_row(plain[1], fields if plain[2].startswith("Takes") else {"takes(s)": t, **fields}))
    if line.startswith("[{") and '"Takes(s)"' in line:
        return _parse_json(line)
    if line.startswith("|") and not is_decoration(line):
        return _parse_table([cell.strip() for cell in line.strip().strip("|").split("|")])
    return None


def is_decoration(line: str) -> bool:
    """Return whether a line is a table border or heading."""
    return line.startswith("+-") or (line.startswith("|") and "TAKES(S)" in line.upper())


def _parse_json(line: str) -> tuple[SummaryRow, ...]:
    try:
        items = json_text.decode_json(line, caps.EVENT_LINE)
    except ValueError:
        return ()
    rows: list[SummaryRow] = []
    if isinstance(items, list):
        for item in items[:MAX_ROWS]:
            if isinstance(item, Mapping):
                fields = {str(k).lower(): v for k, v in item.items()}
                rows += _wrap_row(_build_row(str(fields.get("operation", "")), fields))
    return tuple(rows)


def _parse_table(cells: Sequence[str]) -> tuple[SummaryRow, ...] | None:
    if len(cells) <= _P99_COLUMN or not _OPERATION_NAME.match(cells[0]):
        return None
    return _wrap_row(
        _build_row(cells[0], {**dict(zip(_TABLE_HEADINGS, cells, strict=False)), _P99_HEADING: cells[_P99_COLUMN]})
    )


def _build_row(operation: str, fields: Mapping[str, Any]) -> SummaryRow | None:
    takes, count, avg = (_read_number(fields.get(name)) for name in ("takes(s)", "count", "avg(us)"))
    if not _OPERATION_NAME.match(operation) or takes is None or count is None or avg is None:
        return None
    p99 = _read_number(fields.get(_P99_HEADING))
    return SummaryRow(operation, takes, int(count), int(avg), None if p99 is None else int(p99))


def _wrap_row(row: SummaryRow | None) -> tuple[SummaryRow, ...]:
    return () if row is None else (row,)


def _read_number(value: Any) -> float | None:
    try:
        number = float(value)
    except (TypeError, ValueError):
        return None
    return number if math.isfinite(number) and 0 <= number < 1e18 else None
