"""The direct path of the kill switch, from the thread that reads the keyboard to the session, past every queue.

If the event loop of the screen does not answer, another process reverts.
"""

from __future__ import annotations

import asyncio
import contextvars
import logging
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

LOG = logging.getLogger(__name__)
T = TypeVar("T")

LOOP_TIMEOUT_S = 1.0  # the time in which the event loop has to answer


class KillPath:
    """The path from a key press to a finished revert.

    `start_revert` begins the revert on the event loop and `is_finished` checks it there; `revert_by_process` lets
    another process revert, at most once per press. Create it on the event loop.
    """

    def __init__(
        self,
        start_revert: Callable[[], None],
        is_finished: Callable[[], bool],
        revert_by_process: Callable[[], None],
        timeout_s: float = LOOP_TIMEOUT_S,
    ) -> None:
        self._start_revert = start_revert
        self._is_finished = is_finished
        self._revert_by_process = revert_by_process
        self._timeout_s = timeout_s
        self._loop = asyncio.get_running_loop()
        self._context = contextvars.copy_context()
        self._pull_lock = threading.Lock()

    def pull_switch(self) -> None:
        """Start the revert from any thread, and return at once."""
        if self._pull_lock.acquire(blocking=False):
            threading.Thread(target=self._revert_to_end, name="kill switch", daemon=True).start()

    def _revert_to_end(self) -> None:
        """Watch the revert until it has finished: an event loop that took the key may still get stuck."""
        try:
            self._call_on_loop(self._start_revert)
            while not self._call_on_loop(self._is_finished):
                time.sleep(self._timeout_s / 4)
        except Exception as error:  # noqa: BLE001 - whatever failed, the faults must be reverted
            if not self._loop.is_closed():  # a closed loop means that the session ended, which reverts everything
                LOG.warning("UI failed to revert (%s); reverting from another process", type(error).__name__)
                self._revert_by_process()
        finally:
            self._pull_lock.release()

    def _call_on_loop(self, function: Callable[[], T]) -> T:
        answer: Future[T] = Future()

        def set_answer() -> None:
            try:
                answer.set_result(function())
            except Exception as error:  # noqa: BLE001 - raised again by the caller that waits for the answer
                answer.set_exception(error)

        self._loop.call_soon_threadsafe(set_answer, context=self._context)
        return answer.result(self._timeout_s)
