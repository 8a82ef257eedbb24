"""Replaces the reports of an earlier run if a command fails before writing its own, so that CI cannot publish them."""

import os
from collections.abc import Sequence
from pathlib import Path

import click

from console.cli.options.option_types import read_values
lazy from console.reports.results import Results

lazy from .result_output import write_reports

_REPORT_OPTIONS = (click.Option(["--junit"]), click.Option(["--html"]))


def replace_stale_reports(arguments: Sequence[str], code: int) -> None:
    """Write an error result to each existing report on a command line, which may be invalid."""
    names_by_option, _ = read_values(_REPORT_OPTIONS, arguments)
    if not names_by_option:
        return

    # The error itself is omitted, because it may quote a mistyped command and its secrets.
    problem = f"the command exited with code {code:d} before running anything; see its output for the error"
    results = Results("chaos-console", problem=problem, problem_code=code)
    for option, names in names_by_option.items():
        for name in names:
            path = Path(os.path.expanduser(name))
            try:
                if _is_report(path):
                    write_reports(results, path if option == "junit" else None, path if option == "html" else None)
            except OSError as error:
                click.echo(f"chaos-console: {error}", err=True)


def _is_report(path: Path) -> bool:
    """Return whether the file is XML or HTML. If its value is missing, an option takes the next word as its path."""
    if not path.is_file():
        return False
    with path.open("rb") as file:
        return file.read(1) == b"<"
