"""The schema and loader for known-answer question files.

Each file describes one situation (a "world"): faults on a simulated cluster, stored history, and the questions to ask.
"""

from functools import cache
from pathlib import Path

import msgspec

from console.util.input import caps, toml_text
from console.util.structs import replace

QUESTION_FOLDER = Path(__file__).parent / "questions"
# The default group was written together with the advisor's answers. The other two use real user phrasing and predate
# the answers. Never tune the advisor on the held-out group.
EVERYDAY_GROUP = "everyday"
HELD_OUT_GROUP = "held-out"
Strict = msgspec.Struct


class QuestionFileError(ValueError):
    """A question file is unreadable or invalid."""


class WorldEvent(Strict, frozen=True, forbid_unknown_fields=True):
    """A fault that occurs in the simulated world before the questions are asked."""

    at: float  # seconds
    act: str  # a key of `ACT_BY_NAME`
    target: str  # a scenario target, such as `store`
    severity: float = 1.0
    injected: bool = False  # if true, the console injects the fault and `target` is a selector


class PastTicket(Strict, frozen=True, forbid_unknown_fields=True):
    """A ticket of an incident that began `days_ago` and lasted `seconds`."""

    component: str
    fault: str
    days_ago: float
    seconds: float
    note: str = ""


class PastRun(Strict, frozen=True, forbid_unknown_fields=True):
    experiment: str
    status: str
    days_ago: float
    why: str
    peak: float | None = None  # peak ops/s, if measured


class KnownQuestion(Strict, frozen=True, forbid_unknown_fields=True):
    """A question and the expectations for its answer.

    The placeholders `{hit}`, `{leader}` and `{other}` refer to the affected component, the PD leader and a healthy
    store.
    """

    text: str = msgspec.field(name="asks")
    required: tuple[str, ...] = msgspec.field(name="says")  # patterns that must all match the answer, ignoring case
    forbidden: tuple[str, ...] = msgspec.field(name="never", default=())
    proposes: tuple[str, ...] = ()  # prefixes of commands that must be suggested
    source: str = ""  # text that one of the cited sources must contain
    mode: str = ""  # the advisor mode
    file: str = ""  # content of the attached file
    ticket: str = ""  # the ticket whose conversation is continued


class AskedWorld(Strict, frozen=True, forbid_unknown_fields=True):
    """A simulated cluster with its faults and history, and the questions to ask about it."""

    title: str
    question: tuple[KnownQuestion, ...]
    seed: int = 1
    wait: float = 12.0  # seconds after the last event
    cluster: bool = True  # if false, the questions are asked without a cluster
    exam: bool = False  # the questions are asked in a drill
    quick: bool = False
    disarmed: str = ""  # if set, the console is disarmed for this reason
    read_only: str = ""  # if set, the console is read-only for this reason
    event: tuple[WorldEvent, ...] = ()
    ticket: tuple[PastTicket, ...] = ()
    run: tuple[PastRun, ...] = ()
    name: str = ""


@cache
def load_worlds(group: str = "") -> tuple[AskedWorld, ...]:
    """Load a group's question files in file name order. Each gives one world: a situation and the questions about it.

    Raises `QuestionFileError` if a file is unreadable or invalid.

    Args:
        group: A subdirectory of `QUESTION_FOLDER`, such as `HELD_OUT_GROUP`. The default group is the files
            in that directory itself.
    """
    return tuple(map(_read_world, sorted((QUESTION_FOLDER / group).glob("*.toml"))))


def _read_world(path: Path) -> AskedWorld:
    try:
        return replace(toml_text.read_as(path, caps.SETTINGS_FILE, AskedWorld), name=path.stem)
    except (OSError, ValueError) as error:
        raise QuestionFileError(f"{path.name}: {error}") from error
