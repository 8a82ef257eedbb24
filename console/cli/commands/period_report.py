"""The `report` and `kpi` commands, which summarize a period's runs, findings and KPIs, and build the weekly email."""

import datetime
import re
import sys
import time
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

import click
from msgspec import to_builtins

from console.cli.common import CommandError
from console.cli.options.option_types import UserPath
from console.cli.output.help_text import CommandGroup
from console.cli.output.plain_output import emit_json, print_table
from console.cli.output.result_output import find_route, send_report
from console.cli.running import query_database, run_async
from console.model.exit_codes import ExitCode
from console.reports import weekly_email
from console.reports.disruption_text import EventReport
from console.reports.findings import DEMO_TYPE
from console.reports.markup import format_plain_text
from console.reports.period_figures import PeriodFigures, build_kpi_table, load_period_figures
from console.reports.period_report import ReportPeriod, build_period_report, build_session_report, draw_outage_chart
from console.reports.result_page import build_event_page
from console.reports.weekly_email import LOOKBACK_S, WeekContext, load_week_context
from console.session.history.event_report import load_period_report, load_session_report
from console.settings import get_state_dir
from console.storage import Database
from console.storage.session_logs import list_session_ids, read_session_log, unpack_session_logs
from console.util.markdown import render_page
from console.util.safe_output import clean_line

_SECONDS_BY_UNIT = {"h": 3600.0, "d": 86400.0, "w": 604800.0}
MAX_WINDOW_S = 3660 * 86400.0
DAY_S = 86400.0
STDOUT_PATH = "-"
MAX_LISTED_SESSIONS = 3
_RELATIVE_DAYS = ("today", "yesterday")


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
@click.option("--from", "since", metavar="DAY", help="First day (UTC): YYYY-MM-DD, today or yesterday.")
@click.option("--to", "until", metavar="DAY", help="Last day (UTC), inclusive. Default: the first day.")
@click.option("--session", metavar="ID", help="Report on one session instead: last, its ID, or its recording.")
@click.option("--html", type=UserPath(dir_okay=False, path_type=Path), help="Also write the report as an HTML page.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
@click.pass_context
def report(
    ctx: click.Context, since: str | None, until: str | None, session: str | None, html: Path | None, as_json: bool
) -> int:
    """Report on a period or a session. Lists every fault and outage with its impact on each app, and the open and
    fixed findings.

    \b
    Examples:
      chaos-console report --from yesterday --html game-day.html
      chaos-console report --session last
      chaos-console report --from 2026-01-01 --to 2026-01-31
      chaos-console report weekly --out week.eml
      chaos-console report weekly --route board        send to an [[alerts]] route
    """
    if ctx.invoked_subcommand is not None:
        if session is not None or html is not None or as_json:
            raise CommandError("--session, --html and --json do not apply to `report weekly`", ExitCode.USAGE)
        return ExitCode.OK

    if session is not None and (since is not None or until is not None):
        raise CommandError("use either --session, or --from and --to", ExitCode.USAGE)
    if session is not None:
        events, build_text = _load_session(session)
    elif since is not None:
        events, build_text = _load_period(since, until or since)
    else:
        raise CommandError("report requires --from DAY, --session ID or `weekly`; try --from today", ExitCode.USAGE)

    if html is not None:
        _write_page(html, events)
    if as_json:
        emit_json({**events.to_data(), "page": html and str(html)})
    else:
        click.echo(format_plain_text(build_text()) if _has_terminal() else build_text(), nl=False)
    return ExitCode.OK


def _load_period(since: str, until: str) -> tuple[EventReport, Callable[[], str]]:
    """Return the report, and a function that builds its Markdown. Raises CommandError."""
    first_day = _parse_day(since, "--from")
    last_day = _parse_day(until, "--to")
    if last_day < first_day:
        raise CommandError(f"--to {until} is before --from {since}", ExitCode.USAGE)
    known_until = min(time.time(), last_day + DAY_S)

    async def load_period(db: Database) -> tuple[EventReport, PeriodFigures]:
        events = await load_period_report(db, first_day, last_day + DAY_S)
        return events, await load_period_figures(db, first_day, known_until, "LIVE")

    events, live_figures = run_async(query_database(load_period))
    runs = [run for run in events.runs if run.type != DEMO_TYPE]
    period = ReportPeriod(first_day, last_day, known_until=known_until, watched_s=live_figures.watched_s)
    return events, lambda: build_period_report(
        runs,
        period,
        live_figures.outages,
        events=events,
        findings=events.findings,
        demo_count=len(events.runs) - len(runs),
    )


def _load_session(name: str) -> tuple[EventReport, Callable[[], str]]:
    """Return the report, and a function that builds its Markdown. Raises CommandError."""
    run_async(query_database(unpack_session_logs))
    ids = list_session_ids(get_state_dir())
    prefix = Path(name).name.partition(".")[0]
    matches = ids[-1:] if name == "last" else [each for each in ids if prefix and each.startswith(prefix)]
    if len(matches) != 1 and prefix not in matches:
        problem = "matches several sessions" if matches else "matches no session that saw a fault or an outage"
        newest = ", ".join((matches or ids)[-MAX_LISTED_SESSIONS:])
        hint = f"the newest are {newest}" if newest else "use --from DAY instead"
        raise CommandError(f"--session {clean_line(name, 80)!r} {problem}; {hint}", ExitCode.USAGE)
    try:
        log = read_session_log(get_state_dir(), prefix if prefix in matches else matches[0])
    except ValueError as error:
        raise CommandError(f"{error}; use --from DAY instead", ExitCode.NOT_RUN) from error
    events = run_async(query_database(lambda db: load_session_report(db, log)))
    return events, lambda: build_session_report(events, log)


def _write_page(path: Path, events: EventReport) -> None:
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(build_event_page(events), encoding="utf-8")
    except OSError as error:
        raise CommandError(f"failed to write {path}: {error.strerror or error}", ExitCode.NOT_RUN) from error


def _parse_day(text: str, option: str) -> float:
    """Return the Unix time at which a UTC date starts. Raises CommandError."""
    if text in _RELATIVE_DAYS:
        return (time.time() // DAY_S - _RELATIVE_DAYS.index(text)) * DAY_S
    try:
        return datetime.datetime.strptime(text, "%Y-%m-%d").replace(tzinfo=datetime.UTC).timestamp()
    except ValueError as error:
        raise CommandError(f"{option} {text!r}: expected YYYY-MM-DD, today or yesterday", ExitCode.USAGE) from error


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
