"""Handlers for the read-only chat commands. Each returns a short plain-text response."""

import asyncio

from console.model.component import Role, natural_sort_key
from console.model.health.cluster_level import list_open, list_reasons
from console.model.health.component_health import evaluate_components
from console.model.health.health_problems import list_notes
from console.model.incidents.diagnosis import Diagnosis, DiagnosisStatus
from console.model.incidents.incident import Incident
from console.model.incidents.ticket import Ticket, TicketState
from console.model.servers.cluster_parts import describe_parts
from console.model.session.listed_rows import FoundIn, SearchResult
from console.model.session.session_api import UnavailableError
from console.model.view import View
from console.settings import NO_APPLICATION
from console.util.markdown import render, unescape
from console.util.quantity import parse_size

from .context import ChatContext, ChatRequest

MAX_ENTRIES = 8
CHECK_PERIOD_S = 0.2
MAX_MODEL_WAIT_S = 90.0  # below the 120 s command timeout, which a local model can exceed
DOCUMENTED_KINDS = (FoundIn.FAULT, FoundIn.SCENARIO)
# Limits for answering a question without an advisor.
ENOUGH_LINES = 4  # no more words are searched once the answer has this many lines
MIN_SEARCH_WORD_LENGTH = 4
MAX_WORD_RESULTS = 2 * MAX_ENTRIES  # a word with more results is too common to be useful
MAX_SHOWN_PER_WORD = 3
MAX_DIAGNOSES = 2
_PROBLEM_WORDS = {"wrong", "broken", "down", "happening", "failing", "why"}


def describe_capacity(view: View) -> str:
    """Describe each store's disk usage, and how full the cluster would be without its largest store."""
    lines = []
    used_bytes = 0.0
    sizes = list[float]()
    for name in sorted(view.cluster.stores, key=natural_sort_key):
        pd = view.cluster.stores[name].pd
        if pd is None:
            continue
        holdings = f"{pd.regions or 0} regions, {pd.leaders or 0} leaders"
        lines.append(f"{name}: {pd.available or '?'} free of {pd.capacity or '?'}, {holdings}, {pd.state or 'unknown'}")
        size = parse_size(pd.capacity)
        free = parse_size(pd.available)
        if size is not None and free is not None:
            sizes.append(size)
            used_bytes += max(0.0, size - free)

    if len(sizes) > 1:
        remaining_size = sum(sizes) - max(sizes)  # the worst case is the loss of the largest store
        share = f"{used_bytes / remaining_size:.0%}" if remaining_size > 0 else "over 100%"
        lines.append(f"Without the largest store, the data would need {share} of the others' space.")
    return "\n".join(lines) or "PD has not reported any store yet."


async def describe_status(context: ChatContext, _: ChatRequest) -> str:
    view = context.session.view()
    if view.starting:
        return f"{view.project}: waiting for {view.starting}"

    stores = evaluate_components(view.cluster, Role.STORE)
    members = evaluate_components(view.cluster, Role.PD)
    healthy_stores = sum(health.well for health in stores)
    healthy_members = sum(health.well for health in members)
    health_text = f"{healthy_stores} of {len(stores)} stores and {healthy_members} of {len(members)} PD members"
    lines = [
        f"{view.project} ({view.mode.value}): {view.level.value}",
        f"{health_text} are healthy; PD leader {view.cluster.leader or 'unknown'}",
        *list_reasons(view.cluster, view.incidents)[:MAX_ENTRIES],
        *list_notes(view.cluster)[:MAX_ENTRIES],
    ]

    load = view.cluster.workload
    if load.intervals:
        ops = load.intervals[-1].ops
        if load.by_stores:
            lines.append(f"{load.counted_by}: {ops:.0f} requests/s")
        else:
            lines.append(f"clients: {ops:.0f} operations/s")
    lines += [f"injected: {i.kind} on {i.component}" for i in view.active]
    lines += [_format_incident(view, i) for i in list_open(view.incidents)[:MAX_ENTRIES]]
    return "\n".join(lines)


async def list_incidents(context: ChatContext, _: ChatRequest) -> str:
    """List the open incidents, followed by the unresolved tickets."""
    view = context.session.view()
    lines = [_format_incident(view, i) for i in list_open(view.incidents)] or ["No open incidents."]
    lines += list_reasons(view.cluster, view.incidents)[:MAX_ENTRIES]
    try:
        tickets = await context.session.lookups.tickets.list_tickets()
    except UnavailableError as error:
        return "\n".join([*lines, str(error)])
    unresolved_tickets = [t for t in tickets if t.state is not TicketState.RESOLVED]
    lines += [_format_ticket(t) for t in unresolved_tickets[:MAX_ENTRIES]]
    if len(unresolved_tickets) > MAX_ENTRIES:
        lines.append(f"and {len(unresolved_tickets) - MAX_ENTRIES} more tickets")
    return "\n".join(lines)


async def diagnose_incident(context: ChatContext, request: ChatRequest) -> str:
    """Diagnose an incident.

    If a language model is configured, operators get its diagnosis, as with the `d` key in the UI. Other users get the
    rule-based diagnosis.
    """
    view = context.session.view()
    chosen_incidents = [i for i in view.incidents if request.text in (i.id, i.component)]
    if request.text and not chosen_incidents:
        return "Incident not found; `incidents` lists them."
    if not request.operator:
        incidents = chosen_incidents or list_open(view.incidents)
        diagnoses = [view.verdicts[i.id] for i in incidents if i.id in view.verdicts]
        return _format_diagnosis("rules", diagnoses[-1]) if diagnoses else "No open incidents."

    earlier_run = view.diagnosis
    message = context.session.diagnose(chosen_incidents[-1].id if chosen_incidents else "")
    if not view.incidents:
        return message

    for _ in range(round(MAX_MODEL_WAIT_S / CHECK_PERIOD_S)):
        run = context.session.view().diagnosis
        if run is not None and run is not earlier_run and run.status is not DiagnosisStatus.STREAMING:
            break
        await asyncio.sleep(CHECK_PERIOD_S)

    if run is None or run is earlier_run:  # no diagnosis was started
        return message
    if run.diagnosis is not None:
        return _format_diagnosis(run.author, run.diagnosis)
    rule_diagnosis = context.session.view().verdicts.get(run.incident)
    failure = f"{run.author}: {run.error or 'no answer yet'}"
    return f"{_format_diagnosis('rules', rule_diagnosis)}\n{failure}" if rule_diagnosis else failure


async def answer_question(context: ChatContext, request: ChatRequest) -> str:
    """Answer a question with the advisor.

    If there is no advisor, return search results and the rule-based diagnoses for any components named in the question.
    """
    view = context.session.view()
    if context.advisor is not None:
        return await context.advisor.answer_question(request.command, request.text, view)

    words = {word.strip("?!.,:;'\"").lower() for word in request.text.split()}
    lines = _list_relevant_diagnoses(view, words)
    for word in sorted(words, key=len, reverse=True):
        if len(lines) >= ENOUGH_LINES or len(word) < MIN_SEARCH_WORD_LENGTH:
            break
        try:
            results = await context.session.lookups.search.find(word)
        except UnavailableError:
            continue
        if len(results) <= MAX_WORD_RESULTS:
            public_results = [result for result in results if result.where not in (FoundIn.AUDIT, FoundIn.QUESTION)]
            lines += [_format_result(result) for result in public_results[:MAX_SHOWN_PER_WORD]]
    return "\n".join(dict.fromkeys(lines)) or "No answer was found; try `search` with single words."


def _list_relevant_diagnoses(view: View, words: set[str]) -> list[str]:
    """Format the latest diagnoses for the named components, or for the open incidents if asked what is wrong."""
    incidents = []
    for incident in view.incidents:
        if any(component.lower() in words for component in incident.components):
            incidents.append(incident)
    if not incidents and words & _PROBLEM_WORDS:
        incidents = list(list_open(view.incidents))

    latest_incidents = incidents[-MAX_DIAGNOSES:]
    return [_format_diagnosis("rules", view.verdicts[i.id]) for i in latest_incidents if i.id in view.verdicts]


async def search_texts(context: ChatContext, request: ChatRequest) -> str:
    """Search for records that contain all of the given words. Only operators see audit log results."""
    try:
        results = await context.session.lookups.search.find(request.text)
    except UnavailableError as error:
        return str(error)

    hidden_kinds = {FoundIn.QUESTION}  # advisor answers may quote local files
    if not request.operator:
        hidden_kinds.add(FoundIn.AUDIT)
    visible_results = [result for result in results if result.where not in hidden_kinds]

    lines = [_format_result(result) for result in visible_results[:MAX_ENTRIES]]
    if len(visible_results) > MAX_ENTRIES:
        lines.append(f"and {len(visible_results) - MAX_ENTRIES} more")
    return "\n".join(lines) or "No results match all of these words."


async def explain_fault(context: ChatContext, request: ChatRequest) -> str:
    """Return the documentation for a fault or scenario, or describe the system if no name is given."""
    if not request.text:
        parts = unescape(render(describe_parts(context.session.view())))
        return f"{parts}\n\n`docs NAME` explains a fault or a failure scenario."
    try:
        results = await context.session.lookups.search.find(request.text)
    except UnavailableError:
        results = ()
    documents = [result for result in results if result.where in DOCUMENTED_KINDS]
    if not documents:
        return "No fault or scenario contains these words."

    exact_matches = [document for document in documents if document.name == request.text]
    best = (exact_matches or documents)[0]
    other_names = ", ".join(document.name for document in documents if document is not best)[:300]
    lines = [best.title, *await context.session.lookups.search.read_result(best)]
    if other_names:
        lines.append(f"See also: {other_names}")
    return "\n".join(line for line in lines if line)


async def report_figures(context: ChatContext, _: ChatRequest) -> str:
    """Return the KPIs, such as uptime, detection time, and recovery time."""
    return await context.read_figures()


async def report_capacity(context: ChatContext, _: ChatRequest) -> str:
    """Report each store's capacity and the headroom if the largest store is lost."""
    return describe_capacity(context.session.view())


async def get_invitation(context: ChatContext, _: ChatRequest) -> str:
    """Return the URL that a server administrator uses to add the bot."""
    return context.invitation or NO_APPLICATION


def _format_incident(view: View, incident: Incident) -> str:
    diagnosis = view.verdicts.get(incident.id)
    if diagnosis is None:
        summary = "not diagnosed yet"
    else:
        summary = f"{diagnosis.fault} ({diagnosis.confidence:.0%}), {diagnosis.severity}"
    return f"{incident.id} {incident.component}: {summary}, for {max(0.0, view.now - incident.began):.0f}s"


def _format_ticket(ticket: Ticket) -> str:
    summary = ticket.diagnosis_summary or ticket.symptom
    status = "active" if ticket.is_open else "ended"
    return f"{ticket.id} {ticket.component}: {summary}, {ticket.severity}, {ticket.state.label}, {status}"


def _format_diagnosis(author: str, diagnosis: Diagnosis) -> str:
    headline = f"{diagnosis.fault} of {diagnosis.component}, {diagnosis.confidence:.0%} ({author})"
    lines = [headline, diagnosis.narrative]
    if not diagnosis.is_over:
        lines.append(f"Action: {diagnosis.action}")
    return "\n".join(lines)


def _format_result(result: SearchResult) -> str:
    return f"{result.where.label} {result.name}: {result.title}. {result.snippet}".strip()
