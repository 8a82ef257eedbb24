"""The command `spof`: find single points of failure in the cluster's present state."""

from __future__ import annotations

from typing import Any

import click
from msgspec import to_builtins

from console.faults.single_points import ClusterRedundancy, find_single_points
from console.model.component import Role
from console.model.exit_codes import ExitCode
from console.model.health.component_health import Condition, evaluate_components
from console.model.platform import PlatformError

from .common import (
    CommandError,
    build_options,
    build_unobserved_failure,
    cluster_options,
    emit_json,
    print_table,
    run_async,
    start_session,
    wait_until_observed,
)
from .option_groups import ClusterArgs


@click.command()
@cluster_options
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def spof(as_json: bool, cluster_args: ClusterArgs) -> int:
    """List single points of failure. These are PD members, stores and zones whose loss alone would cause an outage.
    Exit 1 if any are found.

    \b
    Examples:
      chaos-console spof                    for the running lab
      chaos-console spof --project mylab --json
    """
    redundancy, machines = run_async(_read_redundancy(build_options(cluster_args, read_only=True, record=False)))
    single_points = find_single_points(redundancy)
    if as_json:
        emit_json(
            {
                "single_points": [to_builtins(p) for p in single_points],
                "one_host": machines[0] if len(machines) == 1 else None,
                "unread": redundancy.unread,
            }
        )
    else:
        if single_points:
            print_table([(p.what, p.takes, p.remedy) for p in single_points], ("component", "loss", "remedy"))
        else:
            click.echo("no component is a single point of failure")
        if len(machines) == 1:
            click.echo(f"all components run on one host ({machines[0]}), which is itself a single point of failure")
        if redundancy.unread:
            click.echo(f"there may be more: {redundancy.unread}")
    return ExitCode.CHECK_FAILED if single_points else ExitCode.OK


async def _read_redundancy(options: Any) -> tuple[ClusterRedundancy, list[str]]:
    session = await start_session(options)
    try:
        actor = session.resources.actor
        if actor is None:
            raise CommandError("--pd is not supported: this command requires a Docker engine", ExitCode.USAGE)
        complete = await wait_until_observed(session)
        cluster = session.view().cluster
        lab = actor.lab
        stores = await lab.pd_queries.read_store_labels()
        if not complete and not stores:
            raise build_unobserved_failure(session)
        members = evaluate_components(cluster, Role.PD)
        lost_stores = [h.name for h in evaluate_components(cluster, Role.STORE) if h.condition is Condition.LOST]
        shortage = await lab.pd_queries.find_replica_shortage()
        placement = await lab.pd_queries.read_placement()
        return ClusterRedundancy(
            members=len(members),
            answering_members=tuple(h.name for h in members if h.condition is not Condition.LOST),
            stores={n: labels for n, labels in stores.items() if n not in lost_stores and placement.can_vote(n)},
            lost=tuple(filter(placement.can_vote, lost_stores)),
            replicas=placement.fewest_voters,
            holders_by_region=shortage.holders_by_region,
            location_labels=await lab.pd_queries.read_location_labels(),
            unread=shortage.unread or placement.doubt,
            hosts={name: c.host for name, c in cluster.instances.items() if c.host},
            zones={name: c.zone for name, c in cluster.instances.items() if c.zone},
        ), [m.name for m in await lab.list_machines()]
    except PlatformError as error:
        raise CommandError(f"failed to query the engine: {error}", ExitCode.UNREACHABLE) from error
    finally:
        await session.close("single point of failure check finished")
