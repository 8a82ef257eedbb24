"""The console's own block in the journal of a run. It is a stored format, and users read it in `report.json`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Literal, TypedDict

PHASES: tuple[Literal["baseline", "fault", "after"], ...] = ("baseline", "fault", "after")


class CriterionFacts(TypedDict):
    """One success criterion of the experiment, as it was evaluated."""

    criterion: str
    actual: str  # what was measured
    passed: bool | None  # None if it could not be measured


class GateFacts(TypedDict):
    """One condition under which a run counts."""

    gate: str
    mandatory: bool
    passed: bool | None
    said: str  # what was found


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
    """What reports know of a stored run. Any key may be missing, because older versions wrote fewer."""

    id: str
    status: str
    rollback: str
    dry: str
    why: str
    outage: str  # the sentence about the longest one
    outage_s: float | None
    tso_stall_s: float | None  # the longest time in which transactions were blocked
    periods: list[dict[str, object]]  # of client impact (docs/clients.md); missing before version 0.7.0
    criteria: list[CriterionFacts]
    gates: list[GateFacts]
    behaviour: list[BehaviourFacts]
    series: SeriesFacts
    timeline: list[MarkFacts]
    hypothesis: str
    unexpected: list[str]
    how: str  # the version and the seed of the console that ran it
    versions: dict[str, str]  # of the servers, by component
    repeats: str  # the id of the first run of its series; empty in that run itself
    loads: list[Mapping[str, Any]]  # the steps of a ramp
    stores: list[Mapping[str, Any]]  # each store before and under the fault
    connections: list[Mapping[str, Any]]  # the errors of connections
    consistency: Mapping[str, Any] | None
    crashes: list[Mapping[str, Any]]
    manual_steps: list[str]  # what a person has to revert
    intended: list[str]  # the components that the fault was meant for
    deviated: list[str]  # the components that left their steady state
    seen_s: dict[str, float]  # when each vantage point detected the fault
    explained: str
    advice: list[str]
    detection_s: float | None
    recovery_s: float | None
    exit_code: int
