"""The detection timers: each runs from the moment before the engine call until the cluster has recovered."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping, Sequence

from console.diagnose.pipeline import DiagnosedIncident
from console.diagnose.signatures import load_signatures
from console.model.client_stats import build_client_stats
from console.model.cluster import Cluster
from console.model.consistency import CHECKED_COMPONENT
from console.model.correct_diagnosis import find_answer_word, is_correct_diagnosis
from console.model.diagnosis import DiagnosisRun
from console.model.fault import HIDDEN_NAME, HIDDEN_TITLE, Injection, group_by_request
from console.model.incident import Incident, Vantage
from console.model.view import ChartMark, Timer
from console.model.vocabulary import FaultWord, Symptom
from console.util.structs import replace

from .verdict import CLOCK_TOLERANCE_S, ONSET_TOLERANCE_S, find_diagnosed_incident, list_affected_components

STARTUP_S = 8.0  # an incident found while the console starts was there before
MAX_NAMED_TARGETS = 2


class DetectionTiming:
    """Keeps a timer for each request of any process to inject a fault, and for each incident that none explains."""

    def __init__(self) -> None:
        self.timers: tuple[Timer, ...] = ()  # oldest first
        self._began_at: dict[str, float] = {}  # by injection, for those of other processes
        self._removed_at: dict[str, float] = {}

    @property
    def timer(self) -> Timer | None:
        """The newest timer."""
        return self.timers[-1] if self.timers else None

    @property
    def fault_timer(self) -> Timer | None:
        """The timer of the newest injection; without any injection, the newest timer."""
        return next((timer for timer in reversed(self.timers) if timer.injection), self.timer)

    def record_beginning(self, injection: str, t: float) -> None:
        """Record when another process injected a fault; 0 if that was before the session."""
        self._began_at[injection] = t

    def record_removal(self, injection: str, t: float) -> None:
        """Record when the fault was removed; its verification may go on."""
        self._removed_at[injection] = t

    def find_causes(
        self, injections: Sequence[Injection], diagnosed: Sequence[DiagnosedIncident]
    ) -> Mapping[str, Injection]:
        """Return the live injections by the incident that each has caused. A secret one is left out."""
        live = (i for i in self._list_started(injections) if i.state.live and not i.is_hidden)
        effects = ((self._find_effect(i, diagnosed), i) for i in live)
        return {j.incident.id: i for j, i in effects if j is not None}

    def update(
        self,
        injections: Sequence[Injection],
        diagnosed: Sequence[DiagnosedIncident],
        diagnosis: DiagnosisRun | None,
        cluster: Cluster,
    ) -> None:
        """Update the timers. One that has stopped keeps its figures once there is a newer one."""
        started = self._list_started(injections)
        known_timers = {timer.injection or timer.incident: timer for timer in self.timers}
        final = {key: timer for key, timer in known_timers.items() if not timer.running and timer is not self.timer}
        reopened_ids = {each.incident.id for each in diagnosed if each.incident.ended is None}
        final = {key: timer for key, timer in final.items() if key not in reopened_ids}
        timers = dict(final)
        for request in group_by_request(self._list_dated(injections)):
            injection = min(request, key=lambda i: math.inf if i.called is None else i.called)
            if injection.called is not None and injection.id not in final:
                zero = injection.called
                timer = known_timers.get(injection.id) or Timer("", zero, before=not zero, injection=injection.id)
                timers[injection.id] = self._follow_request(timer, injection, request, diagnosed)
        explained_ids = {timer.incident for timer in timers.values()}
        for each in diagnosed:
            incident = each.incident
            is_explained = (
                incident.id in explained_ids or _is_aftermath(incident) or self._may_be_effect(incident, started)
            )
            # A violation is no failure of a server: the check that found it reports it.
            if incident.sure and not is_explained and incident.component != CHECKED_COMPONENT:
                timer = known_timers.get(incident.id) or Timer("", incident.began, before=incident.opened <= STARTUP_S)
                timers[incident.id] = _follow_incident(
                    replace(timer, title=f"seen: {incident.component}", is_unannounced=True), each
                )
        for key in timers.keys() - final.keys():
            timer = _add_diagnosis(timers[key], diagnosis, cluster.t)
            timer = _add_client_lane(timer, known_timers.get(key), cluster)
            timers[key] = _add_outcome(timer, cluster)
        elsewhere = {each.incident.id for each in diagnosed if each.is_felt_elsewhere}
        faults = [timer for timer in timers.values() if timer.injection]
        for key in timers.keys() - final.keys():
            timers[key] = replace(timers[key], is_felt_elsewhere=_is_felt_elsewhere(timers[key], faults, elsewhere))
        self.timers = tuple(sorted(timers.values(), key=lambda timer: timer.zero))

    def list_fault_marks(self) -> list[tuple[float, str]]:
        """Return the chart's mark for each request, from the moment at which it began."""
        return [(timer.zero, ChartMark.FAULT) for timer in self.timers if timer.injection]

    def _list_dated(self, injections: Sequence[Injection]) -> list[Injection]:
        return [replace(i, called=self._began_at[i.id]) if i.id in self._began_at else i for i in injections]

    def _list_started(self, injections: Sequence[Injection]) -> list[Injection]:
        return [i for i in self._list_dated(injections) if i.called is not None]

    def _follow_request(
        self, timer: Timer, injection: Injection, request: Sequence[Injection], diagnosed: Sequence[DiagnosedIncident]
    ) -> Timer:
        """Return the timer of a request. It times the first injection, and runs until the last one has ended."""
        places = ",".join(dict.fromkeys(i.place for i in request))
        if len(request) > MAX_NAMED_TARGETS:
            places = f"{len(request)} servers"
        timer = replace(
            timer,
            title=HIDDEN_TITLE if injection.is_hidden else f"{injection.kind} {places}",
            kind=injection.kind,
            returned=injection.returned,
            reverted=self._removed_at.get(injection.id),
        )
        # A fact that comes later may take over what the clients felt first, so the match is made anew each time.
        # A detection that the screen has shown stands, also if its incident ends before it is sure.
        brief = next((each for each in diagnosed if each.incident.id == timer.incident and each.incident.flicker), None)
        timer = _follow_incident(timer, self._find_effect(injection, diagnosed) or brief, injection.kind)
        is_in_force = any(i.state.live and i.id not in self._removed_at for i in request)
        ends = (self._removed_at.get(i.id, i.returned) for i in request)
        timer = replace(timer, ended=None if is_in_force else max(filter(None, ends), default=timer.zero))
        if len(request) > 1 and timer.recovered is not None:
            effects = (self._find_effect(i, diagnosed) for i in request if i.called is not None)
            recoveries = [each.incident.ended for each in effects if each is not None]
            is_in_force = is_in_force or None in recoveries
            timer = replace(timer, recovered=None if is_in_force else max(t or 0.0 for t in recoveries))
        return replace(timer, running=timer.running or is_in_force)

    def _find_effect(self, injection: Injection, diagnosed: Sequence[DiagnosedIncident]) -> DiagnosedIncident | None:
        diagnosed_incident = find_diagnosed_incident(injection, injection.called or 0.0, diagnosed)
        if diagnosed_incident is None or diagnosed_incident.incident.began > self._removed_at.get(
            injection.id, math.inf
        ):
            return None
        return None if _has_other_cause(diagnosed_incident, injection) else diagnosed_incident

    def _may_be_effect(self, incident: Incident, started: Sequence[Injection]) -> bool:
        """Return whether an incident began under a fault, unless a fact places it at another component."""
        for injection in started:
            zero = injection.called or 0.0
            end = self._removed_at.get(injection.id, math.inf if injection.state.live else zero)
            affected_components = list_affected_components(injection)
            is_elsewhere = (
                bool(incident.facts)
                and affected_components is not None
                and affected_components.isdisjoint(incident.components)
            )
            if zero - ONSET_TOLERANCE_S <= incident.began <= end + CLOCK_TOLERANCE_S and not is_elsewhere:
                return True
        return False


def _is_felt_elsewhere(timer: Timer, faults: Sequence[Timer], elsewhere: Collection[str]) -> bool:
    """Return whether what clients felt during a timer belongs to another cause. An injected fault never yields that to
    an incident which nobody injected.

    Args:
        elsewhere: The incidents of which the diagnosis says so.
    """
    is_beside_fault = any(
        other is not timer and other.zero < _find_end(timer) and timer.zero < _find_end(other) for other in faults
    )
    if timer.injection:
        return is_beside_fault and timer.incident in elsewhere
    return is_beside_fault or timer.incident in elsewhere


def _find_end(timer: Timer) -> float:
    return math.inf if timer.running else max(timer.zero, timer.recovered or 0.0, timer.reverted or 0.0)


def _is_aftermath(incident: Incident) -> bool:
    """Return whether a store only catches up after an absence. That absence has the timer."""
    return {finding.symptom for finding in incident.findings} == {Symptom.SNAPSHOTS_NEEDED}


def _follow_incident(timer: Timer, diagnosed: DiagnosedIncident | None, kind: str = "") -> Timer:
    """Return the timer with the detections and the end of its incident.

    Args:
        kind: The injected fault, if it is known.
    """
    signatures = load_signatures()
    signature = signatures.get(find_answer_word(kind)) or signatures.get(diagnosed.diagnosis.fault if diagnosed else "")
    timer = replace(timer, pd_sees=signature is None or signature.pd_sees)
    if diagnosed is None:
        lanes = tuple((vantage.value, None) for vantage in Vantage)
        return replace(timer, incident="", lanes=lanes, pd_noticed=None, diagnosed=None, running=False)
    incident = diagnosed.incident
    # A first detection after the revert shows the revert, and one before the injection shows another fault.
    period = timer.zero - CLOCK_TOLERANCE_S, math.inf if timer.reverted is None else timer.reverted
    detection_times = incident.find_detection_times(*period)
    notice = incident.find_pd_notice(*period)
    earliest = max(timer.zero, incident.opened)  # a sign is no detection before it has led to an incident
    return replace(
        timer,
        incident=incident.id,
        is_unnamed=incident.flicker or not _is_named(diagnosed, kind),
        lanes=tuple((v.value, max(detection_times[v], earliest) if v in detection_times else None) for v in Vantage),
        pd_noticed=None if notice is None else max(notice, earliest),
        recovered=incident.ended,
        running=incident.ended is None,
    )


def _is_named(diagnosed: DiagnosedIncident, kind: str) -> bool:
    """Return whether a diagnosis names the injected fault; where that is not known, whether it names any."""
    if kind in ("", HIDDEN_NAME):
        return diagnosed.diagnosis.fault != FaultWord.UNKNOWN
    return is_correct_diagnosis(diagnosed.diagnosis.fault, kind)


def _add_diagnosis(timer: Timer, run: DiagnosisRun | None, now: float) -> Timer:
    """Return the timer with the time of its first diagnosis: asking again does not make that later."""
    if run is None or timer.detected is None:
        return timer
    # An older fault may have opened the incident: its diagnosis does not tell when this one was diagnosed.
    if run.incident == timer.incident and run.started >= timer.zero:
        first_token = run.first_text if timer.first_token is None else timer.first_token
        return replace(timer, first_token=first_token, diagnosed=timer.diagnosed or run.finished)
    return (
        replace(timer, diagnosed=timer.diagnosed or now) if timer.running and timer.incident != run.incident else timer
    )


def _add_client_lane(timer: Timer, earlier: Timer | None, cluster: Cluster) -> Timer:
    """Return the timer with the time at which the screen first said that clients suffer: a detector may take longer."""
    if timer.detected is None:
        return timer
    lanes = dict(timer.lanes)
    times = [lanes[Vantage.WORKLOAD]]
    if earlier is not None and earlier.incident == timer.incident:
        times.append(dict(earlier.lanes).get(Vantage.WORKLOAD))
    if timer.ended is None and not any(times) and build_client_stats(cluster, timer.zero, None).is_slowed:
        times.append(cluster.t)
    lanes[Vantage.WORKLOAD] = min((t for t in times if t is not None), default=None)
    return replace(timer, lanes=tuple(lanes.items()))


def _add_outcome(timer: Timer, cluster: Cluster) -> Timer:
    """Return a timer that has stopped with what clients felt: the cluster keeps its intervals only for some minutes."""
    if timer.running:
        return replace(timer, clients=None)
    if timer.clients is not None:
        return timer
    end = max(timer.recovered or 0.0, timer.reverted or 0.0) or cluster.t
    return replace(timer, clients=build_client_stats(cluster, timer.zero, end))


def _has_other_cause(diagnosed: DiagnosedIncident, injection: Injection) -> bool:
    """Return whether a later fact names another fault: an injection without an effect matches whatever comes next."""
    is_later = diagnosed.incident.began > (injection.called or 0.0) + ONSET_TOLERANCE_S
    is_other = not injection.is_hidden and not is_correct_diagnosis(diagnosed.diagnosis.fault, injection.kind)
    return is_later and bool(diagnosed.incident.facts) and is_other
