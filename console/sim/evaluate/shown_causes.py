"""Scores the causes that the rules stated with confidence over time, which the last diagnosis alone would hide.

A cause is wrong if no fault that could have caused its incident has that type and component. Facts from the platform
or PD are never wrong here: the first exit of a crash loop is a kill, and a restart begins with a stop.
"""

from collections.abc import Iterable, Sequence
from statistics import median

from msgspec import Struct

from console.model.incidents.diagnosis import MIN_STATED_CONFIDENCE
from console.model.observation import Observation
from console.monitor.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline
from console.util.structs import replace

from .figures import ShownFigures
from .matching import ExpectedFault, ScoredIncident


class ShownCause(Struct, frozen=True):
    """A period during which an incident had one confident cause. It ends with the incident at the latest."""

    incident: ScoredIncident  # as it was at the start of the period
    since: float
    until: float
    is_fact: bool


class ShownScore(Struct, frozen=True):
    """What was stated with confidence about one fault. The field names are keys in the `dev eval --json` output."""

    wrong: tuple[str, ...] = ()  # each wrong cause, such as `partition tikv1`
    wrong_s: float = 0.0  # for how long they were shown, in total
    confident_s: float | None = None  # from the fault until its correct cause was stated; None if it never was


class WatchedPipeline(DiagnosisPipeline):
    """A pipeline that remembers each cause that it has stated with confidence."""

    def __init__(self, *, blind: bool = False, sparse: bool = False) -> None:
        super().__init__(blind=blind, sparse=sparse)
        self._past: list[tuple[DiagnosedIncident, float, float]] = []  # each with its start and end time
        self._current: dict[object, tuple[DiagnosedIncident, float]] = {}  # each with its start time
        self._finished = set[object]()  # causes of incidents that have ended

    def feed(self, obs: Observation) -> bool:
        has_changed = super().feed(obs)
        if has_changed:
            self._record_causes()
        return has_changed

    def advance(self, t: float) -> bool:
        has_changed = super().advance(t)
        if has_changed:
            self._record_causes()
        return has_changed

    def list_shown(self, origin_t: float = 0.0) -> tuple[ShownCause, ...]:
        """Return the confident causes so far, oldest first, with times relative to `origin_t`."""
        periods = [*self._past, *((diagnosed, since, self.cluster.t) for diagnosed, since in self._current.values())]
        periods.sort(key=lambda period: period[1])
        return tuple(_build_cause(diagnosed, since, until, origin_t) for diagnosed, since, until in periods)

    def _record_causes(self) -> None:
        now = self.cluster.t
        open_keys = set[object]()
        for diagnosed in self.diagnosed:
            incident = diagnosed.incident
            key = (incident.id, diagnosed.diagnosis.confident_cause, bool(incident.facts))
            if diagnosed.diagnosis.confident_cause is None:
                continue
            if incident.ended is None:
                open_keys.add(key)
            elif key in self._finished:
                continue
            else:
                self._finished.add(key)
            self._current.setdefault(key, (diagnosed, now))
        for closed_key in [key for key in self._current if key not in open_keys]:
            self._past.append((*self._current.pop(closed_key), now))


def _build_cause(diagnosed: DiagnosedIncident, since: float, until: float, origin_t: float) -> ShownCause:
    incident = diagnosed.incident
    diagnosis = diagnosed.diagnosis
    scored = ScoredIncident(
        opened=incident.opened - origin_t,
        began=incident.began - origin_t,
        ended=None,
        detected={},
        severity=diagnosis.severity,
        ranked=((diagnosis.fault, diagnosis.component, diagnosis.confidence),),
    )
    return ShownCause(scored, since - origin_t, until - origin_t, is_fact=bool(incident.facts))


def score_shown(expected: ExpectedFault, known: Sequence[ExpectedFault], shown: Iterable[ShownCause]) -> ShownScore:
    """Score the causes that were shown for one fault.

    Args:
        known: All faults of the run, including `expected`. A wrong cause counts against only one of them: the latest
            on the named component, or else the latest.
    """
    score = ShownScore()
    for cause in shown:
        incident = cause.incident
        if not expected.can_have_caused(incident):
            continue
        if score.confident_s is None and _is_correct(expected, incident):
            score = replace(score, confident_s=round(max(0.0, cause.since - expected.began), 2))

        suspects = [fault for fault in known if fault.can_have_caused(incident)]
        if cause.is_fact or any(_is_correct(fault, incident) for fault in suspects):
            continue
        if expected == max(suspects, key=lambda fault: (_names_component(fault, incident), fault.began)):
            wrong = dict.fromkeys((*score.wrong, f"{incident.fault} {incident.component}"))
            score = replace(score, wrong=tuple(wrong), wrong_s=round(score.wrong_s + cause.until - cause.since, 2))
    return score


def _is_correct(fault: ExpectedFault, incident: ScoredIncident) -> bool:
    return fault.accepts_fault(incident.fault) and _names_component(fault, incident)


def _names_component(fault: ExpectedFault, incident: ScoredIncident) -> bool:
    """Return whether the incident names only targets of the fault. The targets need not fail at the same moment."""
    return set(incident.component.split(",")) <= set(fault.component.split(","))


def summarize_shown(scores: Sequence[ShownScore]) -> ShownFigures:
    """Aggregate the scores of several faults."""
    times = [score.confident_s for score in scores if score.confident_s is not None]
    return {
        "n": len(scores),
        "wrong": sum(bool(score.wrong) for score in scores),
        "wrong_s": round(sum(score.wrong_s for score in scores), 1),
        "confident": len(times),
        "confident_median_s": round(median(times), 2) if times else None,
    }


WRONG_LABEL = f"wrong cause shown at {MIN_STATED_CONFIDENCE:.0%} or more"
CORRECT_LABEL = f"correct cause shown at {MIN_STATED_CONFIDENCE:.0%} or more"


def format_wrong_total(figures: ShownFigures) -> str:
    total = f"{figures['wrong']} of {figures['n']} faults"
    return f"{total}, for {figures['wrong_s']:g}s in total" if figures["wrong"] else total


def format_correct_total(figures: ShownFigures) -> str:
    total = f"{figures['confident']} of {figures['n']} faults"
    return f"{total}, after {figures['confident_median_s']}s (median)" if figures["confident"] else total


def format_wrong_causes(wrong: Sequence[str], wrong_s: float) -> str:
    return f"shown as {' and '.join(wrong)} for {wrong_s:.1f}s"
