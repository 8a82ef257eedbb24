"""The command `dev advice`: score the advisor's answers to questions whose answers are known."""

from __future__ import annotations

import os
from collections import Counter
from dataclasses import asdict

import click

from console.model.exit_codes import ExitCode

from .common import build_options, emit_json, print_table


@click.command()
@click.option("--quick", is_flag=True, help="Only some of the questions.")
@click.option("--scripted", is_flag=True, help="A stand-in for the model answers, over the API's protocol.")
@click.option(
    "--questions",
    "group",
    type=click.Choice(["everyday", "held-out"]),  # as in console/extras/assessment/question_file.py
    help="90 questions in users' words, or 30 that no answer was fitted to.",
)
@click.option("--json", "as_json", is_flag=True, help="One JSON object.")
def advice(quick: bool, scripted: bool, group: str | None, as_json: bool) -> int:
    """Ask the advisor 60 questions with known answers, or those of --questions."""
    return evaluate_advisor(quick=quick, scripted=scripted, group=group or "", as_json=as_json)


def evaluate_advisor(*, quick: bool, scripted: bool, as_json: bool, group: str = "") -> int:
    """Ask the questions and print the wrong answers; exit 1 below the floor. With a key a model answers."""
    from console.extras.assessment.advice_eval import MIN_CORRECT_SHARE, score_advisor
    from console.extras.assessment.question_file import HELD_OUT_GROUP, load_worlds
    from console.extras.assessment.scripted_model import answer_from_facts

    if scripted:
        os.environ["ANTHROPIC_API_KEY"] = "nobody-asks-for-it"  # the stand-in on the loopback accepts any key
    chosen = [w for w in load_worlds(group) if w.quick or not quick]
    scored = score_advisor(chosen, build_options().settings, answer_from_facts if scripted else None)
    right, passed = sum(s.right for s in scored), sum(s.right for s in scored) >= MIN_CORRECT_SHARE * len(scored)
    if as_json:
        emit_json(
            {
                "right": right,
                "questions": len(scored),
                "floor": MIN_CORRECT_SHARE,
                "answers": [asdict(s) for s in scored],
            }
        )
    else:
        wrong = [(s.world, s.asks, "; ".join(s.wrong)) for s in scored if not s.right]
        if wrong and group != HELD_OUT_GROUP:  # who sees them would fit the answers to them
            print_table(wrong, ("world", "question", "wrong"))
        authors = Counter(s.author for s in scored)
        click.echo(f"{right} of {len(scored)} right, answered by {', '.join(authors)}")
    return ExitCode.OK if passed else ExitCode.CHECK_FAILED
