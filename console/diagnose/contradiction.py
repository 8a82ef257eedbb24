"""Contradictions: two explanations of one incident that exclude each other, and the test that decides between them."""

from __future__ import annotations

from collections.abc import Sequence

from console.model.diagnosis import Contest, Diagnosis, Hypothesis
from console.model.vocabulary import FaultWord

from .signatures import load_signatures

UNKNOWN_FAULT = FaultWord.UNKNOWN
MIN_RIVAL_CONFIDENCE = 0.1  # a less likely rival does not count


def find_contest(ranked: Sequence[Hypothesis]) -> Contest | None:
    """Return the contest between the best explanation and its strongest rival; None without a serious rival."""
    if not ranked or ranked[0].fault == UNKNOWN_FAULT:
        return None
    best = ranked[0]
    parts = set(best.component.split(","))
    rival = next(
        (
            h
            for h in ranked[1:]
            if h.fault != UNKNOWN_FAULT and h.fault != best.fault and h.confidence >= MIN_RIVAL_CONFIDENCE
        ),
        None,
    )
    if rival is None or (len(parts) > 1 and rival.component in parts) or best.fault == FaultWord.QUORUM_LOSS:
        return None  # a common fault of several components consists of their single faults, which are no rivals
    return _build_contest(best, rival, ("", ""))


def compare_diagnoses(rules: Diagnosis, model: Diagnosis) -> Contest | None:
    """Return the contest between the diagnoses of rules and model; None if they agree, or if one does not know."""
    if (rules.fault, rules.component) == (model.fault, model.component) or UNKNOWN_FAULT in (
        rules.fault,
        model.fault,
    ):
        return None
    a = Hypothesis(rules.fault, rules.component, rules.confidence)
    b = Hypothesis(model.fault, model.component, model.confidence)
    return _build_contest(a, b, ("rules: ", "model: "))


def _build_contest(a: Hypothesis, b: Hypothesis, prefixes: tuple[str, str]) -> Contest:
    # Prefer a test that the console can run itself.
    signatures = load_signatures()
    decider = next((h for h in (a, b) if h.fault in signatures and signatures[h.fault].probe), a)
    signature = signatures.get(decider.fault, signatures[UNKNOWN_FAULT])
    return Contest(
        between=(f"{prefixes[0]}{a.fault} of {a.component}", f"{prefixes[1]}{b.fault} of {b.component}"),
        component=decider.component,
        test=decider.test or signature.confirm,
        probe=signature.probe,
    )
