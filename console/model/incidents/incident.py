"""Detection results: findings from individual sources, and the incidents that group them by cause."""

import math

from msgspec import Struct, field

from console.model.labeled_enum import LabeledEnum
from console.model.servers.domains import Domain
from console.model.vocabulary import FaultType, Symptom, Trait
from console.util.structs import replace


class DetectionSource(LabeledEnum):
    """The four observation sources. Each has a lane in the detection timer."""

    DOCKER = "docker"
    PROBE = "probe"
    PD = "pd"
    WORKLOAD = "workload"


PRESENT_AT_START_S = 3.0  # an incident that began before this session time predates the session


class Finding(Struct, frozen=True):
    """One symptom, as observed by one source.

    `onset` is the estimated start and `seen` is the detection time, both on the session clock. `cleared` is None while
    the symptom is active. `component` is a service name, or None for a cluster-wide symptom such as low throughput.
    `is_strong` is True if this finding is enough to open an incident.
    """

    source: DetectionSource = field(name="vantage")
    symptom: Symptom
    component: str | None
    onset: float
    seen: float
    text: str
    is_strong: bool = field(default=True, name="alone")
    cleared: float | None = None
    value: float | None = None  # the latest metric value, or an exit code
    baseline: float | None = None  # the metric's value before the symptom
    other: str = ""  # the detail for the message, such as other components or an exit status
    fault: FaultType | None = None  # for a fact, the diagnosis that it establishes
    times: int = 1  # number of occurrences within its incident
    again: float | None = None  # the time at which the latest occurrence was seen, if there was more than one
    is_aftermath: bool = False  # began after its cause had ended
    is_left_over: bool = False  # left over from a previous incident

    @property
    def key(self) -> tuple[DetectionSource, Symptom, str | None]:
        """The key that identifies the finding: its source, symptom and component."""
        return (self.source, self.symptom, self.component)

    @property
    def is_fact(self) -> bool:
        """Whether the platform or PD reported the cause directly."""
        return self.fault is not None

    @property
    def active(self) -> bool:
        """Whether the symptom is still present."""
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
    # True if the cause was reported directly, was seen by several sources, or persisted. See also `is_transient`.
    is_confirmed: bool = field(default=True, name="sure")
    cause_ended: float | None = None
    restarted_before: tuple[str, ...] = ()  # earlier components in the same rolling restart, in order
    domain: Domain | None = None  # the zone or host in which most or all servers are affected

    @property
    def facts(self) -> list[Finding]:
        """The findings reported directly by the platform or PD, oldest first. Empty if the cause is inferred."""
        return [f for f in self.findings if f.fault is not None]

    @property
    def is_transient(self) -> bool:
        """Whether the incident ended without being confirmed."""
        return self.ended is not None and not self.is_confirmed

    @property
    def began_before_session(self) -> bool:
        """Whether the incident predates the session, so its real start time is unknown."""
        return self.began < PRESENT_AT_START_S

    def find_detection_times(self, since: float = -math.inf, until: float = math.inf) -> dict[str, float]:
        """Return each source's first detection time between `since` and `until`, in session seconds.

        Findings are ignored if they began after their cause had ended, or if they remain from a previous incident.
        """
        first: dict[DetectionSource, float] = {}
        for f in self.findings:
            if f.is_aftermath or f.is_left_over:
                continue
            for t in (f.seen, f.again):
                if t is not None and since <= t <= until and t < first.get(f.source, math.inf):
                    first[f.source] = t
        return {source.value: t for source, t in first.items()}

    def find_pd_notice(self, since: float = -math.inf, until: float = math.inf) -> float | None:
        """Return when PD first reported a problem, or None if it has not."""
        return self.filter_to_pd_reports().find_detection_times(since, until).get(DetectionSource.PD)

    def filter_to_pd_reports(self) -> Incident:
        """Return a copy with only the findings that PD reported directly."""
        pd_statements = (
            f for f in self.findings if f.source is DetectionSource.PD and not f.symptom.has(Trait.INFERRED_FROM_PD)
        )
        return replace(self, findings=tuple(pd_statements))

    @property
    def component(self) -> str:
        """The names of the components, sorted and joined by commas; `cluster` if none is known."""
        return ",".join(self.components) or "cluster"
