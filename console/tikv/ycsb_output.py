"""Parses load generator output: go-ycsb's running totals, and the interval reports of sysbench, go-tpc and YCSB.

go-ycsb has three output styles (pkg/util/output.go): `plain` (`READ   - Takes(s): 10.0, Count: 14445, ...`), `table`
(an ASCII table with uppercase headings) and `json` (a list of objects with string values). Older versions print no
TOTAL row, and 2018 versions print no Takes. Lines may have `docker logs -t` timestamps, end with CR, or be truncated.
"""

import math
import re
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import Struct

from console.model.sql.error_codes import OTHER_CODE
from console.util.input import caps, json_text
from console.util.input.shapes import read_list

_SYSBENCH_LINE = re.compile(
    r"^\[\s*(?P<elapsed_s>\d+)s\s*\] (?:thds|threads): \d+,? tps: (?P<tps>[\d.]+)"
    r"(?:.*?(?:err/s|errors):?\s+(?P<errors>[\d.]+))?"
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
_GO_TPC_LINE = re.compile(
    r"^\[Current\] (?P<operation>[A-Z_\d]{2,40}) - Takes\(s\): (?P<takes_s>[\d.]+), Count: (?P<count>\d+), "
    r".*?Avg\(ms\): (?P<mean_ms>[\d.]+)"
)
_JAVA_LINE = re.compile(
    r"(?:^|\s)(?P<elapsed_s>\d+) sec: \d+ operations;(?: (?P<rate>[\d.,]+) current ops/sec;)?(?P<operations>.*)$"
)
_JAVA_OPERATION = re.compile(
    r"\[(?P<name>[A-Z][A-Z_]+(?:-[A-Z_]+)?): Count=(?P<count>\d+),[^\]]*?Avg=(?P<avg_us>[\d.,]+), "
)
_JAVA_FAILURE = "-"  # READ-FAILED, UPDATE-TIMEOUT
_FINAL_SUMMARY_PREFIXES = ("SQL statistics:", "[Summary]", "[OVERALL], ")  # the start of each client's final summary
_GO_TPC_ERROR_SUFFIX = "_ERR"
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
        return _build_sysbench_row(line, match)
    if (match := _GO_TPC_LINE.match(line)) is not None:
        return _build_go_tpc_row(match)
    if "operations;" in line and (match := _JAVA_LINE.search(line)) is not None:
        return _build_java_row(match)
    return None


def _build_sysbench_row(line: str, report: re.Match[str]) -> IntervalRow:
    """Build a row from a sysbench report.

    Reconnects are added to the errors, because sysbench does not count the errors that caused them.
    """
    tps = _read_figure(report["tps"])
    if not tps and (queries := _OLD_SYSBENCH_QUERIES.search(line)):
        tps = sum(map(_read_figure, queries.groups()))  # sysbench 0.5 counts only explicit transactions

    errors = _read_figure(report["errors"] or "0")
    if reconnects := _SYSBENCH_RECONNECTS.search(line):
        errors += _read_figure(reconnects[1])

    percentile = None
    if tps and (latency := _SYSBENCH_PERCENTILE.search(line)):
        rank = int(latency[1])
        if rank:
            percentile = (rank, _read_figure(latency[2]))
    return IntervalRow(tps, errors, elapsed_s=_read_figure(report["elapsed_s"]), percentile=percentile)


def _build_go_tpc_row(report: re.Match[str]) -> IntervalRow:
    count = _read_figure(report["count"])
    active_s = max(_read_figure(report["takes_s"]), _MIN_GO_TPC_TAKES_S)
    if report["operation"].endswith(_GO_TPC_ERROR_SUFFIX):
        return IntervalRow(ops=0.0, errors=count / active_s, active_s=active_s)
    mean_ms = _read_figure(report["mean_ms"]) if count else None
    return IntervalRow(ops=count / active_s, active_s=active_s, mean_ms=mean_ms)


def _build_java_row(report: re.Match[str]) -> IntervalRow:
    """Build a row from a Java YCSB report.

    The reported rate includes failures, so it is split into successes and errors using the per-operation counts.
    """
    total_count = 0.0
    success_count = 0.0
    success_times_us = []  # the total time of each successful operation type
    for operation in _JAVA_OPERATION.finditer(report["operations"]):
        if operation["name"] == "CLEANUP":
            continue
        count = _read_figure(operation["count"])
        total_count += count
        if _JAVA_FAILURE not in operation["name"]:
            success_count += count
            success_times_us.append(count * _read_java_decimal(operation["avg_us"]))

    rate = _read_java_decimal(report["rate"] or "0")
    success_ratio = success_count / total_count if total_count else 1.0
    mean_ms = sum(success_times_us) / success_count / 1000 if success_count else None
    return IntervalRow(
        ops=rate * success_ratio,
        errors=rate * (1 - success_ratio),
        elapsed_s=_read_figure(report["elapsed_s"]),
        mean_ms=mean_ms,
    )


def _read_java_decimal(text: str) -> float:
    """Parse a number in Java's locale-dependent format, such as 542.01 or 542,01."""
    return _read_figure(text.replace(",", "."))


def is_throughput_report(line: str) -> bool:
    """Return whether a line is an interval report, or a go-ycsb summary of successful operations."""
    if parse_interval(line) is not None:
        return True
    rows = parse_rows(line) or ()
    return any(not row.failed for row in rows)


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
    return line.startswith(_FINAL_SUMMARY_PREFIXES)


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
    if (match := _PLAIN_ROW.match(line)) is not None:
        operation, text = match.groups()
        fields = {name.lower(): value for name, value in _PLAIN_FIELD.findall(text)}
        if not text.startswith("Takes"):
            fields.setdefault("takes(s)", t)
        return _as_rows(_build_row(operation, fields))
    if line.startswith("[{") and '"Takes(s)"' in line:
        return _parse_json(line)
    if line.startswith("|") and not is_decoration(line):
        cells = line.strip().strip("|").split("|")
        return _parse_table([cell.strip() for cell in cells])
    return None


def is_decoration(line: str) -> bool:
    """Return whether a line is a table border or heading."""
    is_border = line.startswith("+-")
    is_heading = line.startswith("|") and "TAKES(S)" in line.upper()
    return is_border or is_heading


def _parse_json(line: str) -> tuple[SummaryRow, ...]:
    try:
        items = json_text.decode_json(line, caps.EVENT_LINE)
    except ValueError:
        return ()
    rows: list[SummaryRow] = []
    for item in read_list(items)[:MAX_ROWS]:
        if isinstance(item, Mapping):
            fields = {str(name).lower(): value for name, value in item.items()}
            rows += _as_rows(_build_row(str(fields.get("operation", "")), fields))
    return tuple(rows)


def _parse_table(cells: Sequence[str]) -> tuple[SummaryRow, ...] | None:
    if len(cells) <= _P99_COLUMN or not _OPERATION_NAME.match(cells[0]):
        return None
    fields = dict(zip(_TABLE_HEADINGS, cells, strict=False))
    fields[_P99_HEADING] = cells[_P99_COLUMN]
    return _as_rows(_build_row(cells[0], fields))


def _build_row(operation: str, fields: Mapping[str, Any]) -> SummaryRow | None:
    takes = _read_number(fields.get("takes(s)"))
    count = _read_number(fields.get("count"))
    avg = _read_number(fields.get("avg(us)"))
    if not _OPERATION_NAME.match(operation):
        return None
    if takes is None or count is None or avg is None:
        return None
    p99 = _read_number(fields.get(_P99_HEADING))
    return SummaryRow(operation, takes, int(count), int(avg), None if p99 is None else int(p99))


def _as_rows(row: SummaryRow | None) -> tuple[SummaryRow, ...]:
    return () if row is None else (row,)


def _read_number(value: Any) -> float | None:
    try:
        number = float(value)
    except TypeError, ValueError:
        return None
    return number if math.isfinite(number) and 0 <= number < 1e18 else None
