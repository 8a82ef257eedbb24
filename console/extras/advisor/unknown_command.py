"""Recognises a question that is a misspelt command, and names the nearest one."""

from __future__ import annotations

import re
from collections.abc import Iterable

from console.model.text import describe_not_found, find_nearest

from .prompts import RESOLVE_PREFIX, list_commands
from .tension_facts import load_tensions

_COMMAND_PATTERN = re.compile(r"/[\w-]*")


def describe_unknown_command(question: str, more: Iterable[str] = ()) -> str:
    """Return one line if the question begins with a command that does not exist, else an empty text.

    `more`: the caller's own commands, with their slash. A path that begins a sentence, as in `/tmp is full`, is no
    command unless it resembles one.
    """
    first, *rest = question.split() or [""]
    if not _COMMAND_PATTERN.fullmatch(first):
        return ""
    names = (*list_commands(), *(f"{RESOLVE_PREFIX}{name}" for name in load_tensions()))
    commands = sorted({*(f"/{name}" for name in names), *more})
    if first in commands or (rest and not find_nearest(first[1:], (c[1:] for c in commands))):
        return ""
    return describe_not_found("command", first, commands)
