"""Validates a model's answer.

Component names, tickets and numbers must appear in the facts given to the model, and suggested commands must exist.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from console.model.diagnosis import SuggestedAction
from console.model.fault_catalogue import FAULTS
from console.model.view import View
from console.tikv.names import ROLES_BY_SELECTOR, is_open_selector
from console.util.safe_output import clean_line

# The console commands that an answer may suggest, with their arguments.
PROPOSABLE_COMMANDS = {
    "details": "COMPONENT",
    "diagnose": "",
    "decide": "",
    "inject": "KIND TARGET [SECONDS]",
    "revert": "ID or TARGET",
    "load": "",
    "incidents": "",
    "timeline": "",
    "experiments": "",
    "reports": "",
    "search": "WORDS",
    "arm": "",
}
MAX_PROPOSALS = 6
_PROPOSAL_LINE = re.compile(r"^\s*(?:[-*] +)?`?:(?P<line>[a-z][^`\n]*?)`?(?:\s+[-–—#]+ +(?P<why>.*))?$", re.MULTILINE)
_CITATION_PATTERN = re.compile(r"\[(S\d+)\]")
_COMPONENT_PATTERN = re.compile(r"\b(?:tikv|pd|store|ycsb)[-_]?\d+\b", re.IGNORECASE)
_TICKET_PATTERN = re.compile(r"\bT\d+\b")
_NUMBER_PATTERN = re.compile(r"(?<![\w.])\d[\d,]*(?:\.\d+)?")
_SMALL_COUNT = 10  # small counts are always allowed, as in "two of three"


def extract_proposals(text: str, view: View | None) -> tuple[str, tuple[SuggestedAction, ...], int]:
    """Return the text without its suggested commands, the valid commands, and the number of invalid ones."""
    proposals = [
        (clean_line(m["line"].strip(), 200), clean_line(m["why"] or "", 120)) for m in _PROPOSAL_LINE.finditer(text)
    ]
    valid = [SuggestedAction(line, reason) for line, reason in proposals if is_possible(line, view)]
    return _PROPOSAL_LINE.sub("", text).rstrip(), remove_duplicates(valid), len(proposals) - len(valid)


def is_possible(line: str, view: View | None) -> bool:
    """Return whether the command and its arguments exist. The guard decides later whether it is allowed."""
    verb, *rest = line.split() or [""]
    if verb not in PROPOSABLE_COMMANDS:
        return False
    if not PROPOSABLE_COMMANDS[verb]:
        return not rest
    names = _list_components(view)
    if verb == "inject":
        target = rest[1] if len(rest) > 1 else ""
        return (
            len(rest) > 1
            and rest[0] in FAULTS
            and (target in names or target in ROLES_BY_SELECTOR or is_open_selector(target))
        )
    if verb == "details":
        return len(rest) == 1 and rest[0] in names
    if verb == "revert":
        return (
            len(rest) == 1
            and view is not None
            and any(rest[0] in (i.id, *(t.service for t in i.targets)) for i in view.active)
        )
    return bool(rest)


def _list_components(view: View | None) -> set[str]:
    return set() if view is None else {*view.cluster.stores, *view.cluster.members, *view.cluster.instances}


def remove_duplicates(proposals: Iterable[SuggestedAction]) -> tuple[SuggestedAction, ...]:
    """Deduplicate the suggested commands and keep at most `MAX_PROPOSALS`."""
    first: dict[str, SuggestedAction] = {}
    for proposal in proposals:
        first.setdefault(proposal.line, proposal)
    return tuple(first.values())[:MAX_PROPOSALS]


def find_citations(text: str) -> list[str]:
    """Return the distinct fact IDs that the text cites, such as `S1`."""
    return list(dict.fromkeys(_CITATION_PATTERN.findall(text)))


def find_invented(text: str, known_text: str, view: View | None) -> list[str]:
    """Return the components, tickets and numbers in an answer that do not appear in `known_text`."""
    names = set() if view is None else {*view.cluster.stores, *view.cluster.members, *view.cluster.instances}
    lowered_text = known_text.lower()
    bare = _CITATION_PATTERN.sub("", text)
    unknown = [n for n in _COMPONENT_PATTERN.findall(bare) if n not in names and n.lower() not in lowered_text]
    unknown += [t for t in _TICKET_PATTERN.findall(bare) if t not in known_text]
    figures = {_parse_number(n) for n in _NUMBER_PATTERN.findall(known_text)}
    unknown += [
        n
        for n in _NUMBER_PATTERN.findall(bare)
        if _parse_number(n) > _SMALL_COUNT and not _is_near(_parse_number(n), figures)
    ]
    return list(dict.fromkeys(unknown))


def _parse_number(number: str) -> float:
    return float(number.replace(",", "").rstrip(".") or 0)


def _is_near(value: float, figures: Iterable[float]) -> bool:
    """Return whether the value matches one of the known numbers, allowing for rounding."""
    return any(abs(value - f) <= max(0.51, 0.01 * f) for f in figures)
