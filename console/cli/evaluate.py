"""The `dev eval` command, which measures detection time and diagnosis accuracy on simulated clusters."""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from msgspec import to_builtins

from console.diagnose.llm.model_client import NO_MODEL_REASON, ModelSettings, build_model_settings
from console.model.exit_codes import ExitCode
from console.model.fault_catalogue import FAULTS
from console.model.observation import LAB
from console.observe.record import RecordError, read_record
from console.observe.record_truth import list_injections
from console.sim.evaluate import record_score
from console.sim.evaluate.record_score import RecordScore
from console.sim.scenarios import load_scenarios

from .argument_aliases import RenamedOption
from .common import CommandError, Number, build_options, emit_json, run_async
from .help_text import WholeNumber

if TYPE_CHECKING:
    from console.sim.evaluate.eval_case import EvalCase
    from console.sim.evaluate.figures import EvalResult, RecordsResult
    from console.sim.evaluate.flight import FlightResult

QUICK_SEEDS = 1
FULL_SEEDS = 3
SEQUENCES_PER_SEED = 12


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
    "--record",
    "records",
    cls=RenamedOption,
    multiple=True,
    type=click.Path(path_type=Path, exists=True),
    help="Evaluate recordings instead: a file, or a directory with expected.toml.",
)
@click.option(
    "--diagnostician",
    type=click.Choice(["rules", "anthropic"]),
    default="rules",
    show_default=True,
    help="Use rule-based or model diagnosis.",
)
@click.option("--processes", type=WholeNumber(1, 64), default=2, show_default=True, help="Number of worker processes.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON instead of Markdown.")
@click.option("--out", type=click.Path(path_type=Path), help="Output directory for eval.json and eval.md.")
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
    processes: int,
    as_json: bool,
    out: Path | None,
) -> int:
    """Simulate scenarios and controls, diagnose them, and score the results against ground truth."""
    from console.sim.evaluate import eval_report, harness
    from console.sim.evaluate.flight import DETECTION_MODES

    if records:
        return _score_records(records, blind, as_json)
    model = _require_model() if diagnostician == "anthropic" else None
    count = seeds or (QUICK_SEEDS if quick else FULL_SEEDS)
    chosen = list(range(seed, seed + count))
    cases = _build_cases(ids, chosen, quick=quick, steady=steady, style=style or "session")
    modes = ("data-plane",) if blind else DETECTION_MODES
    began = time.perf_counter()
    try:
        flown = harness.run_flights(cases, processes=processes, progress=None if as_json else _print_progress)
    except harness.FlightError as broken:
        raise CommandError(str(broken), ExitCode.CHECK_FAILED) from broken
    result = harness.build_result(flown, modes, chosen)
    if sequence_count is None:
        sequence_count = 0 if ids or blind or style else SEQUENCES_PER_SEED * count
    if sequence_count:
        first = seed * SEQUENCES_PER_SEED
        result["sequences"] = harness.run_sequences(range(first, first + sequence_count), processes=processes)
    if model is not None:
        _add_model_diagnoses(result, flown, model)
    page = eval_report.render_markdown(result, time.perf_counter() - began)
    if out is not None:
        _write_report(out, result, page)
    if as_json:
        emit_json(result)
    else:
        click.echo(page)
    missed_floors = eval_report.list_violations(result) if quick and not ids and not style else []
    for line in missed_floors:
        click.echo(f"below threshold: {line}", err=True)
    return ExitCode.CHECK_FAILED if missed_floors else ExitCode.OK


def _build_cases(ids: tuple[str, ...], seeds: list[int], *, quick: bool, steady: float, style: Any) -> list[EvalCase]:
    from console.sim.evaluate import eval_case, harness

    by_id = load_scenarios()
    unknown = next((i for i in ids if i not in by_id), None)
    if unknown is not None:
        raise CommandError(f"scenario {unknown!r} not found; see `chaos-console catalogue list`", ExitCode.USAGE)
    selected = [by_id[i] for i in ids] if ids else list(by_id.values())
    not_checkable = next((s for s in selected if ids and s.not_checkable), None)
    if not_checkable is not None:
        raise CommandError(f"{not_checkable.id} is not checkable: {not_checkable.not_checkable}", ExitCode.USAGE)
    cases = eval_case.build_suite(selected, seeds, quick=quick, style=style)
    hours = steady
    turn = 0
    while hours > 0:
        cases.append(harness.build_quiet_case(seeds[0] * 10_000 + turn, min(hours, 2.0), style))
        hours -= 2.0
        turn += 1
    return cases


def _print_progress(done: int, total: int, flown: FlightResult) -> None:
    if done % 10 == 0 or done == total:
        click.echo(f"  {done} of {total} runs; last {flown.case.title}", err=True)


def _require_model() -> ModelSettings:
    model = build_model_settings(build_options().settings.diagnose)
    if not model.is_available:
        raise CommandError(f"the model is unavailable: {NO_MODEL_REASON}", ExitCode.UNREACHABLE)
    return model


def _add_model_diagnoses(result: EvalResult, flown: list[FlightResult], model: ModelSettings) -> None:

    from console.sim.evaluate import model_diagnosis
    from console.sim.evaluate.score import score_flight, summarize_flights

    explained, usage = run_async(
        model_diagnosis.diagnose_flights(flown, model, FAULTS, lambda line: click.echo(line, err=True))
    )
    rows = [score_flight(f, model_diagnosis.MODEL_MODE) for f in explained]
    result["modes"][model_diagnosis.MODEL_MODE] = summarize_flights(rows)
    result["flights"] += [{"mode": model_diagnosis.MODEL_MODE, **to_builtins(r)} for r in rows]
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
        records = [_score_record(path, mode == "data-plane") for place in places for path in _list_record_files(place)]
        result[mode] = {
            **record_score.summarize_records(records),
            "records": [record_score.to_json(r) for r in records],
        }
    if as_json:
        emit_json(result)
    else:
        click.echo(record_score.format_result(result))
    return (
        ExitCode.OK
        if all(mode["score"] >= record_score.PASS_SCORE for mode in result.values())
        else ExitCode.CHECK_FAILED
    )


def _list_record_files(place: Path) -> list[Path]:
    files = sorted(place.glob("*.jsonl*")) if place.is_dir() else [place]
    if not files:
        raise CommandError(f"{place}: no recordings found (*.jsonl, *.jsonl.gz)", ExitCode.USAGE)
    return files


def _score_record(path: Path, blind: bool) -> RecordScore:
    from console.session.replay.json_report import build_report

    try:
        record = read_record(path)
        expected = record_score.read_expectations(path.parent)
    except (RecordError, record_score.ExpectationError) as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    reading = record_score.build_expectation(
        expected.get(path.name), list_injections(record.iterate_source(LAB)), record.duration
    )
    return record_score.score_record(
        path.name, record.duration, reading, build_report(record, blind=blind)["incidents"]
    )


def _write_report(folder: Path, result: EvalResult, page: str) -> None:
    try:
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "eval.json").write_text(json.dumps(result, indent=1), encoding="utf-8")
        (folder / "eval.md").write_text(page, encoding="utf-8")
    except OSError as error:
        raise CommandError(f"--out {folder}: {error.strerror or error}", ExitCode.USAGE) from error
