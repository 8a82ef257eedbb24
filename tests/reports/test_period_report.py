"""Test that period reports match the database, including for an empty period."""

import asyncio
from datetime import datetime
from pathlib import Path

import pytest

from console.cli.main import run as run_cli
from console.model.exit_codes import ExitCode
from console.reports.kpi import UnplannedOutage
from console.reports.period_report import ReportPeriod, build_period_report
from console.storage import tickets
from console.storage.database import open_database
from console.util.structs import replace
from tests.reports.stored_runs import DAY_S, build_run
from tests.support.builders import build_exit_incident


def test_report_has_counts_findings_and_actions() -> None:
    runs = [
        build_run(day=1, status="HYPOTHESIS_CONFIRMED"),
        build_run(day=2, status="HYPOTHESIS_REJECTED", why="errors <= 1% did not hold: 7%"),
        build_run(day=3, status="EXPERIMENT_FAILED", rollback="PARTIAL", why="tikv1 <did> not come back"),
    ]
    text = build_period_report(runs, ReportPeriod(DAY_S, 4 * DAY_S))
    assert "Experiments run: 3" in text
    assert "Hypotheses confirmed: 1" in text
    assert "Vulnerabilities found: 2" in text  # the rejected hypothesis and the incomplete rollback
    assert "Period: 1970-01-02 to 1970-01-05" in text
    # Columns: experiment (escaped for Markdown), runs, confirmed, rejected, failed, detection (s), recovery (s).
    assert "| N-1 \\| x | 3 | 1 | 1 | 1 | 0.5 to 1.5 | 10.0 |" in text
    assert "**critical**: N-1 | x (r3): rollback PARTIAL: tikv1 &lt;did> not come back" in text
    assert "- **high**: N-1 | x (r2): errors <= 1% did not hold: 7%" in text


def test_report_lists_incident_impact_cause_and_lessons() -> None:
    """Incidents are grouped by ticket and sorted by impact."""
    crash = UnplannedOutage(
        "tikv1",
        "exited",
        began=90_000.0,  # 1970-01-02 01:00 UTC
        ended=90_043.0,
        ticket="T1",
        lost=41_234.0,
        fault="kill",
        cause="it was <b>killed",
        notes=("raise it",),
    )
    slow = [
        UnplannedOutage("tikv2", "disk-slow", 100_000.0 + n, 100_300.0 + n, ticket="T2", lost=10.0, fault="disk-slow")
        for n in (0.0, 900.0)
    ]
    text = build_period_report([], ReportPeriod(DAY_S, 4 * DAY_S), [*slow, crash], previous_outages=[], demo_count=2)

    # The totals are rounded from 43 + 2 * 300 seconds and 41,234 + 2 * 10 operations.
    assert "3 incidents, 11min total, about 41,300 missed operations. Previous period: no incidents." in text
    assert "- **kill of tikv1**: Fri 02 Jan 01:00 UTC, 43s, about 41,200 missed operations, ticket T1" in text
    assert "  - cause: it was &lt;b>killed" in text
    assert "  - lessons learned: raise it" in text
    assert text.index("kill of tikv1") < text.index("disk-slow of tikv2**: 2 times")
    assert "- [ ] tikv2 failed 2 times" in text
    assert "- [ ] document the lessons learned from T2" in text  # unlike T1, it has no notes
    assert "2 demos excluded" in text


def test_empty_period_reports_zero_runs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path))
    assert run_cli(["report", "--from", "2026-01-01", "--to", "2026-01-31"]) == ExitCode.OK
    assert "Experiments run: 0" in capsys.readouterr().out


@pytest.mark.parametrize(
    "args",
    [("--from", "x", "--to", "2026-01-01"), ("--from", "2026-02-01", "--to", "2026-01-01")],
    ids=["not a date", "reversed range"],
)
def test_invalid_dates_are_refused(args: tuple[str, ...]) -> None:
    assert run_cli(["report", *args]) == ExitCode.USAGE


def test_report_has_time_to_acknowledge_and_resolve() -> None:
    """An incident that lasts until the end of the period is still open, so it has no duration yet."""
    monday_noon, sunday_noon = (datetime(2026, 1, day, 12).astimezone().timestamp() for day in (5, 11))
    until = sunday_noon + 900
    outages = [
        UnplannedOutage("tikv1", "exited", monday_noon, monday_noon + 600, acknowledged=monday_noon + 45),
        UnplannedOutage("tikv2", "exited", sunday_noon, until),
    ]
    text = build_period_report([], ReportPeriod(monday_noon, until), outages)

    assert "- Acknowledged: 1 of 2, after 45s" in text
    assert "- Ended: 1 of 2, after 10min (median; max 10min)" in text
    assert "local time): 1" in text  # incidents outside working hours: the one on Sunday


def test_an_incident_that_ended_on_the_last_day_is_not_open(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Both incidents begin on 1970-01-02 at 01:00 UTC, and get the tickets T1 and T2. `--to` includes that day."""

    async def store_incidents() -> None:
        async with open_database(tmp_path / "state") as db:  # an autouse fixture points the CLI at this directory
            for store in ("tikv1", "tikv2"):
                snapshot = build_exit_incident(store, began_wall=90_000, now_wall=90_000, record="")
                await tickets.record_incident(db, "ann", snapshot)
            await tickets.record_end(db, "ann", "T1", 90_043, "over")

    asyncio.run(store_incidents())
    assert run_cli(["report", "--from", "1970-01-01", "--to", "1970-01-02"]) == ExitCode.OK
    text = capsys.readouterr().out
    assert "43s, ticket T1" in text
    assert "still open, ticket T2" in text


def test_report_flags_simulated_runs_and_low_coverage() -> None:
    runs = [
        build_run(day=1, status="HYPOTHESIS_CONFIRMED"),
        replace(build_run(day=2, status="HYPOTHESIS_CONFIRMED"), mode="SIMULATED"),
    ]
    text = build_period_report(runs, ReportPeriod(0.0, 7 * DAY_S, watched_s=60.0))
    assert "Experiments run: 2 (1 on simulated clusters)" in text
    assert "(less than 1% of the period)" in text


@pytest.mark.parametrize(
    ("has_terminal", "options", "is_mail"),
    [(True, (), False), (False, (), True), (True, ("--output", "-"), True)],
    ids=["terminal", "pipe", "explicit output on a terminal"],
)
def test_weekly_report_is_text_on_terminal_and_email_on_pipe(
    has_terminal: bool,
    options: tuple[str, ...],
    is_mail: bool,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path))
    monkeypatch.setattr("console.cli.commands.period_report._has_terminal", lambda: has_terminal)
    assert run_cli(["report", "weekly", *options]) == ExitCode.OK
    printed = capsys.readouterr().out
    assert "# Resilience report" in printed
    assert ("MIME-Version" in printed) == is_mail
