"""Test parsing go-ycsb output: every style, missing TOTAL rows, timestamps, CRLF and truncated lines."""

import json

import pytest

from console.model.cluster import Cluster
from console.model.observation import YCSB, Observation
from console.monitor.state.fold import fold_all
from console.tikv.ycsb_output import SummaryRow, is_decoration, parse_rows, strip_line

PLAIN_ROW = (
    "READ   - Takes(s): 10.0, Count: 14445, OPS: 1444.5, Avg(us): 500, Min(us): 100, Max(us): 90000, "
    "50th(us): 400, 90th(us): 900, 95th(us): 1200, 99th(us): 2000, 99.9th(us): 9000, 99.99th(us): 20000"
)
COLUMN_NAMES = (
    "Operation Takes(s) Count OPS Avg(us) Min(us) Max(us) 50th(us) 90th(us) 95th(us) 99th(us) 99.9th(us) 99.99th(us)"
)


def build_cells(operation: str, takes_s: float, count: int, avg: int = 500, p99: int = 2000) -> list[str]:
    values = [f"{takes_s:.1f}", count, f"{count / takes_s:.1f}", avg, 100, 90000, 400, 900, 1200, p99, 9000, 20000]
    return [operation, *map(str, values)]


def format_plain(cells: list[str]) -> str:
    return f"{cells[0]:<6} - " + ", ".join(
        f"{h}: {v}" for h, v in zip(COLUMN_NAMES.split()[1:], cells[1:], strict=True)
    )


def format_table(blocks: list[list[str]]) -> list[str]:
    border = "+-----------+----------+-------+"
    header = "| " + " | ".join(COLUMN_NAMES.upper().split()) + " |"
    rows = ["| " + " | ".join(f"{cell:>8}" for cell in cells) + " |" for cells in blocks]
    return [border, header, border, *rows, border]


def format_json(blocks: list[list[str]]) -> str:
    return json.dumps([dict(zip(COLUMN_NAMES.split(), cells, strict=True)) for cells in blocks])


def test_plain_row_is_parsed() -> None:
    assert parse_rows(PLAIN_ROW) == (SummaryRow("READ", takes_s=10.0, count=14445, avg_us=500, p99_us=2000),)
    assert parse_rows(PLAIN_ROW.replace("READ  ", "READ_MODIFY_WRITE")) == (
        SummaryRow("READ_MODIFY_WRITE", takes_s=10.0, count=14445, avg_us=500, p99_us=2000),
    )


@pytest.mark.parametrize(
    "line",
    [
        "[2026/01/01 00:00:00.000 +00:00] [INFO] [client.go:1]",
        '"threadcount"="8"',
        "*****************",
        "Run finished, takes 1m0s",
        "",
        "| one | two |",
        "[{]",
    ],
)
def test_non_summary_line_is_not_parsed(line: str) -> None:
    assert parse_rows(line) is None


@pytest.mark.parametrize(
    "line",
    ["READ   - Takes(s): 1e999, Count: 5, OPS: 1, Avg(us): 1", "READ   - Takes(s): 10.0, Cou", '[{"Takes(s)": "1"'],
    ids=["infinite time", "truncated plain row", "truncated JSON"],
)
def test_truncated_summary_has_no_rows(line: str) -> None:
    """An empty tuple means a malformed summary, whereas None means that the line is not a summary."""
    assert parse_rows(line) == ()


def test_timestamps_and_line_ends_are_stripped() -> None:
    for prefix in ("2026-01-01T00:00:00.123456789Z ", "2026-01-01T00:00:00+02:00 ", ""):
        assert parse_rows(strip_line(f"{prefix}{PLAIN_ROW}\r\n")) == (
            SummaryRow("READ", takes_s=10.0, count=14445, avg_us=500, p99_us=2000),
        )


def test_table_rows_are_parsed() -> None:
    lines = format_table([build_cells("READ", takes_s=10, count=100), build_cells("UPDATE", takes_s=10, count=200)])
    assert [parse_rows(line) for line in lines if not is_decoration(line)] == [
        (SummaryRow("READ", takes_s=10.0, count=100, avg_us=500, p99_us=2000),),
        (SummaryRow("UPDATE", takes_s=10.0, count=200, avg_us=500, p99_us=2000),),
    ]


def fold_summaries(summaries: list[list[list[str]]], style: str) -> Cluster:
    """Return the cluster state after go-ycsb has printed these summaries, 10s apart. A summary is a list of rows."""
    lines: list[tuple[float, str]] = []
    for n, block in enumerate(summaries):
        t = 10.0 * (n + 1)
        if style == "json":
            lines.append((t, format_json(block)))
        elif style == "table":
            lines += [(t, line) for line in format_table(block)]
        else:
            lines += [(t, format_plain(cells)) for cells in block]
    return fold_all(Observation(t, YCSB, "line", text) for t, text in lines)


def build_summaries(has_total: bool) -> list[list[list[str]]]:
    """Build four summaries with the cumulative counts 200, 400, 400 and 700."""
    summaries = []
    for n, (reads, updates) in enumerate([(100, 100), (220, 180), (220, 180), (400, 300)], 1):
        block = [build_cells("READ", takes_s=10 * n, count=reads), build_cells("UPDATE", takes_s=10 * n, count=updates)]
        if has_total:
            block.insert(1, build_cells("TOTAL", takes_s=10 * n, count=reads + updates))
        summaries.append(block)
    return summaries


@pytest.mark.parametrize("style", ["plain", "table", "json"])
@pytest.mark.parametrize("has_total", [True, False])
def test_every_output_style_gives_the_same_intervals(style: str, has_total: bool) -> None:
    load = fold_summaries(build_summaries(has_total), style).workload
    assert [interval.count for interval in load.intervals] == [200, 0, 300]  # the differences of 200, 400, 400, 700
    assert {interval.seconds for interval in load.intervals} == {10.0}
    assert load.counters.count == 700
    assert load.malformed == 0
    assert load.not_understood == 0


def test_failed_operations_are_excluded_from_total() -> None:
    block = [
        build_cells("READ", takes_s=10, count=100),
        build_cells("READ_ERROR", takes_s=10, count=7),
        build_cells("UPDATE", takes_s=10, count=50),
    ]
    later = [
        build_cells("READ", takes_s=20, count=160),
        build_cells("READ_ERROR", takes_s=20, count=10),
        build_cells("UPDATE", takes_s=20, count=90),
    ]
    (interval,) = fold_summaries([block, later], "json").workload.intervals
    assert (interval.count, interval.errors) == (100, 3)  # 60 more reads, 40 more updates and 3 more errors


def test_unparsed_lines_are_counted_until_next_summary() -> None:
    noise = [Observation(float(n), YCSB, "line", f"op {n} done in {n} ms") for n in range(30)]
    assert fold_all(noise).workload.not_understood == 30

    summary = Observation(40.0, YCSB, "line", format_plain(build_cells("TOTAL", takes_s=10, count=5)))
    assert fold_all([*noise, summary]).workload.not_understood == 0
