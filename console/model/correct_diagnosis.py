"""Which diagnosis is correct for an injected fault."""

from __future__ import annotations

from .fault_catalogue import FAULTS, PD_WIDE_FAULTS, SAME_AS
from .vocabulary import FaultWord


def find_answer_word(injected_kind: str) -> str:
    """Return the word of a correct diagnosis for an injected fault; an unknown word is returned as it is."""
    equivalents = SAME_AS.get(injected_kind)
    return equivalents.word.value if equivalents is not None else injected_kind


def is_correct_diagnosis(diagnosed_word: str, injected_kind: str) -> bool:
    """Return whether a diagnosis names the injected fault, by its own word or by an equivalent one."""
    if injected_kind in FAULTS and diagnosed_word == FAULTS[injected_kind].also_diagnosed_as:
        return True
    return diagnosed_word in (injected_kind, find_answer_word(injected_kind))


def is_usually_invisible(injected_kind: str) -> bool:
    """Return whether an injected fault usually has no visible effect, so that no diagnosis is correct too."""
    return injected_kind in SAME_AS and SAME_AS[injected_kind].unseen


def list_valid_components(injected_kind: str, component: str) -> set[str]:
    """Return the components that a diagnosis may name for a fault injected into `component` (joined by commas)."""
    components = set(component.split(","))
    if injected_kind in (*PD_WIDE_FAULTS, FaultWord.QUORUM_LOSS):
        components.add("pd")
    return components


def format_answer_word(injected_kind: str) -> str:
    """Return ` (shows as loss)`, a suffix for a kind that no diagnosis uses; empty for other kinds."""
    return f" (shows as {SAME_AS[injected_kind].word})" if injected_kind in SAME_AS else ""
