"""Describes how the cluster responded to an incident: leader changes, quorum loss and recovery."""

from collections.abc import Iterator, Mapping

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.cluster_level import find_lost_majority
from console.model.health.component_health import evaluate_store, is_down
from console.model.health.reachability import Reachability
from console.model.health.region_health import count_leaders
from console.model.incidents.diagnosis import Hypothesis
from console.model.incidents.incident import Finding, Incident
from console.model.vocabulary import FaultType, Symptom
from console.monitor.detect.symptoms import MOMENT_S
from console.tikv.names import find_role
from console.util.formatting import format_duration, join_words, pluralize

MAX_NAMED = 3  # components listed by name in a sentence
MIN_RECOVERY_S = 1  # a faster recovery is not mentioned


def describe_response(
    best_hypothesis: Hypothesis, names: list[str], incident: Incident, cluster: Cluster, *, is_tso_measured: bool
) -> Iterator[str]:
    """Yield sentences on the cluster's response and recovery progress.

    Args:
        is_tso_measured: Whether the client impact states how long a PD failover took. The estimate from polling PD is
            then left out, because a new leader serves TSO a few seconds before it serves its HTTP API.
    """
    first_name = names[0]
    is_single = len(names) == 1
    is_active = incident.cause_ended is None
    is_quorum_loss = best_hypothesis.fault == FaultType.QUORUM_LOSS
    findings = _map_findings(incident, first_name)

    if is_single and first_name in cluster.stores and best_hypothesis.fault != FaultType.STORE_LIMIT:
        yield from _describe_store_response(first_name, findings, cluster, is_active=is_active)
    elif is_single and first_name in cluster.members:
        yield _describe_pd_response(first_name, incident, cluster, is_tso_measured=is_tso_measured)
    elif incident.domain is not None and not is_quorum_loss:
        old_leader = _find_replaced_pd_leader(names, incident)
        if old_leader is not None:
            yield _describe_pd_response(old_leader, incident, cluster, is_tso_measured=is_tso_measured)

    role = find_role(cluster, first_name)
    if is_active and not is_quorum_loss and find_lost_majority(cluster) is role:
        yield "PD has lost quorum." if role is Role.PD else f"The {role.plural} have lost quorum."

    restarted = incident.restarted_before
    if restarted:
        others = join_words(restarted) if len(restarted) <= MAX_NAMED else f"{len(restarted)} others"
        yield f"It is part of a rolling restart, after {others}."

    if incident.cause_ended is None:
        return
    if incident.ended is None:
        yield "The cause has cleared and the cluster is recovering."
    elif incident.ended - incident.cause_ended >= MIN_RECOVERY_S:
        yield f"Recovery took another {format_duration(incident.ended - incident.cause_ended)}."


def _map_findings(incident: Incident, name: str) -> dict[Symptom, Finding]:
    """Return a component's findings by symptom, without those left over from an earlier cause."""
    return {
        finding.symptom: finding
        for finding in incident.findings
        if finding.component == name and not finding.is_left_over
    }


def _describe_store_response(
    name: str, findings: Mapping[Symptom, Finding], cluster: Cluster, *, is_active: bool
) -> Iterator[str]:
    """Yield sentences on a store's leaders and, while the cause is active, its state in PD."""
    leaders_left = findings.get(Symptom.LEADERS_LEFT)
    if leaders_left is not None:
        moved = "only leader" if leaders_left.value == 1 else f"{leaders_left.value:,.0f} leaders"
        yield f"Its {moved} moved to {leaders_left.other}."

    pd = cluster.stores[name].pd
    if not is_active or pd is None:
        return
    if evaluate_store(cluster, name).doubt is Reachability.SEEN_BY_PD:
        yield "PD still gets its heartbeats, so it may be unreachable only from this host."
    if leaders_left is None:
        leader_count = count_leaders(cluster, pd)
        if leader_count == 0:
            yield "It has no leaders."
        elif leader_count is not None:
            yield f"PD still reports {pluralize(leader_count, 'leader')} on it."
    if pd.state in ("Disconnected", "Down"):
        yield f"PD reports it as {pd.state}."


def _describe_pd_response(name: str, incident: Incident, cluster: Cluster, *, is_tso_measured: bool) -> str:
    """Describe a PD member's role when the incident began, and who the leader is now."""
    findings = _map_findings(incident, name)
    leader_lost = findings.get(Symptom.LEADER_LOST)
    leader_moved = findings.get(Symptom.LEADER_MOVED)
    successor = leader_moved.other if leader_moved else cluster.leader

    if leader_lost is not None and leader_lost.is_strong:
        new_leader = None if successor == name else successor
        failover = _describe_failover(leader_lost, new_leader, cluster.t, is_tso_measured=is_tso_measured)
        return f"{name} was the PD leader. {failover}".rstrip()

    if leader_moved is not None or _has_handed_over(name, incident, cluster):
        return f"{successor} took over as PD leader."
    if incident.cause_ended is not None or cluster.leader is None:
        return ""

    if cluster.leader == name:
        is_unreachable = leader_lost is not None and leader_lost.active
        if is_unreachable or is_down(cluster, name):
            return f"{name} was the PD leader."
        return f"{name} is the current PD leader."
    if leader_lost is not None:
        return f"{name} was the PD leader."
    return f"{name} is a follower. The PD leader is {cluster.leader}."


def _describe_failover(leader_lost: Finding, new_leader: str | None, now: float, *, is_tso_measured: bool) -> str:
    if is_tso_measured and new_leader is not None:
        return f"{new_leader} took over."
    if is_tso_measured:
        return "PD has no leader." if leader_lost.cleared is None else ""
    if leader_lost.cleared is None:
        return f"PD has been leaderless for {format_duration(now - leader_lost.onset)}."
    takeover = "" if new_leader is None else f", until {new_leader} took over"
    return f"PD was leaderless for {format_duration(leader_lost.cleared - leader_lost.onset)}{takeover}."


def _find_replaced_pd_leader(names: list[str], incident: Incident) -> str | None:
    """Return the PD leader that failed with a zone or host, if there was one."""
    for name in names:
        findings = _map_findings(incident, name)
        if Symptom.LEADER_LOST in findings or Symptom.LEADER_MOVED in findings:
            return name
    return None


def was_pd_leader(name: str, incident: Incident) -> bool:
    """Return whether PD lost its leader when this member failed."""
    leader_lost = _map_findings(incident, name).get(Symptom.LEADER_LOST)
    return leader_lost is not None and leader_lost.is_strong


def _has_handed_over(name: str, incident: Incident, cluster: Cluster) -> bool:
    """Return whether the latest PD leader change moved leadership away from a member during its incident.

    Findings are not enough for this: they report a change only after a delay, and never report a transfer back. During
    a graceful stop, a member transfers leadership before it exits, so the change can precede the incident.
    """
    until = cluster.t if incident.cause_ended is None else incident.cause_ended
    return cluster.previous_leader == name and incident.began - MOMENT_S <= cluster.leader_since <= until
