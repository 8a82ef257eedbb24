"""The `history` commands, which record and check client read/write histories."""

from pathlib import Path
from typing import Any

import click

from console.cli.common import CommandError
from console.cli.options.option_types import UserPath
from console.cli.output.help_text import CommandGroup
from console.cli.output.plain_output import emit_json, print_table
from console.cli.output.progress import show_progress
from console.model.consistency import Model, Operation, format_operation_counts
from console.model.exit_codes import ExitCode
from console.util.input.caps import HISTORY_EVENT
from console.util.input.json_text import decode_json
from console.util.own_process import pause_garbage_collection
from console.util.safe_output import clean_line
from console.workloads.consistency.history import History
from console.workloads.consistency.history_text import HistoryError, find_history_file
from console.workloads.consistency.violation import describe_act
from console.workloads.consistency.workloads import WORKLOADS

from .history_record import EXIT_CODE_BY_VERDICT, record

MAX_SHOWN_ELEMENTS = 1_000  # Limit for a set value in the evidence.


@click.group(cls=CommandGroup)
def history() -> None:
    """Check client read/write histories for data loss."""


history.add_command(record)


def _parse_initial(_context: click.Context, _option: click.Parameter, text: str | None) -> Any:
    if text is None:
        return None
    try:
        return decode_json(text.encode(), HISTORY_EVENT)
    except ValueError as error:
        raise click.BadParameter(
            f"{text[:40]!r} is not valid JSON; use 0, [1, 2], or a double-quoted string"
        ) from error


@history.command("check")
@click.argument("file", type=UserPath(path_type=Path))
@click.option(
    "--model",
    type=click.Choice([model.value for model in Model]),
    default=Model.REGISTER.value,
    show_default=True,
    help=" ".join(f"{model}: {workload.promise}." for model, workload in WORKLOADS.items()),
)
@click.option("--initial", metavar="JSON", callback=_parse_initial, help="Initial register value.")
@click.option("--negative-balances", "may_overdraw", is_flag=True, help="Allow negative balances in a bank history.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def check_file(file: Path, model: str, initial: Any, may_overdraw: bool, as_json: bool) -> int:
    """Check the history in FILE: a Jepsen history.edn or its JSON equivalent, up to 2 GB and 10 million events.

    FILE may be a run directory, such as store/latest.

    Exit 0 valid, 1 violated, 2 unreadable file or wrong model, 6 unknown or not tested.
    """
    if initial is not None and model != Model.REGISTER:
        raise CommandError(f"--initial applies only to the register model, not {model}", ExitCode.USAGE)
    if may_overdraw and model != Model.BANK:
        raise CommandError("--negative-balances requires --model bank", ExitCode.USAGE)
    with pause_garbage_collection():  # The collector would repeatedly traverse millions of operations.
        try:
            if (history_file := find_history_file(file)) != file:
                click.echo(f"checking {clean_line(history_file, 600)}", err=True)
                file = history_file
            with show_progress("checking the history"):
                history_source = History(file, Model(model))
                analysis = history_source.evaluate(initial, may_overdraw=may_overdraw)
        except (OSError, HistoryError) as error:
            raise CommandError(f"{file}: {getattr(error, 'strerror', None) or error}", ExitCode.USAGE) from error
    if as_json:
        counts = {
            "operations": len(history_source.operations),
            "checked": analysis.checked,
            "unknown": analysis.unknown,
        }
        evidence = [_to_data(each, history_source) for each in analysis.evidence]
        emit_json({"verdict": analysis.verdict.value, "reason": analysis.reason, **counts, "evidence": evidence})
    else:
        click.echo(f"{analysis.verdict.label}: {format_operation_counts(analysis)}")
        if analysis.reason:
            click.echo(analysis.reason)
        if analysis.evidence:
            click.echo()
            rows = [_to_row(each, history_source) for each in analysis.evidence]
            print_table(rows, ("client", "key", "operation", "outcome", "began", "ended"))
    return EXIT_CODE_BY_VERDICT.get(analysis.verdict, ExitCode.NOT_RUN)


def _to_row(operation: Operation, recorded: History) -> tuple[object, ...]:
    moments = []
    for moment in (operation.began, operation.ended):
        seconds = recorded.locate(moment)[1]
        moments.append(recorded.name_place(moment) + ("" if seconds is None else f", {seconds:.3f}s"))
    key = "-" if operation.key is None else operation.key
    return operation.client, key, describe_act(operation), operation.outcome.label, *moments


def _to_data(operation: Operation, recorded: History) -> dict[str, Any]:
    data = {name: getattr(operation, name) for name in ("client", "key", "node", "function", "value", "found")}
    if isinstance(operation.value, tuple):
        data["value"] = operation.value[:MAX_SHOWN_ELEMENTS]
    data["ending"] = operation.outcome.value
    for name, moment in (("began", operation.began), ("ended", operation.ended)):
        line, seconds = recorded.locate(moment)
        data[name] = {"event": int(moment) + 1, "line": line, "seconds": seconds}
    return data
