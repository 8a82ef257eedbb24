"""The `injections`, `revert` and `arm` commands, which work from the journal and need no session."""

from collections.abc import Coroutine
from typing import Any

import click

from console.cli.common import CommandError
from console.cli.options.cluster_options import (
    address_option,
    build_platform_address,
    group_cluster_options,
    platform_options,
)
from console.cli.options.option_groups import Callback, ClusterArgs
from console.cli.output.plain_output import emit_json, print_table
from console.cli.output.standard_streams import set_exit_code
from console.cli.output.unattended import replace_lost_watchdogs
from console.cli.running import run_async
from console.model.exit_codes import ExitCode
from console.model.fault import Injection, InjectionState, Outcome, Refusal, Revert
from console.model.labs.lab_check import NOTHING_OWN, ForeignFault, LabCheck
from console.storage import StorageError
from console.util.own_process import pause_garbage_collection
from console.util.safe_output import clean_line
lazy from console.session.crash_recovery.offline_check import check_labs
lazy from console.session.crash_recovery.offline_revert import (
    RevertReport,
    arm_labs,
    list_injections,
    read_damage_warnings,
)


def to_data(i: Injection) -> dict[str, Any]:
    """Convert an injection to JSON-serializable data."""
    return {
        "id": i.id,
        "kind": i.kind,
        "target": i.component,
        "title": i.title or None,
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


def _lab_options(command: Callback) -> Callback:
    """Add the options that select where to look for other users' faults, as `cluster_args`."""
    options = (
        click.option("--project", metavar="NAME", help="Docker Compose project of the cluster."),
        address_option,
        platform_options(),
        click.option("--live", is_flag=True, hidden=True, expose_value=False),  # accepted like `inject --live`
        group_cluster_options,
    )
    for option in reversed(options):
        command = option(command)
    return command


@click.command()
@click.argument("injection", required=False)
@click.option("--keep-armed", is_flag=True, help="Revert everything without disarming.")
@click.option("--forget", is_flag=True, help="Stop retrying and reporting an INJECTION whose revert cannot finish.")
@_lab_options
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def revert(injection: str | None, keep_armed: bool, forget: bool, as_json: bool, cluster_args: ClusterArgs) -> int:
    """Revert one INJECTION, or all your faults from any console. Reverting all faults disarms each affected lab.

    If a revert cannot finish, the watchdog retries it. A fault on a host or zone is reverted as a whole. Name any of
    its injections, or host:NAME or zone:NAME.

    Other users' faults are then listed with the command that reverts them (exit 4). The cluster options select only
    where to look for those. A cluster that cannot be checked gives exit 5.
    """
    if forget and injection is None:
        raise CommandError("--forget requires an injection ID", ExitCode.USAGE)
    with pause_garbage_collection():
        from console.session.crash_recovery.offline_revert import (
            RevertReport,
            find_injection,
            forget_injection,
            revert_labs,
        )
    forget_id = injection if forget else None
    forgotten = _run_with_journal(forget_injection(forget_id)) if forget_id else []
    report = RevertReport() if forgotten else _run_with_journal(revert_labs(injection, disarm=not keep_armed))
    set_exit_code(_choose_exit_code(report, LabCheck()))
    if not as_json:
        _print_results(report)
    if forget_id and (forgotten := forgotten or _run_with_journal(forget_injection(forget_id))):
        _check_labs(report, injection, forget, cluster_args)  # deletes its marker, if the lab is reachable
        _print_forgotten(report, forgotten, as_json)
        return set_exit_code(ExitCode.OK)

    ended = None
    is_unknown = injection is not None and not (report.results or report.failed or report.unreachable)
    if injection is not None and is_unknown:
        ended = _run_with_journal(find_injection(injection))
        is_unknown = ended is None
    check = LabCheck()
    if injection is None or is_unknown:
        check = _check_labs(report, injection, forget, cluster_args)
    elif ended is not None:
        _check_labs(report, injection, forget, cluster_args)  # deletes its marker, if the revert could not
    code = set_exit_code(_choose_exit_code(report, check))

    if as_json:
        emit_json([*map(_revert_to_data, report.results), *map(_foreign_to_data, check.faults)])
    else:
        _print_check(report, check, is_kill_switch=injection is None)
    is_missing = is_unknown and not check.faults and not check.has_forgotten
    _print_warnings(report, LabCheck() if is_missing else check)
    if ended is not None:
        message = f"{ended.id}: {ended.kind} on {ended.component} has already ended: {ended.note}"
        click.echo(clean_line(message, 600), err=as_json)
    elif check.has_forgotten:
        click.echo(f"{injection}: marker deleted; nothing was reverted", err=as_json)
    elif is_missing:
        message = f"no active injection {injection!r}; see `chaos-console injections --all`"
        raise CommandError("; ".join((message, *check.errors)), set_exit_code(ExitCode.USAGE))
    return set_exit_code(ExitCode.ROLLBACK) if replace_lost_watchdogs() and not code else code


def _check_labs(report: RevertReport, injection: str | None, forget: bool, cluster_args: ClusterArgs) -> LabCheck:
    """Look for other users' faults: all of them, or the one with this ID."""
    check = _find_foreign_faults(report, cluster_args, forget=injection if injection and forget else "")
    if injection is not None:
        check.faults = [fault for fault in check.faults if fault.id == injection]
        check.notes = []
    if forget and check.faults and not check.errors:
        check.notes.append("--forget applies only after the fault has expired")
    return check


def _find_foreign_faults(
    report: RevertReport, cluster_args: ClusterArgs, *, forget: str = "", only_lists: bool = False
) -> LabCheck:
    cluster_values = {**cluster_args.platform, "project": cluster_args.project, "docker_host": cluster_args.docker_host}
    texts = {name: value for name, value in cluster_values.items() if isinstance(value, str)}
    work = check_labs(
        report,
        address=build_platform_address(**cluster_values) or texts.get("docker_host", ""),
        project=texts.get("project"),
        cluster=texts.get("cluster", ""),
        forget=forget,
        only_lists=only_lists,
    )
    return _run_with_journal(work)


def _print_forgotten(report: RevertReport, forgotten: list[Injection], as_json: bool) -> None:
    if as_json:
        emit_json([*map(_revert_to_data, report.results)])
    for each in forgotten:
        message = f"{each.id}: {each.kind} on {each.component} is forgotten, and may still be active"
        click.echo(clean_line(f"{message}; nothing will revert it", 600), err=as_json)


def _print_check(report: RevertReport, check: LabCheck, *, is_kill_switch: bool) -> None:
    for fault in check.faults:
        click.echo(f"{fault.id}: {fault}")
    has_findings = report.results or report.failed or report.unreachable or report.swept or report.damages
    if not is_kill_switch or has_findings or check.faults:
        return
    if check.list_messages() or report.unchecked:
        click.echo(NOTHING_OWN)
    elif check.has_servers:
        click.echo("no active faults")
    else:
        click.echo(
            "no active faults in this data directory; no cluster found to check (name one with --tiup or --kube)"
        )


def _print_results(report: RevertReport) -> None:
    for result in report.results:
        click.echo(format_outcome(result))
        for message in result.verified:
            click.echo(f"    {message}")
    for line in report.swept:
        click.echo(clean_line(line, 600))


def _print_warnings(report: RevertReport, check: LabCheck) -> None:
    for project in report.disarmed:
        remedy = "run `chaos-console arm REASON` to allow faults again; `revert --keep-armed` avoids disarming"
        click.echo(f"{clean_line(project)} is now disarmed: {remedy}", err=True)
    if report.is_record_deferred:
        click.echo("another process has locked the database; the results are saved, and will be added to it", err=True)
    problems = [*report.failed, *report.unreachable, *report.write_errors, *report.damages, *check.errors, *check.notes]
    problems += [f"failed to check for leftovers in {lab}" for lab in report.unchecked]
    for problem in problems:
        click.echo(f"chaos-console: {clean_line(problem)}", err=True)


def _choose_exit_code(report: RevertReport, check: LabCheck) -> int:
    if report.failed or any(result.outcome is not Outcome.COMPLETE for result in report.results):
        return ExitCode.ROLLBACK
    if any(not (fault.is_lost and report.damages) for fault in check.faults):  # A corrupt journal has its own code.
        return ExitCode.ROLLBACK
    if report.unreachable or check.errors:
        return ExitCode.UNREACHABLE
    return ExitCode.CHECK_FAILED if report.write_errors or report.damages else ExitCode.OK


def _run_with_journal[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that uses the database, converting StorageError to CommandError."""
    try:
        return run_async(work)
    except StorageError as error:
        raise CommandError(str(error), ExitCode.NOT_RUN) from error


def _foreign_to_data(fault: ForeignFault) -> dict[str, Any]:
    result = Revert(fault.id, fault.kind, fault.target, Outcome.FAILED, fault.detail)
    return {**_revert_to_data(result), "owner": fault.owner, "expires": fault.expires_wall, "command": fault.command}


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
@_lab_options
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def injections(everything: bool, as_json: bool, cluster_args: ClusterArgs) -> int:
    """List all users' active injections in all known labs.

    The cluster options select only where to look for other users' faults. Exit 4 if one of yours is overdue and had
    no watchdog.
    """
    rows = [to_data(injection) for injection in _run_with_journal(list_injections(everything))]
    damages = _run_with_journal(read_damage_warnings())
    check = _find_foreign_faults(RevertReport(), cluster_args, only_lists=True)
    rows += map(_foreign_to_row, check.faults)
    warnings = [*damages, *check.errors, *check.notes]
    if as_json:
        emit_json(rows)
    elif rows:
        print_table(
            [(r["id"], r["kind"], r["target"], InjectionState.find_label(r["state"]), r["note"]) for r in rows],
            ("id", "fault", "target", "state", "note"),
        )
    elif not damages:
        click.echo("no active faults in this data directory" if warnings else "no active faults")
    for warning in warnings:
        click.echo(f"chaos-console: {clean_line(warning)}", err=True)
    if replace_lost_watchdogs():
        return ExitCode.ROLLBACK
    return ExitCode.CHECK_FAILED if damages else ExitCode.OK


def _foreign_to_row(fault: ForeignFault) -> dict[str, Any]:
    """Return the keys of `to_data`, left empty where only the owner's journal has the value."""
    unknown: dict[str, Any] = {"host": None, "domain": None, "containers": [], "params": {}, "verified": []}
    return {**fault.to_data(), **unknown, "began": fault.began_wall, "note": fault.origin}


@click.command()
@click.argument("reason")
@click.option("--project", metavar="NAME", help="Arm this project, if several are disarmed.")
def arm(reason: str, project: str | None) -> int:
    """Allow injections again after the kill switch. The REASON is written to the audit log."""
    messages = _run_with_journal(arm_labs(reason, project))
    if isinstance(messages, Refusal):
        raise CommandError(messages.reason, ExitCode.USAGE)
    click.echo("\n".join(messages) if messages else "no lab is disarmed")
    return ExitCode.ROLLBACK if replace_lost_watchdogs() else ExitCode.OK
