"""Runs the app and determines its exit code. Handles signals, terminal hangups and crashes."""

import asyncio
import contextlib
import os
import shutil
import signal
import sys
from collections.abc import Callable, Iterator, Mapping
from types import FrameType
from typing import Any, TextIO, cast

lazy import uvloop

from console.log import LOG_FILE
from console.util.caches import release_cached_memory
from console.util.installation import RESTART_MESSAGE, has_source_changed
from console.util.output_queue import QueuedStream, queue_output
from console.util.own_process import calculate_beat_delay, keep_large_buffers_off_heap
from console.util.safe_output import StyledOutput
from console.util.thread_pool import install_thread_pool

from .shutdown import CRASH_EXIT_CODE, is_terminal_gone, list_terminals
from .terminal.plain_characters import make_plain
lazy from .app import ConsoleApp

EXIT_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
HANGUP_EXIT_CODE = 128 + signal.SIGHUP
TERMINAL_CHECK_PERIOD_S = 2.0
MEMORY_RELEASE_PERIOD_S = 300.0
MAX_DIMENSION_DIGITS = 3
ERASE_BELOW = "\r\x1b[J"  # Without an alternate screen, the last frame stays, and the cursor is somewhere in it.
SCREEN_ERRORS_MESSAGE = "UI errors occurred."


class TolerantStream:
    """A terminal stream wrapper that drops output and calls `report_loss` instead of raising on write errors.

    Textual writes from a thread with a small queue. If a closed terminal killed that thread, the queue would fill up
    and block the event loop, so faults would not be reverted.
    """

    def __init__(self, file: TextIO | QueuedStream, report_loss: Callable[[], None]) -> None:
        self._file = file
        self._report_loss = report_loss

    def write(self, text: str) -> int:
        """Write the text, or drop it if the terminal is closed."""
        try:
            return self._file.write(text)
        except OSError, ValueError:
            self._report_loss()
            return len(text)

    def flush(self) -> None:
        """Flush the stream, or report that the terminal is closed."""
        try:
            self._file.flush()
        except OSError, ValueError:
            self._report_loss()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._file, name)


def _create_event_loop() -> asyncio.AbstractEventLoop:
    """Create a uvloop event loop, except on Windows. Wakeups dominate idle CPU usage and are cheaper with uvloop."""
    if sys.platform == "win32":
        return asyncio.new_event_loop()

    return uvloop.new_event_loop()


def run_app(app: ConsoleApp, *, mouse: bool = True) -> int:
    """Run the app until the operator quits, and return the exit code.

    However the app exits, the session is closed first, which reverts all faults within the app's close deadline. The
    exit code is 0 after a clean quit, 4 after an incomplete rollback, 128 + n after signal n, 129 after a terminal
    hangup and 1 after a crash.
    """
    keep_large_buffers_off_heap()
    size = read_page_size(os.environ)
    for name in ("COLUMNS", "LINES"):  # If exported, these override the real terminal size.
        os.environ.pop(name, None)
    if size is None:
        app.limit_colours(os.environ)
    ttys = list_terminals()
    try:
        with queue_output(), asyncio.Runner(loop_factory=_create_event_loop) as runner:
            code = runner.run(_run_until_exit(app, mouse, ttys, size or shutil.get_terminal_size()))
    except OSError:
        if not is_terminal_gone(ttys):
            raise
        code = app.shutdown.code or HANGUP_EXIT_CODE
    if is_terminal_gone(ttys):
        _redirect_to_null(ttys)
    elif sys.stderr.isatty():
        sys.stderr.write(StyledOutput(ERASE_BELOW))
    _print_exit_messages(app)
    return code


def _print_exit_messages(app: ConsoleApp) -> None:
    """Print the session summary, the shutdown messages and any errors to stderr."""
    if not (app.crash or app.chosen_drill):
        app.shutdown.print_result(is_ascii=app.is_ascii)
    errors = f"{SCREEN_ERRORS_MESSAGE} See {LOG_FILE} in the data directory for tracebacks." if app.error_places else ""
    if errors and has_source_changed():
        errors = RESTART_MESSAGE
    for message in (*app.shutdown.list_last_messages(), errors, app.crash):
        if message:
            text = make_plain(message) if app.is_ascii else message
            sys.stderr.write(f"{text}\n")


def read_page_size(environ: Mapping[str, str]) -> tuple[int, int] | None:
    """Return the (columns, rows) of the browser page in web mode, or None in a terminal."""
    if "TEXTUAL_DRIVER" not in environ:
        return None
    columns = environ.get("COLUMNS", "")
    rows = environ.get("ROWS", "")
    if _is_valid_dimension(columns) and _is_valid_dimension(rows):
        return int(columns), int(rows)
    return None


def _is_valid_dimension(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) <= MAX_DIMENSION_DIGITS


def _redirect_to_null(ttys: list[int]) -> None:
    """Redirect a closed terminal's file descriptors to /dev/null so that the interpreter can exit without an error."""
    null_fd = os.open(os.devnull, os.O_RDWR)
    for fd in ttys:
        with contextlib.suppress(OSError):
            os.dup2(null_fd, fd)


@contextlib.contextmanager
def _tolerate_terminal_errors(report_loss: Callable[[], None]) -> Iterator[None]:
    """Queue writes to stderr inside this context, and call `report_loss` instead of raising when one fails."""
    previous_stderr = sys.stderr
    real_stderr = sys.__stderr__
    if real_stderr is None:
        yield
        return
    wrapped_stream = cast(Any, TolerantStream(QueuedStream(real_stderr), report_loss))
    sys.stderr = sys.__stderr__ = wrapped_stream  # type: ignore[misc]
    try:
        yield
    finally:
        sys.stderr = previous_stderr
        sys.__stderr__ = real_stderr  # type: ignore[misc]


async def _run_until_exit(app: ConsoleApp, mouse: bool, ttys: list[int], size: tuple[int, int]) -> int:
    install_thread_pool()
    loop = asyncio.get_running_loop()
    for number in EXIT_SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:
            loop.add_signal_handler(number, _handle_signal, app, number)

    def end_if_terminal_gone() -> None:
        if is_terminal_gone(ttys):
            loop.call_soon_threadsafe(app.close_and_exit, "the terminal was closed", HANGUP_EXIT_CODE)

    app.on_driver = lambda: _guard_resume(ttys)
    terminal_watch = loop.create_task(_watch_terminal(app, ttys), name="terminal")
    memory_release = loop.create_task(_release_memory_periodically(), name="memory")
    try:
        with _tolerate_terminal_errors(end_if_terminal_gone):
            await app.run_async(mouse=mouse, size=size)
    finally:
        terminal_watch.cancel()
        memory_release.cancel()
        if is_terminal_gone(ttys):
            app.shutdown.code = app.shutdown.code or HANGUP_EXIT_CODE
        await app.shutdown.begin("the console exited", CRASH_EXIT_CODE if app.crash else 0)
    return app.shutdown.choose_exit_code(app.return_code)


async def _release_memory_periodically() -> None:
    while True:
        await asyncio.sleep(calculate_beat_delay(MEMORY_RELEASE_PERIOD_S))
        release_cached_memory()  # This runs between polls. It holds the GIL, so a thread would not help.


def _guard_resume(ttys: list[int]) -> None:
    """Ignore SIGCONT once the terminal is closed.

    A hangup sends SIGCONT after SIGHUP. Textual would treat it as a resume and try to draw on the closed terminal.
    """
    resume = signal.getsignal(signal.SIGCONT)

    def on_continue(number: int, frame: FrameType | None) -> None:
        if callable(resume) and not is_terminal_gone(ttys):
            resume(number, frame)

    signal.signal(signal.SIGCONT, on_continue)


def _handle_signal(app: ConsoleApp, number: signal.Signals) -> None:
    app.close_and_exit(signal.Signals(number).name, 128 + number)


async def _watch_terminal(app: ConsoleApp, ttys: list[int]) -> None:
    """Exit the app when the terminal closes. Polling is needed when SIGHUP is ignored and nothing is being drawn."""
    while ttys:
        await asyncio.sleep(calculate_beat_delay(TERMINAL_CHECK_PERIOD_S))
        if is_terminal_gone(ttys):
            app.close_and_exit("the terminal was closed", HANGUP_EXIT_CODE)
            return
