"""Determines whether a diagnosis matches an injected fault."""

from console.model.fault_types import FAULTS, PD_WIDE_FAULTS, SAME_AS
from console.model.vocabulary import FaultType


def find_answer_word(injected_kind: str) -> str:
    """Return the expected diagnosis for an injected fault type. Types without an equivalent are returned unchanged."""
    equivalents = SAME_AS.get(injected_kind)
    return equivalents.fault_type.value if equivalents is not None else injected_kind


def is_correct_diagnosis(diagnosed_word: str, injected_kind: str) -> bool:
    """Return whether the diagnosis is the injected fault type or an equivalent."""
    if injected_kind in FAULTS and diagnosed_word == FAULTS[injected_kind].also_diagnosed_as:
        return True
    return diagnosed_word in (injected_kind, find_answer_word(injected_kind))


def is_usually_invisible(injected_kind: str) -> bool:
    """Return whether a fault usually has no visible effect, in which case a missing diagnosis is also correct."""
    return injected_kind in SAME_AS and SAME_AS[injected_kind].unseen


def list_valid_components(injected_kind: str, component: str) -> set[str]:
    """Return the components that a correct diagnosis may name. `component` is the comma-separated target list."""
    components = set(component.split(","))
    if injected_kind in (*PD_WIDE_FAULTS, FaultType.QUORUM_LOSS):
        components.add("pd")
    return components


def format_answer_word(injected_kind: str) -> str:
    """Return a suffix such as ` (shows as loss)` if the fault is diagnosed as another type, or an empty string."""
    return f" (shows as {SAME_AS[injected_kind].fault_type})" if injected_kind in SAME_AS else ""
