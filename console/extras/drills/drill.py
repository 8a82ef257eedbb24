"""A drill as data: its question, its hidden events, the correct answer and the task to do."""

from __future__ import annotations

from functools import cache
from pathlib import Path
from typing import Literal

import msgspec

from console.boundary import caps, toml_text
from console.model.vocabulary import FaultWord
from console.util.structs import replace

DRILL_FOLDER = Path(__file__).parent / "files"
LEVEL_NAMES = {1: "beginner", 2: "operator", 3: "expert", 4: "master"}
NO_FAULT = "none"


class DrillFileError(ValueError):
    """A file is not a valid drill; the message names the file and the mistake."""


class DrillEvent(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An event `at` a second of the drill."""

    at: float
    act: str  # as in the evaluation's staged faults
    target: str  # as in the evaluation's staged faults
    severity: float = 1.0  # 0 mild, 1 full
    asked: bool = True  # the question is about this event
    injected: bool = False  # this console injects it visibly, like a colleague's run


class DrillTask(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An action that the learner has to take.

    `repair`: the cluster is healthy again, and nothing was restarted that only had to be resumed; `abort`: every
    injected fault is reverted; `inject`: one target has one of `faults` for at most `seconds`, then it is reverted;
    `refute`: a fault shows that the hypothesis of the goal is wrong, then it is reverted. `within`: seconds from when
    the task is due.
    """

    does: Literal["repair", "abort", "inject", "refute"]
    within: float = 180.0
    faults: tuple[str, ...] = ()
    seconds: float = 60.0


class Drill(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One exercise for an operator, as its file describes it."""

    title: str
    level: int
    goal: str
    hints: tuple[str, ...]
    learned: str
    mode: str = ""  # the failure mode that it teaches
    faults: tuple[str, ...] = ()  # the correct answers, empty if only the task counts
    event: tuple[DrillEvent, ...] = ()
    component: str = "target"  # `target`, `none` or a service
    evidence: tuple[str, ...] = ()  # words of which a good answer contains one
    action: tuple[str, ...] = ()  # words of which a good answer contains one
    task: DrillTask | None = msgspec.field(default=None, name="deed")
    reads: bool = False  # the question is a text with mistakes
    minutes: float = 6.0
    blind: bool = False  # the engine does not report what happened
    limit: int = 1  # targets that may have a fault at once
    name: str = ""


def read_drill(path: Path) -> Drill:
    """Read a drill from a file. Raises DrillFileError."""
    try:
        drill = toml_text.read_as(path, caps.SETTINGS_FILE, Drill)
    except (OSError, ValueError) as error:
        raise DrillFileError(f"{path}: {error}") from error
    known_faults = {*FaultWord, NO_FAULT}
    for ok, reason in (
        (drill.level in LEVEL_NAMES, "level must be 1 to 4"),
        (set(drill.faults) <= known_faults, f"unknown fault {', '.join(set(drill.faults) - known_faults)}"),
        (bool(drill.faults or drill.task or drill.reads), "one of faults, deed or reads is required"),
        (bool(drill.event) or drill.reads or drill.task is not None, "event is required"),
    ):
        if not ok:
            raise DrillFileError(f"{path}: {reason}")
    return replace(drill, name=path.stem.partition("-")[2])


@cache
def load_drills() -> dict[str, Drill]:
    """Return all drills by name, the easy ones first."""
    return {d.name: d for d in map(read_drill, sorted(DRILL_FOLDER.glob("*.toml")))}
