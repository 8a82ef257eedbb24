"""The record of one fault: its incidents, best diagnosis, client impact and milestones.

The timer, timeline, fault pane, chart marks, diagnosis and summary all render from these records, so they agree on
every time and duration.
"""

import math
from collections.abc import Iterable

from msgspec import Struct

from console.model.application import Period
from console.model.clients.impact_summary import ImpactSummary
from console.model.fault import Injection
from console.model.fault_types import FAULTS
from console.model.impact_periods import ImpactPeriod
from console.model.incidents.diagnosis import Diagnosis
from console.model.incidents.incident import Incident

MAX_ONSET_ERROR_S = 2.0

SAMPLE_S = 1.0  # The end of an impact period is interpolated within a sample.


class RecordedIncident(Struct, frozen=True):
    """An incident caused by a fault, with a diagnosis whose text reflects the fault record's times and impact."""

    incident: Incident
    diagnosis: Diagnosis


class FaultRecord(Struct, frozen=True):
    """The timeline of one fault, whether injected or not. Times are points on the session clock.

    A milestone is None until it is reached. Milestones always occur in this order::

        began <= detected <= diagnosed, pd_noticed
        began <= reverted <= verified, healthy
        began <= clients_recovered <= healthy
    """

    title: str
    began: float  # just before the platform call; the estimated onset if the fault was not injected
    injections: tuple[Injection, ...] = ()  # one for each target of the request, in the order of their calls
    incidents: tuple[RecordedIncident, ...] = ()  # the incident with the best diagnosis comes first
    side_effects: tuple[RecordedIncident, ...] = ()  # such as a slow-store eviction
    lanes: tuple[tuple[str, float | None], ...] = ()  # the time of detection by each source
    pd_noticed: float | None = None  # when PD itself reported a problem; its metrics may show one earlier
    first_token: float | None = None  # when a model's answer started streaming
    diagnosed: float | None = None  # when the cause was diagnosed (correctly, if the fault was injected)
    model_diagnosis: Diagnosis | None = None  # the first answer of a model that named the cause
    cluster_recovered: float | None = None  # set only if the app stayed down after it
    reverted: float | None = None  # when the revert took effect
    verified: float | None = None
    ended: float | None = None  # when the fault was removed from its last target, or completed like a restart
    healthy: float | None = None  # when the fault had ended, and its targets and the clients had recovered
    impact: ImpactSummary = ImpactSummary()
    running: bool = True  # the fault is active, or one of its incidents is open
    before: bool = False  # began before the session, so detection times are meaningless
    pd_sees: bool = True  # False for a fault that PD cannot notice
    is_misdiagnosed: bool = False  # the diagnosis is unknown, or is not the injected fault
    is_external: bool = False  # another process injected it

    @property
    def key(self) -> str:
        """The ID of its first injection, or of its incident if it was not injected."""
        return self.injection or self.incident

    @property
    def injection(self) -> str:
        """The ID of its first injection; empty if it was not injected."""
        return self.injections[0].id if self.injections else ""

    @property
    def kind(self) -> str:
        """The injected fault type; empty if it was not injected."""
        return self.injections[0].kind if self.injections else ""

    @property
    def is_momentary(self) -> bool:
        """Whether the injected fault is a one-shot fault, such as a restart."""
        return self.kind in FAULTS and FAULTS[self.kind].momentary

    @property
    def incident(self) -> str:
        """The ID of the incident with the best diagnosis; empty if there is none."""
        return self.incidents[0].incident.id if self.incidents else ""

    @property
    def diagnosis(self) -> Diagnosis | None:
        """The best rule-based diagnosis."""
        return self.incidents[0].diagnosis if self.incidents else None

    @property
    def is_active(self) -> bool:
        """Whether it was injected and has not ended."""
        return bool(self.injections) and self.ended is None

    @property
    def detected(self) -> float | None:
        """The time of the first detection by any source."""
        return min((t for _, t in self.lanes if t is not None), default=None)

    @property
    def clients_recovered(self) -> float | None:
        """The end of the client impact; None while it lasts, or if there was none."""
        return self.impact.recovered

    @property
    def clients_back(self) -> float | None:
        """The displayed recovery time. Within one sample of the revert, it does not claim to precede the revert."""
        recovered = self.clients_recovered
        if recovered is not None and self.reverted is not None and 0 < self.reverted - recovered < SAMPLE_S:
            return self.reverted
        return recovered

    def has_incident(self, incident: str) -> bool:
        """Return whether an incident belongs to this fault. Side effects do not count."""
        return any(each.incident.id == incident for each in self.incidents)


def align_periods(periods: Iterable[ImpactPeriod], records: Iterable[FaultRecord]) -> list[ImpactPeriod]:
    """Return the periods with the onsets that the records give them, so that both round to the same duration.

    A measured onset is interpolated and can precede the injection slightly. A record starts such a period at the
    injection.
    """
    recorded_by_end = {}
    for record in records:
        for period in record.impact.periods:
            recorded_by_end[period.type, period.source, period.ended] = period
    aligned = []
    for period in periods:
        recorded = recorded_by_end.get((period.type, period.source, period.ended), period)
        aligned.append(recorded if abs(recorded.began - period.began) <= MAX_ONSET_ERROR_S else period)
    return aligned


def list_injected_since(records: Iterable[FaultRecord], since: float) -> list[FaultRecord]:
    return [record for record in records if record.injections and record.began >= since]


def list_injected_spans(records: Iterable[FaultRecord]) -> list[Period]:
    """Return the active period of each injected fault. A fault that is still active ends at infinity."""
    spans = []
    for record in records:
        if record.injections:
            ended = math.inf if record.ended is None else record.ended
            spans.append(Period(record.began, ended))
    return spans
