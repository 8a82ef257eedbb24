"""Facts about an incident: detection times, alternative diagnoses, logs and recommended actions."""

from string.templatelib import Template
from typing import NamedTuple

from console.model.fault_types import FAULTS
from console.model.incidents.diagnosis import Diagnosis, SuggestedAction
from console.model.incidents.incident import Incident
from console.model.session.session_api import UnavailableError
from console.monitor.diagnose.commands import KnownComponent, fill_commands
from console.monitor.diagnose.signatures import TYPICAL_CLUES, load_signatures
from console.util.formatting import format_utc_minute
from console.util.markdown import build_indented_code, build_list, build_numbered_list, join_blocks, join_lines

from .checks import log_text
from .fact import AdviceRequest, Fact, format_live_source
from .live_facts import DRILL_NOTICE, MOST_INCIDENTS, describe_cluster_state

MAX_LOG_LINES = 5
MAX_LINE_LENGTH = 160  # characters
MIN_SURE_CONFIDENCE = 0.9
MAX_HYPOTHESES = 3
_CAUSES = ("disk", "network", "cpu", "memory")


class _Subject(NamedTuple):
    """The incident that a question is about."""

    incident: Incident
    diagnosis: Diagnosis


def _find_incident(request: AdviceRequest) -> _Subject | None:
    """Return the latest diagnosed incident and its diagnosis. Returns None if there is none, or in a drill.

    Incidents on components named in the question are preferred, and among those, open incidents.
    """
    if request.sources.in_drill:
        return None
    view = request.view
    diagnosed_incidents = [i for i in view.incidents if i.is_confirmed and i.id in view.verdicts]
    if not diagnosed_incidents:
        return None

    named_incidents = [i for i in diagnosed_incidents if set(i.components) & set(request.question.components)]
    candidates = named_incidents or diagnosed_incidents
    open_incidents = [i for i in candidates if i.ended is None]
    latest = (open_incidents or candidates)[-1]
    return _Subject(latest, view.verdicts[latest.id])


async def describe_detection(request: AdviceRequest) -> list[Fact]:
    """Describe which sources detected the incident, and their time to detect."""
    if request.sources.in_drill:
        return [Fact(DRILL_NOTICE, "drill")]
    subject = _find_incident(request)
    if subject is None:
        return [await _describe_past_detection(request)]

    incident, diagnosis = subject
    onset = diagnosis.onset or incident.began
    head = t"{incident.component}: started {request.view.cluster.t - onset:.0f}s ago"
    if onset < 0:
        body = t"{head}, before this console connected.\n\nTime to detect is therefore unknown."
    else:
        body = join_blocks(t"{head}. Detected by:", _list_detection_times(incident))

    proposals = (SuggestedAction("timeline", "full event timeline"),)
    return [Fact(body, format_live_source(incident.id), proposals)]


def _list_detection_times(incident: Incident) -> Template:
    """List each source's time to detect, fastest first, and then the sources that have detected nothing."""
    times_by_source = incident.find_detection_times()
    fastest_first = sorted(times_by_source, key=lambda source: times_by_source[source])
    rows = [t"- {source}: after {times_by_source[source] - incident.began:.1f}s" for source in fastest_first]
    silent_sources = [source for source in ("docker", "probe", "pd", "workload") if source not in times_by_source]
    if silent_sources:
        rows.append(t"- {', '.join(silent_sources)}: not detected so far")
    return join_lines(*rows)


async def _describe_past_detection(request: AdviceRequest) -> Fact:
    """Describe how the most recent stored incident was detected, using the evidence in its ticket.

    This is the fallback when the current session has not seen an incident.
    """
    try:
        tickets = await request.sources.tickets.list_tickets()
    except UnavailableError:
        tickets = ()

    named_components = set(request.question.components)
    matching_tickets = [t for t in tickets if t.evidence]
    if named_components:
        matching_tickets = [t for t in matching_tickets if named_components.intersection(t.component.split(","))]
    if not matching_tickets:
        return Fact(t"No incident has been detected.", format_live_source("incidents"))

    ticket = max(matching_tickets, key=lambda t: t.began_wall)
    head = (
        t"The last incident was **{ticket.id}** ({ticket.component}: {ticket.symptom}, "
        t"{format_utc_minute(ticket.began_wall)} UTC). Detected, in seconds after it began:"
    )
    return Fact(join_blocks(head, build_list(ticket.evidence)), f"ticket {ticket.id}")


async def describe_log(request: AdviceRequest) -> list[Fact]:
    """Summarize the log of the named component, or of the component with the incident, and show its last lines."""
    subject = _find_incident(request)
    names = request.question.components
    if not names and subject is not None:
        names = subject.incident.components
    if request.sources.read_details is None:
        return [Fact(t"Logs are unavailable.", format_live_source("logs"))]
    if not names:
        return [Fact(t"Name the component whose log you want to see.", format_live_source("logs"))]

    name = names[0]
    details = await request.sources.read_details(name)
    proposals = (SuggestedAction(f"details {name}", "follows the full log"),)
    if details.error or not details.log:
        reason = details.error or "it is empty"
        return [Fact(t"Failed to read the {name} log: {reason}.", format_live_source("logs"), proposals)]

    summary = log_text.summarize_log("\n".join(details.log))
    last_lines = build_indented_code(line[:MAX_LINE_LENGTH] for line in details.log[-MAX_LOG_LINES:])
    return [Fact(t"**{name}**: {summary}\n\nIts last lines:\n\n{last_lines}", f"log of {name}", proposals)]


def compare_explanations(request: AdviceRequest) -> list[Fact]:
    """List the top hypotheses, each with the evidence for and against it and a test that would confirm it."""
    subject = _find_incident(request)
    if subject is None:
        return []

    incident, diagnosis = subject
    paragraphs = _answer_either_or(request, diagnosis)
    for hypothesis in diagnosis.hypotheses[:MAX_HYPOTHESES]:
        lines = [t"**{hypothesis.fault} of {hypothesis.component}**, {hypothesis.confidence:.0%}", t""]
        lines += [t"- for: {text}" for text in hypothesis.supporting[:3]]
        lines += [t"- against: {text}" for text in hypothesis.against[:2]]
        if hypothesis.test:
            lines.append(t"- deciding test: {hypothesis.test}")
        paragraphs.append(join_lines(*lines))
    if not paragraphs:
        return []

    proposals: tuple[SuggestedAction, ...] = ()
    ambiguity = diagnosis.ambiguity
    if ambiguity is not None and ambiguity.probe:
        proposals = (SuggestedAction("decide", f"runs that test: {ambiguity.test}"),)
    return [Fact(join_blocks(*paragraphs), format_live_source(f"{incident.id}, rule-based"), proposals)]


def _answer_either_or(request: AdviceRequest, diagnosis: Diagnosis) -> list[Template]:
    """Return "Neither." if the question offers two causes and the diagnosis confidently names a third."""
    offered_causes = [cause for cause in _CAUSES if cause in request.question.words]
    fault = FAULTS.get(diagnosis.fault)
    if len(offered_causes) < 2 or fault is None or diagnosis.confidence < MIN_SURE_CONFIDENCE:
        return []
    is_offered = any(cause in f"{fault.family} {fault.kind}" for cause in offered_causes)
    return [] if is_offered else [t"Neither."]


def describe_action(request: AdviceRequest) -> list[Fact]:
    """Return the recommended action and its risks."""
    subject = _find_incident(request)
    if subject is None:
        return []
    diagnosis = subject.diagnosis
    if diagnosis.is_over or not diagnosis.action:
        return [Fact(t"No action is needed.", format_live_source("incidents"))]

    commands = (build_indented_code([command]) for command in diagnosis.commands[:3])
    risks = build_list(t"risk: {risk}" for risk in diagnosis.risks)
    return [Fact(join_blocks(t"{diagnosis.action}", *commands, risks), format_live_source("rule-based advice"))]


def describe_runbook(request: AdviceRequest) -> list[Fact]:
    """Return the runbook for the named or diagnosed fault: confirm, fix and verify."""
    subject = _find_incident(request) if request.cluster_view is not None else None
    kinds = request.question.faults
    if not kinds and subject is not None:
        if subject.diagnosis.sql is not None:  # Runbooks cover only server faults.
            return describe_action(request)
        kinds = (subject.diagnosis.fault,)
    return [_build_runbook(kind) for kind in kinds[:MOST_INCIDENTS] if kind in load_signatures()]


def _build_runbook(kind: str) -> Fact:
    advice = load_signatures()[kind].adapt_to(TYPICAL_CLUES)
    placeholders = KnownComponent("COMPONENT", "CONTAINER", store_id="STORE_ID", network="NETWORK")
    steps = [
        t"Confirm the diagnosis. {advice.confirm}",
        t"{advice.action.format(c=placeholders.name)}",
        *(t"`{command}`" for command in fill_commands(advice, placeholders)),
        t"Verify recovery: wait until the header is GREEN and throughput is back to baseline.",
    ]
    risks = build_list(t"risk: {risk}" for risk in advice.risks)
    return Fact(join_blocks(t"**{kind}**", build_numbered_list(steps), risks), f"advice on {kind}")


def describe_handover(request: AdviceRequest) -> list[Fact]:
    """Summarize the cluster and console state for a shift handover."""
    view = request.view
    lines = [t"- disarmed: {view.disarmed}"] if view.disarmed else [t"- armed: faults can be injected"]
    if view.read_only:
        lines.append(t"- read-only")
    if view.load_on is not None:
        lines.append(t"- the workload is on" if view.load_on else t"- the workload is off")
    if view.experiment and view.experiment.running:
        lines.append(t"- running experiment: {view.experiment.name}")
    return [*describe_cluster_state(request), Fact(join_lines(*lines), format_live_source("console"))]
