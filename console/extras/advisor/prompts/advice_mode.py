"""The modes of the advisor as data, the reader of their files, and the check of answers against a mode."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path
from typing import Literal

import msgspec

from console.boundary import caps, toml_text

PROMPT_FOLDER = Path(__file__).parent
DEFAULT_MODE = "answer"
_HEADING_PATTERN = re.compile(r"^#{1,4} +(.+?)\s*$", re.MULTILINE)


class BadMode(ValueError):
    """A file that is not a valid mode; the message names file and mistake."""


class AnswerSection(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One section of an answer. `asks`: its required content; `facts`: the advisor's sources of facts for it, in order;
    empty if it needs judgement, which rules do not have."""

    name: str
    asks: str
    facts: tuple[str, ...] = ()


class AdviceMode(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """`takes`: the argument after the mode's name: a question, a file, or an optional file; `adds`: what a model can do
    beyond the rules; `words`: maximum length of an answer. Without sections the form of an answer is free, and its
    facts depend on the question."""

    title: str
    version: int
    prompt: str
    adds: str
    takes: Literal["question", "file", "[file]"] = "question"
    words: int = 200
    section: tuple[AnswerSection, ...] = ()
    name: str = ""


def read_mode(path: Path) -> AdviceMode:
    """Return the mode in one file. Raises BadMode."""
    try:
        mode = toml_text.read_as(path, caps.SETTINGS_FILE, AdviceMode)
    except (OSError, ValueError) as error:
        raise BadMode(f"{path.name}: {error}") from error
    if mode.version < 1 or not 20 <= mode.words <= 2000:
        raise BadMode(f"{path.name}: version is 1 or more, words 20 to 2000")
    return msgspec.structs.replace(mode, name=path.stem)


@cache
def load_modes() -> dict[str, AdviceMode]:
    """Return all modes by name. Raises BadMode."""
    return {m.name: m for m in map(read_mode, sorted(PROMPT_FOLDER.glob("*.toml")))}


def find_flaws(mode: AdviceMode, text: str) -> list[str]:
    """Return the flaws of an answer in this mode: missing sections, too many words; empty if there are none."""
    headings = [m[1].strip(" :*").lower() for m in _HEADING_PATTERN.finditer(text)]
    bodies = [b.strip() for b in _HEADING_PATTERN.split(text)[2::2]]
    filled = {h for h, body in zip(headings, bodies, strict=True) if body}
    flaws = [f"no section {s.name!r}" for s in mode.section if s.name.lower() not in filled]
    count = len(text.split())
    if count > mode.words * 1.5:
        flaws.append(f"{count} words; the limit is {mode.words}")
    return flaws if text.strip() else ["the answer is empty"]
