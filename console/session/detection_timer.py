"""The detection timer: it runs from the moment before the engine call until the cluster has recovered."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace

from console.diagnose.pipeline import JudgedIncident
from console.diagnose.signatures import load_signatures
from console.model.diagnosis import DiagnosisRun
from console.model.fault import Injection
from console.model.incident import Vantage
from console.model.view import Timer
from console.model.vocabulary import Symptom, find_answer_word, is_correct_diagnosis

from .game_master import HIDDEN_NAME
from .verdict import CLOCK_TOLERANCE_S, ONSET_TOLERANCE_S, find_judged_incident

STARTUP_S = 8.0  # an incident found while the console starts was there before
SAME_REQUEST_S = 1.0  # between the plans for the targets of one request
# The console concludes these from PD's figures, while PD itself still calls the store Up.
_INDIRECT_SYMPTOMS = (Symptom.HEARTBEAT_LATE, Symptom.SLOW_SCORE, Symptom.LEADERS_LEFT, Symptom.PEERS_PENDING)


class DetectionTiming:
    """Follows the newest injection of any process, or a newer incident that no injection explains."""

    def __init__(self) -> None:
        self.timer: Timer | None = None
        self.incident = ""  # the one that the timer measures, once there is one
        self._injection = ""  # empty for an incident without one
        self._began_at: dict[str, float] = {}  # by injection, for those of other processes
        self._removed_at: dict[str, float] = {}

    def record_beginning(self, injection: str, t: float) -> None:
        """Record when another process injected a fault; 0 if that was before the session."""
        self._began_at[injection] = t

    def record_removal(self, injection: str, t: float) -> None:
        """Record when the fault was removed; its verification may go on."""
        self._removed_at[injection] = t

    def find_causes(self, injections: Sequence[Injection], judged: Sequence[JudgedIncident]) -> Mapping[str, Injection]:
        """Return the live injections by the incident that each has caused. A secret one is left out."""
        live = (i for i in self._list_started(injections) if i.state.live and i.component != HIDDEN_NAME)
        found = ((find_judged_incident(i, i.called or 0.0, judged), i) for i in live)
        return {j.incident.id: i for j, i in found if j is not None and not _has_other_cause(j, i)}

    def update(
        self, injections: Sequence[Injection], judged: Sequence[JudgedIncident], diagnosis: DiagnosisRun | None
    ) -> None:
        """Update the timer from the present injections, incidents and diagnosis."""
        started = self._list_started(injections)
        newest = _find_first_of_request(started)
        zero = newest.called or 0.0 if newest is not None else 0.0
        if newest is not None and newest.id != self._injection and self._is_new(newest, zero, judged):
            self.timer = Timer("", zero, before=not zero)
            self._injection = newest.id
            self.incident = ""
        self._time_unannounced(started, judged)
        if (timer := self.timer) is None:
            return
        found = next((j for j in judged if j.incident.id == self.incident), None)
        injection = next((i for i in started if i.id == self._injection), None)
        if injection is not None:
            title = f"{injection.kind} {injection.component}"
            reverted = self._removed_at.get(injection.id)
            timer = replace(timer, title=title, returned=injection.returned, reverted=reverted)
            # A fact that comes later may take over what the clients felt first, so the match is made anew.
            matched = find_judged_incident(injection, timer.zero, judged)
            found = matched if matched and (reverted is None or matched.incident.began <= reverted) else None
        elif found is not None:  # later evidence may place and date the incident anew
            timer = replace(timer, title=f"seen: {found.incident.component}", zero=found.incident.began)
        self.incident = found.incident.id if found is not None else ""
        timer = fill_lanes(timer, found, injection.kind if injection is not None else "")
        if found is None:
            self.timer = replace(timer, running=injection is not None and timer.reverted is None)
            return
        timer = replace(timer, recovered=found.incident.ended, running=found.incident.ended is None)
        # An older fault may have opened the incident: its diagnosis does not tell when this one was diagnosed.
        if diagnosis is not None and diagnosis.incident == self.incident and diagnosis.started >= timer.zero:
            # The first answer counts: asking again later does not make the diagnosis later.
            first = diagnosis.first_text if timer.first_token is None else timer.first_token
            done = diagnosis.finished if timer.diagnosed is None else timer.diagnosed
            timer = replace(timer, first_token=first, diagnosed=done)
        self.timer = timer

    def _list_started(self, injections: Sequence[Injection]) -> list[Injection]:
        dated = (replace(i, called=self._began_at[i.id]) if i.id in self._began_at else i for i in injections)
        return [i for i in dated if i.called is not None]

    def _is_new(self, injection: Injection, zero: float, judged: Sequence[JudgedIncident]) -> bool:
        """Return whether an injection is later than the timer, or explains its incident: the journal tells of another
        process's fault only after the cluster has shown it."""
        if self.timer is None or zero > self.timer.zero:
            return True
        found = None if self._injection or not injection.state.live else find_judged_incident(injection, zero, judged)
        return found is not None and found.incident.id == self.incident

    def _time_unannounced(self, started: Sequence[Injection], judged: Sequence[JudgedIncident]) -> None:
        """Start the timer for an incident that began after the last fault, unless it may be that fault's effect."""
        newest = next((j.incident for j in reversed(judged) if j.incident.sure), None)
        if newest is None or newest.id == self.incident:
            return
        ends = (self._removed_at.get(i.id, math.inf if i.state.live else i.called or 0.0) for i in started)
        has_merged = not self._injection and all(j.incident.id != self.incident for j in judged)
        if (
            self.timer is None
            or (has_merged and newest.ended is None)
            or newest.began > max([self.timer.zero, *ends]) + CLOCK_TOLERANCE_S
        ):
            self.timer = Timer(f"seen: {newest.component}", newest.began, before=newest.opened <= STARTUP_S)
            self._injection = ""
            self.incident = newest.id


def fill_lanes(timer: Timer, judged: JudgedIncident | None, kind: str = "") -> Timer:
    """Return the timer with the detections of its incident.

    Args:
        kind: The injected fault, if it is known.
    """
    signatures = load_signatures()
    signature = signatures.get(find_answer_word(kind)) or signatures.get(judged.diagnosis.fault if judged else "")
    seen = {}
    noticed = None
    if judged is not None:
        # A first detection after the revert shows the revert, and one before the injection shows another fault.
        period = timer.zero - CLOCK_TOLERANCE_S, math.inf if timer.reverted is None else timer.reverted
        seen = judged.incident.find_detection_times(*period)
        direct = tuple(f for f in judged.incident.findings if f.symptom not in _INDIRECT_SYMPTOMS)
        noticed = replace(judged.incident, findings=direct).find_detection_times(*period).get(Vantage.PD)
    return replace(
        timer,
        lanes=tuple((v.value, max(seen[v], timer.zero) if v in seen else None) for v in Vantage),
        pd_noticed=None if noticed is None else max(noticed, timer.zero),
        pd_sees=signature is None or signature.pd_sees,
    )


def _has_other_cause(judged: JudgedIncident, injection: Injection) -> bool:
    """Return whether a later fact names another fault: an injection without an effect matches whatever comes next."""
    is_later = judged.incident.began > (injection.called or 0.0) + ONSET_TOLERANCE_S
    return is_later and bool(judged.incident.facts) and not is_correct_diagnosis(judged.diagnosis.fault, injection.kind)


def _find_first_of_request(started: Sequence[Injection]) -> Injection | None:
    """Return the first injection of the newest request: its targets are planned together, and the timer runs from the
    first of them."""
    newest = max(started, key=lambda i: (i.called or 0.0, i.began_wall), default=None)
    if newest is None or not newest.began_wall:
        return newest
    same_request = (
        i for i in started if i.kind == newest.kind and abs(i.began_wall - newest.began_wall) < SAME_REQUEST_S
    )
    return min(same_request, key=lambda i: i.called or 0.0)
