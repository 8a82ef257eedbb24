"""Ranks the hypotheses for an incident using rules.

If the platform or PD reported the cause directly, that determines the fault. Otherwise, each signature is scored
against the evidence. Confidence is capped by the number of sources that saw the incident, because a single source can
be wrong.
"""

import math

from msgspec import Struct

from console.model.cluster import Cluster
from console.model.component import Role, natural_sort_key
from console.model.incidents.diagnosis import Hypothesis
from console.model.incidents.incident import Incident
from console.model.vocabulary import FaultType, Symptom
from console.monitor.detect.detectors.instances import RESTART_S
from console.monitor.detect.symptoms import SYMPTOMS, EvidenceStrength
from console.tikv.names import find_role
from console.util.structs import replace

from .confidence import find_lookalike, is_established
from .evidence import (
    UNKNOWN_COMPONENT,
    Evidence,
    format_evidence,
    gather_evidence,
    list_candidates,
    list_findings,
    may_be_contention,
    read_findings,
)
from .signatures import AMBIGUOUS, Clue, Signature, load_signatures

MIN_DOUBT = 0.001  # minimum distance of a confidence from 0 and 1
MAX_PROBABILITY = 0.99
MAX_UNSETTLED = 0.85
MAX_UNSURE_CONFIDENCE = 0.5  # cap for a brief symptom seen by one source
MAX_UNVERIFIED_CONFIDENCE = 0.55  # enough to name a cause, but only as "most likely"
# Confidence caps by the number of sources with a strong finding (docs/internals/evaluation.md, "Confidence").
_CAP_BY_SOURCE_COUNT = (0.5, 0.8, 0.95, 0.99)
UNKNOWN_SCORE = 1.0  # a hypothesis must score higher to beat `unknown`
UNKNOWN_LEAD = 0.1  # over a guess, which stays likely enough to be listed as a possibility
LOOKALIKE_SHARE = 0.5  # of the best confidence; a signature names the rarer of two faults as its lookalike
CONTRADICTION_WEIGHT = -6.0
MISSING_WEIGHT = -3.5  # of an expected clue
MAX_HYPOTHESES = 4
MAX_LINES = 6  # of evidence, per hypothesis
MAX_JOINT_COMPONENTS = 6  # components of a joint failure that are diagnosed individually
MIN_SHOWN_CONFIDENCE = 0.01
HOST_COMPONENT = "host"  # component name for the busy-host diagnosis
# These clues show what is healthy. They help to rank hypotheses, but cannot support one on their own.
REASSURING_CLUES = frozenset(
    (Clue.ANSWERING, Clue.HEARTBEATS_FRESH, Clue.LEADERS_STAYED, Clue.CLIENTS_FINE, Clue.RUNNING)
)
OUTAGE_FAULTS = (
    FaultType.KILL,
    FaultType.CRASH,
    FaultType.STOP,
    FaultType.PAUSE,
    FaultType.PARTITION,
    FaultType.MEMORY,
    FaultType.CRASH_LOOP,
)


class Platt(Struct, frozen=True):
    """Platt scaling, `p' = sigmoid(slope * logit(p) + intercept)`. Slope 1 and intercept 0 is the identity."""

    slope: float
    intercept: float

    def __call__(self, p: float) -> float:
        """Return the calibrated probability."""
        return 1 / (1 + math.exp(-(self.slope * calculate_log_odds(p) + self.intercept)))


def calculate_log_odds(p: float) -> float:
    """Return the log odds of a probability, clamped by `MIN_DOUBT`."""
    p = min(1 - MIN_DOUBT, max(MIN_DOUBT, p))
    return math.log(p / (1 - p))


# Fitted on simulated runs with idle and busy hosts, and on cluster recordings
# (docs/internals/evaluation.md, "Confidence").
FITTED_LINE = Platt(1.21, -0.40)


def calibrate_confidence(probability: float, incident: Incident, *, is_settled: bool, may_be_contention: bool) -> float:
    """Convert a hypothesis's raw probability to a calibrated, capped confidence.

    Args:
        is_settled: False if the diagnosis may still change, which lowers the cap.
        may_be_contention: Whether host load may explain the symptoms. It affects all sources, so they count as one.
    """
    cap = _find_evidence_cap(incident, may_be_contention=may_be_contention)
    if not is_settled:
        cap = min(cap, MAX_UNSETTLED)
    calibrated = FITTED_LINE(min(probability, MAX_PROBABILITY))
    return round(calibrated * cap, 3)


def _find_evidence_cap(incident: Incident, *, may_be_contention: bool) -> float:
    """Return the highest confidence that the incident's strong findings justify."""
    if not incident.is_confirmed:
        return MAX_UNSURE_CONFIDENCE
    strong = [finding for finding in incident.findings if finding.is_strong and not finding.is_aftermath]
    source_count = len({finding.source for finding in strong})
    if may_be_contention:
        return _CAP_BY_SOURCE_COUNT[min(source_count, 1)]
    # Some symptoms, such as facts and kernel counters, need no confirmation.
    is_conclusive = any(SYMPTOMS[finding.symptom].timing.confirm_s == 0 for finding in strong)
    if is_conclusive or source_count >= len(_CAP_BY_SOURCE_COUNT):
        return _CAP_BY_SOURCE_COUNT[-1]
    return _CAP_BY_SOURCE_COUNT[source_count]


class ScoredSignature(Struct, frozen=True):
    """How well one signature explains the evidence of one component, in log odds."""

    signature: Signature
    evidence: Evidence
    score: float
    supporting: tuple[str, ...] = ()
    against: tuple[str, ...] = ()


def rank_hypotheses(
    incident: Incident, cluster: Cluster, *, blind: bool = False, stated: tuple[str, str] | None = None
) -> tuple[Hypothesis, ...]:
    """Return the hypotheses for an incident based on the evidence at `cluster.t`, best first.

    Args:
        stated: The fault and component that are currently stated with confidence, if any.
    """
    if len(incident.components) < 2:
        return _explain_components(list_candidates(incident, cluster), incident, cluster, blind, stated)
    return _explain_joint_failure(incident, cluster, blind, stated)


def _explain_joint_failure(
    incident: Incident, cluster: Cluster, blind: bool, stated: tuple[str, str] | None
) -> tuple[Hypothesis, ...]:
    """Explain components that failed together as one fault."""
    names = sorted(incident.components, key=natural_sort_key)
    # Stores have the most evidence, so they decide the fault type of a zone or host.
    stores_first = sorted(names, key=lambda name: find_role(cluster, name) is not Role.STORE)
    best_by_name = {}
    for name in stores_first[:MAX_JOINT_COMPONENTS]:
        best_by_name[name] = _explain_components((name,), incident, cluster, blind, stated)[0]
    individual = list(best_by_name.values())
    deciding_role = find_role(cluster, stores_first[0])
    deciding = [best for name, best in best_by_name.items() if find_role(cluster, name) is deciding_role]

    confidence = min(each.confidence for each in deciding)
    either_confidence = min(each.symptom_confidence for each in deciding)
    evidence = tuple(each.supporting[0] for each in individual if each.supporting)
    if len({each.fault for each in deciding}) > 1:  # No single fault explains them all.
        confidence = min(confidence, MAX_UNVERIFIED_CONFIDENCE)
        either_confidence = confidence
    joint = replace(individual[0], component=",".join(names), confidence=confidence, supporting=evidence)
    lookalike = next((each.lookalike for each in deciding if each.lookalike and each.fault == joint.fault), "")
    joint = replace(joint, lookalike=lookalike, either_confidence=either_confidence if lookalike else 0.0)
    return (joint, *individual)[:MAX_HYPOTHESES]


def _explain_components(
    names: tuple[str, ...], incident: Incident, cluster: Cluster, blind: bool, stated: tuple[str, str] | None
) -> tuple[Hypothesis, ...]:
    # When several components fail together, the platform may report the cause for only some of them.
    is_fact = any(finding.is_fact for finding in list_findings(incident, names[0]))
    if is_fact:
        ranked = [_explain_by_facts(incident, read_findings(incident, cluster, names[0]))]
        is_open_to_change = is_stop_unsettled(incident, cluster.t)
    else:
        ranked = rank_signatures([gather_evidence(incident, cluster, name, blind=blind) for name in names])
        is_open_to_change = cluster.t - incident.began < ranked[0].signature.settle_s

    # A softmax turns the scores into probabilities. Subtracting the best score keeps `exp` from overflowing.
    weights = [math.exp(scored_signature.score - ranked[0].score) for scored_signature in ranked]
    total_weight = sum(weights)
    hypotheses = []
    for scored, weight in zip(ranked[:MAX_HYPOTHESES], weights, strict=False):
        confidence = calibrate_confidence(
            weight / total_weight,
            incident,
            is_settled=not is_open_to_change,
            may_be_contention=may_be_contention(incident, cluster, scored.evidence.component),
        )
        hypothesis = _build_hypothesis(scored, confidence, cluster)
        if not _is_stated(hypothesis, stated):
            hypothesis = _limit_confidence(hypothesis, scored, incident, cluster, is_fact=is_fact)
        hypotheses.append(hypothesis)
    alternatives = [h for h in hypotheses[1:] if h.confidence >= MIN_SHOWN_CONFIDENCE]
    return _add_lookalike(ranked[0], (hypotheses[0], *alternatives), cluster)


def _is_stated(hypothesis: Hypothesis, stated: tuple[str, str] | None) -> bool:
    if stated is None:
        return False
    fault, components = stated
    return hypothesis.fault == fault and hypothesis.component in components.split(",")


def _limit_confidence(
    hypothesis: Hypothesis, scored: ScoredSignature, incident: Incident, cluster: Cluster, *, is_fact: bool
) -> Hypothesis:
    """Cap the confidence of a cause that is not established, or that has a lookalike."""
    capped = min(hypothesis.confidence, MAX_UNVERIFIED_CONFIDENCE)
    if not is_fact and not is_established(scored.signature, scored.evidence, incident, cluster):
        hypothesis = replace(hypothesis, confidence=capped)
    lookalike = find_lookalike(scored.signature, scored.evidence, incident, is_fact=is_fact)
    if lookalike is None:
        return hypothesis
    test = scored.signature.adapt_to({*scored.evidence.clues, AMBIGUOUS}, cluster.traits).confirm
    return replace(
        hypothesis, confidence=capped, test=test, lookalike=lookalike, either_confidence=hypothesis.confidence
    )


def _add_lookalike(
    best: ScoredSignature, hypotheses: tuple[Hypothesis, ...], cluster: Cluster
) -> tuple[Hypothesis, ...]:
    """If the evidence fits a second fault too, rank that one next."""
    first = hypotheses[0]
    if not first.lookalike:
        return hypotheses
    lookalike = replace(best, signature=load_signatures()[first.lookalike])
    second = _build_hypothesis(lookalike, round(LOOKALIKE_SHARE * first.confidence, 3), cluster)
    others = sorted((second, *(h for h in hypotheses[1:] if h.fault != second.fault)), key=lambda h: -h.confidence)
    return (first, *others)[:MAX_HYPOTHESES]


def _build_hypothesis(scored: ScoredSignature, confidence: float, cluster: Cluster) -> Hypothesis:
    fault = scored.signature.fault
    return Hypothesis(
        fault=fault,
        component=HOST_COMPONENT if fault is FaultType.BUSY_HOST else scored.evidence.component,
        confidence=confidence,
        supporting=scored.supporting,
        against=scored.against,
        test=scored.signature.adapt_to(scored.evidence.clues, cluster.traits).confirm,
    )


def is_stop_unsettled(incident: Incident, t: float) -> bool:
    """Return whether a stop may still turn out to be a restart, because the process is stopping or just exited."""
    last = incident.facts[-1] if incident.facts else None
    if last is None or last.fault is not FaultType.STOP or not last.active:
        return False
    return last.symptom is Symptom.STOPPING or t - last.onset <= RESTART_S


def _explain_by_facts(incident: Incident, evidence: Evidence) -> ScoredSignature:
    """Return the fault that the platform or PD last reported, or a crash loop if the process exited repeatedly."""
    findings = list_findings(incident, evidence.component)
    facts = [finding for finding in findings if finding.is_fact]
    # The last fact decides. An exit takes precedence over other facts, and a later fact over an earlier one.
    facts.sort(key=lambda fact: (fact.symptom is Symptom.EXITED, fact.seen))
    if any(fact.symptom is Symptom.EXITED and fact.times > 1 for fact in facts):
        fault = FaultType.CRASH_LOOP
    elif any(fact.symptom is Symptom.CRASHED for fact in facts):
        fault = FaultType.CRASH
    else:
        fault = facts[-1].fault or FaultType.UNKNOWN

    effects = [finding for finding in findings if finding.is_strong and not finding.is_fact]
    effects.sort(key=lambda finding: SYMPTOMS[finding.symptom].strength)
    lines = tuple(format_evidence(f, incident.began, platform=evidence.platform) for f in (*reversed(facts), *effects))
    return ScoredSignature(load_signatures()[fault], evidence, 0.0, lines[:MAX_LINES])


def rank_signatures(evidences: list[Evidence]) -> list[ScoredSignature]:
    """Score all (fault, component) pairs, plus a single `unknown`, and return them best first."""
    signatures = load_signatures()
    scored = []
    for evidence in evidences:
        for signature in signatures.values():
            if signature.holds_for(evidence.role):
                scored.append(score_signature(signature, evidence))
    unknown = _score_unknown(signatures[FaultType.UNKNOWN], _find_main_evidence(evidences))
    best = max([unknown, *scored], key=lambda s: s.score)
    if _is_guess(best):  # the runner-up fits even less, so it must not win instead
        unknown = replace(_score_unknown(unknown.signature, best.evidence), score=best.score + UNKNOWN_LEAD)
    return sorted([*scored, unknown], key=lambda s: -s.score)


def _is_guess(scored: ScoredSignature) -> bool:
    """Return whether a fault fits only symptoms that have many causes, such as slow responses."""
    if scored.signature.fault in OUTAGE_FAULTS and Symptom.SEEN_BY_PD in scored.evidence.clues:
        return True
    needed_clues = scored.signature.needs_any
    return bool(needed_clues) and scored.evidence.firm_clues.isdisjoint(needed_clues)


def _find_main_evidence(evidences: list[Evidence]) -> Evidence:
    """Return the evidence that is not tied to a specific component, or else that of the first candidate component."""
    for evidence in evidences:
        if evidence.component == UNKNOWN_COMPONENT:
            return evidence
    return evidences[0]


def _score_unknown(signature: Signature, evidence: Evidence) -> ScoredSignature:
    """Score the `unknown` diagnosis.

    Its score is fixed. Its supporting evidence lists the symptoms that are stronger than `EvidenceStrength.HINT`.
    """
    lines = []
    for clue, line in evidence.clues.items():
        if clue in SYMPTOMS and SYMPTOMS[Symptom(clue)].strength < EvidenceStrength.HINT:
            lines.append(line)
    return ScoredSignature(signature, evidence, UNKNOWN_SCORE, tuple(lines[:MAX_LINES]))


def score_signature(signature: Signature, evidence: Evidence) -> ScoredSignature:
    """Score one signature, and collect the strongest evidence for and against it."""
    present = {clue: weight for clue, weight in signature.weights.items() if clue in evidence.clues}
    present |= {clue: CONTRADICTION_WEIGHT for clue in signature.contradicted_by if clue in evidence.clues}
    # Weak clues count half, and never count against a fault.
    for clue in evidence.weak & present.keys():
        present[clue] = max(0.0, present[clue] / 2)
    missing_clues = {}
    for clue, after_s in signature.expected_within_s.items():
        if evidence.elapsed >= after_s and evidence.is_missing(clue):
            missing_clues[f"expected but not observed: {clue.replace('-', ' ')}"] = MISSING_WEIGHT

    score = signature.prior + sum(present.values()) + sum(missing_clues.values())
    if not any(weight > 0 and clue not in REASSURING_CLUES for clue, weight in present.items()):
        score = min(score, 0.0)
    weighted_lines = [(evidence.clues[clue], weight) for clue, weight in present.items()]
    weighted_lines.extend(missing_clues.items())
    if evidence.impact_mismatch and score > 0:
        weighted_lines.append((evidence.impact_mismatch, -score))
        score = 0.0
    weighted_lines.sort(key=lambda pair: -abs(pair[1]))
    supporting_lines = dict.fromkeys(line for line, weight in weighted_lines if weight > 0)
    against = dict.fromkeys(line for line, weight in weighted_lines if weight < 0)
    return ScoredSignature(signature, evidence, score, tuple(supporting_lines)[:MAX_LINES], tuple(against)[:MAX_LINES])
