"""Removal of user names, hosts, PIDs and paths from published text, such as a session summary or a demo."""

import os
import re
from functools import lru_cache

_PATH_PART = r"[^\s/'\"`(),;]+"
# Patterns and their replacements, applied in order.
_REPLACEMENTS = tuple(
    (re.compile(pattern), replacement)
    for pattern, replacement in (
        (r"\b[a-z][a-z0-9+]*://[^\s'\"`(),;]*", "an address"),
        (r"\b[\w.-]+@[\w.-]+ pid \d+", "the operator"),
        (r"\bSQL login of .+? at ", "SQL login at "),
        (r"\b(pid|process) \d+", "its process"),
        (r"\b\d{1,3}(\.\d{1,3}){3}(:\d+)?|\[[0-9a-fA-F]*:[0-9a-fA-F:]+\](:\d+)?", "an address"),
        (r"\b(?![\w.-]*\.(?:rs|go|cc|py):)[a-zA-Z][\w-]*(\.[\w-]+)+:\d+", "an address"),
        (r" \(host [^)]*\)", ""),
        (rf"(?<![\w/])~?(/{_PATH_PART})+/({_PATH_PART})", r"\2"),
    )
)


@lru_cache(maxsize=2048)
def hide_private(text: str) -> str:
    """Replace addresses, user names and PIDs with generic words, and reduce each path to its last component."""
    for pattern, replacement in _REPLACEMENTS:
        text = pattern.sub(replacement, text)
    return text


_DIRECTORY_PATH = re.compile(
    r"(?:(?<![\w./})\]])|(?<= -[A-Za-z]))(?:file://|unix://|(?P<relative>~|\.\.))?"
    r"(?P<path>/(?P<top>[\w.@+~-]+)(?:/[\w.@+~-]+)+)"
)


def hide_directories(text: str) -> str:
    """Shorten each local path to its last part, as in `…/app.log`.

    A path is local if its top-level directory exists on this host, which spares URL paths such as `/api/status`.
    """

    def shorten(match: re.Match[str]) -> str:
        if not (match["relative"] or os.path.isdir(f"/{match['top']}")):
            return match[0]
        is_home = not match["relative"] and match["path"] == os.path.expanduser("~")
        return "~" if is_home else f"…/{match['path'].rpartition('/')[2]}"

    return _DIRECTORY_PATH.sub(shorten, text)
