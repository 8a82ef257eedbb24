"""The `ask` command, which answers natural-language questions without changing the cluster."""

import re
import shutil
import sys
import textwrap
import time
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager
from pathlib import Path

import click
from msgspec import Struct, to_builtins

from console.cli.common import CommandError
from console.cli.model_consent import ask_for_consent
from console.cli.observation import wait_until_observed
from console.cli.options.cluster_options import build_options, cluster_options
from console.cli.options.option_groups import ClusterArgs
from console.cli.options.option_types import FREE_TEXT, UserPath
from console.cli.output.plain_output import emit_json, print_table
from console.cli.running import close_session, run_async, start_session
from console.extras import load_extra
from console.extras.advisor.advisor import is_cluster_needed
from console.extras.advisor.live_facts import PERCENTILE_WORDS
from console.extras.advisor.recorded import add_recording
from console.model.component import Role
from console.model.exit_codes import ExitCode
from console.model.health.cluster_level import count_well
from console.model.incidents.diagnosis import RULES_AUTHOR, Advice, AttachedFile, DiagnosisStatus
from console.model.results.measures import measure_stores_p99_ms
from console.model.session.session_api import AdvisorApi
from console.model.view import View
from console.session.diagnosis.model_gate import ModelGate
from console.session.options import Options
from console.settings import get_state_dir
from console.storage import StorageError
from console.storage.database import open_database
from console.util.markdown import unescape
lazy from console.session.live import Session

from .file_facts import read_attached_file
from .manual_facts import wrap_sections
from .prompts import DEFAULT_MODE, load_modes, translate_question
from .service import build_offline_advisor
from .topic_choice import describe_unknown_command

LOAD_TIMEOUT_S = 4.0  # a rate needs two client reports
SCRAPES_TIMEOUT_S = 12.0  # a percentile needs two scrapes of the stores, which are 5 s apart
MIN_COLUMNS = 40
MAX_COLUMNS = 100
_SHELL_COMMANDS = {"/stats": "kpi", "/search": "search", "/ack": "tickets ack", "/revert": "revert"}


class AskRequest(Struct, frozen=True):
    """The question, mode and ticket given on the command line."""

    question: str
    mode: str
    ticket: str


@click.command()
@click.argument("words", nargs=-1, metavar="[FILE] QUESTION")
@click.option("--mode", metavar="NAME", type=FREE_TEXT, default="", help="Answer mode; see --modes.")
@click.option("--modes", "list_modes", is_flag=True, help="List the available answer modes.")
@click.option("--ticket", metavar="T3", default="", help="Continue the conversation about this ticket.")
@click.option(
    "--record", "to", metavar="FILE", type=UserPath(path_type=Path), help="Append the model's answer to FILE."
)
@click.option("--recorded", metavar="FILE", type=UserPath(), help="Answer offline from a file written by --record.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
@cluster_options
def ask(
    words: tuple[str, ...],
    mode: str,
    list_modes: bool,
    ticket: str,
    to: Path | None,
    recorded: str | None,
    as_json: bool,
    cluster_args: ClusterArgs,
) -> int:
    """Ask about the cluster, a ticket, a fault or the manual.

    Cluster and history questions get rule-based answers; others get the top three manual sections. If you
    enable Claude or a local model, it answers from the same facts. Commands are suggested, never run.

    \b
    Examples:
      chaos-console ask what is wrong
      chaos-console ask how do I uninstall
      chaos-console ask --mode review change.diff
      git diff | chaos-console ask --mode review -
      chaos-console ask --ticket T3 and how often did that happen
      chaos-console ask /docs
    """
    if list_modes:
        return _print_modes(as_json)
    if words[:1] == ("eval",) and set(words[1:]) <= {"quick", "scripted"}:
        return int(
            load_extra("evaluate_advisor")(quick="quick" in words, scripted="scripted" in words, as_json=as_json)
        )
    if words and words[0] in _SHELL_COMMANDS and not mode:
        raise CommandError(
            f"{words[0]} is not a question; use `chaos-console {_SHELL_COMMANDS[words[0]]}`", ExitCode.USAGE
        )

    mode, question = translate_question(mode, " ".join(words))
    if not mode and (problem := describe_unknown_command(question, _SHELL_COMMANDS)):
        raise CommandError(problem, ExitCode.USAGE)

    options = build_options(cluster_args, read_only=True, record=False)
    if recorded is not None:
        options.settings.advisor.recorded = recorded
    if not options.settings.advisor.recorded:
        ask_for_consent(options.settings)
    write: Callable[[str], None] = _discard_piece if as_json else _write_piece
    answer = run_async(_stream_answer(options, AskRequest(question, mode, ticket), write))

    if answer.status is DiagnosisStatus.FAILED:
        raise CommandError(answer.error, ExitCode.NOT_RUN if answer.text else ExitCode.USAGE)
    if to is not None:
        _record_answer(to, answer)
    if as_json:
        emit_json(to_builtins(answer))
    else:
        _write_footer(answer)
    return ExitCode.OK


def _print_modes(as_json: bool) -> int:
    if as_json:
        emit_json(
            [{"mode": m.name, "title": m.title, "version": m.version, "takes": m.takes} for m in load_modes().values()]
        )
    else:
        print_table(
            [(m.name, m.takes, m.version, m.title) for m in load_modes().values()], ("mode", "takes", "version", "")
        )
    return ExitCode.OK


async def _stream_answer(options: Options, request: AskRequest, write: Callable[[str], None]) -> Advice:
    """Stream the answer's text to `write` as it arrives, and return the finished answer."""
    question = request.question
    material = None
    if question.split()[:1] == ["-"]:
        material = await _read_standard_input(request.mode)
        question = question.strip().removeprefix("-").strip()

    written_text = ""
    async with (
        _open_advisor(options, question, request.mode) as advisor,
        aclosing(advisor.ask(question, request.mode, request.ticket, material)) as stream,
    ):
        async for answer in stream:
            text = answer.text
            if answer.author == RULES_AUTHOR:
                text = unescape(text)
                if answer.mode == DEFAULT_MODE:
                    text = wrap_sections(text, _measure_columns())
            if text.startswith(written_text):  # the final text is shorter if proposed commands were removed
                write(text[len(written_text) :])
                written_text = text
    return answer


async def _read_standard_input(mode: str) -> AttachedFile:
    try:
        return await read_attached_file(sys.stdin.buffer, "standard input", mode)
    except (OSError, ValueError) as error:
        raise CommandError(f"standard input: {error}", ExitCode.USAGE) from error


@asynccontextmanager
async def _open_advisor(options: Options, question: str, mode: str) -> AsyncIterator[AdvisorApi]:
    """Open an advisor on the live cluster if one is needed and reachable, or else on the database alone.

    Raises `CommandError` if an explicitly named cluster or the database is unavailable.
    """
    offline_reason = ""
    is_cluster_named = options.sim is not None or any((options.project, options.pd, options.address))
    has_model = not ModelGate(options.settings).refusal
    if is_cluster_named or has_model or is_cluster_needed(question, mode):
        try:
            session = await start_session(options)
        except CommandError as failure:
            if is_cluster_named:
                raise
            offline_reason = failure.message
        else:
            try:
                await _wait_for_data(session, question)
                yield session.advisor(from_shell=True)
            finally:
                await close_session(session, "the question is answered")
            return

    try:
        async with open_database(get_state_dir()) as db:
            yield build_offline_advisor(db, options.settings, offline_reason)
    except StorageError as error:
        raise CommandError(str(error), ExitCode.NOT_RUN) from error


async def _wait_for_data(session: Session, question: str) -> None:
    """Wait until the session has observed enough of the cluster to answer the question."""
    await wait_until_observed(session)
    await session.wait_until(lambda: _is_state_known(session.view()), LOAD_TIMEOUT_S)
    if re.search(PERCENTILE_WORDS, question, re.IGNORECASE):
        await session.wait_until(lambda: bool(measure_stores_p99_ms(session.view().cluster)), SCRAPES_TIMEOUT_S)


def _is_state_known(view: View) -> bool:
    is_load_known = not view.load_on or bool(view.cluster.workload.intervals)
    return is_load_known and count_well(view.cluster, Role.STORE) is not None


def _measure_columns() -> int:
    return max(MIN_COLUMNS, min(shutil.get_terminal_size().columns, MAX_COLUMNS))


def _discard_piece(_: str) -> None:
    pass


def _write_piece(piece: str) -> None:
    click.echo(piece, nl=False)
    sys.stdout.flush()


def _write_footer(answer: Advice) -> None:
    """Print the suggested commands, sources, token usage and note below the answer."""
    click.echo()
    if answer.proposals:
        click.echo("\nsuggested commands (enter in the console after `:`)")
        for proposal in answer.proposals:
            reason = f"   {proposal.why}" if proposal.why else ""
            click.echo(f"  {proposal.line}{reason}")
    if answer.sources:
        sources = f"from {'; '.join(answer.sources)}"
        if len(sources) > _measure_columns():
            sources = "from " + ";\n     ".join(answer.sources)
        click.echo(f"\n{sources}")
    if answer.tokens_in:
        price = "" if answer.cost_usd is None else f", about {answer.cost_usd:.4f} USD"
        click.echo(f"{answer.author}: {answer.tokens_in:,} tokens in, {answer.tokens_out:,} out{price}")
    if answer.note:
        click.echo(textwrap.fill(answer.note, _measure_columns()))


def _record_answer(file: Path, answer: Advice) -> None:
    try:
        add_recording(file, answer, time.time())
    except OSError as error:
        raise CommandError(f"--record: {file}: {error.strerror}", ExitCode.NOT_RUN) from error
