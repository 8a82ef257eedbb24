"""The rules that say to which incident a new finding belongs. The first rule that names an incident decides."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from console.model.component import Role
from console.model.incident import Finding, Vantage
from console.model.vocabulary import Symptom

from .open_incident import DIRECT_WITNESSES, OUTRIGHT_FAILURES, OpenIncident
from .symptom_onset import ONSETS

REOPEN_S = 8.0  # an incident that ended so recently can be opened again
SAME_CAUSE_WINDOW_S = 1.5  # two components that fail so close together, in the same way, have one cause
LEADER_ELECTION_S = 20.0  # PD may report its new leader so long after the incident has ended
MAX_TRANSFER_S = 180.0  # PD's leadership that comes back later is another transfer
ROLLING_PAUSE_S = 180.0  # from the return of one component to the stop of the next, in one rolling restart
LEADER_RETURN_S = 60.0  # PD gives a store its leaders back within this time
ORDERLY_EXIT_CODES = ("0", "143")
# One death, as different witnesses report it.
_EQUIVALENT_SYMPTOMS = (
    (Symptom.EXITED, Symptom.REFUSED, Symptom.CLOSED),
    (Symptom.SILENT, Symptom.PAUSED, Symptom.UNREACHABLE),
)

RoleOf = Callable[[str], Role]
MatchingRule = Callable[[Sequence[OpenIncident], Finding, RoleOf], OpenIncident | None]


def find_incident(incidents: Sequence[OpenIncident], finding: Finding, role: RoleOf) -> OpenIncident | None:
    """Return the incident that a finding belongs to, or None where it has a cause of its own.

    `incidents`: all of the session, newest first. `role`: the role of a component, as it is known now.
    """
    for rule in PLACED_RULES if finding.component is not None else UNPLACED_RULES:
        if (incident := rule(incidents, finding, role)) is not None:
            return incident
    return None


def match_closest_in_time(incidents: Sequence[OpenIncident], finding: Finding, role: RoleOf) -> OpenIncident | None:
    """A finding without a component belongs to the incident that began closest to it and may explain it.

    The loss of PD's leader follows from the loss of a PD member, never from that of a store. What clients notice may
    follow from either, but not from a short disturbance that has ended; and they do not stall for a component that has
    recovered long before.
    """

    def may_explain(incident: OpenIncident) -> bool:
        if incident.components and incident.over is not None and not incident.sure:
            return False
        recovered = incident.find_recovery() if finding.symptom is Symptom.STALLED else None
        if recovered is not None and finding.onset - recovered >= REOPEN_S:
            return False
        if finding.symptom is not Symptom.LEADER_LOST or not incident.components:
            return True
        return any(role(c) is Role.PD for c in incident.components)

    candidates = [i for i in incidents if is_recent(i, finding) and may_explain(i)]
    return min(candidates, key=lambda i: abs(i.began - finding.onset), default=None)


def match_same_component(incidents: Sequence[OpenIncident], finding: Finding, _role: RoleOf) -> OpenIncident | None:
    """A finding belongs to the recent incident of its component, or of the PD leader that was lost and is now named."""
    for incident in incidents:
        named = (*incident.components, *incident.lost_leaders)
        if finding.component in named and is_recent(incident, finding):
            return incident
    return None


def match_broken_connection(incidents: Sequence[OpenIncident], finding: Finding, _role: RoleOf) -> OpenIncident | None:
    """A client that has not reconnected to a store after its failure notices that only when leaders move there. The
    complaint belongs to the incident that moves them, or else to the failure, after which PD gives them back."""
    if finding.symptom is not Symptom.CLIENT_NO_CONNECTION:
        return None
    failures = (
        i
        for i in incidents
        if any(f.component == finding.component and f.symptom in OUTRIGHT_FAILURES for f in i.findings)
    )
    if (failure := next(failures, None)) is None:
        return None
    moving = next((i for i in incidents if i.over is None and i.components), None)
    return moving or (failure if is_recent(failure, finding, LEADER_RETURN_S) else None)


def match_new_pd_leader(incidents: Sequence[OpenIncident], finding: Finding, role: RoleOf) -> OpenIncident | None:
    """A new PD leader ends the incident in which the old one was lost, or in which a member came back. One that keeps
    changing has one incident."""
    if finding.symptom not in (Symptom.LEADER_MOVED, Symptom.LEADER_UNSTABLE):
        return None
    for incident in incidents:
        concerns_pd = any(role(c) is Role.PD or c == "pd" for c in incident.components)
        if is_recent(incident, finding, LEADER_ELECTION_S) and (
            concerns_pd or finding.component in incident.lost_leaders
        ):
            return incident
    return None


def match_pd_leader_return(incidents: Sequence[OpenIncident], finding: Finding, _role: RoleOf) -> OpenIncident | None:
    """PD's leadership that goes back to the member that had handed it over ends that transfer."""
    if finding.symptom is not Symptom.LEADER_MOVED:
        return None
    way_back = finding.attrs.get("to"), finding.component
    for incident in incidents:
        moves = [f for f in incident.findings if f.symptom is Symptom.LEADER_MOVED and f.alone]
        if [(f.component, f.attrs.get("to")) for f in moves] == [way_back]:
            return incident if is_recent(incident, finding, MAX_TRANSFER_S) else None
    return None


def match_unexplained_or_simultaneous(
    incidents: Sequence[OpenIncident], finding: Finding, role: RoleOf
) -> OpenIncident | None:
    """A finding names the component of an open incident that has none yet, or shares the cause of one that began in the
    same moment and in the same way."""
    if finding.symptom is Symptom.LEADER_MOVED:
        return None
    for incident in incidents:
        if incident.over is None and (
            _is_missing_component(incident, finding, role) or _is_same_failure(incident, finding)
        ):
            return incident
    return None


UNPLACED_RULES: tuple[MatchingRule, ...] = (match_closest_in_time,)
PLACED_RULES: tuple[MatchingRule, ...] = (
    match_same_component,
    match_broken_connection,
    match_new_pd_leader,
    match_pd_leader_return,
    match_unexplained_or_simultaneous,
)


def find_rolling_restart(incidents: Sequence[OpenIncident], finding: Finding, role: RoleOf) -> OpenIncident | None:
    """Return the incident whose next step is this orderly exit: all its exits were orderly, of the same role, and each
    component had come back not long before."""
    if finding.symptom is not Symptom.EXITED or finding.component is None or not is_orderly_exit(finding):
        return None
    for incident in incidents:
        exits = [f for f in incident.findings if f.symptom is Symptom.EXITED and f.component != finding.component]
        if exits and all(
            is_orderly_exit(f)
            and f.component is not None
            and role(f.component) is role(finding.component)
            and f.cleared is not None
            and 0 <= finding.onset - f.cleared <= ROLLING_PAUSE_S
            for f in exits
        ):
            return incident
    return None


def is_recent(incident: OpenIncident, finding: Finding, within_s: float = REOPEN_S) -> bool:
    """Return whether an incident is open, or had ended so shortly before a finding that it can be opened again."""
    return incident.over is None or finding.onset - incident.over < within_s


def is_orderly_exit(finding: Finding) -> bool:
    """Return whether the process ended because it was asked to."""
    return finding.attrs.get("exit_code") in ORDERLY_EXIT_CODES


def _is_missing_component(incident: OpenIncident, finding: Finding, role: RoleOf) -> bool:
    """Return whether an incident without a component may be that of this finding's component."""
    if incident.components or incident.has_symptom(Symptom.HOST_WAITS):
        return False
    if finding.onset - incident.began > ONSETS[finding.symptom].max_delay_s:
        return False
    return not incident.has_symptom(Symptom.LEADER_LOST) or role(finding.component or "") is Role.PD


def _is_same_failure(incident: OpenIncident, finding: Finding) -> bool:
    return (
        finding.alone
        and _is_direct(finding)
        and any(
            f.alone and _is_equivalent(f, finding) and abs(f.onset - finding.onset) <= SAME_CAUSE_WINDOW_S
            for f in incident.findings
        )
    )


def _is_direct(finding: Finding) -> bool:
    """Return whether the component itself was looked at: PD members are probed at their own ports, as stores are."""
    is_probed_member = finding.vantage is Vantage.PD and finding.symptom in (Symptom.REFUSED, Symptom.SILENT)
    return finding.vantage in DIRECT_WITNESSES or is_probed_member


def _is_equivalent(a: Finding, b: Finding) -> bool:
    if a.vantage is b.vantage and a.symptom == b.symptom:
        return True
    return any(a.symptom in group and b.symptom in group for group in _EQUIVALENT_SYMPTOMS)
