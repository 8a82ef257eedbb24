"""Removes from a text what a stranger should not read on a posted card or in a demo: users, hosts, pids and paths."""

from __future__ import annotations

import re
from functools import lru_cache

_PATH_PART = r"[^\s/'\"`(),;]+"
# Each pattern with what stands in its place, in the order in which they apply.
_REPLACEMENTS = tuple(
    (re.compile(pattern), replacement)
    for pattern, replacement in (
        (r"\b[a-z][a-z0-9+]*://[^\s'\"`(),;]*", "an address"),
        (r"\b[\w.-]+@[\w.-]+ pid \d+", "the operator"),
        (r"\b(pid|process) \d+", "its process"),
        (r"\b\d{1,3}(\.\d{1,3}){3}(:\d+)?|\[[0-9a-fA-F]*:[0-9a-fA-F:]+\](:\d+)?", "an address"),
        (r"\b(?![\w.-]*\.(?:rs|go|cc|py):)[a-zA-Z][\w-]*(\.[\w-]+)+:\d+", "an address"),
        (r" \(host [^)]*\)", ""),
        (rf"(?<![\w/])~?(/{_PATH_PART})+/({_PATH_PART})", r"\2"),
    )
)


@lru_cache(maxsize=2048)
def hide_private(text: str) -> str:
    """Return the text without addresses and processes. Of a path it keeps the last name."""
    for pattern, replacement in _REPLACEMENTS:
        text = pattern.sub(replacement, text)
    return text
