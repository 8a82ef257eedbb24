"""Keeps text that was pasted or typed before a y/N prompt from answering it."""

from __future__ import annotations

import select
import sys
import termios
from contextlib import suppress

PAUSE_S = 0.25  # A long paste arrives in chunks. It has ended after a pause of this length.


def discard_pending_input() -> None:
    """Discard terminal input until it pauses. Call this just before asking. Input from a pipe or file is kept."""
    with suppress(OSError, ValueError, termios.error):
        while sys.stdin.isatty():
            termios.tcflush(sys.stdin, termios.TCIFLUSH)
            if not select.select([sys.stdin], [], [], PAUSE_S)[0]:
                termios.tcflush(sys.stdin, termios.TCIFLUSH)  # `select` does not report an unfinished line.
                return
