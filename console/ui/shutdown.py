"""Closes the session exactly once, within a deadline, however the console exits.

A quit, a signal, a terminal hangup and a crash all call `Shutdown.begin`. Only the first call closes the session.
"""

import asyncio
import os
import sys
import threading
from collections.abc import Sequence
from typing import Final

from console.model.exit_codes import ExitCode
from console.model.fault import Outcome, Revert
from console.model.session.session_api import SessionApi
from console.util.safe_output import clean_line

lazy from .closing_card import ClosingCard
lazy from .results.result_text import write_result

CRASH_EXIT_CODE: Final = 1
FORCED_EXIT_S: Final = 5.0  # Grace period for a thread stuck on a dead terminal after the session closes.


class Shutdown:
    """Closes a session and records the revert results and exit code."""

    def __init__(self, deadline_s: float = 30.0) -> None:
        self.deadline_s = deadline_s
        self.session: SessionApi | None = None
        self.results: tuple[Revert, ...] = ()
        self.error = ""
        self.code = 0
        self.reason = ""
        self.last_message = ""  # Printed to the terminal after exit.
        self._closing: asyncio.Task[None] | None = None

    @property
    def begun(self) -> bool:
        return self._closing is not None

    @property
    def is_done(self) -> bool:
        """True once the session is closed, or has failed to close."""
        return self._closing is not None and self._closing.done()

    @property
    def succeeded(self) -> bool:
        """True if the session was closed and every injection reverted."""
        return not self.error and all(r.outcome is Outcome.COMPLETE for r in self.results)

    def begin(self, reason: str, code: int = 0) -> asyncio.Task[None]:
        """Start closing the session and return the task. Later calls return the same task."""
        self.code = self.code or code
        if self._closing is None:
            self.reason = reason
            self._closing = asyncio.get_running_loop().create_task(self._close_session(reason), name="close session")
        return self._closing

    async def _close_session(self, reason: str) -> None:
        if self.session is None:
            return
        work = asyncio.ensure_future(self.session.close(reason))
        done, _ = await asyncio.wait({work}, timeout=self.deadline_s)
        if not done:
            self.error = f"session did not close within {self.deadline_s:g}s; the watchdog reverts remaining faults"
        elif (error := work.exception()) is not None:
            self.error = clean_line(f"failed to close the session: {type(error).__name__}: {error}", 300)
        else:
            self.results = work.result()

    def choose_exit_code(self, app_code: int | None) -> int:
        """Return the exit code. A signal or crash takes precedence over an incomplete rollback."""
        if self.code:
            return self.code
        if app_code:
            return app_code
        return ExitCode.OK if self.succeeded else ExitCode.ROLLBACK

    def list_last_messages(self) -> list[str]:
        """Return the lines to print once Textual has released the terminal."""
        out = [f"{r.outcome.value} {r.kind} on {r.component}: {r.detail}" for r in self.results]
        verdicts = () if self.session is None else self.session.view().test_verdicts
        return [clean_line(text, 300) for text in (*verdicts, *out, self.last_message, self.error) if text]

    def print_result(self, *, is_ascii: bool) -> None:
        """Print the session summary, if there is anything to report."""
        if self.session is not None and (card := ClosingCard(self.session.view())).has_content:
            write_result(card.build_result(), sys.stderr, is_ascii=is_ascii)
            if self.session.view().test_verdicts:  # They follow, and concern other runs.
                sys.stderr.write("\n")

    def force_exit(self) -> None:
        """Schedule a hard exit in case a thread is stuck on the terminal. The session must already be closed."""
        timer = threading.Timer(FORCED_EXIT_S, os._exit, [self.code or CRASH_EXIT_CODE])
        timer.daemon = True
        timer.start()


def is_terminal_gone(descriptors: Sequence[int]) -> bool:
    """Return whether any of these terminals has been closed."""
    return any(not os.isatty(fd) for fd in descriptors)


def list_terminals() -> list[int]:
    """Return the file descriptors of the standard streams that are connected to a terminal."""
    descriptors = []
    for stream in (sys.__stdin__, sys.__stdout__, sys.__stderr__):
        if stream is not None and stream.isatty():
            descriptors.append(stream.fileno())
    return descriptors
