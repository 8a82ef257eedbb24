"""Standard output and error of a command, including the cases that they are closed, full or lack characters."""

from __future__ import annotations

import codecs
import errno
import io
import os
import sys
from dataclasses import dataclass
from typing import Any, TextIO

import click

from console.util.safe_output import CleanStream

SIGPIPE_CODE = 141  # 128 + SIGPIPE: the code that a shell sees if a command's reader has closed the pipe
PLAIN_ERROR_HANDLER = "plainer"  # the error handler for characters that an encoding lacks
# Characters without which a line would mean something else, or nothing.
PLAIN_REPLACEMENTS = {
    "✓": "yes",
    "✗": "no",
    "→": "->",
    "←": "<-",
    "—": "-",
    "–": "-",
    "−": "-",
    "·": "-",
    "×": "x",
    "…": "...",
}


class OutputLostError(Exception):
    """Standard output cannot be written. `reader_gone`: the reader closed it, as `| head` does, which is no failure."""

    def __init__(self, error: OSError) -> None:
        super().__init__(f"failed to write to standard output: {error.strerror or error}")
        self.reader_closed = error.errno == errno.EPIPE


@dataclass
class ExitDecision:
    """The exit code that a command has decided before it prints: it counts even if the output cannot be written."""

    code: int = 0


def set_exit_code(code: int) -> int:
    """Note the exit code of the running command, and return it."""
    if (context := click.get_current_context(silent=True)) is not None and isinstance(context.obj, ExitDecision):
        context.obj.code = code
    return code


class OutputStream(CleanStream):
    """Standard output.

    A failed write raises OutputLostError, which no command mistakes for an error of a file or an engine. Every later
    use raises it again, because the caller may swallow the first one.
    """

    def __init__(self, stream: TextIO) -> None:
        super().__init__(stream)
        self._error: OSError | None = None

    def write(self, text: str) -> int:
        """Write text as a stream does. Raises Lost."""
        self._check_writable()
        try:
            return super().write(text)
        except OSError as error:
            raise self._discard_output(error) from error

    def flush(self) -> None:
        """Flush as a stream does. Raises Lost."""
        self._check_writable()
        try:
            self._stream.flush()
        except OSError as error:
            raise self._discard_output(error) from error

    def _discard_output(self, error: OSError) -> OutputLostError:
        """Redirect the stream to the null device; otherwise Python would report its full buffer again at the exit."""
        nowhere = os.open(os.devnull, os.O_WRONLY)
        os.dup2(nowhere, self._stream.fileno())
        os.close(nowhere)
        self._error = error
        return OutputLostError(error)

    def _check_writable(self) -> None:
        if self._error is not None:
            raise OutputLostError(self._error)


class ErrorStream(CleanStream):
    """Standard error. If it cannot be written, the error is ignored: the exit code still reports the failure."""

    def write(self, text: str) -> int:
        """Write text as a stream does, but ignore an error."""
        try:
            return super().write(text)
        except OSError:
            return len(text)

    def flush(self) -> None:
        """Flush as a stream does, but ignore an error."""
        try:
            self._stream.flush()
        except OSError:
            return


def open_standard_streams() -> tuple[Any, Any]:
    """Return standard output and error for a command.

    A closed one (`>&-`) is replaced by the null device: otherwise the next opened file, which may be the journal, would
    get its number and receive the output.
    """
    for number in range(3):
        try:
            os.fstat(number)
        except OSError:
            os.open(os.devnull, os.O_RDWR)
    return OutputStream(_prepare_stream(sys.stdout)), ErrorStream(_prepare_stream(sys.stderr))


def _prepare_stream(stream: TextIO | None) -> TextIO:
    if stream is None:
        return open(os.devnull, "w", encoding="utf-8")
    if isinstance(stream, io.TextIOWrapper):  # a test may have replaced it by another kind of stream
        stream.reconfigure(errors=PLAIN_ERROR_HANDLER)
    return stream


def _replace_characters(error: UnicodeError) -> tuple[str, int]:
    """Replace characters that the encoding lacks, as an error handler of `codecs`: by `?` if there is no better one."""
    if not isinstance(error, UnicodeEncodeError):
        raise error
    return "".join(PLAIN_REPLACEMENTS.get(ch, "?") for ch in error.object[error.start : error.end]), error.end


codecs.register_error(PLAIN_ERROR_HANDLER, _replace_characters)
