"""The screen in ASCII, for a terminal or a font without lines and blocks."""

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
    """Return the text in ASCII, with every character in as many cells as before."""
    return _OTHER_PATTERN.sub(lambda match: "?" * cell_len(match[0]), text.translate(_TRANSLATION))


def needs_ascii(environ: Mapping[str, str], encoding: str | None) -> bool:
    """Return whether the terminal is known to lack the screen's characters.

    tmux and GNU screen go by the locale. In the locale C, Python writes UTF-8 all the same: it turns its UTF-8 mode on,
    and sets LC_CTYPE unless LC_ALL is set.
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
    """Return whether an encoding has the lines and blocks that the screen is drawn with."""
    try:
        "".join(_GLYPHS_BY_PLAIN.values()).encode(encoding or "ascii")
    except (UnicodeEncodeError, LookupError):
        return False
    return True
