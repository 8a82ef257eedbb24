"""The `spof` command, which finds single points of failure in the cluster's current state."""

from typing import Any

import click
from msgspec import to_builtins

from console.cli.common import CommandError
from console.cli.observation import build_unobserved_failure, wait_until_observed
from console.cli.options.cluster_options import build_options, cluster_options
from console.cli.options.option_groups import ClusterArgs
from console.cli.output.plain_output import emit_json, print_table
from console.cli.running import close_session, run_async, start_session
from console.faults.safety.single_points import SinglePointSearch
from console.model.exit_codes import ExitCode
from console.model.platform import PlatformError
from console.tidb.table_names import read_table_names
from console.util.structs import replace


@click.command()
@cluster_options
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def spof(as_json: bool, cluster_args: ClusterArgs) -> int:
    """List single points of failure. These are servers and locations whose loss alone would cause an
    outage. Exit 1 if any are found.

    \b
    Examples:
      chaos-console spof                    for the running lab
      chaos-console spof --project mylab --json
    """
    options = build_options(cluster_args, read_only=True, record=False)
    search, machines = run_async(_read_cluster(options))
    single_points = search.find_points()
    gaps = search.describe_gaps(options.settings.sql.address)
    if as_json:
        emit_json(
            {
                "single_points": [to_builtins(p) for p in single_points],
                "one_host": machines[0] if len(machines) == 1 else None,
                "unread": gaps,
            }
        )
    else:
        if single_points:
            print_table([(p.what, p.takes, p.remedy) for p in single_points], ("component", "loss", "remedy"))
        else:
            click.echo("no component is a single point of failure")
        if len(machines) == 1:
            click.echo(f"all components run on one host ({machines[0]}), which is itself a single point of failure")
        if gaps:
            click.echo(f"there may be more: {gaps}")
    return ExitCode.CHECK_FAILED if single_points else ExitCode.OK


async def _read_cluster(options: Any) -> tuple[SinglePointSearch, list[str]]:
    session = await start_session(options)
    try:
        actor = session.actor
        if actor is None:
            raise CommandError("--pd is not supported: this command requires a Docker engine", ExitCode.USAGE)
        complete = await wait_until_observed(session)
        lab = actor.lab
        placement = await lab.pd_queries.read_placement()
        if not complete and not placement.stores:
            raise build_unobserved_failure(session)
        peers = await lab.pd_queries.read_region_peers()
        cluster = session.view().cluster
        search = SinglePointSearch(cluster, placement, peers)
        table_ids = {point.table_id for point in search.find_points() if point.table_id}
        if table_ids:
            peers = replace(peers, table_names=await read_table_names(lab, table_ids))
            search = SinglePointSearch(cluster, placement, peers)
        return search, [m.name for m in await lab.list_machines()]
    except PlatformError as error:
        raise CommandError(f"failed to query the engine: {error}", ExitCode.UNREACHABLE) from error
    finally:
        await close_session(session, "single point of failure check finished")
