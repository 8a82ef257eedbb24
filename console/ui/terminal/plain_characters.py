"""ASCII fallback for terminals and fonts that lack box-drawing and block characters."""

from __future__ import annotations

import re
import sys
from collections.abc import Mapping

from rich.cells import cell_len

_GLYPHS_BY_PLAIN = {
    "-": "─╌—–−╸▄",
    "=": "━",
    "|": "│┃╷",
    "+": "╭╮╰╯┌┐└┘┏┓┗┛├┤┠┨┬┯┴┼┿✓",
    "#": "█▒▀■▅▆▇╔╗╚╝═║╢╟╤",
    "_": "▁▂▃",
    ":": "░",
    ".": "·…▪",
    "*": "★",
    "o": "●◐○",
    "X": "✖✗",
    "x": "×",
    "!": "▲",
    "@": "◆",
    "~": "≈",
    '"': "‖",
    ">": "▸▶→≥",
    "<": "←≤",
    "^": "↑",
    "v": "↓",
}
_MULTIPLEXERS = ("tmux", "screen")
_NON_ASCII_PATTERN = re.compile(r"[^\x00-\x7f]")


def _build_translation() -> dict[int, str]:
    translation = {}
    for plain, glyphs in _GLYPHS_BY_PLAIN.items():
        for glyph in glyphs:
            translation[ord(glyph)] = plain
    return translation


_TRANSLATION = _build_translation()


def make_plain(text: str) -> str:
    """Convert text to ASCII, preserving the cell width of each character."""
    return _NON_ASCII_PATTERN.sub(lambda match: "?" * cell_len(match[0]), text.translate(_TRANSLATION))


def needs_ascii(environ: Mapping[str, str], encoding: str | None) -> bool:
    """Return whether the terminal is known to be unable to display the UI's characters.

    Under tmux and GNU screen, the locale must be UTF-8 as well, because they use it to interpret output. Python's
    output encoding does not reveal this: in the C locale, Python enables UTF-8 mode anyway, and sets LC_CTYPE unless
    LC_ALL is set.
    """
    if not can_draw(encoding):
        return True
    has_multiplexer_session = bool(environ.get("TMUX") or environ.get("STY"))
    is_multiplexed = has_multiplexer_session or environ.get("TERM", "").startswith(_MULTIPLEXERS)
    return is_multiplexed and not _has_utf8_locale(environ)


def _has_utf8_locale(environ: Mapping[str, str]) -> bool:
    is_coerced = sys.flags.utf8_mode and "PYTHONUTF8" not in environ  # Python set LC_CTYPE itself.
    names = ("LC_ALL", "LANG") if is_coerced else ("LC_ALL", "LC_CTYPE", "LANG")
    for name in names:
        if locale := environ.get(name):
            return "utf8" in locale.lower().replace("-", "")
    return False


def can_draw(encoding: str | None) -> bool:
    """Return whether an encoding supports the box-drawing and block characters used by the UI."""
    try:
        "".join(_GLYPHS_BY_PLAIN.values()).encode(encoding or "ascii")
    except UnicodeEncodeError, LookupError:
        return False
    return True
