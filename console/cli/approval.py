"""Asks a person to approve an experiment that changes data, and keeps refused ones in the audit log."""

from __future__ import annotations

import sys
from collections.abc import Iterable

import click

from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment
from console.model.text import clean_line

from .common import Failure, run_async
from .offline import query_database

NO_TERMINAL = "safety.ask_person is set, and there is no terminal to ask a person; start the run from a terminal"


def ask_for_approval(experiments: Iterable[Experiment], *, required: bool) -> str:
    """Ask the person at the terminal about the experiments that need an approval, and return who gave it, or an empty
    text if nobody was asked. Raises Failure if the person declines, or if one is `required` and there is no terminal.
    """
    from console.storage.login import read_login

    named_by_title = {clean_line(e.title, 200): clean_line(e.approved_by, 200) for e in experiments if e.approved_by}
    has_terminal, titles = _has_terminal(), "; ".join(named_by_title)
    if not named_by_title:
        return ""
    if not (has_terminal or required):
        click.echo(f"note: nobody was asked to approve {titles}; --approve NAME records who does", err=True)
        return ""
    if not has_terminal:
        record_refusal(titles, NO_TERMINAL)
        raise Failure(f"{titles}: {NO_TERMINAL}", ExitCode.REFUSED)
    for title, named in named_by_title.items():
        click.echo(f"{title}: it changes data or concerns security. Approved by: {named}.", err=True)
    if not click.confirm("Do you approve this run?", err=True):
        record_refusal(titles, "not approved at the terminal")
        raise Failure("not approved, so nothing was run", ExitCode.REFUSED)
    return f"{read_login()['user']}, at the terminal"


def _has_terminal() -> bool:
    return sys.stdin.isatty() and sys.stderr.isatty()


def record_refusal(name: str, why: str) -> None:
    """Write a refused experiment to the audit log. A log that cannot be written is said, and changes nothing."""
    from console.session.factory import describe_operator
    from console.storage import StorageError, audit

    row = {"experiment": clean_line(name, 200), "why": clean_line(why, 1000)}
    try:
        run_async(query_database(lambda db: audit.append(db, describe_operator(), "refused", row)))
    except (StorageError, Failure) as error:
        click.echo(f"chaos-console: the refusal is not in the audit log: {error}", err=True)
