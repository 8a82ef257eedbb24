"""The `injections`, `revert` and `arm` commands, which work from the journal and need no session."""

from __future__ import annotations

from collections.abc import Coroutine
from typing import TYPE_CHECKING, Any

import click

from console.model.exit_codes import ExitCode
from console.model.fault import Injection, InjectionState, Outcome, Refusal, Revert
from console.storage import StorageError
from console.util.own_process import pause_garbage_collection
from console.util.safe_output import clean_line

from .common import CommandError, T, emit_json, print_table, run_async
from .standard_streams import set_exit_code

if TYPE_CHECKING:
    from console.session.offline_revert import RevertReport


def to_data(i: Injection) -> dict[str, Any]:
    """Convert an injection to JSON-serializable data."""
    return {
        "id": i.id,
        "kind": i.kind,
        "target": i.component,
        "host": i.host or None,
        "domain": i.domain or None,
        "containers": [target.container_name for target in i.targets],
        "state": i.state.value,
        "params": dict(i.params),
        "began": i.began_wall,
        "expires": i.expires_wall,
        "owner": i.owner,
        "note": i.note,
        "verified": list(i.verified),
    }


def format_outcome(r: Revert) -> str:
    """Format a revert result as one line."""
    return f"{r.injection}: {r.kind} on {r.component}: {r.outcome.value}, {r.detail}"


@click.command()
@click.argument("injection", required=False)
@click.option("--keep-armed", is_flag=True, help="Revert everything without disarming.")
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def revert(injection: str | None, keep_armed: bool, as_json: bool) -> int:
    """Revert one INJECTION, or all faults from any console. Reverting all faults disarms each affected lab.

    A fault on a host or zone is reverted as a whole. Name any of its injections, or host:NAME or zone:NAME.
    """
    with pause_garbage_collection():
        from console.session.offline_revert import revert_labs
    report = _run_with_journal(revert_labs(injection, disarm=not keep_armed))
    code = set_exit_code(_choose_exit_code(report))
    has_found_faults = bool(report.results or report.failed or report.unreachable)
    if as_json:
        emit_json([_revert_to_data(result) for result in report.results])
    else:
        _print_results(report)
        has_findings = has_found_faults or report.swept or report.damages
        if injection is None and not has_findings:
            click.echo("no active faults")
    _print_warnings(report)
    if injection is not None and not has_found_faults:
        _report_ended(injection, as_json)
    return code


def _print_results(report: RevertReport) -> None:
    for result in report.results:
        click.echo(format_outcome(result))
        for message in result.verified:
            click.echo(f"    {message}")
    for line in report.swept:
        click.echo(clean_line(line, 600))


def _print_warnings(report: RevertReport) -> None:
    for project in report.disarmed:
        remedy = "run `chaos-console arm REASON` to allow faults again; `revert --keep-armed` avoids disarming"
        click.echo(f"{clean_line(project)} is now disarmed: {remedy}", err=True)
    problems = [*report.failed, *report.unreachable, *report.write_errors, *report.damages]
    problems += [f"failed to check for leftovers in {lab}" for lab in report.unchecked]
    for problem in problems:
        click.echo(f"chaos-console: {clean_line(problem, 600)}", err=True)


def _report_ended(injection: str, as_json: bool) -> None:
    """Report that an injection has already ended. Raises CommandError if it is not in the journal."""
    from console.session.offline_revert import find_injection

    ended = _run_with_journal(find_injection(injection))
    if ended is None:
        raise CommandError(f"no active injection {injection!r}; see `chaos-console injections --all`", ExitCode.USAGE)
    message = f"{ended.id}: {ended.kind} on {ended.component} has already ended: {ended.note}"
    click.echo(clean_line(message, 600), err=as_json)


def _choose_exit_code(report: RevertReport) -> int:
    if report.failed or any(result.outcome is not Outcome.COMPLETE for result in report.results):
        return ExitCode.ROLLBACK
    if report.unreachable:
        return ExitCode.UNREACHABLE
    return ExitCode.CHECK_FAILED if report.write_errors or report.damages else ExitCode.OK


def _run_with_journal(work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that uses the database, converting StorageError to CommandError."""
    try:
        return run_async(work)
    except StorageError as error:
        raise CommandError(str(error), ExitCode.NOT_RUN) from error


def _revert_to_data(result: Revert) -> dict[str, Any]:
    return {
        "id": result.injection,
        "kind": result.kind,
        "target": result.component,
        "outcome": result.outcome.value,
        "detail": result.detail,
        "verified": list(result.verified),
        "seconds": round(result.seconds, 2),
        "remains": result.remains,
    }


@click.command()
@click.option("--all", "everything", is_flag=True, help="Include past injections.")
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def injections(everything: bool, as_json: bool) -> int:
    """List active injections in all known labs."""
    from console.session.offline_revert import list_injections, read_damage_warnings

    rows = [to_data(injection) for injection in _run_with_journal(list_injections(everything))]
    damages = _run_with_journal(read_damage_warnings())
    if as_json:
        emit_json(rows)
    elif rows:
        print_table(
            [(r["id"], r["kind"], r["target"], InjectionState.find_label(r["state"]), r["note"]) for r in rows],
            ("id", "fault", "target", "state", "note"),
        )
    elif not damages:
        click.echo("no active faults")
    for damage in damages:
        click.echo(f"chaos-console: {clean_line(damage, 600)}", err=True)
    return ExitCode.CHECK_FAILED if damages else ExitCode.OK


@click.command()
@click.argument("reason")
@click.option("--project", metavar="NAME", help="Arm this project, if several are disarmed.")
def arm(reason: str, project: str | None) -> int:
    """Allow injections again after the kill switch. The REASON is written to the audit log."""
    from console.session.offline_revert import arm_labs

    messages = _run_with_journal(arm_labs(reason, project))
    if isinstance(messages, Refusal):
        raise CommandError(messages.reason, ExitCode.USAGE)
    click.echo("\n".join(messages) if messages else "no lab is disarmed")
    return ExitCode.OK
