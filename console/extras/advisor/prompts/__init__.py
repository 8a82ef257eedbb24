"""The modes of the advisor: one file each, with its prompt, its sections and the facts that they are based on."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path
from typing import Literal

import msgspec

from console.boundary import caps, toml_text
from console.util.structs import replace

PROMPT_FOLDER = Path(__file__).parent
DEFAULT_MODE = "answer"
_HEADING_PATTERN = re.compile(r"^#{1,4} +(.+?)\s*$", re.MULTILINE)


class ModeError(ValueError):
    """A file that is not a valid mode; the message names file and mistake."""


class AnswerSection(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One section of an answer."""

    name: str
    asks: str  # its required content
    # The advisor's sources of facts for it, in order; empty if it needs evaluation, which rules do not have.
    facts: tuple[str, ...] = ()


class AdviceMode(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One mode of the advisor, as its file describes it.

    Without sections the form of an answer is free, and its facts depend on the question.
    """

    title: str
    version: int
    prompt: str
    adds: str  # what a model can do beyond the rules
    # The argument after the mode's name: a question, a file, or an optional file.
    takes: Literal["question", "file", "[file]"] = "question"
    words: int = 200  # maximum length of an answer
    section: tuple[AnswerSection, ...] = ()
    name: str = ""


def read_mode(path: Path) -> AdviceMode:
    """Return the mode in one file. Raises ModeError."""
    try:
        mode = toml_text.read_as(path, caps.SETTINGS_FILE, AdviceMode)
    except (OSError, ValueError) as error:
        raise ModeError(f"{path.name}: {error}") from error
    if mode.version < 1 or not 20 <= mode.words <= 2000:
        raise ModeError(f"{path.name}: version must be at least 1, and words must be between 20 and 2000")
    return replace(mode, name=path.stem)


@cache
def load_modes() -> dict[str, AdviceMode]:
    """Return all modes by name. Raises ModeError."""
    return {m.name: m for m in map(read_mode, sorted(PROMPT_FOLDER.glob("*.toml")))}


def find_flaws(mode: AdviceMode, text: str) -> list[str]:
    """Return the flaws of an answer in this mode: missing sections, too many words; empty if there are none."""
    headings = [m[1].strip(" :*").lower() for m in _HEADING_PATTERN.finditer(text)]
    bodies = [b.strip() for b in _HEADING_PATTERN.split(text)[2::2]]
    filled_headings = {h for h, body in zip(headings, bodies, strict=True) if body}
    flaws = [f"no section {s.name!r}" for s in mode.section if s.name.lower() not in filled_headings]
    count = len(text.split())
    if count > mode.words * 1.5:
        flaws.append(f"{count} words; the limit is {mode.words}")
    return flaws if text.strip() else ["the answer is empty"]


DOCUMENT_QUESTION = "/docs"
RESOLVE_PREFIX = "resolve_"
TENSION_MODE = "tension"
_QUESTIONS = {
    "status": ("", "how does the cluster stand"),
    "incidents": ("", "which tickets are open"),
    "diagnose": ("", "what is wrong"),
    "docs": ("", DOCUMENT_QUESTION),
    "invite": ("", "how is the bot invited to a chat"),
    "optimize": ("optimise", ""),
    "pr": ("review", ""),
    "ask": ("", ""),
}


def translate_command(name: str, text: str) -> tuple[str, str] | None:
    """Return the mode and the question for a command without its slash, or None if the advisor has no such command."""
    if name == "docs" and text:
        return "", f"explain {text}"
    if name.startswith(RESOLVE_PREFIX):
        return TENSION_MODE, f"{name.removeprefix(RESOLVE_PREFIX)} {text}".strip()
    if name in _QUESTIONS:
        mode, question = _QUESTIONS[name]
        return mode, f"{question} {text}".strip()
    return (name, text) if name in load_modes() else None


def list_commands() -> list[str]:
    """Return the commands without their slash, except those of the tensions."""
    return [*_QUESTIONS, *load_modes()]


def translate_question(mode: str, question: str) -> tuple[str, str]:
    """Return the mode and the question, translated if the question is a command with its slash."""
    first, _, rest = question.strip().partition(" ")
    is_command = not mode and first.startswith("/")
    return (translate_command(first[1:], rest.strip()) if is_command else None) or (mode, question)
