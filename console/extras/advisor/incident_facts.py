"""Facts about an incident: detection times, alternative diagnoses, logs and recommended actions."""

from __future__ import annotations

from console.diagnose.signatures import TYPICAL_CLUES, load_signatures
from console.model.diagnosis import Diagnosis, SuggestedAction
from console.model.fault_catalogue import FAULTS
from console.model.incident import Incident
from console.model.session_api import UnavailableError
from console.util.formatting import format_utc_minute

from .checks import log_text
from .fact import AdviceRequest, Fact, format_live_source
from .live_facts import DRILL_NOTICE, MOST_INCIDENTS, describe_cluster_state

MAX_LOG_LINES = 5
MAX_LINE_LENGTH = 160  # characters
MIN_SURE_CONFIDENCE = 0.9
_CAUSES = ("disk", "network", "cpu", "memory")


def _find_incident(request: AdviceRequest) -> tuple[Incident, Diagnosis] | None:
    """Return the latest diagnosed incident and its diagnosis. Returns None if there is none, or in a drill.

    Incidents on components named in the question are preferred, and among those, open incidents.
    """
    if request.sources.in_drill:
        return None
    diagnosed_incidents = [i for i in request.view.incidents if i.sure and i.id in request.view.verdicts]
    named_incidents = [
        i for i in diagnosed_incidents if set(i.components) & set(request.question.components)
    ] or diagnosed_incidents
    open_incidents = [i for i in named_incidents if i.ended is None] or named_incidents
    return (open_incidents[-1], request.view.verdicts[open_incidents[-1].id]) if open_incidents else None


async def describe_detection(request: AdviceRequest) -> list[Fact]:
    """Describe which sources detected the incident, and their time to detect."""
    subject = _find_incident(request)
    if subject is None:
        return [Fact(DRILL_NOTICE, "drill") if request.sources.in_drill else await _describe_past_detection(request)]
    incident = subject[0]
    detection_times = sorted(incident.find_detection_times().items(), key=lambda pair: pair[1])
    rows = [f"- {vantage}: after {t - incident.began:.1f}s" for vantage, t in detection_times]
    silent = [v for v in ("docker", "probe", "pd", "workload") if v not in dict(detection_times)]
    if silent:
        rows.append(f"- {', '.join(silent)}: not detected so far")
    onset = subject[1].onset or incident.began
    head = f"{incident.component}: started {request.view.cluster.t - onset:.0f}s ago"
    if onset < 0:
        head = f"{head}, before this console connected."
        rows = ["Time to detect is therefore unknown."]
    else:
        head += ". Detected by:"
    return [
        Fact(
            "\n".join([head, "", *rows]),
            format_live_source(incident.id),
            (SuggestedAction("timeline", "full event timeline"),),
        )
    ]


async def _describe_past_detection(request: AdviceRequest) -> Fact:
    """Describe the latest ticket's evidence, for a session that has not seen an incident."""
    try:
        tickets = await request.sources.tickets.list_tickets()
    except UnavailableError:
        tickets = ()
    named_components = set(request.question.components)
    matching_tickets = [
        t
        for t in tickets
        if t.evidence and (not named_components or named_components.intersection(t.component.split(",")))
    ]
    if not matching_tickets:
        return Fact("No incident has been detected.", format_live_source("incidents"))
    ticket = max(matching_tickets, key=lambda t: t.began_wall)
    head = (
        f"The last incident was **{ticket.id}** ({ticket.component}: {ticket.symptom}, "
        f"{format_utc_minute(ticket.began_wall)} UTC). Detected, in seconds after it began:"
    )
    return Fact("\n".join([head, "", *(f"- {line}" for line in ticket.evidence)]), f"ticket {ticket.id}")


async def describe_log(request: AdviceRequest) -> list[Fact]:
    """Summarize the log of the named component, or of the component with the incident, and show its last lines."""
    subject = _find_incident(request)
    names = request.question.components or (subject[0].components if subject is not None else ())
    if request.sources.read_details is None:
        return [Fact("Logs are unavailable.", format_live_source("logs"))]
    if not names:
        return [Fact("Name the component whose log you want to see.", format_live_source("logs"))]
    details = await request.sources.read_details(names[0])
    proposal = (SuggestedAction(f"details {names[0]}", "follows the full log"),)
    if details.error or not details.log:
        return [
            Fact(
                f"Failed to read the {names[0]} log: {details.error or 'it is empty'}.",
                format_live_source("logs"),
                proposal,
            )
        ]
    last = "\n".join(f"    {text[:MAX_LINE_LENGTH]}" for text in details.log[-MAX_LOG_LINES:])
    message = f"**{names[0]}**: {log_text.summarize_log(chr(10).join(details.log))}\n\nIts last lines:\n\n{last}"
    return [Fact(message, f"log of {names[0]}", proposal)]


def compare_explanations(request: AdviceRequest) -> list[Fact]:
    """List the top hypotheses, each with the evidence for and against it and a test that would confirm it."""
    subject = _find_incident(request)
    if subject is None:
        return []
    incident, verdict = subject
    message = _answer_either_or(request, verdict)
    for h in verdict.hypotheses[:3]:
        lines = [f"**{h.fault} of {h.component}**, {h.confidence:.0%}"]
        lines += [f"- for: {text}" for text in h.supporting[:3]] + [f"- against: {text}" for text in h.against[:2]]
        if h.test:
            lines.append(f"- deciding test: {h.test}")
        message.append("\n".join([lines[0], "", *lines[1:]]))
    ambiguity = verdict.ambiguity
    decide = (
        (SuggestedAction("decide", f"runs that test: {ambiguity.test}"),)
        if ambiguity is not None and ambiguity.probe
        else ()
    )
    return [Fact("\n\n".join(message), format_live_source(f"{incident.id}, rule-based"), decide)] if message else []


def _answer_either_or(request: AdviceRequest, verdict: Diagnosis) -> list[str]:
    """Return "Neither." if the question offers two causes and the diagnosis confidently names a third."""
    offered_causes = [cause for cause in _CAUSES if cause in request.question.words]
    fault = FAULTS.get(verdict.fault)
    if len(offered_causes) < 2 or fault is None or verdict.confidence < MIN_SURE_CONFIDENCE:
        return []
    return [] if any(cause in f"{fault.family} {fault.kind}" for cause in offered_causes) else ["Neither."]


def describe_action(request: AdviceRequest) -> list[Fact]:
    """Return the recommended action and its risks."""
    subject = _find_incident(request)
    if subject is None or subject[1].is_over or not subject[1].action:
        return [] if subject is None else [Fact("No action is needed.", format_live_source("incidents"))]
    verdict = subject[1]
    lines = [verdict.action, *(f"    {c}" for c in verdict.commands[:3])]
    if verdict.risks:
        lines.append("\n".join(f"- risk: {r}" for r in verdict.risks))
    return [Fact("\n\n".join(lines), format_live_source("rule-based advice"))]


def describe_runbook(request: AdviceRequest) -> list[Fact]:
    """Return the runbook for the named or diagnosed fault: confirm, fix and verify."""
    subject = _find_incident(request) if request.cluster_view is not None else None
    kinds = request.question.faults or ((subject[1].fault,) if subject is not None else ())
    facts = []
    for kind in kinds[:MOST_INCIDENTS]:
        if kind not in load_signatures():
            continue
        advice = load_signatures()[kind].adapt_to(TYPICAL_CLUES)
        names = {"c": "COMPONENT", "container": "CONTAINER", "network": "NETWORK", "store_id": "STORE_ID", "place": ""}
        check = [f"Confirm the diagnosis. {advice.confirm}"]
        act = [advice.action.format(**names), *(f"`{c.format(**names)}`" for c in advice.commands)]
        after = ["Verify recovery: wait until the header is GREEN and throughput is back to baseline."]
        lines = [f"{n}. {text}" for n, text in enumerate([*check, *act, *after], 1)]
        risks = [f"- risk: {r}" for r in advice.risks]
        sentences = [f"**{kind}**", "", *lines, *(["", *risks] if risks else [])]
        facts.append(Fact("\n".join(sentences), f"advice on {kind}"))
    return facts


def describe_handover(request: AdviceRequest) -> list[Fact]:
    """Summarize the cluster and console state for a shift handover."""
    view = request.view
    lines = [f"- disarmed: {view.disarmed}"] if view.disarmed else ["- armed: faults can be injected"]
    if view.read_only:
        lines.append("- read-only")
    if view.load_on is not None:
        lines.append(f"- the workload is {'on' if view.load_on else 'off'}")
    if view.experiment and view.experiment.running:
        lines.append(f"- running experiment: {view.experiment.name}")
    return [*describe_cluster_state(request), Fact("\n".join(lines), format_live_source("console"))]
