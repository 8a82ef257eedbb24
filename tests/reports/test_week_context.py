"""Test the parts of the weekly report that use data from outside its week."""

from console.model.incidents.ticket import TicketState
from console.reports.period_figures import PeriodFigures
from console.reports.weekly_email import WEEK_S, WeekContext, build_text
from console.storage.runs import StoredRun
from console.storage.trials import TrialResult
from console.storage.watch_log import WatchedTime
from console.util.structs import replace
from tests.ui.screen_data import build_ticket


def build_run(verdict: str, week: int) -> StoredRun:
    at = week * WEEK_S
    status = f"HYPOTHESIS_{verdict}"
    return StoredRun(
        "r",
        "N-1",
        source="",
        type="",
        scope="",
        max_targets=1,
        status=status,
        rollback="COMPLETE",
        why="",
        project="lab",
        mode="LIVE",
        began_wall=at,
        ended_wall=at,
        detection_s=None,
        recovery_s=None,
        folder="",
        journal={},
    )


def test_report_shows_changes_and_unwatched_time():
    """Weeks count from the epoch. Week 2 (1970-01-15) was monitored, and the reported week 3 (1970-01-22) was not."""
    runs = [build_run("CONFIRMED", week=2), build_run("REJECTED", week=3)]
    watched_week_2 = WatchedTime("s", "lab", "LIVE", (), began_wall=2 * WEEK_S, until_wall=3 * WEEK_S)
    failed_trial = TrialResult(
        trial=1, scenario="store-crash", at_wall=0.0, seed=1, mode="data-plane", result="failed", said=""
    )
    ticket = replace(build_ticket(1), state=TicketState.HELD)  # T1 stays open until it is resolved manually.
    week_3 = PeriodFigures(since=3 * WEEK_S, until=4 * WEEK_S, runs=[], histories=[(ticket, [])], watched=[], kpis=[])

    text = build_text(week_3, context=WeekContext(runs, [watched_week_2], [failed_trial]))

    assert "incidents may have been missed" in text
    # The columns are: week, monitored time, runs, confirmed runs, incidents.
    assert "| 1970-01-22 | 0s | 1 | 0 | unknown |\n| 1970-01-15 | 168.0h | 1 | 1 | no incidents |" in text
    assert "N-1: now rejected, previously confirmed" in text
    assert "0 of 1 defended; failed: store-crash" in text
    assert "## Open tickets\n\n- T1, " in text
