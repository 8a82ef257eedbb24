"""Proposes how to resolve two contradicting statements, by how each is worded."""

from __future__ import annotations

import re

from .claim import Claim

_OBSERVATION_PATTERN = re.compile(
    r"\b(?:(?:i|we) (?:have )?(?:measured|timed|tested|checked|saw|observed)|as measured"
    r"|(?:logs?|graphs?|metrics|dashboard|benchmark|report) (?:shows?|showed|says?))\b",
    re.IGNORECASE,
)
_GUESS_PATTERN = re.compile(
    r"\b(?:i (?:think|guess|believe|assume|heard)|probably|maybe|perhaps|might)\b", re.IGNORECASE
)
_WISH_PATTERN = re.compile(r"\b(?:should|shouldn't|must|ought|let's|want|prefer|propose)\b", re.IGNORECASE)


def propose_resolution(first: Claim, second: Claim, figures: tuple[str, str] | None) -> str:
    """Return what to work with until the two are tested. `figures`: those in which they differ."""
    weaker, stronger = sorted((first, second), key=_rate_support)
    if _rate_support(weaker) < _rate_support(stronger):
        reason = "it cites an observation" if _rate_support(stronger) > 0 else "the other is worded as a guess"
        return f"work with the statement of {stronger.source} ({stronger.evidence}), because {reason}"
    wishes = [claim for claim in (first, second) if _WISH_PATTERN.search(claim.says)]
    if len(wishes) == 1:
        wish = f"{wishes[0].source} ({wishes[0].evidence})"
        return f"take the statement of {wish} as the goal, and the other as the state to change"
    if wishes:
        return (
            "both are wishes: try the one that is easier to revert, and agree first on the result that ends the trial"
        )
    if figures is not None:
        return f"plan for the worse of {figures[0]} and {figures[1]} until both are measured under the same conditions"
    return "neither is better supported: plan for the worse case, and ask each side when and where it was true"


def _rate_support(claim: Claim) -> int:
    return -1 if _GUESS_PATTERN.search(claim.says) else int(bool(_OBSERVATION_PATTERN.search(claim.says)))
