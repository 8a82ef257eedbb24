"""The base class for controllers that run a cluster client in a separate process."""

import asyncio
from collections.abc import Awaitable, Callable

from console.model.consistency import CheckPreview
from console.model.session.session_events import Noted, SessionEvent
from console.monitor.observe.supervised_source import Emit
from console.session.resources import SessionResources
from console.storage import StorageError
from console.workloads.consistency.config import (
    RemovalResult,
    RunningClient,
    remove_abandoned_keys,
)

CLOSE_TIMEOUT_S = 10.0  # after this, the recorder continues its cleanup without the console


class ClientController[State]:
    """Owns a check or workload process, and the task that reads its reports."""

    def __init__(self, resources: SessionResources, feed: Emit, emit: Callable[[SessionEvent], None]) -> None:
        self._resources = resources
        self._feed = feed
        self._emit = emit
        self._process: RunningClient[State] | None = None
        self._following: asyncio.Task[None] | None = None
        self._has_begun = asyncio.Event()
        self._starting = asyncio.Lock()
        self._reported_wait = ""

    @property
    def is_running(self) -> bool:
        """Whether this session's client process is running."""
        return self._following is not None and not self._following.done()

    async def _retry_preview(self, preview: Callable[[], Awaitable[CheckPreview]]) -> CheckPreview:
        if self._resources.actor is None:
            return await preview()
        backoff = self._resources.actor.lab.wait_for("the cluster")
        return await backoff.retry(preview, lambda each: each.refusal if each.is_transient else "")

    def _report_wait(self, text: str) -> None:
        """Report once what the process is waiting for, which each of its states repeats."""
        if text and text != self._reported_wait and self._resources.actor is not None:
            self._resources.actor.lab.report_wait(text)
        self._reported_wait = text

    async def _wait_until_begun(self) -> None:
        """Wait for the process to start or fail. A cancellation stops it, so that it cannot start unattended later."""
        process = self._process
        assert process is not None
        try:
            await self._has_begun.wait()
        except asyncio.CancelledError:
            process.stop()
            raise

    async def remove_abandoned_keys(self) -> None:
        """Delete the keys left by crashed checks and workloads, and report the result in the timeline."""
        resources = self._resources
        actor = resources.actor
        if actor is None or resources.read_only:
            return
        try:
            messages = await remove_abandoned_keys(actor.lab, actor.db, resources.settings)
        except (StorageError, OSError) as error:
            message = f"keys from an earlier consistency check or workload may remain: {error}"
            messages = [RemovalResult(message, may_remain=True)]
        for message, failed in messages:
            self._emit(Noted(resources.clock.now(), "revert", message, "bad" if failed else "warn"))

    async def close(self) -> None:
        """Stop the process and give it time to delete its keys. With an embedded simulator, kill it immediately."""
        if self._process is None or self._following is None or not self.is_running:
            return
        process = self._process
        following = self._following
        process.stop()
        await asyncio.wait({following}, timeout=0 if self._resources.embedded else CLOSE_TIMEOUT_S)
        following.cancel()
        if self._resources.embedded:
            await asyncio.to_thread(process.kill)
