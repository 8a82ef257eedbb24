"""The base class for controllers that run a cluster client in a separate process."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Generic, TypeVar

from console.consistency.config import (
    RemovalResult,
    RunningClient,
    remove_abandoned_keys,
)
from console.model.session_events import Noted, SessionEvent
from console.observe.supervised_source import Emit
from console.storage import StorageError

from .resources import SessionResources

CLOSE_TIMEOUT_S = 10.0  # after this, the recorder continues its cleanup without the console
State = TypeVar("State")


class ClientController(Generic[State]):
    """Owns a check or workload process, and the task that reads its reports."""

    def __init__(self, resources: SessionResources, feed: Emit, emit: Callable[[SessionEvent], None]) -> None:
        self._resources = resources
        self._feed = feed
        self._emit = emit
        self._process: RunningClient[State] | None = None
        self._following: asyncio.Task[None] | None = None
        self._has_begun = asyncio.Event()
        self._starting = asyncio.Lock()

    @property
    def is_running(self) -> bool:
        """Whether this session's client process is running."""
        return self._following is not None and not self._following.done()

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
