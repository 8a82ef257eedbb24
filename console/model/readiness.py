"""Whether a lab that has just been started can take a fault, and if not, what it is waiting for."""

from __future__ import annotations

from .cluster import Cluster
from .component import SERVER_ROLES
from .component_health import is_load_running, judge_components
from .finite_number import parse_whole

DEFAULT_REPLICAS = 3
LOADING_WORDS = "the client is loading"
WORKING_INTERVALS = 2  # in a row; the first one after the loading may still hold its last records


def describe_wait(cluster: Cluster) -> str:
    """Return the first thing that the lab still lacks, with its progress; empty if it is ready."""
    if not cluster.leader:
        return "PD is electing its leader"
    for role in SERVER_ROLES:
        components, word = judge_components(cluster, role), role.plural
        if (well := sum(h.well for h in components)) < max(role.traits.votes, len(components)):
            return f"{well} of {len(components)} {word} are up" if components else f"no {word} are known yet"
    return _describe_client(cluster) or _describe_replicas(cluster)


def _describe_client(cluster: Cluster) -> str:
    load, is_running = cluster.workload, is_load_running(cluster)
    if not is_running:
        return "" if is_running is None else "the client does not run"
    if load.counters.count is None:
        return "the client has not reported an operation yet"
    if load.finished or load.counters.is_loading:
        total = load.properties.get("recordcount", "")
        of = f" of {whole:,}" if (whole := parse_whole(total)) else ""
        return f"{LOADING_WORDS}: {load.counters.count:,}{of} records"
    latest = load.intervals[-WORKING_INTERVALS:]
    is_working = len(latest) == WORKING_INTERVALS and all(i.count and not i.errors for i in latest)
    return "" if is_working else "the client has loaded, and is beginning to work"


def _describe_replicas(cluster: Cluster) -> str:
    """Count the replicas themselves: PD's checks notice a region that lacks one only with its next report."""
    regions, stores = cluster.regions, [s.pd for s in cluster.stores.values() if s.pd is not None and not s.pd.engine]
    if not regions.total:
        return "PD has not counted the regions yet"
    replicas = cluster.config.get("replicate", {}).get("max-replicas")
    wanted = regions.total * min(replicas if isinstance(replicas, int) else DEFAULT_REPLICAS, len(stores))
    present = sum(store.regions or 0 for store in stores) - regions.counts.get("pending-peer", 0)
    if present < wanted:
        return f"the regions have {present:,} of {wanted:,} replicas"
    is_promoting = any("promote" in operator for operator in cluster.operators)
    return "new replicas are becoming voters" if is_promoting or regions.leaderless else ""
