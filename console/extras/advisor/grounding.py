"""Validates a model's answer.

Component names, tickets and numbers must appear in the facts given to the model, and suggested commands must exist.
"""

import re
from collections.abc import Iterable

from console.model.fault_types import FAULTS
from console.model.incidents.diagnosis import SuggestedAction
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
_ABSOLUTE_TOLERANCE = 0.51  # allows rounding to a whole number
_RELATIVE_TOLERANCE = 0.01


def extract_proposals(text: str, view: View | None) -> tuple[str, tuple[SuggestedAction, ...], int]:
    """Return the text without its suggested commands, the valid commands, and the number of invalid ones."""
    proposals = [
        (clean_line(m["line"].strip(), 200), clean_line(m["why"] or "", 120)) for m in _PROPOSAL_LINE.finditer(text)
    ]
    valid = [SuggestedAction(line, reason) for line, reason in proposals if is_possible(line, view)]
    return _PROPOSAL_LINE.sub("", text).rstrip(), remove_duplicates(valid), len(proposals) - len(valid)


def is_possible(line: str, view: View | None) -> bool:
    """Return whether the command and its arguments exist. The guard decides later whether it is allowed."""
    verb, *arguments = line.split() or [""]
    if verb not in PROPOSABLE_COMMANDS:
        return False
    if not PROPOSABLE_COMMANDS[verb]:
        return not arguments

    components = _list_components(view)
    if verb == "inject":
        if len(arguments) < 2 or arguments[0] not in FAULTS:
            return False
        target = arguments[1]
        return target in components or target in ROLES_BY_SELECTOR or is_open_selector(target)
    if verb == "details":
        return len(arguments) == 1 and arguments[0] in components
    if verb == "revert":
        return len(arguments) == 1 and arguments[0] in _list_revertible(view)
    return bool(arguments)


def _list_revertible(view: View | None) -> set[str]:
    """Return the IDs and targets of the active injections."""
    if view is None:
        return set()
    names = set()
    for injection in view.active:
        names.add(injection.id)
        names.update(target.service for target in injection.targets)
    return names


def _list_components(view: View | None) -> set[str]:
    return set() if view is None else {*view.cluster.stores, *view.cluster.members, *view.cluster.instances}


def remove_duplicates(proposals: Iterable[SuggestedAction]) -> tuple[SuggestedAction, ...]:
    """Deduplicate the suggested commands and keep at most `MAX_PROPOSALS`."""
    first_by_line: dict[str, SuggestedAction] = {}
    for proposal in proposals:
        first_by_line.setdefault(proposal.line, proposal)
    return tuple(first_by_line.values())[:MAX_PROPOSALS]


def find_citations(text: str) -> list[str]:
    """Return the distinct fact IDs that the text cites, such as `S1`."""
    return list(dict.fromkeys(_CITATION_PATTERN.findall(text)))


def find_invented(text: str, known_text: str, view: View | None) -> list[str]:
    """Return the components, tickets and numbers in an answer that do not appear in `known_text`."""
    components = _list_components(view)
    lowered_known_text = known_text.lower()
    answer = _CITATION_PATTERN.sub("", text)

    invented = []
    for name in _COMPONENT_PATTERN.findall(answer):
        if name not in components and name.lower() not in lowered_known_text:
            invented.append(name)

    invented += [ticket for ticket in _TICKET_PATTERN.findall(answer) if ticket not in known_text]

    known_numbers = {_parse_number(number) for number in _NUMBER_PATTERN.findall(known_text)}
    for number in _NUMBER_PATTERN.findall(answer):
        value = _parse_number(number)
        if value > _SMALL_COUNT and not _is_near(value, known_numbers):
            invented.append(number)
    return list(dict.fromkeys(invented))


def _parse_number(number: str) -> float:
    return float(number.replace(",", "").rstrip(".") or 0)


def _is_near(value: float, known_numbers: Iterable[float]) -> bool:
    """Return whether the value matches one of the known numbers, allowing for rounding."""
    return any(abs(value - known) <= max(_ABSOLUTE_TOLERANCE, _RELATIVE_TOLERANCE * known) for known in known_numbers)
