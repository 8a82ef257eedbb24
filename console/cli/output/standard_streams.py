"""Wraps stdout and stderr to handle closed or blocked streams, full disks and unencodable characters."""

import codecs
import contextlib
import errno
import io
import os
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, TextIO, cast

import click

from console.model.exit_codes import ExitCode
from console.util.output_queue import QueuedStream
from console.util.safe_output import CleanStream

SIGNAL_CODE_BASE = 128  # A process that a signal ends exits with this plus the signal's number.
SIGPIPE_CODE = 141  # 128 + SIGPIPE, which a shell reports when the reader has closed the pipe.
PLAIN_ERROR_HANDLER = "plainer"  # The codec error handler for unencodable characters.
# ASCII replacements for characters that carry meaning.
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
    """Stdout cannot be written. `reader_closed` is set if the reader closed it, as `| head` does, which is harmless."""

    def __init__(self, error: OSError) -> None:
        super().__init__(f"failed to write to standard output: {error.strerror or error}")
        self.reader_closed = error.errno == errno.EPIPE
        self.exit_code = SIGPIPE_CODE if self.reader_closed else ExitCode.CHECK_FAILED


@dataclass
class ExitDecision:
    """The exit code that a command sets before printing, so that it applies even if the output cannot be written."""

    arguments: Sequence[str] = ()  # The command line.
    code: int = 0
    revert_errors: tuple[str, ...] = ()  # One message per revert that was incomplete when a session closed.
    has_written_reports: bool = False  # Whether the `--junit` and `--html` files describe this run.
    is_stopping: Callable[[], bool] = lambda: False  # Whether a signal has canceled the command's event loop task.


def get_exit_decision() -> ExitDecision:
    """Return the running command's decision. Outside a command, return one that has no effect."""
    context = click.get_current_context(silent=True)
    return context.obj if context is not None and isinstance(context.obj, ExitDecision) else ExitDecision()


def set_exit_code(code: int) -> int:
    """Record the running command's exit code and return it. Code 4 applies however the command ends."""
    get_exit_decision().code = code
    return code


class OutputStream(CleanStream):
    """A stdout wrapper that raises OutputLostError when a write fails.

    The distinct exception type keeps commands from mistaking it for a file or engine error. Every later use raises it
    again, because a caller may swallow the first one. It is not raised while an interrupt is being handled: Ctrl+C
    also ends the reader of a pipe, and the command must still finish its cleanup.
    """

    def __init__(self, stream: TextIO) -> None:
        super().__init__(stream)
        self._error: OSError | None = None

    def write(self, text: str) -> int:
        """Write text. Raises OutputLostError on failure."""
        try:
            super().write(text)
        except OSError as error:
            self._record_error(error)
        self._check_writable()
        return len(text)

    def flush(self) -> None:
        """Flush the stream. Raises OutputLostError on failure."""
        try:
            self._stream.flush()
        except OSError as error:
            self._record_error(error)
        self._check_writable()

    def _record_error(self, error: OSError) -> None:
        _discard_output(self._stream)
        self._error = error

    def _check_writable(self) -> None:
        if self._error is not None and not _is_interrupted():
            raise OutputLostError(self._error) from self._error


class ErrorStream(CleanStream):
    """A stderr wrapper that ignores write errors. The exit code still reports any failure."""

    def write(self, text: str) -> int:
        try:
            return super().write(text)
        except OSError:
            return len(text)

    def flush(self) -> None:
        with contextlib.suppress(OSError):
            self._stream.flush()

    def finish(self) -> None:
        """Flush the stream for the last time, and drop what cannot be written."""
        try:
            self._stream.flush()
        except OSError:
            _discard_output(self._stream)


def _is_interrupted() -> bool:
    return isinstance(sys.exception(), (KeyboardInterrupt, SystemExit)) or get_exit_decision().is_stopping()


def _discard_output(stream: TextIO) -> None:
    """Redirect a failed stream to the null device. Otherwise Python fails to flush it at exit, and exits with 120."""
    nowhere = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nowhere, stream.fileno())
    os.close(nowhere)


def open_standard_streams() -> tuple[Any, Any]:
    """Return the wrapped stdout and stderr for a command.

    A closed stream (`>&-`) is replaced by the null device. Otherwise the next file opened, which may be the journal,
    would get its file descriptor and receive the output.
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
    if isinstance(stream, io.TextIOWrapper):  # Tests may substitute another stream type.
        stream.reconfigure(errors=PLAIN_ERROR_HANDLER)
    return cast(TextIO, QueuedStream(stream))


def _replace_characters(error: UnicodeError) -> tuple[str, int]:
    """A `codecs` error handler that replaces unencodable characters with an ASCII equivalent or `?`."""
    if not isinstance(error, UnicodeEncodeError):
        raise error
    return "".join(PLAIN_REPLACEMENTS.get(ch, "?") for ch in error.object[error.start : error.end]), error.end


codecs.register_error(PLAIN_ERROR_HANDLER, _replace_characters)
