"""Runs the recurring jobs of `watch`, each in a separate process. The jobs do not touch the monitored cluster."""

import asyncio
import datetime
import logging
import os
import signal
import time
from collections.abc import Callable
from contextlib import suppress

from msgspec import Struct

from console.model.exit_codes import ExitCode
from console.settings import ScheduleSettings
from console.storage import Database, StorageError
from console.storage.audit_log.audit_rows import JobResult, add_job_result, find_last_result
from console.storage.leases import acquire_lease, release_lease
from console.util.own_process import build_own_command, build_own_environment
from console.util.safe_output import clean_line

LOG = logging.getLogger(__name__)
CHECK_PERIOD_S = 300.0
JOB_TIMEOUT_S = 7200.0
RETRY_S = 6 * 3600.0  # delay before retrying a job that failed to run
DAY_S = 86400.0
REPORT_HOUR = 7  # on Mondays, local time
SCHEDULE_LEASE = ("", "schedule")  # not tied to a lab, so watches that share a data directory share the jobs


class ScheduledJob(Struct, frozen=True):
    name: str
    command: tuple[str, ...]  # arguments to `chaos-console`
    last: JobResult | None
    due_wall: float  # Unix seconds, or 0 if the job has never run


async def list_jobs(db: Database, settings: ScheduleSettings) -> list[ScheduledJob]:
    """Return the configured jobs with their last results and next run times. Raises StorageError on failure."""

    async def load_job(name: str, command: tuple[str, ...], find_next: Callable[[float], float]) -> ScheduledJob:
        if (last := await find_last_result(db, name)) is None:
            return ScheduledJob(name, command, None, 0.0)
        has_result = last.exit_code in (ExitCode.OK, ExitCode.CHECK_FAILED)
        return ScheduledJob(name, command, last, find_next(last.at_wall) if has_result else last.at_wall + RETRY_S)

    jobs = []
    if route := settings.weekly_report:
        command = ("report", "weekly", "--whole-days", "--route", route)
        jobs.append(await load_job("weekly_report", command, find_next_monday))
    if days := settings.failure_modes:
        jobs.append(await load_job("failure_modes", ("catalogue", "run", "all"), lambda last: last + days * DAY_S))
    return jobs


def find_next_monday(after_wall: float) -> float:
    """Return the first weekly report time after `after_wall`, in Unix seconds."""
    after = datetime.datetime.fromtimestamp(after_wall)  # noqa: DTZ006 - naive local time handles DST changes
    monday = after.replace(hour=REPORT_HOUR, minute=0, second=0, microsecond=0) - datetime.timedelta(after.weekday())
    return (monday if monday > after else monday + datetime.timedelta(weeks=1)).timestamp()


async def run_schedule(db: Database, settings: ScheduleSettings, print_line: Callable[[str], None]) -> None:
    """Run each job when it is due, until canceled."""
    while True:
        try:
            await run_due_jobs(db, settings, time.time(), print_line)
        except StorageError as error:
            LOG.warning("failed to read or write the schedule: %s", error)
            await asyncio.sleep(RETRY_S)  # wait longer; otherwise an unrecorded report is resent on every check
        await asyncio.sleep(CHECK_PERIOD_S)


async def run_due_jobs(db: Database, settings: ScheduleSettings, now: float, print_line: Callable[[str], None]) -> None:
    """Run the jobs that are due, unless another watch holds the lease. Raises StorageError on failure."""
    holder = f"watch {os.getpid()}"
    if await acquire_lease(db, *SCHEDULE_LEASE, holder, DAY_S) is not None:
        return
    try:
        for job in await list_jobs(db, settings):
            if job.due_wall <= now:
                exit_code, message = await _run_command(job.command, str(db.path.parent))
                await add_job_result(db, job.name, exit_code, message)
                print_line(f"{time.strftime('%H:%M:%S')}  schedule  {job.name}: {message}")
    finally:
        with suppress(StorageError):  # the lease also expires when this process exits
            await release_lease(db, *SCHEDULE_LEASE, holder)


async def _run_command(words: tuple[str, ...], home: str) -> tuple[int, str]:
    """Run a console command, and return its exit code and last line of output."""
    try:
        child = await asyncio.create_subprocess_exec(
            "nice",
            *build_own_command("console", *words),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            env={**build_own_environment(), "CHAOS_CONSOLE_HOME": home},
            start_new_session=True,
        )
    except OSError as error:
        return ExitCode.NOT_RUN, f"failed to start: {error}"
    try:
        async with asyncio.timeout(JOB_TIMEOUT_S):
            output, _ = await child.communicate()
    except TimeoutError:
        return ExitCode.NOT_RUN, f"timed out after {JOB_TIMEOUT_S:g}s"
    finally:
        if child.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL)  # also kill its worker processes
        exit_code = await child.wait()
    return exit_code, clean_line(output.decode(errors="replace").strip().rpartition("\n")[2], 300)
