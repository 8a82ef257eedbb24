"""Questions with known answers, in one file for each simulated world."""

from __future__ import annotations

from functools import cache
from pathlib import Path

import msgspec

from console.boundary import caps, toml_text
from console.util.structs import replace

QUESTION_FOLDER = Path(__file__).parent / "questions"
EVERYDAY_GROUP = "everyday"
HELD_OUT_GROUP = "held-out"
# The first group was written together with the answers. The other two are in users' words, and were written before
# the answers; nothing may be fitted to those held out.
QUESTION_GROUPS = ("", EVERYDAY_GROUP, HELD_OUT_GROUP)
Strict = msgspec.Struct


class QuestionFileError(ValueError):
    """A file of questions cannot be used; the message names the file and the mistake."""


class WorldEvent(Strict, frozen=True, forbid_unknown_fields=True):
    """An event in the world."""

    at: float  # seconds
    act: str  # as in the evaluation's staged faults
    target: str  # as in the evaluation's staged faults
    severity: float = 1.0
    injected: bool = False  # the console itself injects the fault, and `target` is a selector


class PastTicket(Strict, frozen=True, forbid_unknown_fields=True):
    """A ticket of an incident that began `days_ago` and lasted `seconds`."""

    component: str
    fault: str
    days_ago: float
    seconds: float
    note: str = ""


class PastRun(Strict, frozen=True, forbid_unknown_fields=True):
    """A past run of an experiment of the library."""

    experiment: str
    status: str
    days_ago: float
    why: str
    peak: float | None = None  # operations/s if it measured one


class KnownQuestion(Strict, frozen=True, forbid_unknown_fields=True):
    """A question and what is known of its answer.

    `{hit}`, `{leader}` and `{other}` stand for the affected component, PD's leader and a healthy store.
    """

    asks: str  # the question
    says: tuple[str, ...]  # patterns that must all be in the answer, ignoring case
    never: tuple[str, ...] = ()  # patterns that must not be
    proposes: tuple[str, ...] = ()  # beginnings of commands
    source: str = ""  # the beginning of one source
    mode: str = ""  # of the advisor, in which it is asked
    file: str = ""  # that is attached to it
    ticket: str = ""  # the ticket whose conversation it belongs to


class AskedWorld(Strict, frozen=True, forbid_unknown_fields=True):
    """A simulated world with its questions."""

    title: str
    question: tuple[KnownQuestion, ...]
    seed: int = 1
    wait: float = 12.0  # seconds after the last event
    cluster: bool = True  # False if there is none
    exam: bool = False  # the questions are asked in a drill
    quick: bool = False
    disarmed: str = ""  # why the console injects nothing
    read_only: str = ""  # why the console injects nothing
    event: tuple[WorldEvent, ...] = ()
    ticket: tuple[PastTicket, ...] = ()
    run: tuple[PastRun, ...] = ()
    name: str = ""


@cache
def load_worlds(group: str = "") -> tuple[AskedWorld, ...]:
    """Load the worlds of a group of questions, one of `QUESTION_GROUPS`. Raises QuestionFileError."""
    return tuple(map(_read_world, sorted((QUESTION_FOLDER / group).glob("*.toml"))))


def _read_world(path: Path) -> AskedWorld:
    try:
        return replace(toml_text.read_as(path, caps.SETTINGS_FILE, AskedWorld), name=path.stem)
    except (OSError, ValueError) as error:
        raise QuestionFileError(f"{path.name}: {error}") from error
