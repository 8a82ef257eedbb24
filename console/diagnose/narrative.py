"""The words of a diagnosis: its severity, the action, and the story in a few sentences."""

from __future__ import annotations

import re

from console.cluster.workload import compare_throughput
from console.model.cluster import Cluster
from console.model.cluster_level import CLIENT_SYMPTOMS, is_host_busy
from console.model.diagnosis import Hypothesis
from console.model.incident import Incident
from console.model.vocabulary import LOAD_FAULTS, FaultWord, Symptom

from .evidence import UNKNOWN_COMPONENT
from .signatures import ADVICE_BY_FAULT, FaultAdvice
from .workload_clues import HEALTHY_THROUGHPUT

UNKNOWN_FAULT = FaultWord.UNKNOWN
MIN_RIVAL_CONFIDENCE = 0.05  # a less likely rival is not mentioned
MIN_CERTAIN_CONFIDENCE = 0.6  # below this the first sentence says that the diagnosis is uncertain
MIN_EXPLAINED_CONFIDENCE = 0.5
_WAITS_FOR_CPU = (Symptom.CPU_WAITS, Symptom.COMMIT_WAITS, Symptom.CLIENT_SLOW, Symptom.FALLEN)
_EVIDENCE_PATTERN = re.compile(r"^(\w+) [+-][\d.]+ s: (.*)$", re.S)


def find_severity(best: Hypothesis, incident: Incident, advice: FaultAdvice, cluster: Cluster) -> str:
    """Return the fault's severity; info for a brief symptom, for load that harms nobody, and for an overloaded host."""
    harmless = best.fault in LOAD_FAULTS and not any(f.symptom in CLIENT_SYMPTOMS for f in incident.findings)
    is_of_host = _is_host_problem(incident) or (is_host_busy(cluster) and _is_vague_slowness(best, incident))
    return "info" if not incident.sure or harmless or is_of_host else advice.severity


def _is_vague_slowness(best: Hypothesis, incident: Incident) -> bool:
    """Return whether work only takes longer and no fault explains it well, as on a host that is short of CPU time."""
    is_unexplained = best.fault == UNKNOWN_FAULT or best.confidence < MIN_EXPLAINED_CONFIDENCE
    return is_unexplained and all(f.symptom in _WAITS_FOR_CPU for f in incident.findings if f.alone)


def _is_host_problem(incident: Incident) -> bool:
    """Return whether all answers are late and no component stands out: the cause is the host, not the cluster."""
    told = {f.symptom for f in incident.findings}
    has_other_cause = bool(incident.components) or not told.isdisjoint((Symptom.STALLED, Symptom.FOREIGN_LOAD))
    return Symptom.ALL_LATE in told and not has_other_cause


def choose_action(best: Hypothesis, incident: Incident, advice: FaultAdvice) -> str:
    """Return the recommended action; a crash loop at the memory limit ends only with a higher limit."""
    starved = best.fault == FaultWord.CRASH_LOOP and any(f.symptom is Symptom.OOM for f in incident.findings)
    return ADVICE_BY_FAULT[FaultWord.MEMORY].action if starved else advice.action


def write_narrative(
    best: Hypothesis, rivals: tuple[Hypothesis, ...], headline: str, incident: Incident, cluster: Cluster
) -> str:
    """Return the story: component, fault and time first, then the best reasons, the effect, and the doubts."""
    about = "at least" if incident.began_before_session else "about"
    when = f", {about} {_format_age(cluster.t - incident.began)} ago" if incident.ended is None else ""
    reasons = _choose_reasons(best.supporting) or _list_findings(incident)
    doubt = (
        f"Most likely, not certain ({best.confidence:.0%}): "
        if best.confidence < MIN_CERTAIN_CONFIDENCE and _has_component(best)
        else ""
    )
    parts = [doubt + (f"{headline}{when}: {'; '.join(reasons)}." if reasons else f"{headline}{when}.")]
    if best.component == UNKNOWN_COMPONENT and _has_fault(best):
        parts.append(f"Best guess: {best.fault}, {best.confidence:.0%}.")
    parts.append(_describe_client_effect(incident, cluster))
    parts.append(_describe_rivals(best, rivals))
    if incident.ended is not None:
        parts.append(f"It ended after {incident.ended - incident.began:.1f} s.")
    return " ".join(p for p in parts if p)


def _describe_rivals(best: Hypothesis, rivals: tuple[Hypothesis, ...]) -> str:
    """Return a sentence with up to two other faults that the evidence leaves possible; empty if there are none."""
    named = [
        h
        for h in rivals
        if h.confidence >= MIN_RIVAL_CONFIDENCE and h.fault != UNKNOWN_FAULT and not _is_part_of(h, best)
    ][:2]
    kinds = (h.fault if h.component == best.component else f"{h.fault} of {h.component}" for h in named)
    told = ", ".join(f"{kind} ({h.confidence:.0%})" for kind, h in zip(kinds, named, strict=True))
    return f"Not excluded: {told}." if told else ""


def _list_findings(incident: Incident) -> list[str]:
    """Return the two strongest findings, for an incident without an explanation."""
    return [f.text for f in sorted(incident.findings, key=lambda f: (not f.alone, f.seen))][:2]


def _is_part_of(rival: Hypothesis, best: Hypothesis) -> bool:
    """Return whether the rival is only a part of a common fault of several components."""
    return best.fault == FaultWord.QUORUM_LOSS or (
        "," in best.component and rival.component in best.component.split(",")
    )


def _has_component(hypothesis: Hypothesis) -> bool:
    return _has_fault(hypothesis) and hypothesis.component != UNKNOWN_COMPONENT


def _has_fault(hypothesis: Hypothesis) -> bool:
    return hypothesis.fault != UNKNOWN_FAULT


def _choose_reasons(supporting: tuple[str, ...]) -> list[str]:
    """Return the two best reasons from different vantage points, without their times."""
    by_witness: dict[str, str] = {}
    for sentence in supporting:
        match = _EVIDENCE_PATTERN.match(sentence)
        witness, text = (match[1], match[2]) if match else (sentence, sentence)
        by_witness.setdefault(witness, text)
    return list(by_witness.values())[:2]


def _format_age(seconds: float) -> str:
    return f"{seconds:.1f} s" if seconds < 120 else f"{seconds / 60:.0f} min"


def _describe_client_effect(incident: Incident, cluster: Cluster) -> str:
    symptoms = {f.symptom: f for f in incident.findings}
    if Symptom.STALLED in symptoms:
        return (
            "Clients: throughput went to zero."
            if symptoms[Symptom.STALLED].active
            else "Clients: throughput was at zero."
        )
    if Symptom.FALLEN in symptoms and symptoms[Symptom.FALLEN].value is not None:
        return f"Clients: throughput fell to {symptoms[Symptom.FALLEN].value:.0%} of what is usual."
    if Symptom.NO_LINES in symptoms:
        return "Clients: no data; throughput is unknown."
    measured = compare_throughput(cluster.workload, incident.began)
    if measured is None:
        return ""  # without a measurement nothing is said about the clients
    usual, now = measured
    if not now:
        return "Clients: no operation succeeds." if usual else "Clients: no operation succeeds, as before the incident."
    holds = (
        "throughput holds"
        if now >= HEALTHY_THROUGHPUT * usual
        else f"{now / usual:.0%} of the usual throughput"
        if usual
        else ""
    )
    return f"Clients: {holds}, {now:,.0f} ops/s." if holds else ""
