"""The `dev eval` command, which measures detection time and diagnosis accuracy on simulated clusters."""

import asyncio
import json
import time
from pathlib import Path
from typing import Any

import click
from msgspec import to_builtins

from console.cli.common import CommandError, load_config_file
from console.cli.options.option_types import UserPath
from console.cli.options.quantities import Number
from console.cli.output.help_text import WholeNumber
from console.cli.output.plain_output import emit_json
from console.cli.running import run_async
from console.model.exit_codes import ExitCode
from console.model.fault_types import FAULTS
from console.model.observation import LAB
from console.monitor.diagnose.llm.model_client import ModelClient, RequestRefusedError
from console.monitor.observe.record import FlightRecord, RecordError, read_record
from console.monitor.observe.record_truth import list_injections
from console.session.diagnosis.model_gate import ModelGate
from console.session.model_evaluation.asks import ask_about_record
from console.session.model_evaluation.file_model import FileModel
from console.session.model_evaluation.score import ModelScore, format_score, score_fault, summarize_results
from console.sim.evaluate import record_score
from console.sim.evaluate.record_score import RecordScore
from console.sim.scenarios import Scenario, load_scenarios
from console.util.formatting import pluralize
lazy from console.reports.incident_report import replay_observations
lazy from console.session.replay.json_report import list_incidents
lazy from console.session.simulation.sql_evaluation import score_sql_outage
lazy from console.sim.evaluate import eval_case, eval_report, harness, model_diagnosis
lazy from console.sim.evaluate.eval_case import EvalCase
lazy from console.sim.evaluate.figures import EvalResult, RecordsResult
lazy from console.sim.evaluate.flight import DETECTION_MODES, FlightResult
lazy from console.sim.evaluate.score import score_flight, summarize_flights
lazy from console.sim.evaluate.shown_causes import WatchedPipeline
lazy from console.sim.evaluate.sql_outages import SQL_OUTAGES

QUICK_SEEDS = 1
FULL_SEEDS = 3
SEQUENCES_PER_SEED = 12
_MAX_STEADY_CASE_HOURS = 2.0  # Fault-free time is split into cases of this length.
_STEADY_SEED_SPACING = 10_000  # Keeps the fault-free cases of different seeds distinct.


@click.command("eval")
@click.option("--seed", type=WholeNumber(0, 10**6), default=1, show_default=True, help="First random seed.")
@click.option("--seeds", type=WholeNumber(1, 1000), help="Number of seeds (default 3; 1 with --quick).")
@click.option("--scenario", "ids", multiple=True, metavar="ID", help="Run only this scenario. Repeatable.")
@click.option("--blind", is_flag=True, help="Evaluate only diagnoses made without platform events.")
@click.option("--quick", is_flag=True, help="Run one case per scenario; fail if a metric is below its threshold.")
@click.option(
    "--steady",
    type=Number(0, 10_000),
    default=0.0,
    metavar="HOURS",
    help="Fault-free hours to simulate, to count false alarms.",
)
@click.option(
    "--sequences",
    "sequence_count",
    type=WholeNumber(0, 10_000),
    help="Number of demo-paced fault sequences (default 12 per seed; 0 with --scenario or --blind).",
)
@click.option("--recorder", "style", flag_value="recorder", help="Use the recorder's polling rate.")
@click.option(
    "--at-rest",
    "style",
    flag_value="at-rest",
    help="Use the slower polling rate of an idle console.",
)
@click.option(
    "--records",
    multiple=True,
    type=UserPath(path_type=Path, exists=True),
    help="Evaluate recordings instead: a file, or a directory with expected.toml.",
)
@click.option(
    "--diagnostician",
    type=click.Choice(["rules", "anthropic"]),
    default="rules",
    show_default=True,
    help="Use rule-based or model diagnosis.",
)
@click.option(
    "--answers",
    type=UserPath(path_type=Path),
    help="With --records: score the model answers in this directory, and write the unanswered requests there.",
)
@click.option("--processes", type=WholeNumber(1, 64), default=2, show_default=True, help="Number of worker processes.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON instead of Markdown.")
@click.option("--out", type=UserPath(path_type=Path), help="Output directory for eval.json and eval.md.")
def evaluate(
    seed: int,
    seeds: int | None,
    ids: tuple[str, ...],
    blind: bool,
    quick: bool,
    steady: float,
    sequence_count: int | None,
    style: str | None,
    records: tuple[Path, ...],
    diagnostician: str,
    answers: Path | None,
    processes: int,
    as_json: bool,
    out: Path | None,
) -> int:
    """Simulate scenarios and controls, diagnose them, and score the results against ground truth."""
    if answers is not None and (not records or diagnostician != "rules"):
        raise CommandError("--answers needs --records, and replaces --diagnostician", ExitCode.USAGE)
    model = _require_model() if diagnostician == "anthropic" else None
    if records:
        return _evaluate_records(records, model, answers, blind, as_json)
    default_seed_count = QUICK_SEEDS if quick else FULL_SEEDS
    seed_count = seeds or default_seed_count
    chosen_seeds = list(range(seed, seed + seed_count))
    cases = _build_cases(ids, chosen_seeds, quick=quick, steady=steady, style=style or "session")
    modes = ("data-plane",) if blind else DETECTION_MODES

    began = time.perf_counter()
    try:
        flights = harness.run_flights(cases, processes=processes, progress=None if as_json else _print_progress)
    except harness.FlightError as error:
        raise CommandError(str(error), ExitCode.CHECK_FAILED) from error
    result = harness.build_result(flights, modes, chosen_seeds)
    is_partial_run = ids or blind or style
    if not is_partial_run:
        result["sql_outages"] = [score_sql_outage(name, each) for name in SQL_OUTAGES for each in chosen_seeds]
    if sequence_count is None:
        sequence_count = 0 if is_partial_run else SEQUENCES_PER_SEED * seed_count
    if sequence_count:
        first = seed * SEQUENCES_PER_SEED
        result["sequences"] = harness.run_sequences(range(first, first + sequence_count), processes=processes)
    if model is not None:
        _add_model_diagnoses(result, flights, model)

    page = eval_report.render_markdown(result, time.perf_counter() - began)
    if out is not None:
        _write_report(out, result, page)
    if as_json:
        emit_json(result)
    else:
        click.echo(page)

    checks_thresholds = quick and not ids and not style
    violations = eval_report.list_violations(result) if checks_thresholds else []
    for line in violations:
        click.echo(f"below threshold: {line}", err=True)
    return ExitCode.CHECK_FAILED if violations else ExitCode.OK


def _build_cases(ids: tuple[str, ...], seeds: list[int], *, quick: bool, steady: float, style: Any) -> list[EvalCase]:
    cases = eval_case.build_suite(_select_scenarios(ids), seeds, quick=quick, style=style)
    remaining_hours = steady
    case_seed = seeds[0] * _STEADY_SEED_SPACING
    while remaining_hours > 0:
        cases.append(harness.build_quiet_case(case_seed, min(remaining_hours, _MAX_STEADY_CASE_HOURS), style))
        remaining_hours -= _MAX_STEADY_CASE_HOURS
        case_seed += 1
    return cases


def _select_scenarios(ids: tuple[str, ...]) -> list[Scenario]:
    """Return the scenarios with these IDs, or all by default. Raises CommandError."""
    scenarios = load_scenarios()
    if not ids:
        return list(scenarios.values())
    for scenario_id in ids:
        if scenario_id not in scenarios:
            message = f"scenario {scenario_id!r} not found; see `chaos-console catalogue list`"
            raise CommandError(message, ExitCode.USAGE)
    selected = [scenarios[scenario_id] for scenario_id in ids]
    for scenario in selected:
        if scenario.not_checkable:
            raise CommandError(f"{scenario.id} is not checkable: {scenario.not_checkable}", ExitCode.USAGE)
    return selected


def _print_progress(done: int, total: int, flight: FlightResult) -> None:
    if done % 10 == 0 or done == total:
        click.echo(f"  {done} of {total} runs; last {flight.case.title}", err=True)


def _require_model() -> ModelClient:
    gate = ModelGate(load_config_file(), is_requested=True)
    if refusal := gate.refusal:
        raise CommandError(f"the model is unavailable: {refusal}", ExitCode.UNREACHABLE)
    return gate.create_client()


def _add_model_diagnoses(result: EvalResult, flights: list[FlightResult], model: ModelClient) -> None:
    try:
        diagnosed_flights, usage = run_async(
            model_diagnosis.diagnose_flights(flights, model, FAULTS, lambda line: click.echo(line, err=True))
        )
    except RequestRefusedError as error:
        raise CommandError(str(error), ExitCode.REFUSED) from error
    rows = [score_flight(flight, model_diagnosis.MODEL_MODE) for flight in diagnosed_flights]
    result["modes"][model_diagnosis.MODEL_MODE] = summarize_flights(rows)
    result["flights"] += [{"mode": model_diagnosis.MODEL_MODE, **to_builtins(row)} for row in rows]
    result["model"] = {
        "asked": usage.requests,
        "failed": usage.failures,
        "tokens_in": usage.tokens_in,
        "tokens_out": usage.tokens_out,
    }


def _score_records(places: tuple[Path, ...], blind: bool, as_json: bool) -> int:
    """Score recordings of real clusters against their expected results.

    These scores are never combined with those of simulated runs.
    """
    result: dict[str, RecordsResult] = {}
    modes = ("data-plane",) if blind else ("host-aware", "data-plane")
    for mode in modes:
        records = []
        for place in places:
            records += [_score_record(path, blind=mode == "data-plane") for path in _list_record_files(place)]
        result[mode] = {
            **record_score.summarize_records(records),
            "records": [record_score.to_json(record) for record in records],
        }
    if as_json:
        emit_json(result)
    else:
        click.echo(record_score.format_result(result))
    has_passed = all(summary["score"] >= record_score.PASS_SCORE for summary in result.values())
    return ExitCode.OK if has_passed else ExitCode.CHECK_FAILED


def _list_record_files(place: Path) -> list[Path]:
    files = sorted(place.glob("*.jsonl*")) if place.is_dir() else [place]
    if not files:
        raise CommandError(f"{place}: no recordings found (*.jsonl, *.jsonl.gz)", ExitCode.USAGE)
    return files


def _load_record(path: Path) -> tuple[FlightRecord, record_score.RecordExpectation]:
    try:
        record = read_record(path)
        expected = record_score.read_expectations(path.parent)
    except (RecordError, record_score.ExpectationError) as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    injections = list_injections(record.iterate_source(LAB))
    return record, record_score.build_expectation(expected.get(path.name), injections, record.duration)


def _score_record(path: Path, blind: bool) -> RecordScore:
    record, expectation = _load_record(path)
    pipeline = WatchedPipeline(blind=blind, sparse=record.sparse)
    for _ in replay_observations(record, pipeline):
        pass
    incidents = list_incidents(pipeline)
    return record_score.score_record(path.name, record.duration, expectation, incidents, pipeline.list_shown())


def _score_model(places: tuple[Path, ...], client: ModelClient, name: str, blind: bool) -> ModelScore:
    async def ask_about_all() -> ModelScore:
        results = []
        all_asks = []
        try:
            for path in paths:
                record, expectation = await asyncio.to_thread(_load_record, path)
                asks = await ask_about_record(record, client, blind=blind)
                results += [score_fault(path.name, expected, asks) for expected in expectation.must]
                all_asks += asks
        finally:
            await client.close()
        return summarize_results(name, results, all_asks)

    paths = [path for place in places for path in _list_record_files(place)]
    try:
        return run_async(ask_about_all())
    except RequestRefusedError as error:
        raise CommandError(str(error), ExitCode.REFUSED) from error


def _evaluate_records(
    places: tuple[Path, ...], model: ModelClient | None, answers: Path | None, blind: bool, as_json: bool
) -> int:
    if model is not None:
        score = _score_model(places, model, model.settings.model, blind)
    elif answers is not None:
        files = FileModel(answers)
        score = _score_model(places, files, "answer files, with estimated tokens", blind)
        if files.unanswered:
            message = f"{pluralize(len(files.unanswered), 'request')} in {answers} unanswered"
            raise CommandError(f"{message}; add NAME.answer.json for each, and rerun", ExitCode.NOT_RUN)
    else:
        return _score_records(places, blind, as_json)
    if as_json:
        emit_json(to_builtins(score))
    else:
        click.echo(format_score(score))
    has_passed = score.faults and score.last_correct >= record_score.PASS_SCORE * score.faults
    return ExitCode.OK if has_passed else ExitCode.CHECK_FAILED


def _write_report(folder: Path, result: EvalResult, page: str) -> None:
    try:
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "eval.json").write_text(json.dumps(result, indent=1), encoding="utf-8")
        (folder / "eval.md").write_text(page, encoding="utf-8")
    except OSError as error:
        raise CommandError(f"--out {folder}: {error.strerror or error}", ExitCode.USAGE) from error
