"""ASCII fallback for terminals and fonts that lack box-drawing and block characters."""

from __future__ import annotations

import re
import sys
from collections.abc import Mapping

from rich.cells import cell_len

_GLYPHS_BY_PLAIN = {
    "-": "─╌—−╸▄",
    "=": "━",
    "|": "│┃╷",
    "+": "╭╮╰╯┌┐└┘┏┓┗┛├┤┠┨┬┯┴┼✓",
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
    ">": "▸→",
    "<": "←",
    "^": "↑",
    "v": "↓",
}
_TRANSLATION = {ord(glyph): plain for plain, glyphs in _GLYPHS_BY_PLAIN.items() for glyph in glyphs}
_MULTIPLEXERS = ("tmux", "screen")
_OTHER_PATTERN = re.compile(r"[^\x00-\x7f]")


def make_plain(text: str) -> str:
    """Convert text to ASCII, preserving the cell width of each character."""
    return _OTHER_PATTERN.sub(lambda match: "?" * cell_len(match[0]), text.translate(_TRANSLATION))


def needs_ascii(environ: Mapping[str, str], encoding: str | None) -> bool:
    """Return whether the terminal is known to be unable to display the UI's characters.

    tmux and GNU screen rely on the locale. The encoding alone is not enough, because in the C locale Python enables
    UTF-8 mode and sets LC_CTYPE unless LC_ALL is set.
    """
    is_multiplexed = bool(environ.get("TMUX") or environ.get("STY")) or environ.get("TERM", "").startswith(
        _MULTIPLEXERS
    )
    is_coerced = sys.flags.utf8_mode and "PYTHONUTF8" not in environ
    names = ("LC_ALL", "LANG") if is_coerced else ("LC_ALL", "LC_CTYPE", "LANG")
    locale = next(filter(None, map(environ.get, names)), "")
    is_utf8 = "utf8" in locale.lower().replace("-", "")
    return not can_draw(encoding) or (is_multiplexed and not is_utf8)


def can_draw(encoding: str | None) -> bool:
    """Return whether an encoding supports the box-drawing and block characters used by the UI."""
    try:
        "".join(_GLYPHS_BY_PLAIN.values()).encode(encoding or "ascii")
    except (UnicodeEncodeError, LookupError):
        return False
    return True
