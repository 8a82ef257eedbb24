"""ASCII fallback for terminals and fonts that lack box-drawing and block characters."""

import codecs
import locale
import re
from collections.abc import Mapping

from rich.cells import cell_len
lazy import psutil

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

    Under tmux and GNU screen, the locale must be UTF-8 as well, because they use it to interpret output.
    """
    if not can_draw(encoding):
        return True
    has_multiplexer_session = bool(environ.get("TMUX") or environ.get("STY"))
    is_multiplexed = has_multiplexer_session or environ.get("TERM", "").startswith(_MULTIPLEXERS)
    return is_multiplexed and not _has_utf8_locale(environ)


def _has_utf8_locale(environ: Mapping[str, str]) -> bool:
    for name in ("LC_ALL", "LC_CTYPE", "LANG"):
        if (value := environ.get(name)) and (name != "LC_CTYPE" or _is_inherited(name, value)):
            return "utf8" in value.lower().replace("-", "")
    return False


def _is_inherited(name: str, value: str) -> bool:
    """Return whether the process started with this variable. Without a locale, Python sets LC_CTYPE (PEP 538)."""
    return bool(psutil.Process().environ().get(name) == value)


def can_draw(encoding: str | None) -> bool:
    """Return whether a stream's encoding and the locale support the UI's box-drawing and block characters.

    Python writes UTF-8 in every locale (PEP 686), which a Latin-1 terminal garbles. The C locale says nothing about
    the terminal.
    """
    try:
        "".join(_GLYPHS_BY_PLAIN.values()).encode(encoding or "ascii")
        return codecs.lookup(locale.getencoding()).name in ("utf-8", "ascii")
    except UnicodeEncodeError, LookupError:
        return False
