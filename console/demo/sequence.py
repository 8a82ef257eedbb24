"""Finds the chapters of a script that cannot work in their position."""

from console.model.fault import Fault
from console.model.fault_types import FAULTS

from .script import FAULT_ACTS, ChapterAct, Script, ScriptChapter, ScriptError

_NEED_ACTIVE_FAULT = (ChapterAct.REGIONS, ChapterAct.GUESS, ChapterAct.APPLICATION)


def check_sequence(script: Script, limit: int = 1) -> None:
    """Raise ScriptError for the first impossible chapter.

    Args:
        limit: `safety.limit`, which the script's `blast_radius` can raise.
    """
    active = dict[int, ScriptChapter]()  # by chapter number
    has_injected = False
    for number, chapter in enumerate(script.chapter, 1):
        if mistake := _find_mistake(chapter, active, max(limit, script.blast_radius), has_injected=has_injected):
            raise ScriptError(f"{script.name}: chapter {number}: {mistake}")
        if chapter.starts_round:
            has_injected = True
            active[number] = chapter
        elif chapter.does is ChapterAct.REVERT:
            active.clear()


def _find_mistake(chapter: ScriptChapter, active: dict[int, ScriptChapter], limit: int, *, has_injected: bool) -> str:
    act = chapter.does.value
    if chapter.does in FAULT_ACTS and not has_injected:
        return f"{act} needs a fault; put an inject or command chapter before it"
    if chapter.does in _NEED_ACTIVE_FAULT and not active:
        return f"{act} needs an active fault; move it before the revert chapter"
    lasting = {number: each for number, each in active.items() if _counts_as_target(each)}
    if chapter.starts_round and _counts_as_target(chapter) and len(lasting) >= limit:
        return (
            f"the fault of chapter {max(lasting)} is still active; add a revert chapter before this one, "
            f"or set blast_radius = {len(lasting) + 1}"
        )
    if chapter.does in (ChapterAct.HEALTH, ChapterAct.TUNE):
        for number, each in lasting.items():
            if (fault := _find_fault(each)) is not None and fault.is_hard_failure:
                return f"{act} needs a healthy cluster; revert the fault of chapter {number} before it"
    return ""


def _counts_as_target(chapter: ScriptChapter) -> bool:
    """Return whether its fault certainly counts against the limit until it is reverted."""
    fault = _find_fault(chapter)
    return not chapter.duration_s and (fault is None or not (fault.momentary or fault.is_background))


def _find_fault(chapter: ScriptChapter) -> Fault | None:
    return FAULTS.get(chapter.kind)
