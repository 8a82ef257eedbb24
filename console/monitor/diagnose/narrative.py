"""Writes the text of a rule-based diagnosis: what happened, the evidence, the client impact and the cluster's response.

`diagnose` assembles the text from a fault signature's templates and the incident's findings. If two hypotheses compete,
the diagnosis names both, along with a test that decides between them.
"""

from collections.abc import Container, Iterator, Mapping, Sequence
from typing import NamedTuple

from console.model.clients.impact_summary import NO_MEASUREMENT, ImpactSummary
from console.model.cluster import Cluster
from console.model.component import ROLE_BY_FAMILY, SERVER_ROLES, Role, format_names, natural_sort_key
from console.model.impact_periods import ImpactType, Source
from console.model.incidents.diagnosis import (
    MIN_STATED_CONFIDENCE,
    Diagnosis,
    DiagnosisSections,
    Hypothesis,
    format_confidence,
)
from console.model.incidents.incident import Finding, Incident
from console.model.vocabulary import FaultType, Symptom, Trait, list_symptoms
from console.monitor.detect.symptoms import MOMENT_S, SYMPTOMS, EvidenceStrength, describe_finding
from console.monitor.impact.apps.app_text import list_stalled, totals_show_worst_stall
from console.monitor.impact.impact_text import list_impact_sentences
from console.tikv.names import find_role
from console.tikv.server_ends import is_silent_end
from console.util.formatting import format_duration, join_words
from console.util.structs import replace

from .ambiguity import find_ambiguity, is_plausible
from .commands import fill_commands, find_component
from .election_text import explain_outage
from .evidence import UNKNOWN_COMPONENT, list_findings, read_findings
from .response_text import MAX_NAMED, describe_response, was_pd_leader
from .severity import evaluate_severity
from .signatures import AMBIGUOUS, Signature, load_signatures

MIN_CAUSE_CONFIDENCE = 0.5  # below this, a hypothesis is more likely wrong than right
MAX_REASONS = 2  # sentences of evidence
MAX_ALTERNATIVES = 2
MAX_NAMED_PER_ROLE = 2  # if a zone or host has more affected servers of one role, they are only counted
# These symptoms are described in separate sentences.
_DESCRIBED_SEPARATELY = (
    *list_symptoms(Trait.CLIENT_IMPACT),
    Symptom.LEADERS_LEFT,
    Symptom.DISCONNECTED,
    Symptom.LEADER_LOST,
    Symptom.LEADER_MOVED,
    Symptom.CLOSED,
    Symptom.STOPPING,
    Symptom.READS_SLOW,
)
# These faults are intermittent, so a symptom seen at one moment may be gone the next.
_RECURRING_FAULTS = (FaultType.CRASH_LOOP, FaultType.FLAPPING)
_CONNECTION_ERRORS = (Symptom.CLIENT_REFUSED, Symptom.CLIENT_RESET, Symptom.CLIENT_TIMED_OUT)
_COUNTED_SYMPTOMS = (Symptom.EXITED, Symptom.SILENT, Symptom.UNREACHABLE)


class _Sentences(NamedTuple):
    """The sentences of a diagnosis, which are shown both as a paragraph and in sections. Any of them may be empty."""

    headline: str
    title: str  # the headline of the sections, which also names the PD leader
    cause: str  # the fault's name and the confidence
    domain_servers: str  # the affected servers of a zone or host
    reasons: list[str]
    clients: list[str]
    election: str | None  # why the outage lasted as long as it did
    response: list[str]  # how the cluster reacted
    alternatives: str

    def write_narrative(self) -> str:
        texts = _drop_empty(
            self.headline,
            self.domain_servers,
            *self.reasons,
            *self.clients,
            self.election,
            *self.response,
            self.alternatives,
        )
        return " ".join(texts)

    def build_sections(self) -> DiagnosisSections:
        evidence = [*self.reasons, *self.response]
        return DiagnosisSections(
            headline=self.title,
            cause=_drop_empty(self.cause, self.alternatives, self.domain_servers),
            evidence=_drop_empty(*evidence),
            impact=_drop_empty(*self.clients, self.election),
        )


def diagnose(
    incident: Incident,
    cluster: Cluster,
    hypotheses: tuple[Hypothesis, ...],
    *,
    known_start: float | None = None,
    impact: ImpactSummary = NO_MEASUREMENT,
) -> Diagnosis:
    """Build the diagnosis of an incident at `cluster.t` from its ranked hypotheses.

    If the best hypothesis has low confidence, the diagnosis is `unknown` and lists it only as a possibility.

    Args:
        known_start: The start time of an incident that predates the session.
    """
    best, *lower_ranked = hypotheses
    is_guess = best.confidence < MIN_CAUSE_CONFIDENCE
    if is_guess:
        best = Hypothesis(FaultType.UNKNOWN, incident.component, best.confidence)
    affected_names = sorted(incident.components, key=natural_sort_key) or [best.component]
    # The text covers every affected component, but may quote the evidence of only one.
    quoted_names = _choose_explained(best, affected_names, incident, cluster)
    clues = read_findings(incident, cluster, quoted_names[0]).clues
    if best.lookalike:
        clues[AMBIGUOUS] = ""
    # A fault on an unknown component is shown as unknown, and the best hypothesis becomes one of the alternatives.
    shown_fault = FaultType.UNKNOWN if best.component == UNKNOWN_COMPONENT else best.fault
    signature = _choose_signature(shown_fault, clues, affected_names, cluster)
    if not best.lookalike:  # The text below depends only on the lookalikes that remain.
        signature = replace(signature, lookalikes=())
    is_cause_unknown = shown_fault == FaultType.UNKNOWN or bool(best.lookalike)
    if best.locations:
        action = f"Bring back {best.locations[-1]} first. It failed last, so it has the least to catch up."
        signature = replace(signature, action=action.replace("{", "{{").replace("}", "}}"))

    placeholders = _build_placeholders(affected_names, incident, cluster, known_start)
    is_violation = shown_fault == FaultType.INCONSISTENCY  # client performance is irrelevant to it
    is_tso_measured = bool(impact.select(ImpactType.BLOCKED))
    title_placeholders = dict(placeholders)
    if was_pd_leader(placeholders["c"], incident):
        is_replaced = cluster.leader not in (None, placeholders["c"])
        title_placeholders["c"] += " (former PD leader)" if is_replaced else " (PD leader)"
    sentences = _Sentences(
        headline=_write_headline(signature, shown_fault, best.confidence, incident, placeholders),
        title=_write_headline(signature, shown_fault, best.confidence, incident, title_placeholders),
        cause=_name_cause(signature, best.confidence),
        domain_servers=" ".join(
            _drop_empty(_describe_locations(best), _describe_domain(affected_names, incident, cluster))
        ),
        reasons=list(_describe_reasons(best, quoted_names, incident, cluster.traits.noun, signature)),
        clients=[] if is_violation else _describe_clients(incident, impact, cluster.t),
        election=explain_outage(shown_fault, affected_names, incident, cluster, impact),
        response=list(describe_response(best, affected_names, incident, cluster, is_tso_measured=is_tso_measured)),
        alternatives=_describe_rivals(
            best, hypotheses if is_cause_unknown else lower_ranked, is_cause_unknown=is_cause_unknown
        ),
    )

    if shown_fault == FaultType.QUORUM_LOSS:  # repair the underlying fault, which is ranked next
        underlying_signature = load_signatures()[lower_ranked[0].fault].adapt_to((), cluster.traits)
        commands = _list_commands(underlying_signature, affected_names, cluster)
        domain = ""
    else:
        commands = _list_commands(signature, affected_names, cluster)
        domain = "" if incident.domain is None else incident.domain.selector

    # A server that is down is no less severe because the reason is uncertain.
    rated = load_signatures()[hypotheses[0].fault].adapt_to(clues, cluster.traits) if incident.components else signature
    onset = incident.began if known_start is None else known_start
    is_over = incident.cause_ended is not None
    ambiguity = None if is_over else find_ambiguity(hypotheses)
    has_worst_stall = impact.stalled_s and (impact.source is not Source.TIDB or totals_show_worst_stall(impact))
    stalled = impact if has_worst_stall else next(iter(list_stalled(impact).values()), impact)
    stalled_s = None if stalled.stalled_s is None else round(stalled.stalled_s, 1)
    return Diagnosis(
        fault=best.fault,
        component=best.component,
        confidence=best.confidence,
        narrative=sentences.write_narrative(),
        hypotheses=hypotheses,
        action=signature.action.format(**placeholders),
        commands=() if is_guess else commands,
        severity=evaluate_severity(hypotheses[0], incident, cluster, impact, rated.severity),
        risks=signature.risks,
        affected=incident.components,
        onset=onset,
        ambiguity=ambiguity,
        is_over=is_over,
        stalled_s=stalled_s,
        domain=domain,
        sections=sentences.build_sections(),
    )


def _choose_signature(fault: str, clues: Container[str], names: list[str], cluster: Cluster) -> Signature:
    """If the platform has lost the host too, a partition looks like a power loss, so its processes are unknown."""
    signature = load_signatures()[fault].adapt_to(clues, cluster.traits)
    states = {cluster.instances[name].state if name in cluster.instances else "" for name in names}
    if fault != FaultType.PARTITION or states != {"unobservable"}:
        return signature
    return replace(
        signature,
        noun="a host that is down or cut off",
        during="{c} {has} been down or cut off for {age}.",
        after="{c} {was} down or cut off for {lasted}.",
        action="Check the power and network of {c}. Its host does not respond either, so its processes are unknown.",
        commands=(),
        risks=(),
    )


def _describe_locations(hypothesis: Hypothesis) -> str:
    return f"The cluster lost {', then '.join(hypothesis.locations)}." if hypothesis.locations else ""


def _drop_empty(*texts: str | None) -> tuple[str, ...]:
    return tuple(filter(None, texts))


def _write_headline(
    signature: Signature, shown_fault: str, confidence: float, incident: Incident, placeholders: Mapping[str, str]
) -> str:
    if incident.cause_ended is not None:
        headline = signature.after.format(**placeholders)
    elif incident.domain is not None and shown_fault == FaultType.KILL and not signature.lookalikes:
        headline = f"{placeholders['c']} is down: its servers exited abruptly {placeholders['age']} ago."
    else:
        headline = signature.during.format(**placeholders)

    if confidence >= MIN_STATED_CONFIDENCE or shown_fault == FaultType.UNKNOWN or signature.lookalikes:
        return headline
    if signature.during.startswith("{"):  # a name keeps its case
        return f"Most likely {headline}"
    return f"Most likely {_lower_first(headline)}"


def _list_commands(signature: Signature, names: list[str], cluster: Cluster) -> tuple[str, ...]:
    commands = list[str]()
    for name in names[:MAX_NAMED]:
        commands += fill_commands(signature, find_component(name, cluster))
    return tuple(dict.fromkeys(commands))


def _name_cause(signature: Signature, confidence: float) -> str:
    if signature.fault == FaultType.UNKNOWN or signature.lookalikes:
        return "Unknown."
    fault_name = signature.noun.removeprefix("a ").removeprefix("an ")
    return f"{fault_name[0].upper()}{fault_name[1:]} ({format_confidence(confidence)})."


def _choose_explained(best: Hypothesis, names: list[str], incident: Incident, cluster: Cluster) -> list[str]:
    """Return the components whose evidence the diagnosis quotes.

    If a whole zone or host has failed, one of its servers is chosen as an example.
    """
    if incident.domain is None:
        return names
    role = Role.STORE
    if best.fault == FaultType.QUORUM_LOSS:
        role = ROLE_BY_FAMILY.get(best.component, Role.STORE)
    for name in names:
        if find_role(cluster, name) is role:
            return [name]
    return [names[0]]


def _describe_domain(names: list[str], incident: Incident, cluster: Cluster) -> str:
    """List the affected servers in the failed zone or host, or return an empty string if there is none."""
    if incident.domain is None:
        return ""
    parts = []
    for role in SERVER_ROLES:
        servers = [name for name in names if find_role(cluster, name) is role]
        if len(servers) <= MAX_NAMED_PER_ROLE:
            parts += servers
        else:
            parts.append(f"{len(servers)} {role.plural}")
    unaffected = incident.domain.servers.difference(names)
    exception = f", but not {format_names(unaffected)}" if unaffected else ""
    verb = "affects" if incident.cause_ended is None else "affected"
    return f"This {verb} {join_words(parts)} in {incident.domain.title}{exception}."


def _build_placeholders(
    names: list[str], incident: Incident, cluster: Cluster, known_start: float | None
) -> dict[str, str]:
    """Return the values for the placeholders in signature templates.

    `{c}` is the subject: the affected component or group. `{has}` and `{was}` agree with it in number. `{age}` and
    `{lasted}` are the duration so far, and `{crash_log}` is the summary of the crash log.
    """
    began = incident.began if known_start is None else known_start
    ended = cluster.t if incident.cause_ended is None else incident.cause_ended
    duration = format_duration(ended - began)
    if incident.began_before_session and known_start is None:
        duration = f"at least {duration}"

    is_singular = len(names) == 1 or incident.domain is not None
    return {
        "c": _name_subject(names, incident, cluster),
        "has": "has" if is_singular else "have",
        "was": "was" if is_singular else "were",
        "age": duration,
        "lasted": duration,
        "crash_log": _quote_crash_log(names[0], incident),
    }


def _name_subject(names: list[str], incident: Incident, cluster: Cluster) -> str:
    """Return the subject of the headline: a zone or host, a few names, or a count such as "5 stores"."""
    if incident.domain is not None:
        return incident.domain.title
    if len(names) <= MAX_NAMED:
        return join_words(names)
    role = find_role(cluster, names[0])
    if any(find_role(cluster, name) is not role for name in names):
        return f"{len(names)} servers"
    counted_role = role if role in SERVER_ROLES else Role.STORE
    return f"{len(names)} {counted_role.plural}"


def _quote_crash_log(name: str, incident: Incident) -> str:
    for finding in incident.findings:
        if finding.symptom is Symptom.CRASHED and finding.component == name:
            # For a crash, `other` holds the summary of the crash log.
            return finding.other.rstrip(".")
    return ""


def _lower_first(text: str) -> str:
    """Lowercase the first letter, unless the first word is a name such as PD or TiKV."""
    first_word, _, _ = text.partition(" ")
    is_name = any(letter.isupper() for letter in first_word[1:])
    return text if is_name else text[:1].lower() + text[1:]


def _describe_reasons(
    best_hypothesis: Hypothesis, names: list[str], incident: Incident, instance_noun: str, headline_signature: Signature
) -> Iterator[str]:
    """Yield sentences of evidence: the strongest finding per signal, or one per component if there are several.

    Args:
        instance_noun: The platform's word for an instance, such as "container".
        headline_signature: The facts that its headline states are not repeated.
    """
    signature = load_signatures()[best_hypothesis.fault]
    is_recurring = best_hypothesis.fault in _RECURRING_FAULTS
    max_reasons = MAX_REASONS if len(names) == 1 else 1
    is_subject_named = "{c}" in signature.during and incident.domain is None
    for name in names[:MAX_NAMED]:
        findings = []
        for finding in list_findings(incident, name):
            is_repeated = _is_described_elsewhere(finding, headline_signature, is_first_component=name == names[0])
            if not is_repeated and _is_evidence(finding, incident, signature):
                findings.append(finding)
        if is_recurring:  # the facts already describe the whole loop
            facts = [finding for finding in findings if finding.is_fact]
            findings = facts or findings
        for finding in _list_strongest_per_signal(findings, signature)[:max_reasons]:
            is_named = is_subject_named and names == [finding.component]
            yield _describe_finding(finding, incident, instance_noun, is_named=is_named, is_recurring=is_recurring)


def _is_described_elsewhere(finding: Finding, headline_signature: Signature, *, is_first_component: bool) -> bool:
    if finding.symptom in _DESCRIBED_SEPARATELY:
        return True
    if finding.symptom is Symptom.CRASHED and is_first_component and "{crash_log}" in headline_signature.during:
        return True
    return is_silent_end(finding) and bool(headline_signature.lookalikes)


def _is_evidence(finding: Finding, incident: Incident, signature: Signature) -> bool:
    """Return whether a finding supports the diagnosis.

    A fact, which the platform or PD reported directly, always does. So does a strong finding (one that could
    open an incident without other evidence) in an incident that has facts. Otherwise, the signature's weight for the
    symptom decides. If it has none, only a strong finding counts.
    """
    if finding.is_fact:
        return True
    if finding.is_strong and incident.facts:
        return True
    if finding.symptom in signature.weights:
        return signature.weights[finding.symptom] > 0
    return finding.is_strong and finding.symptom not in signature.contradicted_by


def _list_strongest_per_signal(findings: Sequence[Finding], signature: Signature) -> list[Finding]:
    """Return the strongest finding of each signal, strongest first.

    For events reported directly by the platform or PD, one finding is kept per symptom instead of per signal.
    """

    def rank(finding: Finding) -> tuple[EvidenceStrength, float]:
        return SYMPTOMS[finding.symptom].strength, -signature.weights.get(finding.symptom, 0.0)

    strongest: dict[object, Finding] = {}
    for finding in sorted(findings, key=rank):
        signal = finding.symptom if finding.is_fact else SYMPTOMS[finding.symptom].signal
        strongest.setdefault(signal, finding)
    return list(strongest.values())


def _describe_finding(
    finding: Finding, incident: Incident, instance_noun: str, *, is_named: bool, is_recurring: bool
) -> str:
    """Write a finding as a sentence. If the headline has named its component (`is_named`), it is called "it"."""
    is_counted = finding.times > 1 and finding.symptom in _COUNTED_SYMPTOMS
    is_momentary = is_recurring and not finding.is_fact
    has_ended = not finding.active or incident.cause_ended is not None
    is_past = is_counted or is_momentary or has_ended
    text = describe_finding(finding, is_past=is_past, by_pronoun=is_named, noun=instance_noun)

    starts_with_name = text.startswith(_drop_empty(finding.component, finding.other))
    if not starts_with_name:
        text = text[:1].upper() + text[1:]
    if is_counted:
        return f"{text}. That happened {finding.times} times."
    return f"{text}."


def _describe_clients(incident: Incident, impact: ImpactSummary, now: float) -> list[str]:
    """Describe the current and worst measured client impact."""
    for finding in incident.findings:
        is_client_silent = finding.symptom is Symptom.NO_LINES or finding.fault is FaultType.CLIENT_PAUSED
        if is_client_silent:
            return ["Throughput at the time is unknown." if incident.cause_ended else "Throughput is unknown."]

    is_open = incident.ended is None
    if is_open and now - incident.began < MOMENT_S and not impact.periods:
        return []  # No stall can have been measured yet.

    sentences = list_impact_sentences(impact, is_open=is_open)
    if is_open or impact.periods or impact.is_elsewhere:
        return sentences

    has_client_symptom = any(finding.symptom.has(Trait.CLIENT_IMPACT) for finding in incident.findings)
    has_errors = any(
        finding.symptom in _CONNECTION_ERRORS and not finding.is_left_over for finding in incident.findings
    )
    if has_errors and not has_client_symptom:
        sentences.append("The client logged connection errors, but throughput held.")
    return sentences


def _describe_rivals(best_hypothesis: Hypothesis, rivals: Sequence[Hypothesis], *, is_cause_unknown: bool) -> str:
    """Describe the plausible alternative faults, or return an empty string."""
    # For components that failed together, `rules.py` reports a quorum loss or joins their names with commas. The other
    # hypotheses then explain the individual components, so they are not alternatives.
    if best_hypothesis.fault == FaultType.QUORUM_LOSS or "," in best_hypothesis.component:
        return ""
    fault_names = []
    for rival in filter(is_plausible, rivals):
        fault_name = load_signatures()[rival.fault].noun
        if rival.component not in (best_hypothesis.component, UNKNOWN_COMPONENT):
            fault_name += f" on {rival.component}"
        fault_names.append(fault_name)
    if not fault_names:
        return ""
    alternatives = " or ".join(fault_names[:MAX_ALTERNATIVES])
    return f"It may be {alternatives}." if is_cause_unknown else f"It may also be {alternatives}."
