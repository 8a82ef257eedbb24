"""Runs the demo app on a pty to test signals, hangups and terminal state after exit."""

import contextlib
import fcntl
import os
import pty
import select
import signal
import struct
import subprocess
import sys
import termios
import time
from collections.abc import Iterator
from pathlib import Path
from types import TracebackType
from typing import Self

from console.ui.app_runner import SCREEN_ERRORS_MESSAGE
from console.ui.terminal.arrival import LINE_PAUSE_S, PASTE_PAUSE_S
from tests.support.child_setup import build_set_up_command

ROOT = Path(__file__).resolve().parents[3]


class Terminal:
    """The terminal side of a pty that runs `python -m tests.ui.demo_app ARGS`."""

    program: tuple[str, ...] = ("-m", "tests.ui.demo_app")

    def __init__(self, *args: str, ignore_hup: bool = False, **environ: str) -> None:
        self.master, slave = pty.openpty()
        fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", 30, 100, 0, 0))
        self.before = termios.tcgetattr(slave)
        self.output = b""

        own_terminal = (
            "fcntl.ioctl(0, termios.TIOCSCTTY, 0)\n"
            f"signal.signal(signal.SIGHUP, signal.{'SIG_IGN' if ignore_hup else 'SIG_DFL'})\n"
            "signal.signal(signal.SIGINT, signal.SIG_DFL)"  # background test runs inherit an ignored SIGINT
        )
        self.process = subprocess.Popen(
            build_set_up_command(own_terminal, sys.executable, *self.program, *args),
            stdin=slave,
            stdout=slave,
            stderr=slave,
            cwd=ROOT,
            start_new_session=True,
            env={**os.environ, "TERM": "xterm-256color", **environ},
        )
        self._slave: int | None = slave

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: type[BaseException] | BaseException | TracebackType | None) -> None:
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()
        self.hang_up()

    def read_until(self, word: str, deadline_s: float = 20.0) -> None:
        """Read the app's output until it contains `word`. Raises AssertionError on timeout."""
        until = time.monotonic() + deadline_s
        while word.encode() not in self.output:
            if time.monotonic() > until:
                raise AssertionError(f"{word!r} did not appear; last: {self.output[-2000:]!r}")
            self._read(0.1)

    def _read(self, wait_s: float) -> bool:
        if self.master < 0 or not select.select([self.master], [], [], wait_s)[0]:
            return False
        try:
            got = os.read(self.master, 65536)
        except OSError:
            return False
        self.output += got
        return bool(got)

    def send(self, keys: bytes) -> None:
        os.write(self.master, keys)

    def pause(self, *, after_paste: bool = False) -> None:
        """Read output for long enough that the next key arrives apart from earlier input."""
        until = time.monotonic() + LINE_PAUSE_S + (PASTE_PAUSE_S if after_paste else LINE_PAUSE_S)
        while time.monotonic() < until:
            self._read(0.05)

    def signal(self, number: signal.Signals) -> None:
        self.process.send_signal(number)

    @contextlib.contextmanager
    def freeze(self) -> Iterator[None]:
        """Accept no output during the block, like a stalled SSH link."""
        termios.tcflow(self._slave, termios.TCOOFF)
        try:
            yield
        finally:
            termios.tcflow(self._slave, termios.TCOON)

    def hang_up(self) -> None:
        """Close the pty, as closing a terminal window does."""
        for fd in (self.master, self._slave):
            if fd is not None and fd >= 0:
                os.close(fd)
        self.master, self._slave = -1, None

    def wait(self, deadline_s: float = 20.0, *, has_errors: bool = False) -> int:
        """Drain the output until the app exits, and return its exit code.

        Asserts that the app reported nonfatal UI errors if and only if `has_errors` is true.
        """
        until = time.monotonic() + deadline_s
        while self.process.poll() is None:
            if time.monotonic() > until:
                raise AssertionError("the app did not end")
            if not self._read(0.05):
                time.sleep(0.02)
        while self._read(0.05):
            pass
        assert (SCREEN_ERRORS_MESSAGE.encode() in self.output) == has_errors
        return self.process.returncode

    @property
    def restored(self) -> bool:
        """Whether the app restored the terminal modes, main screen and cursor, and disabled mouse reporting."""
        assert self._slave is not None
        modes = termios.tcgetattr(self._slave)[:4] == self.before[:4]
        tail = self.output.rsplit(b"\x1b[?1049h", 1)[-1]
        return modes and all(s in tail for s in (b"\x1b[?1049l", b"\x1b[?25h", b"\x1b[?1000l"))
