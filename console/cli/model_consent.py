"""Asks at the terminal whether the model may be used."""

import sys
import textwrap

import click

from console.cli.running import run_async
from console.session.diagnosis.model_gate import ModelGate
from console.settings import Settings
from console.util.pending_input import discard_pending_input


def ask_for_consent(settings: Settings) -> None:
    """Ask once, and store the answer. Without a terminal, nothing is asked or stored."""
    gate = ModelGate(settings)
    if not (gate.question and sys.stdin.isatty() and sys.stderr.isatty()):
        return
    click.echo(textwrap.fill(gate.question, 79, break_on_hyphens=False), err=True)
    discard_pending_input()
    is_allowed = click.confirm("Use the model from now on?", err=True)
    if error := run_async(gate.store_answer(is_allowed=is_allowed)):
        click.echo(error, err=True)
