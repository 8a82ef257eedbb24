"""Prints the result layout that experiments and all tests share."""

from __future__ import annotations

import os

import click

from console.model.checks import CheckStatus
from console.model.result_summary import LABEL_WIDTH, ResultSummary

from .wrapped_text import wrap_text

_COLOR_BY_STATUS = {CheckStatus.PASS: "green", CheckStatus.UNKNOWN: "yellow", CheckStatus.FAIL: "red"}


def format_row(label: str, text: str) -> str:
    """Format a labeled line that aligns with the summary."""
    wrapped = wrap_text(text, "-" * LABEL_WIDTH)  # A blank label would change the hanging indent.
    return label.ljust(LABEL_WIDTH) + wrapped[LABEL_WIDTH:]


def print_summary(summary: ResultSummary) -> None:
    """Print the summary. In a terminal, the verdict is colored unless `NO_COLOR` is set."""
    verdict, *other_rows = (format_row(label, text) for label, text in summary.list_rows())
    color = None if os.environ.get("NO_COLOR") else _COLOR_BY_STATUS[summary.status]
    click.secho(verdict, fg=color, bold=True)
    click.echo("\n".join(other_rows))
