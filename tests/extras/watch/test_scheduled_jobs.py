"""Test when `watch` runs scheduled jobs, and how it reports failures."""

import time

import pytest

from console.extras.watch import scheduled_jobs
from console.extras.watch.alerts.other_causes import AuditAlerts
from console.extras.watch.scheduled_jobs import DAY_S, SCHEDULE_LEASE, find_next_monday, run_due_jobs
from console.model.exit_codes import ExitCode
from console.settings import ScheduleSettings
from console.storage.database import open_database
from console.storage.leases import acquire_lease

WEEKLY_TRIAL = ScheduleSettings(failure_modes=7)  # one job, which runs every 7 days


@pytest.mark.parametrize(
    ("exit_code", "runs", "alerts"),
    [
        pytest.param(ExitCode.OK, 2, 0, id="passed: runs on days 0 and 8"),
        pytest.param(ExitCode.CHECK_FAILED, 2, 2, id="failed: runs on days 0 and 8"),
        pytest.param(ExitCode.UNREACHABLE, 3, 3, id="could not run: runs on days 0, 6 and 8"),
    ],
)
async def test_job_is_retried_early_only_if_it_could_not_run(tmp_path, monkeypatch, exit_code, runs, alerts):
    """A job that could not run is due again after 6 hours. Every run that does not pass raises an alert."""

    async def run_command(words, home):
        return exit_code.value, "a result"

    monkeypatch.setattr(scheduled_jobs, "_run_command", run_command)
    async with open_database(tmp_path) as db:
        lines = []  # one per run
        source = AuditAlerts(db, "lab/1", "lab")
        await source.collect_due_alerts()
        for days in (0, 0.1, 6, 8):
            await run_due_jobs(db, WEEKLY_TRIAL, time.time() + days * DAY_S, lines.append)

        assert len(lines) == runs
        assert len(await source.collect_due_alerts()) == alerts


async def test_a_second_watch_leaves_the_jobs_to_the_first(tmp_path):
    async with open_database(tmp_path) as db:
        await acquire_lease(db, *SCHEDULE_LEASE, "another watch", DAY_S)
        await run_due_jobs(db, WEEKLY_TRIAL, time.time(), pytest.fail)  # A job that runs prints a line.


@pytest.mark.parametrize(
    ("day", "hour", "next_day"),
    [(5, 6, 5), (5, 7, 12), (11, 23, 12)],
    ids=["Monday before 7:00", "Monday at 7:00", "Sunday night"],
)
def test_the_report_is_due_on_monday_morning(day, hour, next_day):
    after = time.mktime((2026, 1, day, hour, 0, 0, 0, 0, -1))  # January 5 and 12 are Mondays.
    assert time.localtime(find_next_monday(after))[2:5] == (next_day, 7, 0)  # day, hour, minute
