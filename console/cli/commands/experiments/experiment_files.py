"""Finds and loads experiment and campaign files for commands, and prompts for approval of risky experiments."""

import os
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, NoReturn

import click

from console.cli.common import CommandError
from console.cli.running import query_database, run_async
from console.experiments import library
from console.experiments.chaoslib.chaoslib_runner import list_complaints
from console.experiments.file_format import add_approval
from console.experiments.parser import FileProblem, ReadingError, add_complaints, read_document
from console.experiments.validation import check_experiment
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, Runtime
from console.storage import StorageError
from console.storage.audit_log import audit
from console.storage.audit_log.audit import read_login
from console.util.input.text_file import has_file
from console.util.own_process import describe_operator
from console.util.pending_input import discard_pending_input
from console.util.safe_output import clean_line

NO_TERMINAL = "safety.ask_person requires interactive approval; start the run from a terminal"


def ask_for_approval(experiments: Iterable[Experiment], *, required: bool) -> str:
    """Prompt for approval of the experiments that need it. Return the approver, or an empty string if not prompted.

    Raises CommandError if the user declines, or if approval is `required` and there is no terminal.
    """
    approvers_by_title = {}
    for experiment in experiments:
        if experiment.approved_by:
            approvers_by_title[clean_line(experiment.title, 200)] = clean_line(experiment.approved_by, 200)
    has_terminal = _has_terminal()
    titles = "; ".join(approvers_by_title)
    if not approvers_by_title:
        return ""
    if not (has_terminal or required):
        click.echo(f"note: no approval was requested for {titles}; record an approver with --approve NAME", err=True)
        return ""
    if not has_terminal:
        record_refusal(titles, NO_TERMINAL)
        raise CommandError(f"{titles}: {NO_TERMINAL}", ExitCode.REFUSED)
    for title, approver in approvers_by_title.items():
        click.echo(f"{title}: modifies data or affects security. Approved by: {approver}.", err=True)
    discard_pending_input()
    if not click.confirm("Do you approve this run?", err=True):
        record_refusal(titles, "not approved at the terminal")
        raise CommandError("not approved, so nothing was run", ExitCode.REFUSED)
    return f"{read_login()['user']}, at the terminal"


def _has_terminal() -> bool:
    return sys.stdin.isatty() and sys.stderr.isatty()


def record_refusal(name: str, why: str) -> None:
    """Record a refused experiment in the audit log. A write failure is printed but not raised."""
    row = {"experiment": clean_line(name, 200), "why": clean_line(why, 1000)}
    try:
        run_async(query_database(lambda db: audit.append(db, describe_operator(), "refused", row)))
    except (StorageError, CommandError) as error:
        click.echo(f"chaos-console: failed to write the refusal to the audit log: {error}", err=True)


def load_experiment(
    name: str, runtime_fields: Mapping[str, Any] | None = None, with_library_checks: bool = False, approved_by: str = ""
) -> Experiment:
    """Load an experiment by path or library name.

    Raises CommandError listing all problems in the file.

    Args:
        runtime_fields: The `Runtime` fields given on the command line.
        with_library_checks: Also run Chaos Toolkit's validation, which imports the modules that the file references.
        approved_by: The person who approves this run.
    """
    path = find_file(name, library.find_experiment, "experiment", "experiment list")
    document = add_approval(read_or_fail(read_document, path), clean_line(approved_by, 100))
    result = check_experiment(document, runtime_fields)
    if with_library_checks:
        result = add_complaints(document, result, _list_complaints(document.data, runtime_fields or {}))
    if not isinstance(result, Experiment):
        raise_problems(result)
    return result


def _list_complaints(data: Mapping[str, Any], runtime_fields: Mapping[str, Any]) -> Sequence[tuple[str, str]]:
    try:
        return run_async(list_complaints(data, Runtime(variables=runtime_fields.get("variables") or {})))
    except RuntimeError as error:
        return [("", f"failed to run Chaos Toolkit validation: {error}")]


def find_file(name: str, find: Callable[[str], Path | None], what: str, list_command: str) -> Path:
    """Resolve `name` as a file path, or else as a library name. Raises CommandError for an unknown name."""
    path = Path(os.path.expanduser(name))
    if has_file(path):
        return path
    library_file = find(name)
    if library_file is None and path.suffix == "":
        raise CommandError(f"{name}: no such file or {what}; see `{list_command}`", ExitCode.USAGE)
    return library_file or path


def read_or_fail[T](load: Callable[[Path], T], path: Path) -> T:
    """Load a file with `load`. Raises CommandError if it cannot be read."""
    try:
        return load(path)
    except ReadingError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error


def raise_problems(problems: Sequence[FileProblem]) -> NoReturn:
    """Raise CommandError with one problem per line.

    The exit code is USAGE if any problem makes the file invalid, and REFUSED otherwise.
    """
    lines = []
    code = ExitCode.REFUSED
    for problem in problems:
        lines.append(str(problem) if problem.code == "INVALID" else f"{problem} ({problem.code})")
        if problem.exit_code == ExitCode.USAGE:
            code = ExitCode.USAGE
    raise CommandError("\n  ".join(lines), code)
