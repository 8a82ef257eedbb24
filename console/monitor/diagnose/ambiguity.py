"""Finds competing diagnoses, along with a test that decides between them."""

from collections.abc import Sequence

from console.model.incidents.diagnosis import Ambiguity, Diagnosis, Hypothesis
from console.model.vocabulary import FaultType
from console.util.structs import replace

from .signatures import load_signatures

UNKNOWN_FAULT = FaultType.UNKNOWN
MIN_RIVAL_CONFIDENCE = 0.1  # less likely alternatives are ignored


def find_ambiguity(hypotheses: Sequence[Hypothesis]) -> Ambiguity | None:
    """Return the ambiguity between the best hypothesis and its strongest alternative, or None if there is none."""
    if not hypotheses or hypotheses[0].fault == UNKNOWN_FAULT:
        return None
    best = hypotheses[0]
    if best.fault == FaultType.QUORUM_LOSS:
        return None
    rival = _find_strongest_rival(best, hypotheses[1:])
    if rival is None:
        return None
    parts = set(best.component.split(","))
    if len(parts) > 1 and rival.component in parts:
        return None  # the individual faults that make up a joint failure are not alternatives to it
    return _build_ambiguity(best, rival)


def _find_strongest_rival(best: Hypothesis, rivals: Sequence[Hypothesis]) -> Hypothesis | None:
    for rival in rivals:
        if is_plausible(rival) and rival.fault != best.fault:
            return rival
    return None


def is_plausible(hypothesis: Hypothesis) -> bool:
    """Return whether a hypothesis is likely enough to mention as an alternative."""
    return hypothesis.fault != UNKNOWN_FAULT and hypothesis.confidence >= MIN_RIVAL_CONFIDENCE


def compare_diagnoses(rules: Diagnosis, model: Diagnosis) -> Ambiguity | None:
    """Return the ambiguity between the rule-based and model diagnoses, or None if they agree or either is unknown."""
    if rules.fault == model.fault and rules.component == model.component:
        return None
    if UNKNOWN_FAULT in (rules.fault, model.fault):
        return None
    by_rules = Hypothesis(rules.fault, rules.component, rules.confidence)
    by_model = Hypothesis(model.fault, model.component, model.confidence)
    ambiguity = _build_ambiguity(by_rules, by_model, first_prefix="rules: ", second_prefix="model: ")
    if rules.sql is None:
        return ambiguity
    # The built-in tests examine one server, so they cannot confirm a cause in a SQL layer.
    test = next((each.test for each in model.hypotheses if each.test), "Compare the evidence for both diagnoses.")
    return replace(ambiguity, test=test, probe="")


def _build_ambiguity(
    first: Hypothesis, second: Hypothesis, first_prefix: str = "", second_prefix: str = ""
) -> Ambiguity:
    signatures = load_signatures()

    # Prefer a test that the console can run itself.
    tested = first
    for hypothesis in (first, second):
        if hypothesis.fault in signatures and signatures[hypothesis.fault].probe:
            tested = hypothesis
            break

    signature = signatures.get(tested.fault, signatures[UNKNOWN_FAULT])
    return Ambiguity(
        between=(
            f"{first_prefix}{first.fault} on {first.component}",
            f"{second_prefix}{second.fault} on {second.component}",
        ),
        component=tested.component,
        test=tested.test or signature.confirm,
        probe=signature.probe,
    )
