"""Generates the timeline events for a fault record.

Milestones such as `record.diagnosed`, `record.healthy` and `injection.called` are session times, or None until reached.
"""

import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from console.model.fault import HIDDEN_TITLE, Injection, InjectionState
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.incidents.correct_diagnosis import is_usually_invisible
from console.model.incidents.incident import DetectionSource, Finding
from console.model.injections.fault_record import FaultRecord
from console.model.injections.user_command import COMMAND
from console.model.view import TimelineEvent
from console.model.vocabulary import FaultType, Symptom
from console.monitor.impact.apps.app_text import MAX_NAMED_APPS, list_stalled, list_unaffected
from console.monitor.impact.fault_outcome import name_side_effect
from console.monitor.impact.impact_text import format_length
from console.monitor.impact.thresholds import RECOVERED_SHARE
from console.util.formatting import format_duration, join_words, pluralize

from .attribution import find_latest_end, list_components
from .injected_fault import MAX_NAMED_TARGETS

FINDING_SOURCE = "detected"
MIN_NOTED_DELAY_S = 2.5
SAME_EVENT_S = 1.0  # a platform event this close to the detection is the same event


class _ImpactWording(NamedTuple):
    start_tone: str
    start_text: str
    end_text: str  # a template that may use `duration` and `errors`


_WORDS_BY_IMPACT_TYPE = {
    ImpactType.STALLED: _ImpactWording("bad", "stalled", "resumed after {duration}"),
    ImpactType.BLOCKED: _ImpactWording("bad", "blocked", "resumed after {duration}"),
    ImpactType.DEGRADED: _ImpactWording("warn", "slowed", f"back above {RECOVERED_SHARE:.0%} of baseline"),
    ImpactType.HIGH_LATENCY: _ImpactWording("warn", "seeing high latency", "back to baseline latency"),
    ImpactType.FAILING: _ImpactWording("warn", "failing", "succeeding again after {errors}"),
    ImpactType.NO_TRAFFIC: _ImpactWording("warn", "stopped sending requests", "active again after {duration}"),
}


def list_record_events(record: FaultRecord, platform_events: Sequence[TimelineEvent]) -> Iterator[TimelineEvent]:
    """Yield a record's events. Among simultaneous events, the cause comes first.

    Args:
        platform_events: The platform's failure events, which are already on the timeline.
    """
    injections = record.injections
    if injections and injections[0].domain and not record.is_momentary:
        injections = injections[:1]  # A host or zone fault is one event.
    for injection in injections:
        if injection.called is not None:
            yield TimelineEvent(injection.called, "operator", _describe_injection(injection, record), "act")
    yield from _list_detection_events(record, platform_events)
    diagnosis = record.model_diagnosis or record.diagnosis
    if record.diagnosed is not None and diagnosis is not None and not record.is_misdiagnosed:
        yield TimelineEvent(record.diagnosed, "diagnosis", f"diagnosed: {diagnosis.fault} on {diagnosis.place}")
    impact = record.impact
    if not (impact.source is Source.TIDB and list_stalled(impact) and list_unaffected(impact)):  # not all clients
        for period in impact.periods:
            yield from _list_impact_events(period, record)
    yield from _list_app_events(record)
    if record.cluster_recovered is not None:
        yield TimelineEvent(record.cluster_recovered, "console", "cluster recovered; app still down", "warn")
    for each in record.side_effects:
        text = f"side effect of {record.title}: {name_side_effect(each)}"
        yield TimelineEvent(max(record.began, each.incident.began), FINDING_SOURCE, text, "warn")
    yield from _list_end_events(record)


def _describe_injection(injection: Injection, record: FaultRecord) -> str:
    if injection.is_hidden:
        text = HIDDEN_TITLE
    elif injection.kind == COMMAND:
        text = record.title
    else:
        text = f"{injection.kind} on {injection.place}"
        if injection.host and not injection.domain:
            text += f" (host {injection.host})"
    if injection.expires_wall and not record.is_momentary:
        text += f" for up to {injection.expires_wall - injection.began_wall:.0f}s"
    return f"{text}, by another process" if record.is_external else text


def _list_detection_events(record: FaultRecord, platform_events: Sequence[TimelineEvent]) -> Iterator[TimelineEvent]:
    """Yield events for the first symptom, PD's first report of the fault, and leaders moving off a store.

    The detection times of the other sources are left out, because the UI shows them separately.
    """
    detected_at = record.detected
    if detected_at is None:
        return
    findings: list[Finding] = []
    pd_findings: list[Finding] = []
    for each in record.incidents:
        findings += [
            finding for finding in each.incident.findings if not finding.is_left_over and not finding.is_aftermath
        ]
        pd_findings += each.incident.filter_to_pd_reports().findings

    is_reported_by_platform = any(abs(event.t - detected_at) <= SAME_EVENT_S for event in platform_events)
    if findings and not is_reported_by_platform and detected_at != record.pd_noticed:
        first = _find_nearest(findings, detected_at)
        is_client_impact = first.source is DetectionSource.WORKLOAD and bool(record.impact.periods)
        names_app = first.symptom is Symptom.APP_DOWN and bool(list_stalled(record.impact))
        text = "client impact detected" if is_client_impact and not names_app else first.text
        yield TimelineEvent(detected_at, FINDING_SOURCE, text, "bad")
    if pd_findings and record.pd_noticed is not None:
        pd_finding = _find_nearest(pd_findings, record.pd_noticed)
        yield TimelineEvent(record.pd_noticed, FINDING_SOURCE, pd_finding.text, "bad")
    for finding in findings:
        if finding.symptom is Symptom.LEADERS_LEFT and finding.seen >= record.began:
            # PD learns of an election from heartbeats, often after clients have resumed.
            yield TimelineEvent(finding.seen, FINDING_SOURCE, f"PD: {finding.text}", "warn")


def _find_nearest(findings: Sequence[Finding], t: float) -> Finding:
    """Return the finding that was seen, or seen again, closest to time `t`."""

    def measure_distance(finding: Finding) -> float:
        seen_times = [finding.seen] if finding.again is None else [finding.seen, finding.again]
        return min(abs(seen - t) for seen in seen_times)

    return min(findings, key=measure_distance)


def _list_impact_events(period: ImpactPeriod, record: FaultRecord) -> Iterator[TimelineEvent]:
    if period.tool_failure is not None:
        return  # The timeline already has the tool's events.
    source = "app" if period.source is Source.APPLICATION else "clients"
    subject = "transactions" if period.type is ImpactType.BLOCKED else period.source.subject
    wording = _WORDS_BY_IMPACT_TYPE[period.type]
    end_text = wording.end_text.format(duration=format_length(period), errors=pluralize(period.errors, "error"))
    if period.source is Source.TIDB and period.type is ImpactType.STALLED:  # An app can stall for much longer.
        end_text += " (TiDB's totals)"
    alike = [each for each in record.impact.periods if (each.source, each.type) == (period.source, period.type)]
    key = f"{record.key}/{source}/{period.type.name}/{alike.index(period)}"

    # If a slowdown is adjacent to a stall, the stall's event marks the transition.
    stalls = record.impact.select(ImpactType.STALLED) if period.type is ImpactType.DEGRADED else []
    follows_stall = any(stall.ended == period.began for stall in stalls)  # adjacent periods share the exact time
    if not follows_stall:
        began = period.began
        # The onset is interpolated, and must not list the effect just before its cause.
        if record.detected is not None and 0 < record.detected - began <= SAME_EVENT_S:
            began = min(record.detected, period.ended)
        start_text = f"{subject} {wording.start_text}{_describe_detection_delay(period, record)}"
        yield TimelineEvent(began, source, start_text, wording.start_tone, key=f"{key}/start")
    has_ended = not period.is_ongoing and not period.is_end_unknown
    if has_ended and not _turns_into_throughput_loss(period, record):
        yield TimelineEvent(period.ended, source, f"{subject} {end_text}", "good", key=f"{key}/end")


def _list_app_events(record: FaultRecord) -> Iterator[TimelineEvent]:
    """Yield the start and end of each stall of the worst affected SQL apps."""
    for name, app in list(list_stalled(record.impact).items())[:MAX_NAMED_APPS]:
        for number, stall in enumerate(app.select(ImpactType.STALLED)):
            key = f"{record.key}/sql-app/{name}/{number}"
            start, end = (
                ("stalled", "resumed after {}") if stall.tried is None else ("down", "back after {} of downtime")
            )
            yield TimelineEvent(stall.began, "clients", f"{name} {start}", "bad", key=f"{key}/start")
            if not stall.is_ongoing and not stall.is_end_unknown:
                text = f"{name} {end.format(format_length(stall))}"
                yield TimelineEvent(stall.ended, "clients", text, "good", key=f"{key}/end")


def _describe_detection_delay(period: ImpactPeriod, record: FaultRecord) -> str:
    """Return a suffix for the first impact if it was detected well after its onset, which the timeline shows."""
    detected_at = dict(record.lanes).get(DetectionSource.WORKLOAD)
    if detected_at is None or period is not record.impact.periods[0]:
        return ""
    delay_s = detected_at - period.began
    return f" (detected {format_duration(delay_s)} later)" if delay_s >= MIN_NOTED_DELAY_S else ""


def _turns_into_throughput_loss(period: ImpactPeriod, record: FaultRecord) -> bool:
    """Return whether a period of errors, high latency or low throughput ended during another loss of throughput.

    The end of such a period must not be reported as a recovery.
    """
    if period.type not in (ImpactType.FAILING, ImpactType.HIGH_LATENCY, ImpactType.DEGRADED):
        return False
    for other in record.impact.periods:
        if other.type not in (ImpactType.STALLED, ImpactType.DEGRADED, ImpactType.NO_TRAFFIC):
            continue
        if other.began <= period.ended and (other.is_ongoing or period.ended < other.ended):
            return True
    # The loss that follows a fault's last slowdown can belong to another fault, or to none.
    is_last = all(other.ended <= period.ended for other in record.impact.periods)
    return period.type is ImpactType.DEGRADED and is_last and (record.clients_recovered or math.inf) > period.ended


def _list_end_events(record: FaultRecord) -> Iterator[TimelineEvent]:
    names = sorted(list_components(record))
    domain = record.incidents[0].incident.domain if len(record.incidents) == 1 else None
    if domain is not None:
        subject = domain.title
    elif len(names) > MAX_NAMED_TARGETS:
        subject = f"{len(names)} servers"
    else:
        subject = join_words(names or ["cluster"])

    symptoms_ended = _find_early_symptom_end(record)
    if symptoms_ended is not None:
        yield TimelineEvent(symptoms_ended, "console", f"no symptoms on {subject}; fault still active")
    if record.reverted is not None:
        yield TimelineEvent(record.reverted, "operator", f"reverted {record.title}; verifying", "act")
    if record.verified is not None:
        text, tone = describe_result(record)
        if record.title not in text:  # Several faults can end together.
            text = f"{record.title}: {text}"
        yield TimelineEvent(record.verified, "diagnosis", text, tone)
    if record.healthy is not None:
        verb = "are" if len(names) > 1 and domain is None else "is"
        yield TimelineEvent(record.healthy, "console", f"{subject} {verb} healthy", "good")


def _find_early_symptom_end(record: FaultRecord) -> float | None:
    """Return when the symptoms of an injected fault ended, if the fault was still active at that time."""
    if not record.injections or record.is_momentary or not record.incidents:
        return None
    incident_ends = [each.incident.ended for each in record.incidents]
    if None in incident_ends:  # an incident is still open
        return None
    symptoms_ended = find_latest_end(incident_ends)

    if record.ended is None:
        is_reverting = any(each.state is InjectionState.REVERTING for each in record.injections)
        return None if is_reverting else symptoms_ended
    return symptoms_ended if symptoms_ended + SAME_EVENT_S < record.ended else None


def describe_result(record: FaultRecord) -> tuple[str, str]:
    """Return one line on how an injected fault was detected and diagnosed, and its tone."""
    diagnosis = record.diagnosis
    if record.detected is None or diagnosis is None:
        if is_usually_invisible(record.kind):
            return f"{record.title} was not detected: it usually has no visible effect", "info"
        if record.kind == FaultType.DNS:
            return f"{record.title} was not detected: it only affects new DNS lookups", "info"
        return f"missed: {record.title} was not detected by any source", "warn"
    began_before_session = record.before
    detection = "detected" if began_before_session else f"detected in {record.detected - record.began:.1f}s"
    if not record.is_misdiagnosed and record.kind == COMMAND:  # Only its author knows what it does.
        return f"{detection}, diagnosed as {diagnosis.fault}", "good"
    if not record.is_misdiagnosed:
        return f"{detection}, correctly diagnosed", "good"
    if diagnosis.fault == FaultType.UNKNOWN:
        return f"{detection}, but not diagnosed", "warn"
    return f"{detection}, but diagnosed as {diagnosis.fault} on {diagnosis.place}", "warn"
