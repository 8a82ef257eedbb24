"""The options `--junit` and `--html`: their files are written however the command ends."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import click

from console.model.exit_codes import ExitCode

from .common import F, Failure

if TYPE_CHECKING:
    from console.reports.results import Results

UNFINISHED = "the command has not ended: it still runs, or it was killed"


def result_options(command: F) -> F:
    """Add `--junit` and `--html`."""
    file = click.Path(dir_okay=False, path_type=Path)
    click.option("--html", type=file, help="Also write one page with verdict, chart and timeline.")(command)
    return click.option("--junit", type=file, help="Also write the result as JUnit XML, for CI.")(command)


def collect_results(title: str, junit: Path | None, html: Path | None, work: Callable[[Results], int]) -> int:
    """Call `work`, write the results that it has added, and return its exit code.

    The files are also written before the work: a bad path then costs no run, and a killed process leaves an error
    instead of an earlier result. Raises Failure."""
    from console.reports.results import Results

    if junit is not None and html is not None and junit.resolve() == html.resolve():
        raise Failure(f"--junit and --html both name {junit}", ExitCode.USAGE)
    if error := _write_files(Results(title, problem=UNFINISHED), junit, html):
        raise Failure(error, ExitCode.USAGE)
    results = Results(title)
    try:
        code = work(results)
    except BaseException as ending:
        results.problem, results.problem_code = _describe_ending(ending)
        raise
    finally:
        if error := _write_files(results, junit, html):
            click.echo(f"chaos-console: {error}", err=True)
    return code or (ExitCode.NOT_RUN if error else ExitCode.OK)


def _describe_ending(ending: BaseException) -> tuple[str, int]:
    if isinstance(ending, click.ClickException):
        return ending.format_message(), ending.exit_code
    if isinstance(ending, SystemExit) and isinstance(ending.code, int):
        return "interrupted by a signal", ending.code
    if isinstance(ending, (KeyboardInterrupt, click.Abort)):
        return "interrupted", ExitCode.INTERRUPTED
    return f"{type(ending).__name__}: {ending}", ExitCode.NOT_RUN


def _write_files(results: Results, junit: Path | None, html: Path | None) -> str:
    """Write the files that were asked for, and return why one could not be written, or an empty text."""
    from console.reports.junit import build_junit
    from console.reports.result_page import build_page

    errors = []
    for path, build in ((junit, build_junit), (html, build_page)):
        try:
            if path is not None:
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(build(results), encoding="utf-8")
        except OSError as error:
            errors.append(f"{path} cannot be written: {error.strerror or error}")
    return "; ".join(errors)
