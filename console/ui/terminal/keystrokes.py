"""Prepare the input of a terminal for Textual's key parser: take out the kill switch and clean pastes.

Pastes are cut to a limit, freed of control characters and always ended. The time that all of this takes is
proportional to the length of the input.
"""

from __future__ import annotations

import re
from codecs import getincrementaldecoder
from collections.abc import Callable

# Ctrl+r as terminals send it: the control character, Kitty's protocol (not its release) and xterm's modifyOtherKeys.
_KILL_SEQUENCES = re.compile(
    rb"\x12|\x1b\[(?:114|82)(?::\d{0,9}){0,2};(\d{1,3})(?::[12])?(?:;[\d:]{0,40})?u|\x1b\[27;(\d{1,3});114~"
)
_CTRL_BIT, _OTHER_MODIFIER_BITS = (
    4,
    2 | 8 | 16 | 32,
)  # bits of a modifier less one; with alt, super, hyper or meta it is another key
PASTE_START, PASTE_END = "\x1b[200~", "\x1b[201~"
MAX_PASTED = 4000  # characters; longer than any line that the console asks for
MAX_SILENT_LOOKS = 10  # reads without input, after which a paste without an end is ended
MAX_TYPED_BYTES = 16  # bytes in one read; a longer read is part of a paste
_UNSAFE_IN_PASTE = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")
_UNFINISHED_SEQUENCE = re.compile(r"\x1b(?:[\[O][0-?]{0,40}+)?\Z")  # an escape sequence whose end has not arrived yet


class Keystrokes:
    """A filter for terminal input. It calls `kill` at once for every ctrl+r, even inside an unfinished paste, and
    returns only whole sequences and whole pastes, so that any piece of its output may be dropped."""

    def __init__(self, kill: Callable[[], None]) -> None:
        self._kill = kill
        self._decode = getincrementaldecoder("utf-8")("ignore").decode
        self._unfinished = ""  # the beginning of an escape sequence
        self._paste: list[str] | None = None
        self._paste_room = 0
        self._silent_looks = 0

    @property
    def waiting(self) -> bool:
        """True if silence must be reported soon: an escape without a continuation is a key."""
        return bool(self._unfinished) and self._paste is None

    @property
    def pasting(self) -> bool:
        """True while the end of a paste is missing."""
        return self._paste is not None

    def read_input(self, sent: bytes) -> str:
        """Return the text that the key parser has to read for this input."""
        self._silent_looks = self._silent_looks if len(sent) <= MAX_TYPED_BYTES else 0
        text = self._unfinished + self._decode(_KILL_SEQUENCES.sub(self._handle_kill_sequence, sent))
        self._unfinished, out = "", []
        while text:
            part, text = self._split_typed(text) if self._paste is None else self._split_pasted(self._paste, text)
            out.append(part)
        return "".join(out)

    def note_silence(self) -> str:
        """Handle a moment without input: return the unfinished sequence, or the paste once its end is overdue."""
        self._silent_looks += 1
        if self._paste is None:
            unfinished, self._unfinished = self._unfinished, ""
            return unfinished
        return self._finish_paste(self._paste) if self._silent_looks >= MAX_SILENT_LOOKS else ""

    def _handle_kill_sequence(self, match: re.Match[bytes]) -> bytes:
        modifiers = int(match[1] or match[2] or 1 + _CTRL_BIT) - 1
        if not modifiers & _CTRL_BIT or modifiers & _OTHER_MODIFIER_BITS:
            return match[0]
        self._kill()
        return b""

    def _split_typed(self, text: str) -> tuple[str, str]:
        """Split the text where a paste begins. A sequence without its end is kept for the next read."""
        typed, paste_start, rest = text.partition(PASTE_START)
        if paste_start:
            self._paste, self._paste_room, self._silent_looks = [], MAX_PASTED, 0
        elif unfinished := _UNFINISHED_SEQUENCE.search(typed, max(0, len(typed) - 50)):
            typed, self._unfinished = typed[: unfinished.start()], unfinished[0]
        return typed, rest

    def _split_pasted(self, paste: list[str], text: str) -> tuple[str, str]:
        """Add text to a paste without control characters. Returns the paste if it is complete, and the rest."""
        body, paste_end, rest = text.partition(PASTE_END)
        if not paste_end:
            partial_end = next((n for n in range(len(PASTE_END) - 1, 0, -1) if body.endswith(PASTE_END[:n])), 0)
            body, self._unfinished = body[: len(body) - partial_end], body[len(body) - partial_end :]
        accepted = _UNSAFE_IN_PASTE.sub("", body)[: self._paste_room]
        self._paste_room -= len(accepted)
        paste.append(accepted)
        return (self._finish_paste(paste) if paste_end else ""), rest

    def _finish_paste(self, paste: list[str]) -> str:
        self._paste, self._unfinished, self._silent_looks = None, "", 0
        return f"{PASTE_START}{''.join(paste)}{PASTE_END}"
