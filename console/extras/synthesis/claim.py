"""Claims, and contradictions between two of them."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Claim:
    """A statement of one source. `evidence`: its place, or the fact that supports it."""

    source: str
    says: str
    evidence: str = ""


@dataclass(frozen=True, slots=True)
class Contradiction:
    """Two claims that cannot both be true. `test`: decides between the two; `result`: of that test, if it was made;
    `found_by`: `facts` for a measured contradiction, else the rule of thumb or model that suspects one; `proposal`: how
    to resolve it, which settles nothing until people decide so."""

    about: str
    first: Claim
    second: Claim
    test: str
    result: str = ""
    found_by: str = "facts"
    proposal: str = ""
