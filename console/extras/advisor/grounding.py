"""Check an answer of a model against the facts: it may only use names, tickets and figures that it was given."""

from __future__ import annotations

import re
from collections.abc import Iterable

from console.model.view import View

_CITATION_PATTERN = re.compile(r"\[(S\d+)\]")
_COMPONENT_PATTERN = re.compile(r"\b(?:tikv|pd|store|ycsb)[-_]?\d+\b", re.IGNORECASE)
_TICKET_PATTERN = re.compile(r"\bT\d+\b")
_NUMBER_PATTERN = re.compile(r"(?<![\w.])\d[\d,]*(?:\.\d+)?")
_SMALL_COUNT = 10  # small counts are always allowed, as in "two of three"


def find_citations(text: str) -> list[str]:
    """Return the cited facts, each once."""
    return list(dict.fromkeys(_CITATION_PATTERN.findall(text)))


def find_invented(text: str, known: str, view: View | None) -> list[str]:
    """Return the components, tickets and figures of an answer that do not occur in the known text."""
    names = set() if view is None else {*view.cluster.stores, *view.cluster.members, *view.cluster.containers}
    lowered = known.lower()
    bare = _CITATION_PATTERN.sub("", text)
    unknown = [n for n in _COMPONENT_PATTERN.findall(bare) if n not in names and n.lower() not in lowered]
    unknown += [t for t in _TICKET_PATTERN.findall(bare) if t not in known]
    figures = {_parse_number(n) for n in _NUMBER_PATTERN.findall(known)}
    unknown += [
        n
        for n in _NUMBER_PATTERN.findall(bare)
        if _parse_number(n) > _SMALL_COUNT and not _is_near(_parse_number(n), figures)
    ]
    return list(dict.fromkeys(unknown))


def _parse_number(number: str) -> float:
    return float(number.replace(",", "").rstrip(".") or 0)


def _is_near(value: float, figures: Iterable[float]) -> bool:
    """Return whether the value is one of the figures, rounded or not."""
    return any(abs(value - f) <= max(0.51, 0.01 * f) for f in figures)
