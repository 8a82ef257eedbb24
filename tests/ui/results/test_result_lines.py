"""The text form of a result: stored results of 0.8.0, colors, and outside text."""

import io
import json
from pathlib import Path

import msgspec
import pytest

from console.cli.main import cli
from console.model.advice import Advice
from console.model.application import Period
from console.model.checks import CheckResult, CheckStatus
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.result_summary import INLINE_COMMAND
from console.model.results.checklist import ScenarioChart
from console.storage.checklists import read_checklist
from console.suites.checklist import add_hang
from console.suites.shell_options import ShellOptions
from console.ui.results.result_lines import draw_open_checks, draw_result, draw_row_page, draw_throughput
from console.ui.results.result_table import draw_rows
from console.ui.results.result_text import draw_for_terminal, write_result
from console.ui.styled_text import get_plain_text, measure_width
from console.util.safe_output import CleanStream
from console.util.structs import replace
from tests.ui.checklists import FAILED, FAILED_ROW


@pytest.mark.parametrize(("name", "verdict"), [("cluster-test", "FAIL"), ("app-test", "FAIL"), ("tune", "PASS")])
def test_released_result_opens_in_full(name, verdict):
    result = read_checklist(Path(__file__).parents[2] / "storage" / "results-0.8.0" / f"{name}.json")
    lines = draw_result(result, 76, 20)
    for row in result.rows:
        lines += draw_row_page(row, 76, 20)
    text = " ".join(" ".join(map(get_plain_text, lines)).split())

    assert text.startswith(verdict)
    assert max(map(measure_width, lines)) <= 76
    summary = result.summary
    rows = [part for row in result.rows for part in (f"{row.name} {row.figure}", *row.details)]
    for stored in (summary.reason, summary.client_impact, summary.data, *summary.next_steps, *rows):
        assert stored in text


@pytest.mark.parametrize(
    ("name", "verdict"), [("cluster-test", "FAIL"), ("app-test", "FAIL"), ("tune", "INCONCLUSIVE")]
)
def test_released_result_keeps_its_advice_checks_and_charts(name, verdict):
    """Expected values come from the raw JSON, because decoding would silently drop a renamed field."""
    path = Path(__file__).parents[2] / "storage" / "results-0.9.0" / f"{name}.json"
    stored = json.loads(path.read_bytes())
    result = read_checklist(path)
    summaries = [result.summary, *(row.summarize() for row in result.rows)]
    shown = [
        [each.verdict, each.label, each.status, each.describe_data(), f"MEDIAN RUN: {each.reason}"]
        for each in summaries
    ]
    converted = [msgspec.to_builtins(result), shown, [(row.verdict, row.columns) for row in result.rows], "Report"]
    assert set(list_leaves(stored)) <= set(list_leaves(converted))

    text = " ".join(" ".join(map(get_plain_text, draw_result(result, 116, 40))).split())
    assert text.startswith(verdict)
    for advice in stored["summary"]["advice"]:
        for part in (advice["why"], advice["fix"], *advice["commands"]):
            assert part in text.replace(" \\ ", " ")  # Long commands have line continuations.
    for row in result.rows:
        page = " ".join(map(get_plain_text, draw_row_page(row, 116, 40)))
        assert "● reverted" in page
        assert all(check.name in page for check in row.checks)


def list_leaves(value):
    """Return every scalar in a JSON document."""
    children = value.values() if isinstance(value, dict) else value if isinstance(value, list | tuple) else None
    return [value] if children is None else [leaf for child in children for leaf in list_leaves(child)]


@pytest.mark.parametrize("columns", [1, 8, 20, 40])
def test_tiny_screen_still_shows_the_verdict(columns):
    for lines in (draw_result(FAILED, columns, 30), draw_row_page(FAILED_ROW, columns, 30)):
        assert "FAIL" in get_plain_text(lines[0])


@pytest.mark.parametrize("is_terminal", [True, False])
def test_only_a_terminal_gets_colors_and_outside_text_stays_text(is_terminal, monkeypatch):
    monkeypatch.setenv("TERM", "xterm")
    stream = io.StringIO()
    stream.isatty = lambda: is_terminal
    write_result(replace(FAILED, rows=(replace(FAILED_ROW, clients="[red]x\x1b[2J"),)), CleanStream(stream))
    assert ("\x1b[" in stream.getvalue()) == is_terminal
    assert "[red]x" in stream.getvalue()
    assert "\x1b[2J" not in stream.getvalue()


@pytest.mark.parametrize("name", ["status", "spof", "doctor", "replay"])
def test_completed_commands_accept_their_arguments(name):
    shell = ShellOptions(cluster=("--sql", "db:4000", "--tiup", "lab"), platform=("--tiup", "lab"))
    (command,) = INLINE_COMMAND.findall(shell.complete_commands(f"Run `chaos-console {name}`.", __file__))
    context = cli.get_command(None, name).make_context(name, command.split()[2:])
    assert {"lab", __file__} & set(map(str, context.params.values()))


def test_small_chart_keeps_a_short_stall():
    rates = tuple((t, 1, 0 if t in (51, 52) else 100) for t in range(1, 100))
    stall = ImpactPeriod(ImpactType.STALLED, Source.TIDB, began=50, ended=52)
    chart = ScenarioChart(source=Source.TIDB, baseline_ops=100, rates=rates, periods=(stall,), marks=())
    _, (row,) = draw_rows(replace(FAILED, rows=(replace(FAILED_ROW, chart=chart),)), 76)
    assert get_plain_text(row).count("▁") == 1


def join_lines(lines):
    return "\n".join(map(get_plain_text, lines))


def test_hang_is_drawn_at_full_throughput():
    chart = replace(FAILED_ROW.chart, rates=tuple((t, 1, 30) for t in range(1, 70)), periods=())
    assert "░" not in join_lines(draw_throughput(chart, 76, 10))
    text = join_lines(draw_throughput(add_hang(chart, Period(10, 41), is_lower_bound=True), 76, 10))
    assert "hung >31s" in text
    assert "━━━" in text.splitlines()[-1]
    assert "░" not in text, "only lost work is shaded"


def test_passed_checks_appear_only_in_the_details():
    row = replace(FAILED_ROW, checks=tuple(CheckResult(f"is-{status.value}", status) for status in CheckStatus))
    assert sorted(join_lines(draw_open_checks(row, 76)).split(", ")) == ["? is-unknown", "✖ is-fail"]
    assert "✓ is-pass" in join_lines(draw_row_page(row, 76, 30))


@pytest.mark.parametrize("why", [FAILED_ROW.reason, "The proxy has no health check."])
def test_terminal_gives_a_reason_once(why):
    result = replace(FAILED, summary=replace(FAILED.summary, advice=(Advice(why=why),)))
    assert join_lines(draw_for_terminal(result, 120)).count(FAILED_ROW.reason) == 1


@pytest.mark.parametrize("columns", [76, 116, 156])
@pytest.mark.parametrize("fault_at", [10.0, 10.4, 10.9])
def test_throughput_drops_directly_below_the_fault_marker(columns, fault_at):
    chart = replace(FAILED_ROW.chart, periods=(), marks=((fault_at, "fault"),))
    _, marks, *plot = map(get_plain_text, draw_throughput(chart, columns, 12))
    assert min(row.index("╮") for row in plot if "╮" in row) == marks.index("◆")


@pytest.mark.parametrize("periods", [(), FAILED_ROW.chart.periods])
def test_small_chart_highlights_a_dip_only_with_client_impact(periods):
    row = replace(FAILED_ROW, chart=replace(FAILED_ROW.chart, periods=periods))
    _, (spans,) = draw_rows(replace(FAILED, rows=(row,)), 156)
    assert any(style == "warn" for _, style in spans) == bool(periods)


def test_rerun_selects_the_failures_in_their_location():
    shell = ShellOptions(only=("store-kill", "tidb-pause"))
    assert (
        shell.select_failures(FAILED).format_command("cluster test") == "chaos-console cluster test --only tidb-pause"
    )
    zone = replace(FAILED, rows=(replace(FAILED_ROW, rerun_as="zone-kill", location="zone=b"),))
    assert shell.select_failures(zone).format_command("test") == "chaos-console test --only zone-kill --location zone=b"
