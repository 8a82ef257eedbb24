"""Shows a progress line on stderr while slow work runs."""

import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

SILENT_PERIOD_S = 2.0  # Progress is shown only after this long.
UPDATE_PERIOD_S = 0.5


@contextmanager
def show_progress(title: str, total: float | None = None) -> Iterator[Callable[[float], None]]:
    """Show progress if stderr is a terminal and the block is slow. Yields a callback that takes the amount done.

    A thread draws the line, so the work may block. The block must not print.

    Args:
        title: What is happening. If it is empty, nothing is shown.
        total: The amount of work. Without it, the line shows the elapsed time instead of a percentage.
    """
    began = time.monotonic()
    has_ended = threading.Event()
    done = 0.0

    def update(amount: float) -> None:
        nonlocal done
        done = amount

    def draw() -> None:
        if has_ended.wait(SILENT_PERIOD_S):
            return
        line = ""
        while not has_ended.is_set():
            amount = f"{min(100, int(100 * done / total)):3}%" if total else f"{time.monotonic() - began:.0f}s"
            line = f"{title}: {amount} (ctrl+c cancels)"
            print(f"\r{line}", end="", file=sys.stderr, flush=True)
            has_ended.wait(UPDATE_PERIOD_S)
        print(f"\r{' ' * len(line)}\r", end="", file=sys.stderr, flush=True)

    thread = threading.Thread(target=draw, name="progress", daemon=True)
    if title and sys.stderr.isatty():
        with suppress(RuntimeError):  # The process limit has been reached.
            thread.start()
    try:
        yield update
    finally:
        has_ended.set()
        if thread.is_alive():
            thread.join()
