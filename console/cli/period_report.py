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

from console.model.exit_codes import ExitCode
from console.reports import weekly_email
from console.reports.markup import format_plain_text
from console.reports.period_figures import DEMO_TYPE, format_kpi_table, load_period_figures
from console.reports.period_report import build_period_report, draw_plot
from console.reports.weekly_email import load_week_context

from .argument_aliases import RenamedOption
from .common import CommandError, emit_json, print_table, query_database, run_async
from .experiment_runs import list_stored_runs
from .help_text import CommandGroup
from .result_output import find_route, send_report

_SECONDS_BY_UNIT = {"h": 3600.0, "d": 86400.0, "w": 604800.0}
MAX_WINDOW_S = 3660 * 86400.0
DAY_S = 86400.0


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


@click.command()
@click.option("--window", type=Window(), default="7d", show_default=True, help="Time window, such as 12h, 7d or 4w.")
@click.option(
    "--sim",
    "--simulated",
    "simulated",
    cls=RenamedOption,
    is_flag=True,
    help="Report on simulated clusters instead of live ones.",
)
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
        send_report(route, f"KPIs: {title}", format_kpi_table(rows))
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
    first = _parse_day(since, "--from")
    last = _parse_day(until, "--to")
    if last < first:
        raise CommandError(f"--to {until} is before --from {since}", ExitCode.USAGE)
    runs = run_async(list_stored_runs(first, last + DAY_S))
    end = min(time.time(), last + DAY_S)
    live = run_async(query_database(lambda db: load_period_figures(db, first, end, "LIVE")))
    counted_runs = [r for r in runs if r.type != DEMO_TYPE]
    demos = len(runs) - len(counted_runs)
    click.echo(
        build_period_report(
            counted_runs, first, last, live.outages, demos=demos, known_until=end, watched_s=live.watched_s
        ),
        nl=False,
    )
    return ExitCode.OK


def _parse_day(text: str, option: str) -> float:
    try:
        return datetime.datetime.strptime(text, "%Y-%m-%d").replace(tzinfo=datetime.UTC).timestamp()
    except ValueError as error:
        raise CommandError(f"{option} {text!r}: expected a date as YYYY-MM-DD", ExitCode.USAGE) from error


@report.command("weekly")
@click.option(
    "--out",
    "--output",
    "output",
    cls=RenamedOption,
    metavar="FILE",
    help="Write the report as an email file (.eml); - for stdout.",
)
@click.option("--route", metavar="NAME", help="Send the report to this alert route, such as email or chat.")
@click.option(
    "--sim",
    "--simulated",
    "simulated",
    cls=RenamedOption,
    is_flag=True,
    help="Report on simulated clusters instead of live ones.",
)
@click.option(
    "--whole-days", is_flag=True, help="Cover the seven full days before today (UTC), so reports have no gaps."
)
def write_weekly_letter(output: str | None, route: str | None, simulated: bool, whole_days: bool) -> int:
    """Report on the last seven days, including today: runs, findings, targets and a chart, as a text and HTML email."""
    if route is not None:
        find_route(route)  # Fail before reading any data.
    until = time.time()
    since = until // DAY_S * DAY_S - 6 * DAY_S  # Midnight UTC six days ago.
    if whole_days:
        until = since + 6 * DAY_S
        since = since - DAY_S
    mode = "SIMULATED" if simulated else "LIVE"
    week = run_async(query_database(lambda db: load_period_figures(db, since, until, mode)))
    context = run_async(query_database(lambda db: load_week_context(db, week, mode)))
    before = week.list_outages_between(since - 7 * DAY_S, since)
    if output is None and route is None and _has_terminal():
        click.echo(f"{weekly_email.build_subject(week)}\n")
        click.echo(format_plain_text(weekly_email.build_text(week, before, context)), nl=False)
    elif output is not None or route is None:
        letter = weekly_email.build_letter(week, earlier=before, context=context).as_bytes()
        if output in (None, "-"):
            click.echo(letter.decode(), nl=False)
        else:
            _write_letter(Path(str(output)), letter)
            click.echo(output)
    if route is not None:
        with TemporaryDirectory() as folder:
            picture = Path(folder, weekly_email.PICTURE_NAME)
            picture.write_text(draw_plot(week.outages, week.since, week.until), encoding="utf-8")
            send_report(
                route, weekly_email.build_subject(week), weekly_email.build_text(week, before, context), [picture]
            )
    return ExitCode.OK


def _has_terminal() -> bool:
    return sys.stdout.isatty()


def _write_letter(path: Path, letter: bytes) -> None:
    try:
        path.write_bytes(letter)
    except OSError as error:
        raise CommandError(f"{path}: {error.strerror}", ExitCode.NOT_RUN) from error
