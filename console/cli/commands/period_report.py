"""The `report` and `kpi` commands, which summarize a period's runs, findings and KPIs, and build the weekly email."""

from __future__ import annotations

import datetime
import re
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

import click
from msgspec import to_builtins

from console.cli.common import CommandError, emit_json, print_table, query_database, run_async
from console.cli.options.option_types import UserPath
from console.cli.output.help_text import CommandGroup
from console.cli.output.result_output import find_route, send_report
from console.model.exit_codes import ExitCode
from console.reports import weekly_email
from console.reports.markup import format_plain_text
from console.reports.period_figures import DEMO_TYPE, PeriodFigures, build_kpi_table, load_period_figures
from console.reports.period_report import ReportPeriod, build_period_report, draw_outage_chart
from console.reports.weekly_email import LOOKBACK_S, WeekContext, load_week_context
from console.storage import Database
from console.storage.runs import StoredRun, list_run_summaries
from console.util.markdown import render_page

_SECONDS_BY_UNIT = {"h": 3600.0, "d": 86400.0, "w": 604800.0}
MAX_WINDOW_S = 3660 * 86400.0
DAY_S = 86400.0
STDOUT_PATH = "-"


class Window(click.ParamType[float]):
    """A time window such as `12h`, `7d` or `4w`, converted to seconds."""

    name = "window"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> float:
        if isinstance(value, float):
            return value
        match = re.fullmatch(r"([0-9]{1,5})([hdw])", str(value).strip())
        seconds = int(match[1]) * _SECONDS_BY_UNIT[match[2]] if match else 0.0
        if not 0 < seconds <= MAX_WINDOW_S:
            self.fail(
                f"{value!r} is not a valid window: use a number with h, d or w, such as 7d, up to ten years.",
                param,
                ctx,
            )
        return seconds


_simulated_option = click.option(
    "--sim",
    "--simulated",
    "simulated",
    is_flag=True,
    help="Report on simulated clusters instead of live ones.",
)


@click.command()
@click.option("--window", type=Window(), default="7d", show_default=True, help="Time window, such as 12h, 7d or 4w.")
@_simulated_option
@click.option("--route", metavar="NAME", help="Also send the KPIs to this alert route.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def kpi(window: float, simulated: bool, route: str | None, as_json: bool) -> int:
    """Print KPIs. Covers uptime, detection, recovery, open critical tickets, time between incidents, confirmed
    hypotheses, client responses, drills, and users on this host.

    Exit 1 if a target is missed. Injected faults do not count as outages.
    """
    if route is not None:
        find_route(route)
    until = time.time()
    mode = "SIMULATED" if simulated else "LIVE"
    rows = run_async(query_database(lambda db: load_period_figures(db, until - window, until, mode))).kpis
    window_text = f"{window / 86400:g} days" if window >= 2 * 86400 else f"{window / 3600:g}h"
    title = f"{mode.lower()} clusters, last {window_text}"
    if as_json:
        emit_json({"since": until - window, "until": until, "mode": mode, "kpis": [to_builtins(r) for r in rows]})
    else:
        click.echo(title)
        print_table(
            [(r.result.label, r.label, r.value_text or "-", r.target, r.n) for r in rows],
            ("result", "kpi", "value", "target", "of"),
        )
    if route is not None:
        send_report(route, f"KPIs: {title}", render_page(build_kpi_table(rows)))
    has_missed_target = any(row.result == "FAIL" for row in rows)
    return ExitCode.CHECK_FAILED if has_missed_target else ExitCode.OK


@click.group(cls=CommandGroup, invoke_without_command=True)
@click.option("--from", "since", metavar="YYYY-MM-DD", help="Start date (UTC).")
@click.option("--to", "until", metavar="YYYY-MM-DD", help="End date (UTC), inclusive.")
@click.pass_context
def report(ctx: click.Context, since: str | None, until: str | None) -> int:
    """Print a Markdown report for a period.

    \b
    Examples:
      chaos-console report --from 2026-01-01 --to 2026-01-31
      chaos-console report weekly --out week.eml
      chaos-console report weekly --route board        send to an [[alerts]] route
    """
    if ctx.invoked_subcommand is not None:
        return ExitCode.OK

    if since is None or until is None:
        raise CommandError("report requires --from and --to, or `weekly`", ExitCode.USAGE)
    first_day = _parse_day(since, "--from")
    last_day = _parse_day(until, "--to")
    if last_day < first_day:
        raise CommandError(f"--to {until} is before --from {since}", ExitCode.USAGE)
    end_of_last_day = last_day + DAY_S
    known_until = min(time.time(), end_of_last_day)

    async def load_period(db: Database) -> tuple[list[StoredRun], PeriodFigures]:
        all_runs = await list_run_summaries(db, first_day, end_of_last_day, fact="advice")
        return all_runs, await load_period_figures(db, first_day, known_until, "LIVE")

    runs, live_figures = run_async(query_database(load_period))
    counted_runs = [run for run in runs if run.type != DEMO_TYPE]
    demo_count = len(runs) - len(counted_runs)
    period = ReportPeriod(first_day, last_day, known_until=known_until, watched_s=live_figures.watched_s)
    click.echo(build_period_report(counted_runs, period, live_figures.outages, demo_count=demo_count), nl=False)
    return ExitCode.OK


def _parse_day(text: str, option: str) -> float:
    """Return the Unix time at which a UTC date starts. Raises CommandError."""
    try:
        return datetime.datetime.strptime(text, "%Y-%m-%d").replace(tzinfo=datetime.UTC).timestamp()
    except ValueError as error:
        raise CommandError(f"{option} {text!r}: expected a date as YYYY-MM-DD", ExitCode.USAGE) from error


@report.command("weekly")
@click.option(
    "--out",
    "--output",
    "output",
    metavar="FILE",
    type=UserPath(),
    help="Write the report as an email file (.eml); - for stdout.",
)
@click.option("--route", metavar="NAME", help="Send the report to this alert route, such as email or chat.")
@_simulated_option
@click.option(
    "--whole-days", is_flag=True, help="Cover the seven full days before today (UTC), so reports have no gaps."
)
def write_weekly_email(output: str | None, route: str | None, simulated: bool, whole_days: bool) -> int:
    """Report on the last seven days, including today: runs, findings, targets and a chart, as a text and HTML email."""
    if route is not None:
        find_route(route)  # Fail before reading any data.
    since, until = _find_week_bounds(time.time(), whole_days=whole_days)
    mode = "SIMULATED" if simulated else "LIVE"

    async def load_week(db: Database) -> tuple[PeriodFigures, WeekContext]:
        figures = await load_period_figures(db, since, until, mode, lookback_s=LOOKBACK_S)
        return figures, await load_week_context(db, figures, mode)

    week, context = run_async(query_database(load_week))
    previous_outages = week.list_outages_between(since - 7 * DAY_S, since)

    # Without `--out` or `--route`, a terminal gets plain text and a pipe gets the email.
    has_destination = output is not None or route is not None
    if not has_destination and _has_terminal():
        click.echo(f"{weekly_email.build_subject(week)}\n")
        click.echo(format_plain_text(weekly_email.build_text(week, previous_outages, context)), nl=False)
        return ExitCode.OK
    email_path = output if has_destination else STDOUT_PATH

    if email_path is not None:
        email = weekly_email.build_email(week, earlier=previous_outages, context=context)
        _write_email(email_path, email.as_bytes())
    if route is not None:
        with TemporaryDirectory() as directory:
            chart_path = Path(directory, weekly_email.CHART_NAME)
            chart_path.write_text(draw_outage_chart(week.outages, week.since, week.until), encoding="utf-8")
            subject = weekly_email.build_subject(week)
            send_report(route, subject, weekly_email.build_text(week, previous_outages, context), [chart_path])
    return ExitCode.OK


def _find_week_bounds(now: float, *, whole_days: bool) -> tuple[float, float]:
    """Return the start and end of the last seven UTC days. The last is today, or yesterday with `whole_days`."""
    start_of_today = now // DAY_S * DAY_S
    if whole_days:
        return start_of_today - 7 * DAY_S, start_of_today
    return start_of_today - 6 * DAY_S, now


def _has_terminal() -> bool:
    return sys.stdout.isatty()


def _write_email(destination: str, email: bytes) -> None:
    """Print the email, or write it to a file and print the path. Raises CommandError."""
    if destination == STDOUT_PATH:
        click.echo(email.decode(), nl=False)
        return
    path = Path(destination)
    try:
        path.write_bytes(email)
    except OSError as error:
        raise CommandError(f"{path}: {error.strerror}", ExitCode.NOT_RUN) from error
    click.echo(destination)
