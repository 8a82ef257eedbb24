"""The schema of the console's section in a run journal. It is a stored format that users read in `report.json`."""

from collections.abc import Mapping
from typing import Any, Literal, NotRequired, TypedDict

PHASES: tuple[Literal["baseline", "fault", "after"], ...] = ("baseline", "fault", "after")


class CriterionFacts(TypedDict):
    criterion: str
    actual: str  # what was measured
    passed: bool | None  # None if it could not be measured
    meaning: NotRequired[str]  # how it was measured


class GateFacts(TypedDict):
    """The result of one gate, a condition required for a valid run."""

    gate: str
    mandatory: bool
    passed: bool | None
    said: str  # result message


class BehaviourFacts(TypedDict):
    """The medians of one measure in the three phases of a run."""

    measure: str
    unit: str
    baseline: float | None
    fault: float | None
    after: float | None


class SeriesFacts(TypedDict, total=False):
    """The samples of a run, in lists of equal length. Older runs have no phases and levels."""

    t: list[float]  # seconds since the run began
    ops: list[float | None]
    phase: list[str]
    level: list[str]


class MarkFacts(TypedDict):
    """One event of a run."""

    t: float  # seconds since the run began
    what: str
    said: str  # the details


class RunFacts(TypedDict, total=False):
    """The stored data of a run. Any key may be missing in runs written by older versions."""

    id: str
    status: str
    rollback: str
    dry: str
    why: str
    outage: str  # description of the longest outage
    outage_s: float | None
    slow_tail_s: float | None
    tso_stall_s: float | None  # the longest time in which transactions were blocked
    periods: list[dict[str, Any]]  # client impact periods (docs/reference/workloads.md); added in version 0.7.0
    apps: dict[str, dict[str, Any]]  # `stalled_s` and `periods` of each SQL app
    criteria: list[CriterionFacts]
    gates: list[GateFacts]
    behaviour: list[BehaviourFacts]
    series: SeriesFacts
    timeline: list[MarkFacts]
    hypothesis: str
    unexpected: list[str]
    how: str  # console version and seed
    versions: dict[str, str]  # server version by component
    roles: dict[str, str]  # the role of each server in `versions`
    repeats: str  # ID of the first run in the series; empty for the first run
    loads: list[Mapping[str, Any]]  # the steps of a ramp
    stores: list[Mapping[str, Any]]  # each store before and under the fault
    connections: list[Mapping[str, Any]]  # client connection errors
    consistency: Mapping[str, Any] | None
    crashes: list[Mapping[str, Any]]
    manual_steps: list[str]  # rollback steps that must be done manually
    intended: list[str]  # the targeted components
    deviated: list[str]  # the components that left their steady state
    seen_s: dict[str, float]  # time to detect, by source
    explained: str
    on_call: str
    advice: list[str]
    detection_s: float | None
    recovery_s: float | None
    exit_code: int
