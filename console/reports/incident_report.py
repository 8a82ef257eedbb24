"""Reanalyzes a recording to report one incident's detection times, diagnosis and client impact."""

from collections.abc import Callable, Iterable, Iterator, Sequence

from msgspec import Struct

from console.model.application import APPLICATION
from console.model.clients.impact_summary import ImpactSummary
from console.model.clients.reads import READER
from console.model.cluster import format_source
from console.model.incidents.diagnosis import Diagnosis
from console.model.incidents.incident import DetectionSource, Finding
from console.model.incidents.ticket import WHOLE_CLUSTER
from console.model.observation import BUILTIN_LOAD, CONSOLE, DOCKER, LAB, LOAD_TOOL, YCSB, Observation
from console.monitor.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline
from console.monitor.observe.record import FlightRecord
from console.monitor.observe.record_truth import list_injections

_PROBE_KINDS = ("status", "direct", "path", "tcp", "ping", "metrics", "sql-metrics")
MAX_RECOVERY_S = 120.0  # how long after an incident to look for client recovery
SAME_INCIDENT_S = 30.0  # maximum difference between the start times in a ticket and in the recording


def find_source(obs: Observation) -> DetectionSource | None:
    """Return the type of source that an observation came from, or None for the fault injector or the console."""
    if obs.src == DOCKER:
        return DetectionSource.DOCKER
    if obs.src in (YCSB, BUILTIN_LOAD, LOAD_TOOL, READER, APPLICATION):
        return DetectionSource.WORKLOAD
    if obs.src in (LAB, CONSOLE):
        return None
    return DetectionSource.PROBE if obs.kind in _PROBE_KINDS else DetectionSource.PD


def evaluate_record(
    record: FlightRecord,
    *,
    blind: bool = False,
    without: Iterable[str] = (),
    passed: Callable[[float], None] = lambda _: None,
    until: float | None = None,
) -> DiagnosisPipeline:
    """Run detection and rule-based diagnosis on a recording, optionally only up to `until` seconds.

    Observations from the fault injector, and from the source types (`DetectionSource` values) in `without`, are
    excluded. `passed` is called with the time of each processed observation.
    """
    pipeline = DiagnosisPipeline(blind=blind, sparse=record.sparse)
    for t in replay_observations(record, pipeline, without=without, until=until):
        passed(t)
    return pipeline


def replay_observations(
    record: FlightRecord, pipeline: DiagnosisPipeline, *, without: Iterable[str] = (), until: float | None = None
) -> Iterator[float]:
    """Feed the observations that `evaluate_record` describes to a pipeline, and yield the time of each."""
    hidden = set(without)
    for obs in record.observations:
        if until is not None and obs.t > until:
            break
        if obs.src == LAB or find_source(obs) in hidden:
            continue
        if not record.has_ticks:
            pipeline.advance(obs.t)
        pipeline.feed(obs)
        yield obs.t
    if not record.has_ticks:
        pipeline.advance(record.duration if until is None else min(until, record.duration))


class IncidentReport(Struct, frozen=True):
    """The detection times, findings, diagnosis and impact of one incident."""

    began_wall: float  # Unix seconds
    lasted_s: float | None
    detected: tuple[tuple[str, float], ...]  # (source, seconds since the incident began)
    findings: tuple[tuple[float, Finding], ...]  # (seconds since the incident began, finding)
    diagnosis: Diagnosis
    impact: ImpactSummary
    injector: tuple[tuple[float, str], ...] = ()  # (seconds since the incident began, injector event)
    platform: str = DOCKER  # display name of the platform source


class NotRecordedError(Exception):
    """The incident cannot be found in a recording."""


def build_incident_report(
    record: FlightRecord, began_wall: float, over_wall: float | None, components: Sequence[str]
) -> IncidentReport:
    """Build the report for the incident that affected `components` at the given time.

    Times are Unix seconds, and `over_wall` is None for an open incident. Raises `NotRecordedError` if the recording
    does not contain the incident.
    """
    started = record.started_wall
    if started is None:
        raise NotRecordedError("the recording has no start time")
    began = began_wall - started
    if not -SAME_INCIDENT_S <= began <= record.duration + SAME_INCIDENT_S:
        raise NotRecordedError("the recording covers a different time range")

    until = None if over_wall is None else over_wall - started + MAX_RECOVERY_S
    pipeline = evaluate_record(record, until=until)
    candidates = _find_candidates(pipeline.diagnosed, components)
    nearest = min(candidates, key=lambda candidate: abs(candidate.incident.began - began), default=None)
    if nearest is None or abs(nearest.incident.began - began) > SAME_INCIDENT_S:
        raise NotRecordedError("reanalyzing the recording found no such incident")

    incident = nearest.incident
    detected = [(source, t - incident.began) for source, t in incident.find_detection_times().items()]
    detected.sort(key=lambda pair: pair[1])
    findings = [(finding.seen - incident.began, finding) for finding in incident.findings]
    findings.sort(key=lambda pair: pair[0])
    return IncidentReport(
        began_wall=started + incident.began,
        lasted_s=None if incident.ended is None else incident.ended - incident.began,
        detected=tuple(detected),
        findings=tuple(findings),
        diagnosis=nearest.diagnosis,
        impact=nearest.impact,
        injector=tuple(_list_injector_acts(record, incident.began, incident.ended)),
        platform=format_source(DOCKER, pipeline.cluster),
    )


def _list_injector_acts(record: FlightRecord, began: float, ended_at: float | None) -> Iterator[tuple[float, str]]:
    for injection in list_injections(record.observations):
        if began - SAME_INCIDENT_S <= injection.began <= (ended_at or record.duration):
            fault = injection.fault or injection.command or "something"
            description = f"{fault} on {injection.target or 'the cluster'}"
            yield injection.began - began, f"{description}: injected"
            if injection.ended is not None:
                yield injection.ended - began, f"{description}: reverted"


def _find_candidates(
    diagnosed_incidents: Iterable[DiagnosedIncident], components: Sequence[str]
) -> list[DiagnosedIncident]:
    candidates = []
    for diagnosed in diagnosed_incidents:
        if diagnosed.incident.is_transient:
            continue
        if WHOLE_CLUSTER in components or set(diagnosed.incident.components) & set(components):
            candidates.append(diagnosed)
    return candidates
