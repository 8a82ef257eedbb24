"""Explains why clients stalled: the cluster's election settings, or connections to an unresponsive TiDB server.

When an election ends an outage, the text says whether the settings account for it, within the margins in
`model/servers/election_settings.py`. The settings come from each store's metrics and from PD's configuration.
"""

from collections.abc import Sequence

from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.cluster_level import find_lost_majority
from console.model.impact_periods import ImpactPeriod, ImpactType
from console.model.incidents.incident import Incident
from console.model.servers.election_advice import format_range
from console.model.servers.election_settings import (
    MEASUREMENT_ERROR_S,
    PdSettings,
    RaftSettings,
    read_pd_settings,
    read_raft_settings,
)
from console.model.vocabulary import FaultType, Symptom
from console.tikv.names import find_role
from console.util.formatting import format_duration

_LEADER_LOSS_FAULTS = (FaultType.KILL, FaultType.CRASH, FaultType.PAUSE, FaultType.PARTITION, FaultType.ISOLATE_PEERS)
_HANG_FAULTS = (FaultType.PAUSE, FaultType.PARTITION)  # connections stay open, so clients get no error


def describe_raft_wait(settings: RaftSettings) -> str:
    """Describe how long a region stays leaderless after its leader fails."""
    wait = format_range(settings.min_election_s, settings.max_election_s)
    ticks = f"{settings.min_election_ticks} ticks × {format_setting(settings.tick_s)}"
    return f"Followers wait {wait} before electing a new leader ({ticks})."


def describe_pd_wait(settings: PdSettings) -> str:
    """Describe how long PD stays leaderless after its leader fails."""
    wait = format_range(settings.min_failover_s, settings.max_failover_s)
    lease = format_setting(settings.effective_lease_s)
    causes = f"{format_setting(settings.election_s)} election interval, {lease} lease"
    return f"PD takes {wait} to elect a new leader ({causes})."


def format_setting(seconds: float) -> str:
    """Format a configured time without rounding it."""
    return f"{seconds * 1000:g}ms" if seconds < 1 else f"{seconds:g}s"


def explain_outage(
    fault: str, names: Sequence[str], incident: Incident, cluster: Cluster, impact: ImpactSummary
) -> str:
    """Explain an incident's outage. Returns an empty string if no explanation applies."""
    if fault not in _LEADER_LOSS_FAULTS or len(names) != 1 or find_lost_majority(cluster) is not None:
        return ""
    if names[0] in cluster.stores:
        return _explain_store_outage(names[0], incident, cluster, impact)
    if find_role(cluster, names[0]) is Role.TIDB:
        return _explain_tidb_outage(fault, names[0], impact)
    was_pd_leader = any(f.symptom is Symptom.LEADER_LOST and f.component == names[0] for f in incident.findings)
    if not was_pd_leader or (pd := read_pd_settings(cluster)) is None:
        return ""
    return _compare(describe_pd_wait(pd), impact.select(ImpactType.BLOCKED), incident, pd)


def _explain_tidb_outage(fault: str, name: str, impact: ImpactSummary) -> str:
    if fault not in _HANG_FAULTS or not impact.select(ImpactType.STALLED):
        return ""
    return f"Queries sent to {name} hang without an error, which can block every worker of a connection pool."


def _explain_store_outage(name: str, incident: Incident, cluster: Cluster, impact: ImpactSummary) -> str:
    # The followers run the election, and the first one to time out starts it.
    followers = [settings for store, settings in read_raft_settings(cluster).items() if store != name]
    raft = min(followers, key=lambda settings: settings.max_election_s, default=None)
    if raft is None:
        return ""
    return _compare(describe_raft_wait(raft), impact.select(ImpactType.STALLED), incident, raft)


def _compare(wait: str, stalls: Sequence[ImpactPeriod], incident: Incident, settings: RaftSettings | PdSettings) -> str:
    """Return the `wait` sentence, adding whether the election explains the stall's duration once it has ended.

    Returns an empty string if there was no stall, or if it ended before an election could have completed.
    """
    if not stalls:
        return ""
    if stalls[-1].is_ongoing:
        return wait if incident.cause_ended is None else ""
    stall = max(stalls, key=lambda period: period.seconds)
    outage = f"this {format_duration(stall.seconds)} outage"
    if stall.seconds > settings.max_outage_s:
        return f"{wait} That does not account for {outage}."
    has_cause_ended_first = (
        incident.cause_ended is not None and incident.cause_ended <= stall.ended + MEASUREMENT_ERROR_S
    )
    if has_cause_ended_first or stall.seconds < settings.min_outage_s:
        return ""
    return f"{wait} That accounts for {outage}."
