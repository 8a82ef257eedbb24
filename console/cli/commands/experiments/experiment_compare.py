"""The `experiment compare` command, which compares experiment runs, or saved cluster tests and app tests."""

from collections.abc import Sequence
from pathlib import Path

import click
from msgspec import to_builtins

from console.cli.common import CommandError
from console.cli.options.option_types import UserPath
from console.cli.output.plain_output import emit_json, print_table
from console.cli.output.standard_streams import get_exit_decision
from console.cli.output.wrapped_text import wrap_text
from console.cli.running import query_database, run_async
from console.model.exit_codes import ExitCode
from console.model.results.checklist import Checklist
from console.model.results.scenario_history import group_results, list_changes
from console.model.results.verdict import judge
from console.model.session.session_api import UnavailableError
from console.reports.comparison import ARROW, join_cells, list_titles, name_group, to_data
from console.reports.result_page import build_test_page
from console.reports.run_comparison import to_markdown
from console.session.history.run_reports import Reports
from console.settings import get_state_dir
from console.storage.checklists import find_checklist, list_checklist_files, read_checklist
from console.util.safe_output import clean_line

MAX_TESTS = 50
MAX_TEXT_LENGTH = 2000
_LIST_HINT = "see `chaos-console experiment runs`"


@click.command()
@click.argument("first", metavar="RUN")
@click.argument("others", metavar="[RUN]...", nargs=-1)
@click.option("--all", "with_details", is_flag=True, help="Print all metrics, including unchanged ones.")
@click.option(
    "--fail-if-worse",
    is_flag=True,
    help="Exit 1 if the last RUN is worse or has an unfixed new failure, 6 if inconclusive.",
)
@click.option("--html", type=UserPath(dir_okay=False, path_type=Path), help="Write one HTML report of the tests.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def compare(
    first: str, others: tuple[str, ...], with_details: bool, fail_if_worse: bool, html: Path | None, as_json: bool
) -> int:
    """Compare tests or experiment runs, such as before and after a fix or an upgrade.

    For cluster tests and app tests, give any number of IDs, in any order. Each scenario is shown before and after, for
    each cluster or app. A failure stays until a pass follows a recorded change. `experiment runs` lists the IDs.

    For experiments, give two RUNs. Each is an ID, which includes all its `--repeat` runs, or a run's saved directory;
    join others with commas. A change counts only with at least three runs per side, and only if it exceeds their noise.

    \b
    Examples:
      chaos-console experiment compare TEST_BEFORE TEST_AFTER --html report.html
      chaos-console experiment compare RUN_BEFORE RUN_AFTER --fail-if-worse
    """
    get_exit_decision().has_written_reports = True  # A report is signed, so no error may replace it.
    sides = (first, *others)
    names = list(dict.fromkeys(name for side in sides for name in side.split(",")))
    if tests := _find_tests(names) or _find_tests_of_runs(names):
        code = _compare_tests(tests, html, as_json=as_json)
    elif html is not None or len(others) != 1:
        problem = f"{clean_line(names[0], 80)} is no cluster test or app test, so give two runs and no --html"
        raise CommandError(f"{problem}; {_LIST_HINT}", ExitCode.USAGE)
    else:
        code = _compare_runs(first, others[0], with_details=with_details, as_json=as_json)
    return code if fail_if_worse else ExitCode.OK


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


def _compare_tests(tests: Sequence[Checklist], html: Path | None, *, as_json: bool) -> ExitCode:
    """Print the tests and write their report. Return the exit code of `--fail-if-worse`."""
    if html is not None:
        try:
            html.parent.mkdir(parents=True, exist_ok=True)
            html.write_text(build_test_page(tests), encoding="utf-8")
        except OSError as error:
            raise CommandError(f"failed to write {html}: {error.strerror or error}", ExitCode.USAGE) from error
    verdict = judge(tests)
    groups = group_results(tests)
    if as_json:
        summary = {"result": verdict.status.label, "reason": verdict.reason, "is_worse": verdict.is_worse}
        emit_json({"tests": [to_data(group) for group in groups], **summary})
        return verdict.gate_code
    for index, group in enumerate(groups):
        click.echo("\n" if index else "", nl=False)
        _print_group(group)
    if len(groups) > 1:
        click.echo(f"\n{wrap_text(clean_line(verdict.headline, MAX_TEXT_LENGTH), 'Overall  ')}")
    if verdict.is_worse is False and verdict.exit_code:
        click.echo("\nNothing is worse: the first test had the same failures.")
    if html is not None:
        click.echo(f"\nwrote {html}", err=True)
    return verdict.gate_code


def _print_group(group: Sequence[Checklist]) -> None:
    verdict = judge(group)
    click.echo(clean_line(name_group(group), MAX_TEXT_LENGTH))
    click.echo(wrap_text(clean_line(verdict.headline, MAX_TEXT_LENGTH)) + "\n")
    titles = list_titles(group)
    rows = [
        (each.title, ARROW.join(attempt.row.verdict for attempt in each.attempts), *join_cells(each, titles))
        for each in verdict.scenarios
    ]
    print_table(rows, ("scenario", "verdict", *titles))
    notes = [f"From run {each.number}, {each.label}: {each.after}" for each in list_changes(group)]
    for text in dict.fromkeys([*notes, *(each.next_step for each in verdict.scenarios if each.next_step)]):
        click.echo(wrap_text(clean_line(text, MAX_TEXT_LENGTH)))


def _compare_runs(first: str, second: str, *, with_details: bool, as_json: bool) -> ExitCode:
    try:
        comparison = run_async(query_database(lambda db: Reports(db).compare(first, second, keeps_order=True)))
    except UnavailableError as error:
        raise CommandError(f"{error}; {_LIST_HINT}", ExitCode.USAGE) from error
    if as_json:
        emit_json(to_builtins(comparison))
    else:
        click.echo(to_markdown(comparison, with_details=with_details), nl=False)
    return {True: ExitCode.CHECK_FAILED, False: ExitCode.OK, None: ExitCode.NOT_RUN}[comparison.is_worse]
