"""Keeps text that was pasted or typed before a y/N prompt from answering it."""

import select
import sys
import termios
from contextlib import suppress

FIRST_WAIT_S = 0.1
PASTE_PAUSE_S = 1.0  # A slow link delivers a paste in chunks. It has ended after a pause of this length.


def discard_pending_input() -> None:
    """Discard terminal input until it pauses. Call this just before asking. Input from a pipe or file is kept."""
    with suppress(OSError, ValueError, termios.error):
        if not sys.stdin.isatty():
            return
        wait_s = FIRST_WAIT_S
        while select.select([sys.stdin], [], [], wait_s)[0]:
            termios.tcflush(sys.stdin, termios.TCIFLUSH)
            wait_s = PASTE_PAUSE_S
        termios.tcflush(sys.stdin, termios.TCIFLUSH)  # `select` does not report an unfinished line.
