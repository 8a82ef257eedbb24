"""Delivers the kill switch from the keyboard thread directly to the session, bypassing the message queues.

If the UI event loop is unresponsive, a separate process reverts the faults.
"""

import asyncio
import contextvars
import logging
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future

LOG = logging.getLogger(__name__)

LOOP_TIMEOUT_S = 1.0  # How long to wait for the event loop to respond.


class KillPath:
    """Starts a kill switch revert and monitors it until it finishes. Must be created on the event loop.

    Args:
        start_revert: Starts the revert. Called on the event loop.
        is_finished: Reports whether the revert has finished. Called on the event loop.
        revert_by_process: The fallback that reverts from a separate process. Called at most once per key press.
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
        """Start the revert and return immediately. Safe to call from any thread."""
        if self._pull_lock.acquire(blocking=False):
            threading.Thread(target=self._revert_to_end, name="kill switch", daemon=True).start()

    def _revert_to_end(self) -> None:
        """Start the revert and poll until it finishes. Use the fallback if the event loop fails or stops responding."""
        try:
            self._call_on_loop(self._start_revert)
            while not self._call_on_loop(self._is_finished):
                time.sleep(self._timeout_s / 4)
        except Exception as error:  # noqa: BLE001 - faults must be reverted after any failure
            if not self._loop.is_closed():  # If the loop is closed, the session ended and reverted all faults.
                LOG.warning("UI failed to revert (%s); reverting from another process", type(error).__name__)
                self._revert_by_process()
        finally:
            self._pull_lock.release()

    def _call_on_loop[T](self, function: Callable[[], T]) -> T:
        answer: Future[T] = Future()

        def set_answer() -> None:
            try:
                answer.set_result(function())
            except Exception as error:  # noqa: BLE001 - re-raised in the waiting thread
                answer.set_exception(error)

        self._loop.call_soon_threadsafe(set_answer, context=self._context)
        return answer.result(self._timeout_s)
