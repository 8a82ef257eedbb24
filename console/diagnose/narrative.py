"""Writes the text of a rule-based diagnosis: what happened, the evidence, the client impact and the cluster's response.

If two hypotheses compete, the diagnosis names both, along with a test that decides between them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from console.detect.symptoms import MOMENT_S, SYMPTOMS, EvidenceStrength, describe_finding
from console.impact.attribution import ImpactSummary, summarize_span
from console.impact.measurement import list_fault_times, measure_impact
from console.impact.periods import Source
from console.impact.words import list_impact_sentences
from console.model.cluster import Cluster
from console.model.component import ROLE_BY_FAMILY, SERVER_ROLES, Role, format_names, natural_sort_key
from console.model.diagnosis import Ambiguity, Diagnosis, DiagnosisSections, Hypothesis, format_confidence
from console.model.fault_catalogue import LOAD_FAULTS
from console.model.health.cluster_level import find_lost_majority, is_host_busy
from console.model.health.component_health import is_down
from console.model.health.region_health import count_leaders
from console.model.incident import Finding, Incident
from console.model.vocabulary import FaultWord, Symptom, Trait, list_symptoms
from console.tikv.names import find_role
from console.tikv.server_ends import is_silent_end
from console.util.formatting import format_duration, join_words, pluralize

from .commands import fill_commands, find_component
from .election_words import explain_outage
from .evidence import UNKNOWN_COMPONENT, list_findings, read_findings
from .rules import is_stop_unsettled
from .signatures import Signature, load_signatures

UNKNOWN_FAULT = FaultWord.UNKNOWN
MIN_RIVAL_CONFIDENCE = 0.1  # less likely alternatives are ignored
MIN_CERTAIN_CONFIDENCE = 0.6  # below this, the headline starts with "Most likely"
MAX_NAMED = 3  # components listed by name in a sentence
MAX_REASONS = 2  # sentences of evidence
# These symptoms are described in separate sentences.
_DESCRIBED_APART = (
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
_RECURRING_FAULTS = (FaultWord.CRASH_LOOP, FaultWord.FLAPPING)
_CONNECTION_ERRORS = (Symptom.CLIENT_REFUSED, Symptom.CLIENT_RESET, Symptom.CLIENT_TIMED_OUT)
_COUNTED_SYMPTOMS = (Symptom.EXITED, Symptom.SILENT, Symptom.UNREACHABLE)


def find_ambiguity(hypotheses: Sequence[Hypothesis]) -> Ambiguity | None:
    """Return the ambiguity between the best hypothesis and its strongest alternative, or None if there is none."""
    if not hypotheses or hypotheses[0].fault == UNKNOWN_FAULT:
        return None
    best = hypotheses[0]
    if best.fault == FaultWord.QUORUM_LOSS:
        return None
    rival = _find_strongest_rival(best, hypotheses[1:])
    if rival is None:
        return None
    parts = set(best.component.split(","))
    if len(parts) > 1 and rival.component in parts:
        return None  # the individual faults that make up a joint failure are not alternatives to it
    return _build_ambiguity(best, rival, ("", ""))


def _find_strongest_rival(best: Hypothesis, rivals: Sequence[Hypothesis]) -> Hypothesis | None:
    for rival in rivals:
        if _is_plausible(rival) and rival.fault != best.fault:
            return rival
    return None


def _is_plausible(hypothesis: Hypothesis) -> bool:
    return hypothesis.fault != UNKNOWN_FAULT and hypothesis.confidence >= MIN_RIVAL_CONFIDENCE


def compare_diagnoses(rules: Diagnosis, model: Diagnosis) -> Ambiguity | None:
    """Return the ambiguity between the rule-based and model diagnoses, or None if they agree or either is unknown."""
    if rules.fault == model.fault and rules.component == model.component:
        return None
    if UNKNOWN_FAULT in (rules.fault, model.fault):
        return None
    a = Hypothesis(rules.fault, rules.component, rules.confidence)
    b = Hypothesis(model.fault, model.component, model.confidence)
    return _build_ambiguity(a, b, ("rules: ", "model: "))


def _build_ambiguity(a: Hypothesis, b: Hypothesis, prefixes: tuple[str, str]) -> Ambiguity:
    # Prefer a test that the console can run itself.
    signatures = load_signatures()
    testable = [h for h in (a, b) if h.fault in signatures and signatures[h.fault].probe]
    decider = testable[0] if testable else a
    signature = signatures.get(decider.fault, signatures[UNKNOWN_FAULT])
    return Ambiguity(
        between=(f"{prefixes[0]}{a.fault} on {a.component}", f"{prefixes[1]}{b.fault} on {b.component}"),
        component=decider.component,
        test=decider.test or signature.confirm,
        probe=signature.probe,
    )


def diagnose(
    incident: Incident,
    cluster: Cluster,
    hypotheses: tuple[Hypothesis, ...],
    *,
    known_start: float | None = None,
    impact: ImpactSummary | None = None,
) -> Diagnosis:
    """Build the diagnosis of an incident at `cluster.t` from its ranked hypotheses.

    Args:
        known_start: The start time of an incident that predates the session.
        impact: The client impact. By default, it is measured as if there were no other incidents.
    """
    best, *rivals = hypotheses
    names = sorted(incident.components, key=natural_sort_key) or [best.component]
    explained_names = _choose_explained(best, names, incident, cluster)
    clues = read_findings(incident, cluster, explained_names[0]).clues
    fault = FaultWord.UNKNOWN if best.component == UNKNOWN_COMPONENT else best.fault
    signature = load_signatures()[fault].adapt_to(clues, cluster.traits)
    words = _build_words(names, incident, cluster, known_start)
    is_over = incident.cause_ended is not None
    headline = _write_headline(signature, fault, best.confidence, incident, words)
    if impact is None:
        impact = summarize_span(measure_impact(cluster, list_fault_times([incident])), incident.began, incident.ended)
    # Client performance is irrelevant to a consistency violation.
    clients = [] if fault == FaultWord.INCONSISTENCY else _describe_clients(incident, impact, cluster.t)
    members = list(_describe_domain(names, incident, cluster))
    reasons = list(_describe_reasons(best, explained_names, incident, cluster.traits.noun, signature))
    election = explain_outage(fault, names, incident, cluster, impact)
    response = list(_describe_response(best, names, incident, cluster))
    alternatives = _describe_rivals(best, rivals if fault == best.fault else hypotheses)
    sentences = (headline, *members, *reasons, *clients, election, *response, alternatives)
    sections = DiagnosisSections(
        headline=headline,
        cause=tuple(filter(None, (_name_cause(signature, best.confidence), alternatives, *members))),
        evidence=tuple(filter(None, (*reasons, *response))),
        impact=tuple(filter(None, (*clients, election))),
    )
    repair = signature
    if fault == FaultWord.QUORUM_LOSS:
        repair = load_signatures()[rivals[0].fault].adapt_to((), cluster.traits)
    return Diagnosis(
        fault=best.fault,
        component=best.component,
        confidence=best.confidence,
        narrative=" ".join(filter(None, sentences)),
        hypotheses=hypotheses,
        action=signature.action.format(**words),
        commands=_list_commands(repair, names, cluster),
        severity=_evaluate_severity(best, incident, cluster, impact, signature.severity),
        risks=signature.risks,
        affected=incident.components,
        onset=incident.began if known_start is None else known_start,
        ambiguity=None if is_over else find_ambiguity(hypotheses),
        is_over=is_over,
        stalled_s=None if impact.stalled_s is None else round(impact.stalled_s, 1),
        domain="" if incident.domain is None or fault == FaultWord.QUORUM_LOSS else incident.domain.selector,
        sections=sections,
    )


def _write_headline(
    signature: Signature, fault: str, confidence: float, incident: Incident, words: Mapping[str, str]
) -> str:
    if incident.cause_ended is not None:
        headline = signature.after.format(**words)
    elif incident.domain is not None and fault == FaultWord.KILL:
        headline = f"{words['c']} is down: its servers exited abruptly {words['age']} ago."
    else:
        headline = signature.during.format(**words)
    if confidence >= MIN_CERTAIN_CONFIDENCE or fault == FaultWord.UNKNOWN:
        return headline
    if signature.during.startswith("{"):  # a name keeps its case
        return f"Most likely {headline}"
    return f"Most likely {_lower_first(headline)}"


def _list_commands(repair: Signature, names: list[str], cluster: Cluster) -> tuple[str, ...]:
    commands = list[str]()
    for name in names[:MAX_NAMED]:
        commands += fill_commands(repair, find_component(name, cluster))
    return tuple(dict.fromkeys(commands))


def _name_cause(signature: Signature, confidence: float) -> str:
    if signature.fault == FaultWord.UNKNOWN:
        return "Unknown."
    noun = signature.noun.removeprefix("a ").removeprefix("an ")
    return f"{noun[0].upper()}{noun[1:]} ({format_confidence(confidence)})."


def _choose_explained(best: Hypothesis, names: list[str], incident: Incident, cluster: Cluster) -> list[str]:
    """Return the components whose evidence is quoted. One server represents a whole zone or host."""
    if incident.domain is None:
        return names
    role = ROLE_BY_FAMILY.get(best.component, Role.STORE) if best.fault == FaultWord.QUORUM_LOSS else Role.STORE
    for name in names:
        if find_role(cluster, name) is role:
            return [name]
    return [names[0]]


def _describe_domain(names: list[str], incident: Incident, cluster: Cluster) -> Iterator[str]:
    """Yield a sentence that lists the affected servers in the zone or host."""
    if incident.domain is None:
        return
    parts = []
    for role in SERVER_ROLES:
        servers = [name for name in names if find_role(cluster, name) is role]
        parts += servers if len(servers) <= 2 else [f"{len(servers)} {role.plural}"]
    unaffected = incident.domain.servers.difference(names)
    exception = f", but not {format_names(unaffected)}" if unaffected else ""
    verb = "affects" if incident.cause_ended is None else "affected"
    yield f"This {verb} {join_words(parts)} in {incident.domain.title}{exception}."


def _evaluate_severity(
    best_hypothesis: Hypothesis, incident: Incident, cluster: Cluster, impact: ImpactSummary, baseline: str
) -> str:
    """Return the severity based on the impact on clients and data.

    Args:
        baseline: The fault type's default severity, used if client impact was not measured.
    """
    if _is_harmless(best_hypothesis, incident, cluster):
        return "info"
    has_stall_symptom = any(f.symptom.has(Trait.STALL) for f in incident.findings)
    is_stalled = bool(impact.stalled_s) and (has_stall_symptom or impact.source is Source.TIDB)
    if is_stalled or best_hypothesis.fault in (FaultWord.INCONSISTENCY, FaultWord.QUORUM_LOSS):
        return "critical"
    if any(f.alone and f.symptom.has(Trait.CLIENT_IMPACT) for f in incident.findings):
        return "warning"
    may_yet_be_measured = cluster.t - incident.began < MOMENT_S and not incident.began_before_session
    is_unmeasured = impact.stalled_s is None and not may_yet_be_measured
    return "warning" if baseline == "critical" and not is_unmeasured else baseline


def _is_harmless(best_hypothesis: Hypothesis, incident: Incident, cluster: Cluster) -> bool:
    """Return whether an incident needs no attention.

    This covers an unconfirmed symptom, a stop that may be a restart, extra load with no client impact, and unexplained
    slowness on a busy host.
    """
    if not incident.sure:
        return True
    has_client_symptom = any(f.symptom.has(Trait.CLIENT_IMPACT) for f in incident.findings)
    if best_hypothesis.fault in LOAD_FAULTS and not has_client_symptom:
        return True
    if is_stop_unsettled(incident, cluster.t):
        return True
    strong = {f.symptom for f in incident.findings if f.alone}
    is_vague = all(SYMPTOMS[s].strength is EvidenceStrength.SPREAD and not s.has(Trait.STALL) for s in strong)
    is_unexplained = best_hypothesis.fault == FaultWord.UNKNOWN or best_hypothesis.confidence < MIN_CERTAIN_CONFIDENCE
    return is_vague and is_unexplained and is_host_busy(cluster)


def _build_words(names: list[str], incident: Incident, cluster: Cluster, known_start: float | None) -> dict[str, str]:
    """Return the placeholder values for signature templates."""
    began = incident.began if known_start is None else known_start
    at_least = "at least " if incident.began_before_session and known_start is None else ""
    ended = cluster.t if incident.cause_ended is None else incident.cause_ended
    duration = at_least + format_duration(ended - began)
    role = find_role(cluster, names[0])
    members = (role if role in SERVER_ROLES else Role.STORE).plural
    if incident.domain is not None:
        subject = incident.domain.title
    elif len(names) <= MAX_NAMED:
        subject = join_words(names)
    elif all(find_role(cluster, name) is role for name in names):
        subject = f"{len(names)} {members}"
    else:
        subject = f"{len(names)} servers"
    is_singular = len(names) == 1 or incident.domain is not None
    return {
        "c": subject,
        "has": "has" if is_singular else "have",
        "was": "was" if is_singular else "were",
        "age": duration,
        "lasted": duration,
        "crash_log": _quote_crash_log(names[0], incident),
    }


def _quote_crash_log(name: str, incident: Incident) -> str:
    for finding in incident.findings:
        if finding.symptom is Symptom.CRASHED and finding.component == name:
            return finding.other.rstrip(".")
    return ""


def _lower_first(text: str) -> str:
    """Lowercase the first letter, unless the first word is a name such as PD or TiKV."""
    is_name = any(letter.isupper() for letter in text.partition(" ")[0][1:])
    return text if is_name else text[:1].lower() + text[1:]


def _describe_reasons(
    best_hypothesis: Hypothesis, names: list[str], incident: Incident, noun: str, adapted: Signature
) -> Iterator[str]:
    """Yield sentences of evidence: the strongest finding per signal, or one per component if there are several.

    Args:
        adapted: The signature that provides the headline. Facts in the headline are not repeated.
    """
    signature = load_signatures()[best_hypothesis.fault]
    is_recurring = best_hypothesis.fault in _RECURRING_FAULTS
    for name in names[:MAX_NAMED]:
        findings = []
        for finding in list_findings(incident, name):
            is_repeated = _is_described_elsewhere(finding, adapted, is_first_component=name == names[0])
            if not is_repeated and _is_evidence(finding, incident, signature):
                findings.append(finding)
        if is_recurring:  # the facts already describe the whole loop
            findings = [f for f in findings if f.fault] or findings
        max_reasons = MAX_REASONS if len(names) == 1 else 1
        for finding in _list_strongest_per_signal(findings, signature)[:max_reasons]:
            is_named = names == [finding.component] and "{c}" in signature.during and incident.domain is None
            yield _describe_finding(finding, incident, noun, is_named=is_named, is_recurring=is_recurring)


def _is_described_elsewhere(finding: Finding, adapted: Signature, *, is_first_component: bool) -> bool:
    if finding.symptom in _DESCRIBED_APART:
        return True
    if finding.symptom is Symptom.CRASHED and is_first_component and "{crash_log}" in adapted.during:
        return True
    return is_silent_end(finding) and adapted.states_silent_end


def _is_evidence(finding: Finding, incident: Incident, signature: Signature) -> bool:
    if finding.fault or (finding.alone and incident.facts):
        return True
    if finding.symptom in signature.weights:
        return signature.weights[finding.symptom] > 0
    return finding.alone


def _list_strongest_per_signal(findings: Sequence[Finding], signature: Signature) -> list[Finding]:
    ranked = sorted(findings, key=lambda f: (SYMPTOMS[f.symptom].strength, -signature.weights.get(f.symptom, 0.0)))
    strongest: dict[object, Finding] = {}
    for finding in ranked:
        signal = finding.symptom if finding.fault else SYMPTOMS[finding.symptom].signal
        strongest.setdefault(signal, finding)
    return list(strongest.values())


def _describe_finding(finding: Finding, incident: Incident, noun: str, *, is_named: bool, is_recurring: bool) -> str:
    is_counted = finding.times > 1 and finding.symptom in _COUNTED_SYMPTOMS
    is_momentary = is_recurring and not finding.fault
    is_past = is_counted or is_momentary or not finding.active or incident.cause_ended is not None
    text = describe_finding(finding, is_past=is_past, by_pronoun=is_named, noun=noun)
    starts_with_name = text.startswith(tuple(filter(None, (finding.component, finding.other))))
    if not starts_with_name:
        text = text[:1].upper() + text[1:]
    if is_counted:
        return f"{text}. That happened {finding.times} times."
    return f"{text}."


def _describe_clients(incident: Incident, impact: ImpactSummary, now: float) -> list[str]:
    """Describe the current and worst measured client impact."""
    is_silent = any(f.symptom is Symptom.NO_LINES or f.fault is FaultWord.CLIENT_PAUSED for f in incident.findings)
    if is_silent:
        return ["Throughput at the time is unknown." if incident.cause_ended else "Throughput is unknown."]
    is_open = incident.ended is None
    if is_open and now - incident.began < MOMENT_S and not impact.periods:
        return []  # No stall can have been measured yet.

    sentences = list_impact_sentences(impact, is_open=is_open)
    if is_open or impact.periods or impact.is_elsewhere:
        return sentences
    has_client_symptom = any(f.symptom.has(Trait.CLIENT_IMPACT) for f in incident.findings)
    has_errors = any(f.symptom in _CONNECTION_ERRORS and not f.is_left_over for f in incident.findings)
    if has_errors and not has_client_symptom:
        sentences.append("The client logged connection errors, but throughput held.")
    return sentences


def _describe_response(
    best_hypothesis: Hypothesis, names: list[str], incident: Incident, cluster: Cluster
) -> Iterator[str]:
    """Yield sentences on the cluster's response and recovery progress."""
    role = find_role(cluster, names[0])
    lasts = incident.cause_ended is None
    finding_by_symptom = {f.symptom: f for f in incident.findings if f.component == names[0] and not f.is_left_over}
    if len(names) == 1 and names[0] in cluster.stores and best_hypothesis.fault != FaultWord.STORE_LIMIT:
        yield from _describe_store_response(names[0], finding_by_symptom, cluster, lasts=lasts)
    elif len(names) == 1 and names[0] in cluster.members:
        yield _describe_pd_response(names[0], finding_by_symptom, incident, cluster)
    elif incident.domain is not None and best_hypothesis.fault != FaultWord.QUORUM_LOSS:
        yield _describe_pd_failover(names, incident, cluster)
    if lasts and best_hypothesis.fault != FaultWord.QUORUM_LOSS and find_lost_majority(cluster) is role:
        yield "PD has lost quorum." if role is Role.PD else f"The {role.plural} have lost quorum."
    if before := incident.restarted_before:
        others_text = join_words(before) if len(before) <= MAX_NAMED else f"{len(before)} others"
        yield f"It is part of a rolling restart, after {others_text}."
    if incident.cause_ended is None:
        return
    if incident.ended is None:
        yield "The cause has cleared and the cluster is recovering."
    elif incident.ended - incident.cause_ended >= 1:
        yield f"Recovery took another {format_duration(incident.ended - incident.cause_ended)}."


def _describe_store_response(
    name: str, findings: Mapping[Symptom, Finding], cluster: Cluster, *, lasts: bool
) -> Iterator[str]:
    pd = cluster.stores[name].pd
    left = findings.get(Symptom.LEADERS_LEFT)
    if left is not None:
        moved = "only leader" if left.value == 1 else f"{left.value:,.0f} leaders"
        yield f"Its {moved} moved to {left.other}."
    elif lasts and pd is not None and (leaders := count_leaders(cluster, pd)) is not None:
        yield f"PD still reports {pluralize(leaders, 'leader')} on it." if leaders else "It has no leaders."
    if lasts and pd is not None and pd.state in ("Disconnected", "Down"):
        yield f"PD reports it as {pd.state}."


def _describe_pd_response(name: str, findings: Mapping[Symptom, Finding], incident: Incident, cluster: Cluster) -> str:
    """Describe a PD member's role when the incident began, and who the leader is now."""
    leader_lost = findings.get(Symptom.LEADER_LOST)
    leader_moved = findings.get(Symptom.LEADER_MOVED)
    successor = leader_moved.other if leader_moved else cluster.leader
    if leader_lost is not None and leader_lost.alone and leader_lost.active:
        return f"{name} was the PD leader. PD has been leaderless for {format_duration(cluster.t - leader_lost.onset)}."
    if leader_lost is not None and leader_lost.alone and leader_lost.cleared is not None:
        takeover = f", until {successor} took over" if successor not in (None, name) else ""
        return (
            f"{name} was the PD leader. PD was leaderless for "
            f"{format_duration(leader_lost.cleared - leader_lost.onset)}{takeover}."
        )
    if leader_moved is not None or _has_handed_over(name, incident, cluster):
        return f"{successor} took over as PD leader."
    if incident.cause_ended is not None or cluster.leader is None:
        return ""
    is_lost = leader_lost is not None and (leader_lost.active or cluster.leader != name)
    if is_lost or (cluster.leader == name and is_down(cluster, name)):
        return f"{name} was the PD leader."
    if cluster.leader == name:
        return f"{name} is the current PD leader."
    return f"{name} is a follower. The PD leader is {cluster.leader}."


def _describe_pd_failover(names: list[str], incident: Incident, cluster: Cluster) -> str:
    """Describe the PD failover, if the leader was in the failed zone or host."""
    for name in names:
        findings = {f.symptom: f for f in incident.findings if f.component == name and not f.is_left_over}
        if Symptom.LEADER_LOST in findings or Symptom.LEADER_MOVED in findings:
            return _describe_pd_response(name, findings, incident, cluster)
    return ""


def _has_handed_over(name: str, incident: Incident, cluster: Cluster) -> bool:
    """Return whether the latest PD leader change moved leadership away from a member during its incident.

    Findings are not enough for this: they report a change only after a delay, and never report a transfer back. During
    a graceful stop, a member transfers leadership before it exits, so the change can precede the incident.
    """
    until = cluster.t if incident.cause_ended is None else incident.cause_ended
    return cluster.previous_leader == name and incident.began - MOMENT_S <= cluster.leader_since <= until


def _describe_rivals(best_hypothesis: Hypothesis, rivals: Sequence[Hypothesis]) -> str:
    """Describe the plausible alternative faults, or return an empty string."""
    if best_hypothesis.fault == FaultWord.QUORUM_LOSS or "," in best_hypothesis.component:
        return ""
    nouns = []
    for rival in filter(_is_plausible, rivals):
        noun = load_signatures()[rival.fault].noun
        if rival.component not in (best_hypothesis.component, UNKNOWN_COMPONENT):
            noun += f" on {rival.component}"
        nouns.append(noun)
    if not nouns:
        return ""
    alternatives = " or ".join(nouns[:MAX_REASONS])
    if best_hypothesis.fault == FaultWord.UNKNOWN or best_hypothesis.component == UNKNOWN_COMPONENT:
        return f"It may be {alternatives}."
    return f"It may also be {alternatives}."
