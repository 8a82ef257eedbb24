"""The `catalogue` and `dev advice` commands, which test diagnoses and advisor answers against known cases."""

import os
from collections import Counter

import click
from msgspec import to_builtins

from console.cli.commands.completion import FAILURE_MODE, FAILURE_MODE_OR_ALL
from console.cli.common import CommandError, load_config_file
from console.cli.output.help_text import CommandGroup, WholeNumber
from console.cli.output.plain_output import emit_json, print_table
from console.cli.output.progress import show_progress
from console.cli.running import query_database, run_async
from console.extras.assessment.question_file import HELD_OUT_GROUP, load_worlds
from console.model.exit_codes import ExitCode
from console.model.session.listed_rows import TrialOutcome
from console.sim.scenarios import Scenario, ScenarioError, load_scenarios
from console.sim.scenarios.scenario import ATTACK_FAMILY
from console.storage import trials
from console.util.formatting import find_nearest
lazy from console.extras.assessment.advice_eval import MIN_CORRECT_SHARE, score_advisor
lazy from console.extras.assessment.scripted_model import answer_from_facts
lazy from console.extras.assessment.trial import TrialVerdict, run_trials
lazy from console.sim.evaluate import harness

lazy from .trial import CHECKED_APART

_AVAILABILITY_TEXTS = {"live": "can be injected live", "simulated": "simulated only", "neither": "cannot be injected"}


@click.command()
@click.option("--quick", is_flag=True, help="Ask only some of the questions.")
@click.option("--scripted", is_flag=True, help="Use a mock model API server.")
@click.option(
    "--questions",
    "group",
    type=click.Choice(["everyday", "held-out"]),  # must match the groups in question_file.py
    help="Question set: 90 everyday or 30 held-out questions.",
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def advice(quick: bool, scripted: bool, group: str | None, as_json: bool) -> int:
    """Score the advisor on 60 known-answer questions, or on --questions."""
    return evaluate_advisor(quick=quick, scripted=scripted, group=group or "", as_json=as_json)


def evaluate_advisor(*, quick: bool, scripted: bool, as_json: bool, group: str = "") -> int:
    """Score the advisor and print its wrong answers. Returns exit code 1 if accuracy is below the threshold.

    A model answers if it is enabled.
    """
    if scripted:
        os.environ["ANTHROPIC_API_KEY"] = "nobody-asks-for-it"  # the local mock server accepts any key
    chosen_worlds = [world for world in load_worlds(group) if world.quick or not quick]
    scored_answers = score_advisor(chosen_worlds, load_config_file(), answer_from_facts if scripted else None)

    correct_count = sum(answer.is_correct for answer in scored_answers)
    passed = correct_count >= MIN_CORRECT_SHARE * len(scored_answers)
    if as_json:
        emit_json(
            {
                "right": correct_count,
                "questions": len(scored_answers),
                "floor": MIN_CORRECT_SHARE,
                "answers": [to_builtins(answer) for answer in scored_answers],
            }
        )
    else:
        wrong_rows = [
            (answer.world, answer.question, "; ".join(answer.mistakes))
            for answer in scored_answers
            if not answer.is_correct
        ]
        if wrong_rows and group != HELD_OUT_GROUP:  # hide held-out questions to prevent overfitting
            print_table(wrong_rows, ("world", "question", "wrong"))
        authors = Counter(answer.author for answer in scored_answers)
        click.echo(f"{correct_count} of {len(scored_answers)} correct, answered by {', '.join(authors)}")
    return ExitCode.OK if passed else ExitCode.CHECK_FAILED


@click.group(cls=CommandGroup)
def catalogue() -> None:
    """Test the console against known cluster failure modes."""


def _load_scenarios() -> dict[str, Scenario]:
    try:
        return load_scenarios()
    except ScenarioError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error


def _explain_not_checkable(scenario: Scenario) -> str:
    """Return why the scenario cannot be checked, or an empty string if it can."""
    return "" if scenario.id in CHECKED_APART else scenario.not_checkable


def _find_scenario(name: str) -> Scenario:
    by_id = _load_scenarios()
    by_number = {str(s.number): s for s in by_id.values()}
    scenario = by_id.get(name) or by_number.get(name)
    if scenario is None:
        nearest_name = find_nearest(name, by_id)
        hint = f"; did you mean {nearest_name!r}?" if nearest_name else ""
        raise CommandError(f"unknown scenario {name!r}{hint}", ExitCode.USAGE)
    return scenario


@catalogue.command("list")
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def list_scenarios(as_json: bool) -> int:
    """List the scenarios."""
    scenarios = _load_scenarios().values()
    if as_json:
        emit_json([{**to_builtins(s), "not_checkable": _explain_not_checkable(s)} for s in scenarios])
        return ExitCode.OK

    rows = []
    for scenario in scenarios:
        check = "not checkable" if _explain_not_checkable(scenario) else "checkable"
        rows.append((scenario.number, scenario.id, scenario.name, scenario.where, check))
    print_table(rows, ("no", "id", "name", "injectable", "check"))
    return ExitCode.OK


@catalogue.command("show")
@click.argument("id_", metavar="ID", shell_complete=FAILURE_MODE)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def show_scenario(id_: str, as_json: bool) -> int:
    """Show one scenario: signature, look-alikes, recommended action."""
    scenario = _find_scenario(id_)
    if as_json:
        emit_json({**to_builtins(scenario), "not_checkable": _explain_not_checkable(scenario)})
        return ExitCode.OK

    click.echo(f"{scenario.number}. {scenario.name} ({scenario.id})")
    if scenario.family == ATTACK_FAMILY:
        click.echo(f"   {scenario.reason}; tested on loopback")
    else:
        _print_failure_mode(scenario)
    click.echo(f"\nWhat to do\n   {scenario.action}")
    return ExitCode.OK


def _print_failure_mode(scenario: Scenario) -> None:
    reason = f": {scenario.reason}" if scenario.reason else ""
    click.echo(f"   {_AVAILABILITY_TEXTS[scenario.where]}{reason}")
    faults = " or ".join(scenario.answer.faults) or "-"
    click.echo(f"   correct diagnosis: {faults}, component {scenario.answer.component}")
    if scenario.not_checkable:
        if _explain_not_checkable(scenario):
            click.echo(f"   not checkable here: {scenario.not_checkable}")
        else:
            click.echo(f"   uses a dedicated check instead of a simulated run: {scenario.not_checkable}")
    click.echo(f"   severities {', '.join(scenario.stage.severities)}; loads {', '.join(scenario.stage.loads)}")

    click.echo("\nSymptoms by source")
    for source, text in scenario.signature.items():
        click.echo(f"   {source:9s} {text}")

    click.echo("\nSimilar scenarios, and how they differ")
    for other_id, text in scenario.look_alikes.items():
        click.echo(f"   {other_id}: {text}")


@catalogue.command("run")
@click.argument("id_", metavar="ID|all", shell_complete=FAILURE_MODE_OR_ALL)
@click.option(
    "--seed",
    type=WholeNumber(0, 10**6),
    default=1,
    show_default=True,
    help="Random seed for reproducible cases.",
)
@click.option(
    "--blind/--host-aware",
    default=True,
    show_default=True,
    help="Score diagnoses without or with platform events.",
)
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def run_scenarios(id_: str, seed: int, blind: bool, as_json: bool) -> int:
    """Test failure modes on simulated clusters and report each as defended, failed, or not checkable.

    A mode is defended if it is detected and correctly diagnosed with no false alarm. Exits 1 if a critical or
    requested mode fails. Results are saved; `M` in the console shows the trend.
    """
    chosen_scenarios = list(_load_scenarios().values()) if id_ == "all" else [_find_scenario(id_)]
    mode = "data-plane" if blind else "host-aware"
    try:
        with show_progress("failure modes", len(chosen_scenarios)) as report_progress:
            verdicts = run_trials(chosen_scenarios, seed, mode, lambda done, *_: report_progress(done))
    except harness.FlightError as error:
        raise CommandError(str(error), ExitCode.CHECK_FAILED) from error

    _save_results(seed, mode, verdicts)
    if as_json:
        emit_json([to_builtins(v) for v in verdicts])
    else:
        _print_verdicts(verdicts)

    failures = [verdict for verdict in verdicts if verdict.result is TrialOutcome.FAILED]
    if id_ == "all":
        failures = [verdict for verdict in failures if verdict.critical]
    return ExitCode.CHECK_FAILED if failures else ExitCode.OK


def _print_verdicts(verdicts: list[TrialVerdict]) -> None:
    rows = []
    for verdict in verdicts:
        severity = "critical" if verdict.critical else ""
        rows.append((verdict.id, severity, verdict.result, verdict.evidence))
    print_table(rows, ("id", "", "result", "evidence"))

    counts = Counter(verdict.result for verdict in verdicts)
    click.echo(", ".join(f"{counts[outcome]} {outcome.label}" for outcome in TrialOutcome if counts[outcome]))


def _save_results(seed: int, mode: str, verdicts: list[TrialVerdict]) -> None:
    """Save the results for the trend. A storage error is reported but does not affect the exit code."""
    rows = [(v.id, v.result.label, v.evidence) for v in verdicts]
    try:
        run_async(query_database(lambda db: trials.add_trial(db, seed, mode, rows)))
    except CommandError as failure:
        click.echo(f"failed to save the results: {failure.message}", err=True)
