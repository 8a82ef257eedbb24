"""Tests each hop of the SQL path. A hop that was not measured is neither blamed nor ruled out."""

from typing import NamedTuple

from console.model.cluster import Cluster
from console.model.component import Role, format_names
from console.model.health.component_health import evaluate_components
from console.model.health.membership import list_components
from console.model.sql.sql_causes import Layer
from console.model.sql.sql_evidence import ConnectResult, SqlRates

ONSET_MARGIN_S = 1.5  # An incident can be dated one scrape too early.


class HopResult(NamedTuple):
    """The state of one hop, with a clause that describes it."""

    is_healthy: bool
    clause: str


def check_hops(cluster: Cluster, rates: SqlRates | None) -> dict[Layer, HopResult]:
    """Return the measured hops, from the stores up to the endpoint."""
    results = {
        Layer.STORES: _check_stores(cluster),
        Layer.PD: _check_pd(cluster, rates),
        Layer.TIDB: _check_sql_servers(cluster),
        Layer.PROXY: _check_endpoint(cluster),
    }
    return {layer: result for layer, result in results.items() if result is not None}


def have_stores_responded(cluster: Cluster, since: float) -> bool:
    """Return whether every reachable store has answered a probe since then. A hung store looks healthy at first."""
    last_responses = (cluster.get_port_probe(name).last_ok for name in list_components(cluster, Role.STORE))
    return all(t is None or t > since + ONSET_MARGIN_S for t in last_responses)


def _check_servers(cluster: Cluster, role: Role, healthy_clause: str) -> HopResult | None:
    servers = evaluate_components(cluster, role)
    for server in servers:
        if not server.well:
            return HopResult(is_healthy=False, clause=f"{server.name} is {server.condition.label}: {server.why}")
    return HopResult(is_healthy=True, clause=healthy_clause) if servers else None


def _check_stores(cluster: Cluster) -> HopResult | None:
    reads = cluster.reads.find_present_round(cluster.t)
    if reads is not None and reads.is_stall:
        return HopResult(is_healthy=False, clause=f"{len(reads.stalled)} sampled regions do not serve reads")
    return _check_servers(cluster, Role.STORE, "the stores respond")


def _check_pd(cluster: Cluster, rates: SqlRates | None) -> HopResult | None:
    reads = cluster.reads.find_present_round(cluster.t)
    if reads is not None and reads.is_timestamp_stall:
        return HopResult(is_healthy=False, clause="PD issues no timestamps")
    if rates is not None and rates.without_timestamps:
        return HopResult(is_healthy=False, clause=f"no PD timestamps reach {format_names(rates.without_timestamps)}")
    return _check_servers(cluster, Role.PD, "PD responds")


def _check_sql_servers(cluster: Cluster) -> HopResult | None:
    latest = cluster.sql.find_round(cluster.t)
    if latest is None or not latest.servers:
        return _check_servers(cluster, Role.TIDB, "TiDB's status ports respond")
    for name, result in latest.servers.items():
        if result is not ConnectResult.ACCEPTED:
            return HopResult(is_healthy=False, clause=f"the SQL port of {name} {result}")
    subjects = {1: "the TiDB server accepts", 2: "both TiDB servers accept"}
    subject = subjects.get(len(latest.servers), f"{len(latest.servers)} TiDB servers accept")
    if len(latest.servers) < len(cluster.sql_servers):
        subject = f"the tested TiDB servers ({len(latest.servers)} of {len(cluster.sql_servers)}) accept"
    return HopResult(is_healthy=True, clause=f"{subject} connections")


def _check_endpoint(cluster: Cluster) -> HopResult | None:
    latest = cluster.sql.find_round(cluster.t)
    if latest is None or not cluster.sql.has_reached_endpoint or (latest.is_greeting_only and not latest.has_failed):
        return None
    return HopResult(not latest.has_failed, f"the endpoint {latest.result}")
