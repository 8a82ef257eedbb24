"""The `regions` command, which prints the regions with their leaders and peers."""

from typing import Any

import click

from console.cli.common import CommandError
from console.cli.observation import check_answered, wait_until_evaluated, wait_until_observed
from console.cli.options.cluster_options import build_options, cluster_options
from console.cli.options.option_groups import ClusterArgs
from console.cli.output.plain_output import emit_json, print_table
from console.cli.running import run_async, run_session
from console.model.cluster import Cluster
from console.model.exit_codes import ExitCode
from console.model.health.region_health import RegionHealth, RegionState, describe_other_peers, evaluate_regions
from console.tikv.region_responses import format_key

OBSERVE_TIMEOUT_S = 6.0


@click.command()
@cluster_options
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def regions(as_json: bool, cluster_args: ClusterArgs) -> int:
    """List regions with their leaders and peers. Above 200 regions, lists only unhealthy, hot and moving ones.
    Exit 0: all healthy, 1: some unhealthy, 5: PD unreachable.

    \b
    Examples:
      chaos-console regions
      chaos-console regions --pd 127.0.0.1:2379 --json
    """
    cluster = run_async(_read_cluster(build_options(cluster_args, read_only=True, record=False)))
    region_list = cluster.region_list
    region_healths = evaluate_regions(cluster)
    failed_checks = {check: count for check, count in cluster.regions.counts.items() if count}
    if as_json:
        rows = [_to_data(health) for health in region_healths]
        emit_json(
            {"count": region_list.total, "complete": region_list.is_whole, "checks": failed_checks, "regions": rows}
        )
    else:
        print_table(
            map(_build_row, region_healths), ("region", "state", "leader", "other peers", "start key", "operator")
        )
        if not region_list.is_whole:
            checks = "".join(f"; {count:,} {check}" for check, count in failed_checks.items())
            click.echo(f"{len(region_healths)} of {region_list.total:,} regions are listed{checks}")
    has_listed_problem = any(health.state is not RegionState.OK for health in region_healths)
    may_have_unlisted_problem = bool(failed_checks) and not region_list.is_whole
    return ExitCode.CHECK_FAILED if has_listed_problem or may_have_unlisted_problem else ExitCode.OK


async def _read_cluster(options: Any) -> Cluster:
    async with run_session(options, "the regions were listed") as session:
        if await wait_until_observed(session, OBSERVE_TIMEOUT_S):
            await wait_until_evaluated(session)
        check_answered(session.view())
        await session.sources.regions.emit_list()
        cluster = session.view().cluster
        if cluster.region_list.at is None:
            raise CommandError(f"failed to list regions from PD ({cluster.region_list.error})", ExitCode.UNREACHABLE)
        return cluster


def _to_data(health: RegionHealth) -> dict[str, Any]:
    region = health.region
    return {
        "id": region.id,
        "state": health.state.value,
        "leader": health.leader,
        "peers": {name: state.value for name, state in health.peers.items()},
        "start_key": region.start,
        "end_key": region.end,
        "size_mb": region.size_mb,
        "hot": region.is_hot,
        "operator": region.operator or None,
    }


def _build_row(health: RegionHealth) -> tuple[object, ...]:
    region = health.region
    state = health.state.label + (", hot" if region.is_hot else "")
    peers = describe_other_peers(health)
    return region.id, state, health.leader or "-", peers, format_key(region.start) or "-", region.operator
