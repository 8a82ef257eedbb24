"""Moves writes to the standard streams off the event loop.

A write blocks after ctrl+s, on a stalled SSH link or on a full pipe. On the event loop, that would also stop abort
conditions, expiry and lease renewal. Inside `queue_output`, one thread performs the writes of every `QueuedStream` in
their original order:

    stdout = QueuedStream(sys.stdout)
    with queue_output():
        asyncio.run(work(stdout))  # Never blocks on stdout.
"""

import contextlib
import sys
import threading
from collections import deque
from collections.abc import Iterator
from typing import Any, TextIO

# On overflow, the oldest writes are dropped. A result comes last and a JSON document is one write, so both are kept.
MAX_QUEUED_WRITES = 50_000
MAX_FLUSH_WAIT_S = 0.02
DROP_NOTICE = "chaos-console: output was blocked, so its oldest lines were dropped\n"
_STDERR = sys.__stderr__  # The dashboard later replaces it with a queued stream.


class QueuedStream:
    """A text stream wrapper that does not block inside `queue_output`, and writes directly outside of it.

    If a queued write fails, the next `write` or `flush` raises its error.
    """

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._error: Exception | None = None

    def write(self, text: str) -> int:
        self._raise_error()
        if not _QUEUE.put(self, text):
            wait_for_output()
            self._stream.write(text)
        return len(text)

    def flush(self) -> None:
        if _QUEUE.is_open:
            _QUEUE.wait_briefly()
        else:
            wait_for_output()
            self._stream.flush()
        self._raise_error()

    def deliver(self, text: str) -> None:
        """Perform a queued write, which may block."""
        try:
            self._stream.write(text)
            self._stream.flush()
        except Exception as error:  # noqa: BLE001 - re-raised in the caller
            self._error = error

    def _raise_error(self) -> None:
        error, self._error = self._error, None
        if error is not None:
            raise error

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


class _OutputQueue:
    """The pending writes of all streams. Its thread ends with the last block, so that the process can fork again."""

    def __init__(self) -> None:
        self.writes: deque[tuple[QueuedStream, str]] = deque(maxlen=MAX_QUEUED_WRITES)
        self._changed = threading.Condition()
        self._thread: threading.Thread | None = None
        self._open_blocks = 0
        self._is_idle = True  # Nothing is queued or being written.
        self._is_behind = False  # A flush has timed out since the queue was last idle.
        self._has_dropped = False
        self._has_reported_drop = False

    @property
    def is_open(self) -> bool:
        return self._open_blocks > 0

    @contextlib.contextmanager
    def open(self) -> Iterator[None]:
        with self._changed:
            self._open_blocks += 1
        try:
            yield
        finally:
            with self._changed:
                self._open_blocks -= 1
                self._changed.notify_all()
                thread = None if self.is_open else self._thread
            if thread is not None:
                self.wait()
                thread.join()

    def put(self, stream: QueuedStream, text: str) -> bool:
        """Queue a write. Returns False if the caller must perform it."""
        with self._changed:
            if not self.is_open:
                return False
            if self._thread is None:
                thread = threading.Thread(target=self._deliver_writes, name="output", daemon=True)
                try:
                    thread.start()
                except RuntimeError:  # The process limit has been reached.
                    return False
                self._thread = thread
            self._has_dropped |= len(self.writes) == self.writes.maxlen
            self.writes.append((stream, text))
            self._is_idle = False
            self._changed.notify_all()
            return True

    def wait(self, timeout_s: float | None = None) -> bool:
        with self._changed:
            return self._changed.wait_for(lambda: self._is_idle, timeout_s)

    def wait_briefly(self) -> None:
        """Wait unless the output is known to be blocked, so that a closed pipe normally fails the write that hit it."""
        with self._changed:
            self._is_behind = self._is_behind or not self.wait(MAX_FLUSH_WAIT_S)

    def _deliver_writes(self) -> None:
        while write := self._take_write():
            stream, text = write
            stream.deliver(text)

    def _take_write(self) -> tuple[QueuedStream, str] | None:
        """Wait for the next write. Returns None once the queue is closed and empty."""
        with self._changed:
            if self._has_dropped and not self._has_reported_drop and _STDERR is not None:
                self._has_reported_drop = True
                return QueuedStream(_STDERR), DROP_NOTICE
            if not self.writes:
                self._is_idle = True
                self._is_behind = self._has_dropped = self._has_reported_drop = False
                self._changed.notify_all()
                self._changed.wait_for(lambda: self.writes or not self.is_open)
            if self.writes:
                return self.writes.popleft()
            self._thread = None
            return None


_QUEUE = _OutputQueue()


def queue_output() -> contextlib.AbstractContextManager[None]:
    """Queue writes during the block. Blocks can be nested, and the outermost one ends when everything is written."""
    return _QUEUE.open()


def wait_for_output() -> None:
    """Block until every queued write has been performed."""
    _QUEUE.wait()


def count_queued_writes() -> int:
    return len(_QUEUE.writes)
