"""Writes a command's results to the `--junit` and `--html` files, and sends reports to alert routes."""

import contextlib
import sys
from collections.abc import Callable, Iterator, Sequence
from functools import wraps
from pathlib import Path
from typing import Any

import click

from console.cli.common import CommandError, build_not_found_failure, load_config_file
from console.cli.options.option_groups import Callback
from console.cli.options.option_types import FREE_TEXT, UserPath
from console.extras import load_extra
from console.model.exit_codes import ExitCode
from console.settings import AlertRoute
from console.util.safe_output import clean_line
from console.util.secrets import redact_known_secrets
lazy from console.experiments.runs.follow_up import has_passed_mandatory_gates
lazy from console.model.experiment import Run
lazy from console.model.results.checklist import Checklist
lazy from console.reports.result_page import build_page
lazy from console.reports.results import Results, build_junit
lazy from console.reports.run_report import build_report
lazy from console.session.options import Options
lazy from console.ui.results.result_text import write_result

from .standard_streams import get_exit_decision

MAX_CHANGE_LENGTH = 200
UNFINISHED = "the command has not finished: it is still running or was killed"


def result_options[F: Callable[..., object]](command: F) -> F:
    """Add `--junit` and `--html`."""
    file = UserPath(dir_okay=False, path_type=Path)
    click.option("--html", type=file, help="Also write an HTML report: verdict, chart, timeline.")(command)
    return click.option("--junit", type=file, help="Also write the result as JUnit XML, for CI.")(command)


def change_option[F: Callable[..., object]](command: F) -> F:
    """Add `--change`, which a comparison accepts as the fix of an earlier failure."""
    return click.option(
        "--change",
        default="",
        metavar="TEXT",
        type=FREE_TEXT,
        callback=lambda _context, _option, text: clean_line(text, MAX_CHANGE_LENGTH).strip(),
        help="Record a fix that the console cannot see, such as new code, for `experiment compare`.",
    )(command)


def pass_results(title_argument: str) -> Callable[[Callable[..., Any]], Callback]:
    """Add `--junit` and `--html`, and run the whole command in `collect_results`, which passes it `results`."""

    def decorate(command: Callable[..., Any]) -> Callback:
        @wraps(command)
        def invoke(junit: Path | None, html: Path | None, **values: object) -> int:
            title = str(values[title_argument])
            return collect_results(title, junit, html, lambda results: command(results=results, **values))

        return result_options(invoke)

    return decorate


def print_result(result: Checklist) -> None:
    write_result(result, sys.stdout)


def collect_results(title: str, junit: Path | None, html: Path | None, work: Callable[[Results], int]) -> int:
    """Call `work`, write the results it collected to the requested files, and return its exit code.

    The files are also written beforehand. That way a bad path fails before the run, and a killed process leaves an
    error result instead of a stale one. Raises CommandError.
    """
    if junit is not None and html is not None and junit.resolve() == html.resolve():
        raise CommandError(f"--junit and --html both point to {junit}", ExitCode.USAGE)
    try:
        write_reports(Results(title, problem=UNFINISHED), junit, html)
    except OSError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    get_exit_decision().has_written_reports = True
    results = Results(title)
    try:
        code = work(results)
    except BaseException as ending:
        results.problem, results.problem_code = describe_ending(ending)
        raise
    finally:
        if revert_errors := get_exit_decision().revert_errors:
            results.problem = "; ".join(filter(None, (results.problem, *revert_errors)))
            results.problem_code = ExitCode.ROLLBACK
        write_code = ExitCode.OK
        try:
            write_reports(results, junit, html)
        except OSError as error:
            click.echo(f"chaos-console: {error}", err=True)
            write_code = ExitCode.NOT_RUN
    return code or write_code


@contextlib.contextmanager
def publish_if_aborted(publish: Callable[[int], object]) -> Iterator[None]:
    """If an interrupt or an error ends the block, call `publish` with its exit code, so finished results are kept."""
    try:
        yield
    except BaseException as ending:
        publish(describe_ending(ending)[1])
        raise


def describe_ending(ending: BaseException) -> tuple[str, int]:
    """Return the reason and exit code for an exception that ends a command."""
    if isinstance(ending, click.ClickException):
        return ending.format_message(), ending.exit_code
    if isinstance(ending, SystemExit) and isinstance(ending.code, int):
        return "interrupted by a signal", ending.code
    if isinstance(ending, (KeyboardInterrupt, click.Abort)):
        return "interrupted", ExitCode.INTERRUPTED
    return f"{type(ending).__name__}: {ending}", ExitCode.NOT_RUN


def write_reports(results: Results, junit: Path | None, html: Path | None) -> None:
    """Write each requested file. Raises OSError listing the files that could not be written."""
    errors = []
    for path, build in ((junit, build_junit), (html, build_page)):
        try:
            if path is not None:
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(build(results), encoding="utf-8")
        except OSError as error:
            errors.append(f"failed to write {path}: {error.strerror or error}")
    if errors:
        raise OSError("; ".join(errors))


def find_route(name: str) -> AlertRoute:
    """Return the alert route with this name. Raises CommandError if there is none."""
    routes = {r.name: r for r in load_config_file().alerts}
    if name not in routes:
        raise build_not_found_failure("route", name, routes)
    return routes[name]


def send_run_report(run: Run, options: Options) -> list[str]:
    """Send a run's report to the `runs` alert routes if its mandatory gates passed. Return a message per route."""
    if not (routes := _list_run_routes(options)):
        return []
    if not has_passed_mandatory_gates(run):
        return [f"report not sent to {r.name}: a mandatory gate did not pass" for r in routes]
    title = f"{run.status.value}: {run.experiment.title}"
    plot = options.home / "experiments" / run.id / "plot.svg"
    if run.outage:
        title += f". {run.outage}"
    return send_to_run_routes(options, title, build_report(run), [plot] if plot.exists() else [])


def send_to_run_routes(options: Options, title: str, text: str, files: Sequence[Path] = ()) -> list[str]:
    """Send a Markdown report to the `runs` alert routes. Return a success or failure message per route."""
    messages = []
    for route in _list_run_routes(options):
        error = load_extra("deliver_to_route")(route, redact_known_secrets(title), redact_known_secrets(text), files)
        messages.append(
            f"failed to send the report to {route.name}: {error}" if error else f"the report was sent to {route.name}"
        )
    return messages


def _list_run_routes(options: Options) -> list[AlertRoute]:
    return [route for route in options.settings.alerts if "runs" in route.sources]


def send_report(name: str, title: str, text: str, files: Sequence[Path] = ()) -> None:
    """Send a Markdown report to the named alert route. Raises CommandError."""
    if error := load_extra("deliver_to_route")(find_route(name), title, text, files):
        raise CommandError(f"{name}: {error}", ExitCode.UNREACHABLE)
    click.echo(f"sent to {name}", err=True)
