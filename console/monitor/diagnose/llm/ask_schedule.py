"""Decides when the model is asked about an incident. Live sessions and the evaluation of recordings share it."""

import math
from collections.abc import Hashable

from console.model.cluster import Cluster
from console.model.incidents.diagnosis import Diagnosis
from console.monitor.diagnose.pipeline import DiagnosedIncident

MAX_ASKS = 3  # per incident
QUIET_S = 3.0  # The evidence has settled once it has not changed for this long.
MAX_FIRST_WAIT_S = 8.0
RETRY_DELAYS_S = (10.0, 20.0)  # before the second and third ask, so that one is left for evidence that comes late


class AskSchedule:
    """The asks about one incident.

    A reported fact is asked about immediately, and anything else once its evidence has settled. The model is asked
    again if it was unsure or the evidence has changed, unless it already agrees with confident rules::

        if schedule.is_due(diagnosed, cluster):
            schedule.note_ask(diagnosed, cluster)
            schedule.answer = await ask_model(diagnosed)

    Attributes:
        answer: The result of the latest ask. Without one, it has failed or was canceled, and none follows.
    """

    def __init__(self) -> None:
        self.answer: Diagnosis | None = None
        self.ask_count = 0
        self._asked_at = -math.inf
        self._asked_evidence: Hashable = None
        self._asked_cause: Hashable = None
        self._evidence: Hashable = None
        self._changed_at = -math.inf

    def note_ask(self, diagnosed: DiagnosedIncident, cluster: Cluster) -> None:
        self.answer = None
        self.ask_count += 1
        self._asked_at = cluster.t
        self._asked_evidence = _summarize_evidence(diagnosed, cluster)
        self._asked_cause = diagnosed.diagnosis.confident_cause

    def is_due(self, diagnosed: DiagnosedIncident, cluster: Cluster) -> bool:
        """Return whether to ask now. Call this regularly, because it notes when the evidence changes."""
        incident = diagnosed.incident
        evidence = _summarize_evidence(diagnosed, cluster)
        if evidence != self._evidence:
            self._evidence = evidence
            self._changed_at = cluster.t
        is_quiet = cluster.t - self._changed_at >= QUIET_S
        if not self.ask_count:
            awaits_inspection = diagnosed.diagnosis.sql is not None and not is_inspected(diagnosed, cluster)
            is_overdue = cluster.t - incident.opened >= MAX_FIRST_WAIT_S
            return bool(incident.facts) or (is_quiet and not awaits_inspection) or is_overdue

        if self.answer is None or self.ask_count >= MAX_ASKS or incident.cause_ended is not None:
            return False
        cause = diagnosed.diagnosis.confident_cause
        if cause is not None and cause == self.answer.confident_cause:
            return False
        if cause is not None and cause != self._asked_cause:
            return True
        has_reason = evidence != self._asked_evidence or self.answer.confident_cause is None
        return has_reason and cluster.t - self._asked_at >= RETRY_DELAYS_S[self.ask_count - 1]


def is_inspected(diagnosed: DiagnosedIncident, cluster: Cluster) -> bool:
    """Return whether the incident has had its SQL inspection, or cannot get one."""
    inspection = cluster.sql.inspection
    return bool(cluster.sql.login_problem) or (inspection is not None and inspection.t >= diagnosed.incident.began)


def _summarize_evidence(diagnosed: DiagnosedIncident, cluster: Cluster) -> Hashable:
    """Return what can change a diagnosis. Values that only drift, such as rates, are left out."""
    findings = (each for each in diagnosed.incident.findings if each.is_strong and not each.is_aftermath)
    symptoms = frozenset((each.symptom, each.component, each.times > 1) for each in findings)
    sql = diagnosed.diagnosis.sql
    return symptoms, diagnosed.diagnosis.cause, sql and (sql.blocker, is_inspected(diagnosed, cluster))
