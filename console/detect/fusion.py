"""Fusion of findings into incidents: one incident per cause, however many vantage points see it."""

from __future__ import annotations

from dataclasses import replace

from console.model.incident import Finding, Incident, Vantage
from console.model.vocabulary import Symptom
from console.tikv.names import guess_role

from .certainty import is_certain
from .matching_rules import (
    REOPEN_S,
    SAME_CAUSE_WINDOW_S,
    RoleOf,
    find_incident,
    find_rolling_restart,
    is_orderly_exit,
    is_recent,
)
from .open_incident import OUTRIGHT_FAILURES, OpenIncident

CORROBORATION_S = 25.0  # how long a weak finding waits for a second one, or for an incident that explains it
MAX_WAITING = 200
EXIT_REPORT_S = 3.0  # a closed port may be found so long before the engine reports the exit
MIN_SUFFERING_S = 6.0  # a process that was affected for longer than this has ended for another reason
MAX_LOAD_DELAY_S = 20.0  # counters may show a load so long after the clients have felt it
MIN_SLOWNESS_S = 15.0  # what makes a component fail soon after it became slow is the same cause
# The symptoms of a process that still runs, or of its connections.
_SYMPTOMS_OF_RUNNING = frozenset(
    (
        *(Symptom.PAUSED, Symptom.NO_NETWORK, Symptom.REFUSED, Symptom.SILENT, Symptom.UNREACHABLE),
        *(Symptom.PATCHY, Symptom.RESENDS, Symptom.FAR, Symptom.THROTTLED),
        *(Symptom.PEERS_PENDING, Symptom.PEERS_LOST, Symptom.PD_LOST, Symptom.HEARTBEAT_LATE),
    )
)
# These do not follow from a component that has been slow for a while.
_STRONG_CAUSES = OUTRIGHT_FAILURES | {
    *(Symptom.THROTTLED, Symptom.EVICTED, Symptom.STORE_LIMITED, Symptom.PEERS_LOST, Symptom.PD_LOST)
}


class Fusion:
    """The incidents of a session. Deterministic: the same findings in the same order give the same incidents."""

    def __init__(self) -> None:
        self._role: RoleOf = guess_role
        self._incidents: list[OpenIncident] = []
        self._waiting: list[Finding] = []
        self._count = 0
        self._active: set[tuple[Vantage, Symptom, str | None]] = set()

    @property
    def incidents(self) -> tuple[Incident, ...]:
        """All of the session, oldest first."""
        return tuple(i.freeze() for i in self._incidents)

    def update_incidents(self, t: float, changed: list[Finding], role: RoleOf = guess_role) -> bool:
        """Take in the findings that changed until `t`, and return whether an incident changed.

        `role`: the role of a component, as it is known now.
        """
        has_changed, self._role = False, role
        for finding in changed:
            has_changed |= self._take_finding(finding, t)
            (self._active.add if finding.active else self._active.discard)(finding.key)
        self._waiting = [f for f in self._waiting if t - f.seen <= CORROBORATION_S]
        for incident in self._incidents:
            if incident.over is None and not incident.sure and is_certain(incident.findings, t):
                incident.sure = has_changed = True
            if incident.over is None and (ended := incident.find_end(t)) is not None:
                incident.over = ended
                has_changed = True
        return has_changed

    def _take_finding(self, finding: Finding, t: float) -> bool:
        incident = self._find_incident(finding)
        if incident is not None:
            incident.add_finding(finding)
            incident.over = None if finding.active else incident.over
            self._add_waiting(incident)
            return True
        if not finding.active:
            self._waiting = [f for f in self._waiting if f.key != finding.key]
            return False
        if not finding.alone and not self._is_corroborated(finding):
            self._waiting = [*(f for f in self._waiting if f.key != finding.key), finding][-MAX_WAITING:]
            return False
        self._count += 1
        incident = OpenIncident(id=f"i{self._count}", opened=t)
        incident.add_finding(finding)
        self._incidents.append(incident)
        self._add_waiting(incident)
        return True

    def _is_corroborated(self, finding: Finding) -> bool:
        """Return whether another vantage point has a weak finding on the same component: two make an incident."""
        return finding.component is not None and any(
            f.component == finding.component and f.vantage is not finding.vantage for f in self._waiting
        )

    def _add_waiting(self, incident: OpenIncident) -> None:
        """Move the weak findings that an incident explains into it."""
        waiting, self._waiting = self._waiting, []
        for finding in waiting:
            may_belong = finding.component is None or finding.component in incident.components
            if may_belong and finding.onset >= incident.began - CORROBORATION_S:
                incident.add_finding(finding)
            else:
                self._waiting.append(finding)

    def _find_incident(self, finding: Finding) -> OpenIncident | None:
        newest_first = self._incidents[::-1]
        if not finding.active:  # its end concerns only the incident that it is a part of
            return next((i for i in newest_first if i.has_active(finding)), None)
        if (rolling := find_rolling_restart(newest_first, finding, self._role)) is not None:
            self._merge_early_reports(rolling, finding)
            return rolling
        if (
            self._split_at_exit(finding)
            or self._split_at_stronger_cause(finding)
            or self._split_after_recovery(finding)
            or self._split_at_new_load(finding)
        ):
            return None
        if finding.key in self._active:  # a finding that was never raised need not be looked for in every incident
            for incident in newest_first:
                if incident.has_active(finding):
                    return incident
        return find_incident(newest_first, finding, self._role)

    def _merge_early_reports(self, rolling: OpenIncident, finding: Finding) -> None:
        """Take over what a closed port has shown a moment before the engine reported this exit."""
        since = finding.onset - EXIT_REPORT_S
        for other in [i for i in self._incidents if i is not rolling and i.components == (finding.component,)]:
            early = [f for f in other.findings if other.opened >= since or f.onset >= since]
            if len(early) == len(other.findings):
                self._incidents.remove(other)
            elif early:
                other.remove_findings(early)
            for report in early:
                rolling.add_finding(report)

    def _split_at_exit(self, finding: Finding) -> bool:
        """End the incident of a component whose process was affected for a while and has now exited: the exit is
        another event. Return whether there was one."""
        if finding.symptom is not Symptom.EXITED:
            return False
        affected = (i for i in reversed(self._incidents) if i.over is None and _outlived_cause(i, finding))
        if (incident := next(affected, None)) is None:
            return False
        back = [f.cleared for f in incident.findings if f.cleared is not None and f.symptom in OUTRIGHT_FAILURES]
        incident.over = max([t for t in back if t <= finding.onset], default=finding.onset)
        # Its port may have closed, and clients have complained, a moment before the engine reported the exit.
        early = [f for f in incident.findings if f.onset > finding.onset - SAME_CAUSE_WINDOW_S]
        incident.remove_findings(early)
        self._waiting += early
        self._move_client_findings(incident, finding)
        return True

    def _split_at_stronger_cause(self, finding: Finding) -> bool:
        """End the open incident of a component that was only slow, if it now fails outright or is acted on: that is
        another event, and gets neither the beginning nor the name of the old one. Return whether there was one."""
        if finding.symptom not in _STRONG_CAUSES or finding.key in self._active:
            return False
        recent = (
            i for i in reversed(self._incidents) if is_recent(i, finding) and i.components == (finding.component,)
        )
        incident = next(recent, None)
        if incident is None or not incident.is_only_slow or finding.onset - incident.began <= MIN_SLOWNESS_S:
            return False
        if incident.over is None:
            incident.over = finding.onset
            self._move_client_findings(incident, finding)
        return True

    def _split_after_recovery(self, finding: Finding) -> bool:
        """End the incident that only slower clients keep open, if its component had recovered and is affected again: as
        late as this, an incident that has ended is not reopened either. Return whether there was one."""
        if finding.component is None or not finding.alone or finding.key in self._active:
            return False
        incident = next(
            (i for i in reversed(self._incidents) if i.over is None and i.components == (finding.component,)), None
        )
        recovered = incident.find_recovery() if incident is not None else None
        if incident is None or recovered is None or finding.onset - recovered < REOPEN_S:
            return False
        incident.over = recovered
        self._move_client_findings(incident, finding)
        return True

    def _split_at_new_load(self, finding: Finding) -> bool:
        """End the incident of clients that were slow long before other clients came. Return whether there was one."""
        if finding.symptom is not Symptom.FOREIGN_LOAD or finding.key in self._active:
            return False
        incident = next((i for i in reversed(self._incidents) if i.over is None and not i.components), None)
        if incident is None or finding.onset - incident.began <= MAX_LOAD_DELAY_S:
            return False
        loads = (f.cleared for f in incident.findings if f.symptom is Symptom.FOREIGN_LOAD)
        if any(ended is None or finding.onset - ended < REOPEN_S for ended in loads):
            return False
        incident.over = finding.onset
        self._move_client_findings(incident, finding)
        return True

    def _move_client_findings(self, incident: OpenIncident, finding: Finding) -> None:
        """Count the symptoms that clients still have after a new event to that event."""
        for noticed in [f for f in incident.findings if f.active and f.component is None]:
            incident.add_finding(replace(noticed, cleared=max(incident.over or noticed.onset, noticed.onset)))
            self._waiting.append(replace(noticed, onset=finding.onset, seen=finding.seen, times=1, again=None))


def _outlived_cause(incident: OpenIncident, finding: Finding) -> bool:
    """Return whether the finding's process ran on in this incident for longer than an exit takes to be reported."""
    if incident.components != (finding.component,) or finding.onset - incident.began <= MIN_SUFFERING_S:
        return False
    crash = next((f for f in incident.findings if f.symptom is Symptom.EXITED and not is_orderly_exit(f)), None)
    if crash is not None and crash.cleared is not None and is_orderly_exit(finding):
        return finding.onset - crash.cleared >= REOPEN_S  # it had come back, and is now stopped on purpose
    was_running = any(
        f.symptom in _SYMPTOMS_OF_RUNNING and f.seen <= finding.onset - SAME_CAUSE_WINDOW_S for f in incident.findings
    )
    return was_running and not incident.has_symptom(Symptom.EXITED)
