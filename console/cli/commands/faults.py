"""The `faults` command, which lists the fault types and whether each works on the cluster."""

from typing import Any

import click

from console.cli.options.cluster_options import build_options, cluster_options
from console.cli.options.option_groups import ClusterArgs
from console.cli.output.plain_output import emit_json, print_table
from console.cli.running import run_async, run_session
from console.model.exit_codes import ExitCode
from console.session.options import Options
lazy from console.model.view import FaultEntry


@click.command()
@cluster_options
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def faults(as_json: bool, cluster_args: ClusterArgs) -> int:
    """List fault types and their availability."""
    options = build_options(cluster_args, read_only=True, record=False, simulate=True)
    entries = run_async(_list_faults(options))
    if as_json:
        emit_json([_to_data(entry) for entry in entries])
    else:
        print_table(map(_build_row, entries), ("fault", "family", "targets", "works", "mechanism or reason"))
    return ExitCode.OK


async def _list_faults(options: Options) -> tuple[FaultEntry, ...]:
    async with run_session(options, "fault types listed") as session:
        if session.why_simulated:
            click.echo(f"chaos-console: using a simulated cluster: {session.why_simulated}", err=True)
        await session.operations.check_availability()
        return session.operations.faults


def _to_data(entry: FaultEntry) -> dict[str, Any]:
    fault = entry.fault
    params = {
        param.name: {"default": param.default, "low": param.low, "high": param.high, "unit": param.unit}
        for param in fault.params
    }
    return {
        "kind": fault.kind,
        "family": fault.family,
        "targets": [role.value for role in fault.targets],
        "mechanism": fault.mechanism,
        "signature": fault.signature,
        "params": params,
        "available": entry.availability.ok,
        "reason": entry.availability.reason or None,
        "remedy": entry.availability.remedy or None,
    }


def _build_row(entry: FaultEntry) -> tuple[str, ...]:
    fault = entry.fault
    targets = "/".join(role.value for role in fault.targets)
    works = "yes" if entry.availability.ok else "no"
    return fault.kind, fault.family, targets, works, entry.availability.reason or fault.mechanism
