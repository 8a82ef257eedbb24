"""Captures a program's most recent output lines and any panic messages. All output is treated as untrusted."""

import re
from collections import deque
from typing import Protocol

from console.tikv.crash_log import is_runtime_end
from console.util.formatting import elide_middle
from console.util.safe_output import clean_line, clean_lines

MAX_LINE_BYTES = 8000
KEPT_LINES = 200  # more than are shown, so that multiline secrets are intact when redacted
MAX_REDACTED_LENGTH = 40_000  # maximum characters to redact, because redaction runs on the event loop
SHOWN_LINES = 15
SHOWN_LENGTH = 300
MAX_NEW_PANICS = 3  # maximum panics kept between calls to `take_panics`
# Matches Rust, Go, PyO3 and Java thread panics, including caught ones and those after a logger prefix.
_PANIC = re.compile(r"panicked at |\bpanic(?:: | serving )|PanicException|Exception in thread ")


class LineSink(Protocol):
    """Receives each line of a program's output as it is printed."""

    def add_line(self, line: str, /) -> None: ...


class ProgramOutput:
    """Splits a program's stdout and stderr into lines, keeps the latest ones and forwards each to `log`."""

    def __init__(self, log: LineSink | None = None) -> None:
        self._log = log
        self._lines: deque[str] = deque(maxlen=KEPT_LINES)
        self._partial_line = b""
        self._panics: list[str] = []
        self._awaits_message = False  # Rust prints the panic message on the line after its location

    def add_bytes(self, piece: bytes) -> None:
        """Add a chunk of output. Long lines are truncated to `MAX_LINE_BYTES`."""
        *lines, rest = (self._partial_line + piece).split(b"\n")
        self._partial_line = rest[:MAX_LINE_BYTES]
        for line in lines:
            self._add_line(line[:MAX_LINE_BYTES].decode(errors="replace").rstrip())

    def _add_line(self, line: str) -> None:
        if not line:
            return
        self._lines.append(line)
        if self._log is not None:
            self._log.add_line(line)
        if self._awaits_message:
            self._panics[-1] += f" {line}"
            self._awaits_message = False
            return
        if len(self._panics) >= MAX_NEW_PANICS:
            return
        if _PANIC.search(line) or is_runtime_end(line):
            self._panics.append(line)
            self._awaits_message = line.endswith(":")

    def take_panics(self) -> tuple[str, ...]:
        """Return the panic lines since the last call, sanitized and redacted."""
        panics = tuple(clean_line(line, SHOWN_LENGTH) for line in self._panics)
        self._panics.clear()
        self._awaits_message = False
        return panics

    def list_last_lines(self, max_length: int = SHOWN_LENGTH) -> tuple[str, ...]:
        """Return the last lines of output, sanitized and redacted."""
        lines = [*self._lines, self._partial_line.decode(errors="replace")]
        size = 0
        for count, line in enumerate(reversed(lines)):
            if (size := size + len(line)) > MAX_REDACTED_LENGTH:
                del lines[:-count]
                break
        last_lines = [line for line in clean_lines(lines, MAX_LINE_BYTES) if line.strip()][-SHOWN_LINES:]
        return tuple(elide_middle(line, max_length) for line in last_lines)
