"""The `synth` command, which finds contradictions in a run or discussion and writes a decision record."""

from enum import Enum, auto
from pathlib import Path
from typing import NamedTuple

import click
from msgspec import Struct

from console.cli.common import CommandError
from console.cli.model_consent import ask_for_consent
from console.cli.options.option_groups import Callback, add_options, group_options
from console.cli.options.option_types import FREE_TEXT, UserPath
from console.cli.output.help_text import CommandGroup
from console.cli.output.plain_output import emit_json
from console.cli.running import query_database, run_async
from console.extras.synthesis import checksums, local_reader, model_reader, steps
from console.extras.synthesis.claim import Claim, Contradiction
from console.extras.synthesis.decision_graph import NotDrawnError
from console.extras.synthesis.local_models import LocalModelError, LocalModels
from console.extras.synthesis.steps import SynthesisInput, choose_session_name
from console.model.exit_codes import ExitCode
from console.monitor.diagnose.llm.message import DiagnosisError
from console.session.diagnosis.model_gate import ModelGate
from console.settings import Settings, load_settings
from console.storage import Database, runs
from console.util.formatting import pluralize
from console.util.input import caps, text_file
from console.util.own_process import describe_operator
from console.util.safe_output import clean_line
from console.util.structs import replace

from .steps import SessionFiles, check_session_name

MAX_INPUTS = 50
EMPTY_NOTE = "no --input or --run: the decision is open; add it to the record, then seal it with `synth notarize`"
RULES_NOTE = "analyzed with keyword heuristics, which can miss most contradictions: {reason}; --local-model finds more"


class _Step(Enum):
    """What a command writes.

    - CONTRADICTIONS reads the input and writes the contradictions.
    - DECISION writes the decision record.
    - MAP writes the graphs.
    - SEAL writes the checksums and the summary, and seals them. Both `notarize` and `summary` run it.
    - ALL runs all four, in that order.

    A later step reads the saved contradictions, or finds them first if they are missing and it has input. MAP and SEAL
    read the saved decision record, or write it first if it is missing.
    """

    CONTRADICTIONS = auto()
    DECISION = auto()
    MAP = auto()
    SEAL = auto()
    ALL = auto()

    def includes(self, step: _Step) -> bool:
        """Return whether running this step runs `step`."""
        return self in (step, _Step.ALL)


class _TextAnalysis(NamedTuple):
    """What a model found in the input texts."""

    model_contradictions: list[Contradiction] | None  # None if no model read them, so the heuristics must be used
    notes: list[str]  # on how the texts were analyzed


class _StepResult(Struct, frozen=True):
    written_files: list[Path]
    contradictions: list[Contradiction]
    notes: list[str]


class _StepArgs(Struct, frozen=True, kw_only=True):
    topic: str | None
    session: str | None
    participants: str
    inputs: tuple[str, ...]
    run_id: str | None
    local_model: bool
    model_folder: str | None
    out: str
    force: bool
    as_json: bool


def _add_step_options(command: Callback) -> Callback:
    options = (
        click.option("--topic", metavar="TEXT", type=FREE_TEXT, help="Discussion topic."),
        click.option("--session", metavar="NAME", help="Session name for the files. [default: date and topic]"),
        click.option("--participants", metavar="A,B", type=FREE_TEXT, default="", help="Participant names."),
        click.option(
            "--input", "inputs", metavar="FILE", type=UserPath(), multiple=True, help="Discussion file to analyze."
        ),
        click.option("--run", "run_id", metavar="RUN", help="Experiment run to summarize."),
        click.option(
            "--local-model",
            is_flag=True,
            help=(
                "Use a local model; no text leaves this host. Requires the nli extra; downloads 840 MB on first use."
            ),
        ),
        click.option(
            "--model-folder", metavar="DIR", type=UserPath(), help="Like --local-model, with models from DIR."
        ),
        click.option(
            "--out",
            metavar="DIR",
            type=UserPath(),
            default="synthesis_output",
            show_default=True,
            help="Output directory.",
        ),
        click.option("--force", is_flag=True, help="Overwrite an existing session."),
        click.option("--json", "as_json", is_flag=True, help="Print the result as JSON."),
    )
    command = group_options("options", _StepArgs)(command)
    return add_options(command, options)


@click.group(cls=CommandGroup, invoke_without_command=True)
@_add_step_options
@click.pass_context
def synth(context: click.Context, /, options: _StepArgs) -> int:
    """Summarize a run or discussion: contradictions, decision.

    \b
    Examples:
      chaos-console synth --topic "Store loss" --run 20261217T101500
      chaos-console synth --topic "Roadmap" --participants Ann,Bo --input notes.txt --input answer.md
      chaos-console synth --topic "Roadmap" --input notes.txt --local-model
      chaos-console synth verify --session 2026-12-17-store-loss
    """
    if context.invoked_subcommand is not None:
        if _is_local(options):  # subcommands ignore these options and might send the texts to Anthropic
            raise CommandError("--local-model and --model-folder must follow the step name", ExitCode.USAGE)
        return ExitCode.OK
    return _run_step(_Step.ALL, options)


@synth.command("contradictions")
@_add_step_options
def find_contradictions(options: _StepArgs) -> int:
    """List contradictory claims, their authors, and how to resolve them."""
    return _run_step(_Step.CONTRADICTIONS, options)


@synth.command("decision")
@_add_step_options
def write_decision(options: _StepArgs) -> int:
    """Write the decision record (YAML)."""
    return _run_step(_Step.DECISION, options)


@synth.command("map")
@_add_step_options
def write_map(options: _StepArgs) -> int:
    """Write this session's part of the map (DOT), and merge it into the shared map."""
    return _run_step(_Step.MAP, options)


@synth.command("notarize")
@_add_step_options
def notarize_files(options: _StepArgs) -> int:
    """Seal the checksums of all session files in the audit log."""
    return _run_step(_Step.SEAL, options)


@synth.command("summary")
@_add_step_options
def write_summary(options: _StepArgs) -> int:
    """Write a Markdown summary."""
    return _run_step(_Step.SEAL, options)


@synth.command("verify")
@click.option("--session", metavar="NAME", required=True, help="Session to verify.")
@click.option(
    "--out", metavar="DIR", type=UserPath(), default="synthesis_output", show_default=True, help="Output directory."
)
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def verify_seal(session: str, out: str, as_json: bool) -> int:
    """Compare a session's files with their seal; exit 1 if any file has changed."""
    files = _create_session_files(session, out)
    changes = run_async(
        query_database(lambda db: checksums.find_changes(db, session, files.checksum_file, files.summary, files.folder))
    )
    if as_json:
        emit_json({"session": session, "whole": not changes, "wrong": changes})
    else:
        click.echo("\n".join(changes) or f"{session}: unchanged since it was sealed")
    return ExitCode.CHECK_FAILED if changes else ExitCode.OK


def _create_session_files(session: str, output_folder: str) -> SessionFiles:
    try:
        return SessionFiles(Path(output_folder), check_session_name(session))
    except ValueError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error


def _run_step(step: _Step, options: _StepArgs) -> int:
    """Run one step along with its prerequisites, or run all steps."""
    topic = (options.topic or "").strip()
    needs_topic = step in (_Step.ALL, _Step.CONTRADICTIONS, _Step.DECISION) or not options.session
    if needs_topic and not topic:
        raise CommandError("--topic is required", ExitCode.USAGE)
    files = _create_session_files(options.session or choose_session_name(topic), options.out)
    if step is _Step.ALL and files.existing_files and not options.force:
        raise CommandError(
            f"session {files.session} already exists: {files.existing_files[0]}; --force overwrites it",
            ExitCode.REFUSED,
        )

    try:
        result = _execute_step(step, files, topic, options)
    except OSError as error:
        raise CommandError(f"failed to write the files: {error}", ExitCode.NOT_RUN) from error
    except ValueError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error

    _print_result(files.session, result, as_json=options.as_json)
    return ExitCode.OK


def _is_local(options: _StepArgs) -> bool:
    return options.local_model or options.model_folder is not None


def _execute_step(step: _Step, files: SessionFiles, topic: str, options: _StepArgs) -> _StepResult:
    """Read the input if the step needs it, and write the step's files.

    Raises:
        OSError: If a file cannot be read or written.
        ValueError: If the input is invalid.
        CommandError: If the local models cannot be loaded.
    """
    has_input = bool(options.inputs or options.run_id)
    always_analyzes = step.includes(_Step.CONTRADICTIONS)
    if always_analyzes or has_input:
        material = run_async(query_database(lambda db: _read_material(db, topic, options)))
    else:
        material = SynthesisInput(topic)
    needs_analysis = always_analyzes or (has_input and not files.contradictions.exists())
    analysis = _analyze_texts(material, options) if needs_analysis else None
    result = run_async(query_database(lambda db: _write_files(db, step, files, material, analysis)))

    notes = [pluralize(len(result.contradictions), "contradiction"), *result.notes]
    if always_analyzes and not has_input:
        notes.append(EMPTY_NOTE)
    were_texts_analyzed = needs_analysis and material.texts
    if _is_local(options) and not were_texts_analyzed:
        notes.append("the local model was not used: it reads --input in the step `contradictions`")
    return replace(result, notes=notes)


async def _write_files(
    db: Database, step: _Step, files: SessionFiles, material: SynthesisInput, analysis: _TextAnalysis | None
) -> _StepResult:
    """Write the files for a step. Without an `analysis`, the saved contradictions are used.

    Raises OSError, ValueError, or StorageError on failure.
    """
    notes = list[str]()
    written_files = []
    if analysis is None:
        contradictions = steps.read_contradictions(files)
    else:
        notes += analysis.notes
        contradictions = steps.write_contradictions(files, material, analysis.model_contradictions)
        written_files.append(files.contradictions)
    if step is _Step.CONTRADICTIONS:
        return _StepResult(written_files, contradictions, notes)

    if step.includes(_Step.DECISION) or not files.decision.exists():
        record = steps.write_decision(files, material, contradictions)
        written_files.append(files.decision)
    else:
        record = steps.read_decision(files)

    if step.includes(_Step.MAP):
        try:
            steps.write_graphs(files, record, contradictions, material.run)
        except NotDrawnError as error:
            notes.append(str(error))
        written_files += [files.session_graph, files.merged_graph]

    if step.includes(_Step.SEAL):
        if material.input_paths or material.run:
            input_paths = _list_sealed_inputs(material)
        else:  # keep the inputs that were sealed before
            input_paths = steps.list_checksummed_inputs(files)
        checksum_lines = steps.write_checksums(files, input_paths)
        written_files += [files.checksum_file, steps.write_summary(files, record, contradictions, checksum_lines)]
        await steps.seal_files(db, describe_operator(), files, record, contradictions)
    return _StepResult(written_files, contradictions, notes)


def _print_result(session: str, result: _StepResult, *, as_json: bool) -> None:
    paths = [str(path) for path in result.written_files]
    if as_json:
        emit_json(
            {
                "session": session,
                "files": paths,
                "contradictions": len(result.contradictions),
                "notes": result.notes,
                "pairs": [[_format_claim(each.first), _format_claim(each.second)] for each in result.contradictions],
                "found_by": [clean_line(each.found_by, 200) for each in result.contradictions],
            }
        )
        return
    click.echo("\n".join([*paths, *result.notes]))
    for contradiction in result.contradictions:
        click.echo(f"- {_format_claim(contradiction.first)}")
        click.echo(f"  {_format_claim(contradiction.second)}")
        click.echo(f"  ({clean_line(contradiction.found_by, 200)})")


def _format_claim(claim: Claim) -> str:
    return clean_line(f"{claim.source}: {claim.says}", 300)


def _analyze_texts(material: SynthesisInput, options: _StepArgs) -> _TextAnalysis:
    if not material.texts:
        return _TextAnalysis(None, [])
    if _is_local(options):
        return _ask_local_model(material, options.model_folder)
    settings = load_settings()
    ask_for_consent(settings)
    return run_async(_ask_language_model(material, settings))


def _ask_local_model(material: SynthesisInput, folder: str | None) -> _TextAnalysis:
    """Analyze the texts with the local models. Call this outside the event loop so that Ctrl+C is not delayed."""
    try:
        models = LocalModels(None if folder is None else Path(folder), lambda message: click.echo(message, err=True))
    except LocalModelError as error:
        raise CommandError(str(error), ExitCode.UNREACHABLE) from error
    contradictions, notes = local_reader.find_contradictions(material.statements, models)
    return _TextAnalysis(contradictions, notes)


async def _ask_language_model(material: SynthesisInput, settings: Settings) -> _TextAnalysis:
    gate = ModelGate(settings)
    try:
        contradictions = await model_reader.find_contradictions(material.statements, gate)
    except DiagnosisError as error:
        return _TextAnalysis(None, [f"analyzed with heuristics: the model request failed: {error}"])
    if contradictions is None:
        notes = [RULES_NOTE.format(reason=gate.refusal)] if gate.refusal else []
        return _TextAnalysis(None, notes)
    return _TextAnalysis(contradictions, [f"analyzed by {gate.model.model}"])


def _list_sealed_inputs(material: SynthesisInput) -> list[Path]:
    """List the additional files to checksum: the input files and the run's `behaviour.jsonl`, if it exists."""
    paths = list(material.input_paths)
    if material.run is not None:
        behavior_log = Path(material.run.folder) / "behaviour.jsonl"
        if behavior_log.exists():
            paths.append(behavior_log)
    return paths


def _read_input(path: Path) -> str:
    try:
        return text_file.read_text_file(path, caps.EXPERIMENT_FILE)
    except OSError as error:
        raise ValueError(f"{path}: {error.strerror}") from error
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from error


async def _read_material(db: Database, topic: str, options: _StepArgs) -> SynthesisInput:
    inputs = tuple(Path(i) for i in options.inputs)
    if len(inputs) > MAX_INPUTS:
        raise ValueError(f"too many inputs ({len(inputs)}); the maximum is {MAX_INPUTS}")
    run = await runs.find_run(db, options.run_id) if options.run_id else None
    if options.run_id and run is None:
        raise ValueError(f"run {options.run_id!r} not found; see `chaos-console experiment runs`")
    texts = {str(p): _read_input(p) for p in inputs}
    participants = tuple(p.strip() for p in options.participants.split(",") if p.strip())
    return SynthesisInput(topic, participants, texts, inputs, run)
