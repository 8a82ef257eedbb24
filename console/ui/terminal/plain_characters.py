"""The screen in ASCII, for a terminal or a font without lines and blocks."""

from __future__ import annotations

import re

from rich.cells import cell_len

_GLYPHS_BY_PLAIN = {
    "-": "─╌—−╸▄",
    "=": "━",
    "|": "│┃╷",
    "+": "╭╮╰╯┌┐└┘┏┓┗┛├┤┠┨┬┯┴┼✓",
    "#": "█▀■▅▆▇",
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
_OTHER_PATTERN = re.compile(r"[^\x00-\x7f]")


def make_plain(text: str) -> str:
    """Return the text in ASCII, with every character in as many cells as before."""
    return _OTHER_PATTERN.sub(lambda match: "?" * cell_len(match[0]), text.translate(_TRANSLATION))


def can_draw(encoding: str | None) -> bool:
    """Return whether an encoding has the lines and blocks that the screen is drawn with."""
    try:
        "".join(_GLYPHS_BY_PLAIN.values()).encode(encoding or "ascii")
    except (UnicodeEncodeError, LookupError):
        return False
    return True
