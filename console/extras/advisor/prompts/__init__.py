"""Loads the advisor's modes. Each mode is a TOML file with a prompt, answer sections and their fact sources."""

import re
from functools import cache
from pathlib import Path
from typing import Literal

import msgspec

from console.util.input import caps, toml_text
from console.util.structs import replace

PROMPT_FOLDER = Path(__file__).parent
DEFAULT_MODE = "answer"
_HEADING_PATTERN = re.compile(r"^#{1,4} +(.+?)\s*$", re.MULTILINE)


class ModeError(ValueError):
    """A mode file is unreadable or invalid."""


class AnswerSection(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    name: str
    asks: str  # instructions for the section's content
    # The section's fact sources, in order. Empty if it requires judgment, which only a model can provide.
    facts: tuple[str, ...] = ()


class AdviceMode(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An advisor mode, as defined in its TOML file.

    A mode without sections produces a free-form answer, with facts chosen by the question.
    """

    title: str
    version: int
    prompt: str
    adds: str  # what a model adds to the rule-based answer
    # The argument after the mode's name: a question, a file, or an optional file.
    takes: Literal["question", "file", "[file]"] = "question"
    words: int = 200  # maximum length of an answer
    section: tuple[AnswerSection, ...] = ()
    name: str = ""


def read_mode(path: Path) -> AdviceMode:
    """Load one mode file. Raises `ModeError` if it is unreadable or invalid."""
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
    """Return an answer's format problems for this mode, such as missing sections or too many words."""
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
    """Translate a slash command's name and text into (mode, question), or return None if it is unknown."""
    if name == "docs" and text:
        return "", f"explain {text}"
    if name.startswith(RESOLVE_PREFIX):
        return TENSION_MODE, f"{name.removeprefix(RESOLVE_PREFIX)} {text}".strip()
    if name in _QUESTIONS:
        mode, question = _QUESTIONS[name]
        return mode, f"{question} {text}".strip()
    return (name, text) if name in load_modes() else None


def list_commands() -> list[str]:
    """Return the slash command names, excluding the `resolve_` commands."""
    return [*_QUESTIONS, *load_modes()]


def translate_question(mode: str, question: str) -> tuple[str, str]:
    """Return (mode, question), expanding the question if it starts with a slash command."""
    first, _, rest = question.strip().partition(" ")
    is_command = not mode and first.startswith("/")
    return (translate_command(first[1:], rest.strip()) if is_command else None) or (mode, question)
