"""Prints the result layout that experiments and all tests share."""

from __future__ import annotations

import click

from console.model.result_summary import LABEL_WIDTH, ResultSummary

from .wrapped_text import wrap_text


def format_row(label: str, text: str) -> str:
    """Format a labeled line that aligns with the summary."""
    wrapped = wrap_text(text, "-" * LABEL_WIDTH)  # A blank label would change the hanging indent.
    return label.ljust(LABEL_WIDTH) + wrapped[LABEL_WIDTH:]


def print_summary(summary: ResultSummary) -> None:
    for label, text in summary.list_rows():
        click.echo(format_row(label, text))
