"""Matches incidents to the faults that occurred in simulated runs, fault sequences and recordings.

The evaluations differ only in their `MatchRule`, which says which incidents qualify and which of them is preferred.
"""

from collections.abc import Callable, Iterable

from msgspec import Struct

from console.model.incidents.correct_diagnosis import is_correct_diagnosis
from console.tikv.names import WHOLE_PD

# An incident can match a fault from EARLY_S before the fault starts until LATE_S after it ends.
EARLY_S = 0.5
LATE_S = 10.0
MAX_ONSET_ERROR_S = 12.0

Ranking = tuple[tuple[str, str, float], ...]  # (fault, component, confidence) for each hypothesis, best first


class ScoredIncident(Struct, frozen=True):
    """An incident and its diagnosis. Times are in seconds, on the same clock as the expected faults."""

    opened: float
    began: float  # the estimated onset
    ended: float | None
    detected: dict[str, float]  # detection time by source
    severity: str
    ranked: Ranking
    restarted: frozenset[str] = frozenset()  # the components restarted so far, if this is part of a rolling restart

    @property
    def alarm(self) -> bool:
        """Whether the incident's severity is above `info`."""
        return self.severity != "info"

    @property
    def fault(self) -> str:
        return self.ranked[0][0]

    @property
    def component(self) -> str:
        return self.ranked[0][1]

    @property
    def confidence(self) -> float:
        return self.ranked[0][2]

    def __str__(self) -> str:
        return f"{self.fault} {self.component} ({self.confidence:.2f})"


class ExpectedFault(Struct, frozen=True):
    """A fault that occurred. If `faults` is empty, any fault type is accepted."""

    faults: tuple[str, ...]
    component: str  # one name, several separated by commas, `pd` for all of PD, or `cluster`
    began: float
    until: float
    why: str = "optional in expected.toml"  # why a fault in a recording is not scored

    def accepts_fault(self, fault: str) -> bool:
        return not self.faults or any(is_correct_diagnosis(fault, accepted) for accepted in self.faults)

    def accepts_component(self, incident: ScoredIncident) -> bool:
        """Return whether the incident names the component, or lists every target of a rolling restart."""
        return incident.component == self.component or incident.restarted.issuperset(self.component.split(","))

    def can_have_caused(self, incident: ScoredIncident) -> bool:
        """Return whether the fault could have caused the incident.

        The incident must be detected after the fault starts, and must begin during the fault or shortly after it. An
        incident's start time is only an estimate, accurate to half a heartbeat period.
        """
        return self.began - EARLY_S <= incident.opened and incident.began <= self.until + LATE_S


# Returns an empty tuple if the incident does not qualify. Otherwise, the greater tuple is preferred.
MatchRule = Callable[[ExpectedFault, ScoredIncident], tuple[float, ...]]


def find_match(expected: ExpectedFault, incidents: Iterable[ScoredIncident], rule: MatchRule) -> ScoredIncident | None:
    """Return the incident that counts as the diagnosis of the fault. If several rank equally, the first one wins."""
    candidates = [incident for incident in incidents if rule(expected, incident)]
    return max(candidates, key=lambda incident: rule(expected, incident), default=None)


def rank_by_alarm(expected: ExpectedFault, incident: ScoredIncident) -> tuple[float, ...]:
    """Take the first alarm, right or wrong, if there is only one fault. An `info` incident is the fallback."""
    return (incident.alarm,) if expected.began - EARLY_S <= incident.opened <= expected.until + LATE_S else ()


def rank_by_diagnosis(expected: ExpectedFault, incident: ScoredIncident) -> tuple[float, ...]:
    """Prefer the correct component, then the correct fault type, then the earliest onset."""
    if not expected.can_have_caused(incident):
        return ()
    return expected.accepts_component(incident), expected.accepts_fault(incident.fault), -incident.began


def rank_by_onset(expected: ExpectedFault, incident: ScoredIncident) -> tuple[float, ...]:
    """Among the component's incidents that began with the fault, prefer the correct fault type, then the closest."""
    error_s = abs(incident.began - expected.began)
    if incident.component not in (expected.component, "cluster", WHOLE_PD) or error_s > MAX_ONSET_ERROR_S:
        return ()
    return (True,) if expected.accepts_fault(incident.fault) else (False, -error_s)
