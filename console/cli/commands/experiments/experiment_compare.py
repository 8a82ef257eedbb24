"""The `experiment compare` command, which compares experiment runs, or saved cluster tests and app tests."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import click
from msgspec import to_builtins

from console.cli.common import CommandError, emit_json, print_table, query_database, run_async
from console.cli.options.option_types import UserPath
from console.cli.output.wrapped_text import wrap_text
from console.model.exit_codes import ExitCode
from console.model.results.checklist import Checklist
from console.model.session.session_api import UnavailableError
from console.reports.result_history import ResultHistory, group_results, to_data
from console.reports.result_page import build_test_page
from console.reports.run_comparison import to_markdown
from console.session.history.run_reports import Reports
from console.settings import get_state_dir
from console.storage.checklists import find_checklist, list_checklist_files, read_checklist
from console.util.safe_output import clean_line

MAX_TESTS = 50
_LIST_HINT = "see `chaos-console experiment runs`"


@click.command()
@click.argument("first", metavar="RUN")
@click.argument("others", metavar="[RUN]...", nargs=-1)
@click.option("--all", "with_details", is_flag=True, help="Print all metrics, including unchanged ones.")
@click.option(
    "--fail-if-worse", is_flag=True, help="Exit 1 if the last RUN is worse than the first, 6 if inconclusive."
)
@click.option("--html", type=UserPath(dir_okay=False, path_type=Path), help="Write one HTML report of the tests.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def compare(
    first: str, others: tuple[str, ...], with_details: bool, fail_if_worse: bool, html: Path | None, as_json: bool
) -> int:
    """Compare tests or experiment runs, such as before and after a fix or an upgrade.

    For cluster tests and app tests, give any number of IDs, oldest first. Each scenario is shown before and after, for
    each cluster or app. `experiment runs` lists the IDs.

    For experiments, give two RUNs. Each is an ID, which includes all its `--repeat` runs, or a run's saved directory;
    join others with commas. A change counts only with at least three runs per side, and only if it exceeds their noise.

    \b
    Examples:
      chaos-console experiment compare TEST_BEFORE TEST_AFTER --html report.html
      chaos-console experiment compare RUN_BEFORE RUN_AFTER --fail-if-worse
    """
    sides = (first, *others)
    names = list(dict.fromkeys(name for side in sides for name in side.split(",")))
    if tests := _find_tests(names) or _find_tests_of_runs(names):
        histories = group_results(tests, is_pair=len(sides) == len(names) == 2)
        is_worse = _compare_tests(histories, html, as_json=as_json)
    elif html is not None or len(others) != 1:
        problem = f"{clean_line(names[0], 80)} is no cluster test or app test, so give two runs and no --html"
        raise CommandError(f"{problem}; {_LIST_HINT}", ExitCode.USAGE)
    else:
        is_worse = _compare_runs(first, others[0], with_details=with_details, as_json=as_json)
    if not fail_if_worse or is_worse is False:
        return ExitCode.OK
    return ExitCode.CHECK_FAILED if is_worse else ExitCode.NOT_RUN


def _find_tests(names: Sequence[str]) -> list[Checklist]:
    """Return the saved tests with these IDs, or nothing if no name is that of a test. Raises CommandError."""
    found = {name: find_checklist(get_state_dir(), name) for name in names[:MAX_TESTS]}
    tests = [each for each in found.values() if each is not None and each.is_test]
    if tests and len(names) > MAX_TESTS:
        raise CommandError(f"give at most {MAX_TESTS} tests, not {len(names)}", ExitCode.USAGE)
    for name, test in found.items() if tests else ():
        if test is None or not test.is_test:
            raise CommandError(f"no cluster test or app test {clean_line(name, 80)}; {_LIST_HINT}", ExitCode.USAGE)
        if test.summary is not None and not test.mode:  # A placeholder for a damaged file.
            raise CommandError(f"{name}: {test.summary.reason}. {test.summary.next_steps[0]}", ExitCode.USAGE)
    return tests


def _find_tests_of_runs(names: Sequence[str]) -> list[Checklist]:
    """Return the two app tests that two runs belong to, or nothing. Single runs would give no verdict."""
    saved = map(read_checklist, list_checklist_files(get_state_dir())) if len(names) == 2 else ()
    by_run = {run: test for test in saved if test.is_test for row in test.rows for run in row.runs}
    tests = {by_run[name].id: by_run[name] for name in names if name in by_run}
    return list(tests.values()) if len(tests) == 2 else []


def _compare_tests(histories: Sequence[ResultHistory], html: Path | None, *, as_json: bool) -> bool | None:
    """Print the tests and write their report. Return whether the later ones are worse, or None if that is unknown."""
    if html is not None:
        try:
            html.parent.mkdir(parents=True, exist_ok=True)
            html.write_text(build_test_page(histories), encoding="utf-8")
        except OSError as error:
            raise CommandError(f"failed to write {html}: {error.strerror or error}", ExitCode.USAGE) from error
    verdicts = [each.is_worse for each in histories]
    is_worse = any(verdicts) or (None if None in verdicts else False)
    if as_json:
        emit_json({"tests": [to_data(each) for each in histories], "is_worse": is_worse})
        return is_worse
    for index, history in enumerate(histories):
        click.echo("\n" if index else "", nl=False)
        _print_history(history)
    if html is not None:
        click.echo(f"\nwrote {html}", err=True)
    return is_worse


def _print_history(history: ResultHistory) -> None:
    click.echo(clean_line(f"{history.heading} ({history.last.mode.lower()})", 200))
    for text in (history.verdict, *history.list_caveats()):
        click.echo(wrap_text(text))
    click.echo()
    titles = history.count_titles
    rows = [(each.name, each.join(lambda row: row.verdict), *each.list_cells(titles)) for each in history.scenarios]
    print_table(rows, ("scenario", "verdict", history.last.figure_title, *titles))
    for change in history.changes:
        click.echo(wrap_text(clean_line(change.after, 600), f"{change.label} changed to: "))


def _compare_runs(first: str, second: str, *, with_details: bool, as_json: bool) -> bool | None:
    try:
        comparison = run_async(query_database(lambda db: Reports(db).compare(first, second, keeps_order=True)))
    except UnavailableError as error:
        raise CommandError(f"{error}; {_LIST_HINT}", ExitCode.USAGE) from error
    if as_json:
        emit_json(to_builtins(comparison))
    else:
        click.echo(to_markdown(comparison, with_details=with_details), nl=False)
    return comparison.is_worse
