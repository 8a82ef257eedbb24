"""Results of detection: findings of single vantage points, and incidents, one per cause."""

from __future__ import annotations

import math

from msgspec import Struct

from console.util.structs import replace

from .domains import Domain
from .labeled_enum import LabeledEnum
from .vocabulary import FaultWord, Symptom, Trait


class Vantage(LabeledEnum):
    """The four vantage points, each a lane of the timer."""

    DOCKER = "docker"
    PROBE = "probe"
    PD = "pd"
    WORKLOAD = "workload"


PRESENT_AT_START_S = 3.0  # session clock; an incident that began before this time was there before the session


class Finding(Struct, frozen=True):
    """One symptom as seen by one vantage point, from its beginning to its end.

    `onset` is the best estimate of when the symptom began, `seen` when it was certain enough to report (both seconds on
    the session clock); `cleared` is None while it lasts. `component` is a service name, or None for a symptom that
    belongs to no component (throughput). `alone` is True if this finding by itself justifies an incident.
    """

    vantage: Vantage
    symptom: Symptom
    component: str | None
    onset: float
    seen: float
    text: str
    alone: bool = True
    cleared: float | None = None
    value: float | None = None  # the latest figure, or an exit code
    baseline: float | None = None  # the same figure before the symptom
    other: str = ""  # further components that the text names
    fault: FaultWord | None = None  # the name that a fact gives its incident
    times: int = 1  # number of occurrences within its incident
    again: float | None = None  # when the latest occurrence was seen, if there was more than one
    is_aftermath: bool = False  # it began after its cause had ended
    is_left_over: bool = False  # it was there before its cause, from the one before

    @property
    def key(self) -> tuple[Vantage, Symptom, str | None]:
        """Findings with the same key are the same symptom."""
        return (self.vantage, self.symptom, self.component)

    @property
    def active(self) -> bool:
        """Whether the symptom lasts."""
        return self.cleared is None


class Incident(Struct, frozen=True):
    """A group of findings that share one cause.

    Detection creates incidents from observations alone, without knowing what was injected. Each update is a new value
    with the same `id`. Four session times describe the lifecycle: the estimated onset (`began`), the detection
    (`opened`), the end of the cause (`cause_ended`), and the recovery of components and clients (`ended`).
    """

    id: str
    began: float
    opened: float
    findings: tuple[Finding, ...]
    components: tuple[str, ...] = ()
    ended: float | None = None  # None if the incident is open
    # It is a fact, several vantage points saw it, or it lasted for more than a moment; an incident that ended without
    # being sure is a flicker.
    sure: bool = True
    cause_ended: float | None = None
    restarted_before: tuple[str, ...] = ()  # the components of the earlier incidents of its rolling restart, in order
    domain: Domain | None = None  # the zone or host that the components make up, or are the majority of

    @property
    def facts(self) -> list[Finding]:
        """The findings that a platform or PD stated, oldest first; empty if the cause is inferred."""
        return [f for f in self.findings if f.fault is not None]

    @property
    def flicker(self) -> bool:
        """Whether it ended without ever being sure."""
        return self.ended is not None and not self.sure

    @property
    def began_before_session(self) -> bool:
        """Whether it began before the session, so that its true beginning is unknown."""
        return self.began < PRESENT_AT_START_S

    def find_detection_times(self, since: float = -math.inf, until: float = math.inf) -> dict[str, float]:
        """Return the time of the first detection for each vantage point that saw the incident, in session seconds;
        with `since` and `until` the first one between them. To see only the aftermath is no detection."""
        first: dict[str, float] = {}
        for f in self.findings:
            seen_times = [t for t in (f.seen, f.again) if t is not None and since <= t <= until]
            if seen_times and not (f.is_aftermath or f.is_left_over):
                first[f.vantage.value] = min(first.get(f.vantage.value, math.inf), *seen_times)
        return first

    def find_pd_notice(self, since: float = -math.inf, until: float = math.inf) -> float | None:
        """Return when PD noticed: when it first said itself that something is wrong. None if it has not."""
        return self.keep_pd_statements().find_detection_times(since, until).get(Vantage.PD)

    def keep_pd_statements(self) -> Incident:
        """Return the incident with only those findings that PD itself has stated."""
        pd_statements = (
            f for f in self.findings if f.vantage is Vantage.PD and not f.symptom.has(Trait.INFERRED_FROM_PD)
        )
        return replace(self, findings=tuple(pd_statements))

    @property
    def component(self) -> str:
        """The names of the components, sorted and joined by commas; `cluster` if none is known."""
        return ",".join(self.components) or "cluster"
