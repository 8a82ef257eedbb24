"""Asks a person to approve an experiment that changes data, and keeps refused ones in the audit log."""

from __future__ import annotations

import sys
from dataclasses import replace

import click

from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment
from console.model.text import clean_line

from .common import Failure, run_async
from .offline import query_database


def ask_for_approval(experiment: Experiment) -> Experiment:
    """Return the experiment with who approves this run. On a terminal the person there is asked; a script goes on with
    the name in the file, and the audit log says that nobody was asked. Raises Failure."""
    named = clean_line(experiment.approved_by, 200)
    if not (sys.stdin.isatty() and sys.stderr.isatty()):
        return replace(experiment, approved_by=f"{named}, in the file; nobody was asked")
    from console.storage.login import read_login

    click.echo(f"{clean_line(experiment.title, 200)}: it changes data. Approved in the file by: {named}.", err=True)
    if not click.confirm("Do you approve this run?", err=True):
        record_refusal(experiment.title, "not approved at the terminal")
        raise Failure("not approved, so nothing was run", ExitCode.REFUSED)
    return replace(experiment, approved_by=f"{named}, in the file; {read_login()['user']}, at the terminal")


def record_refusal(name: str, why: str) -> None:
    """Write a refused experiment to the audit log. A log that cannot be written is said, and changes nothing."""
    from console.session.factory import describe_operator
    from console.storage import StorageError, audit

    row = {"experiment": clean_line(name, 200), "why": clean_line(why, 1000)}
    try:
        run_async(query_database(lambda db: audit.append(db, describe_operator(), "refused", row)))
    except (StorageError, Failure) as error:
        click.echo(f"chaos-console: the refusal is not in the audit log: {error}", err=True)
