"""The `allow` command, which records consent to inject faults into a bare-process cluster."""

import sys

import click

from console.cli.common import CommandError
from console.cli.options.cluster_options import build_platform_address, platform_options
from console.cli.output.plain_output import emit_json
from console.cli.running import query_database, run_async
from console.faults.platform import LabSelector
from console.model.exit_codes import ExitCode
from console.model.platform import OpenError, PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.settings import SettingsError, load_settings
from console.storage.audit_log import audit
from console.tikv.tls import TlsError
from console.util.own_process import describe_operator
from console.util.pending_input import discard_pending_input
from console.util.safe_output import clean_line

from .lab import ProcessLab
from .platform import ProcessPlatform
from .scratch.scratch_lab import ScratchLab


@click.command()
@platform_options(ProcessLab.platform)
@click.option("--yes", is_flag=True, help="Skip the confirmation prompt.")
@click.option("--revoke", is_flag=True, help="Disallow faults again.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def allow(local: str | None, tiup: str | None, yes: bool, revoke: bool, as_json: bool) -> int:
    """Allow faults in a bare-process cluster. The console is observe-only until you allow the PD cluster ID.

    \b
    Examples:
      chaos-console allow --local
      chaos-console allow --tiup staging --revoke
    """
    if not (address := build_platform_address(local=local, tiup=tiup)):
        raise CommandError("specify the cluster: --local [TAG] or --tiup NAME", ExitCode.USAGE)
    lab, servers = run_async(_find_cluster(address))
    if isinstance(lab, ScratchLab):
        message = f"{lab.project} is a scratch lab, which always allows faults; `chaos-console down` removes it"
        raise CommandError(message, ExitCode.USAGE)
    if not yes and not revoke:
        _request_operator(lab, servers)
    operator = describe_operator()
    row = {"lab": lab.id, "cluster_id": lab.cluster_id, "servers": servers}
    action = "revoke" if revoke else "allow"
    run_async(query_database(lambda db: audit.append(db, operator, action, row)))
    try:
        lab.set_allowed(not revoke, operator)
    except OSError as error:
        raise CommandError(f"failed to record consent: {error}", ExitCode.NOT_RUN) from error
    if as_json:
        emit_json({**row, "allowed": not revoke})
    else:
        state = "no longer allowed" if revoke else "allowed"
        click.echo(f"faults are {state} in the cluster {lab.cluster_id}")
    return ExitCode.OK


def _request_operator(lab: ProcessLab, servers: list[str]) -> None:
    """Raise CommandError unless the operator confirms that these servers are a test cluster."""
    if not sys.stdin.isatty():
        raise CommandError("confirmation requires a terminal; add --yes", ExitCode.USAGE)
    listing = f"Cluster {lab.project} (ID {lab.cluster_id}): {', '.join(servers)}."
    click.echo(clean_line(listing, 2000), err=True)
    discard_pending_input()
    if not click.confirm("The console may kill, pause and partition these servers. Is this a test cluster?", err=True):
        raise CommandError("canceled; nothing was changed", ExitCode.REFUSED)


async def _find_cluster(address: str) -> tuple[ProcessLab, list[str]]:
    try:
        lab = await ProcessPlatform().find_lab(LabSelector(address, settings=load_settings()))
        try:
            lab.sees_all_users = True
            instances = await lab.rediscover()
            await lab.wait_for_cluster_id()
        finally:
            await lab.disconnect()
    except OpenError as error:
        raise CommandError(str(error), error.code) from error
    except PlatformError as error:
        raise CommandError(str(error), ExitCode.UNREACHABLE) from error
    except (TlsError, SettingsError) as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    if not lab.cluster_id:
        raise CommandError(lab.missing_permission, ExitCode.UNREACHABLE)
    return lab, [_describe_server(lab, facts) for facts in instances]


def _describe_server(lab: ProcessLab, facts: InstanceFacts) -> str:
    user = lab.find_local_user(lab.get_instance(facts.id))
    place = f"{facts.service} at {facts.addresses[0]}"
    return f"{place} (user {user.name})" if user else place
