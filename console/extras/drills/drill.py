"""The schema and loader for drill files, which define the goal, hidden events, correct answers and task."""

from functools import cache
from pathlib import Path
from typing import Literal

import msgspec

from console.model.vocabulary import FaultType
from console.util.input import caps, toml_text
from console.util.structs import replace

DRILL_FOLDER = Path(__file__).parent / "files"
LEVEL_NAMES = {1: "beginner", 2: "operator", 3: "expert", 4: "master"}
NO_FAULT = "none"


class DrillFileError(ValueError):
    """A drill file is unreadable or invalid."""


class DrillEvent(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A fault that occurs `at` seconds into the drill."""

    at: float
    act: str  # a key of `ACT_BY_NAME`
    target: str  # a scenario target, such as `store`
    severity: float = 1.0  # below 1 is mild, 1 is full
    asked: bool = True  # whether this is the event to diagnose
    injected: bool = False  # if true, the console injects it visibly, as if a colleague had


class DrillTask(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An action that the learner must complete within `within` seconds.

    The types in `does` are:

    - `repair`: restore the cluster without restarting anything that only needed to be resumed.
    - `abort`: revert every injected fault.
    - `inject`: inject one of `faults` into one target for at most `seconds`, and revert it.
    - `refute`: disprove the goal's hypothesis with a fault, and revert it.
    """

    does: Literal["repair", "abort", "inject", "refute"]
    within: float = 180.0
    faults: tuple[str, ...] = ()
    seconds: float = 60.0


class Drill(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A drill, as defined in its TOML file."""

    title: str
    level: int
    goal: str
    hints: tuple[str, ...]
    learned: str
    mode: str = ""  # the failure mode that it teaches
    faults: tuple[str, ...] = ()  # accepted answers; empty if only the task is scored
    event: tuple[DrillEvent, ...] = ()
    component: str = "target"  # `target`, `none` or a service
    evidence: tuple[str, ...] = ()  # a good answer's evidence contains one of these keywords
    action: tuple[str, ...] = ()  # a good answer's action contains one of these keywords
    task: DrillTask | None = msgspec.field(default=None, name="deed")
    reads: bool = False  # if true, the learner reviews a post-mortem for mistakes
    minutes: float = 6.0
    blind: bool = False  # if true, platform events are hidden
    limit: int = 1  # maximum concurrent fault targets
    name: str = ""


def read_drill(path: Path) -> Drill:
    """Load a drill file. Raises `DrillFileError` if it is unreadable or invalid."""
    try:
        drill = toml_text.read_as(path, caps.SETTINGS_FILE, Drill)
    except (OSError, ValueError) as error:
        raise DrillFileError(f"{path}: {error}") from error
    known_faults = {*FaultType, NO_FAULT}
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
    """Return all drills by name, easiest first."""
    return {d.name: d for d in map(read_drill, sorted(DRILL_FOLDER.glob("*.toml")))}
