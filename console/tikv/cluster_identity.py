"""Verifies that a write goes to the intended cluster, and not to a new one that has replaced it.

A new cluster may reuse the same names, ports and store IDs. Its cluster ID is different, because PD generates a random
one on its first start.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any

from console.model.platform import PlatformError

from .pd_client import OTHER_CLUSTER, PdClient, PdResponse, read_cluster_id

MAX_CLUSTER_ID = 2**64 - 1


class ClusterReplacedError(PlatformError):
    """A different cluster is running at the expected cluster's addresses."""

    def __init__(self, evidence: str) -> None:
        super().__init__(f"the cluster was replaced ({evidence}); the new one was not modified")


async def request_cluster_id(pd: PdClient) -> str:
    """Fetch the current cluster ID from PD. Raises PlatformError."""
    response = await pd.request_any("GET", "/members")
    cluster_id = read_cluster_id(response.body)
    is_number = cluster_id.isascii() and cluster_id.isdecimal() and len(cluster_id) <= len(str(MAX_CLUSTER_ID))
    if not is_number or int(cluster_id) > MAX_CLUSTER_ID:
        raise PlatformError(
            f"failed to get the cluster ID from PD ({response.failure})", retryable=not response.decided
        )
    return cluster_id


class ClusterIdentity:
    """Tracks an expected cluster ID, and detects when the cluster has been replaced.

    Args:
        cluster_id: The expected ID. It is empty for journal entries from older versions, which disables the check.
    """

    def __init__(self, pd: PdClient, cluster_id: str) -> None:
        self.cluster_id = cluster_id
        self.is_gone = False  # whether PD has reported a different ID
        self._pd = pd
        self._replacement: ClusterReplacedError | None = None
        self._is_replaced = asyncio.Event()

    def raise_if_replaced(self) -> None:
        """Raise ClusterReplacedError if a replacement has already been detected. This sends no request."""
        if self._replacement is not None:
            raise self._replacement

    async def prove(self) -> None:
        """Verify the cluster ID with PD. Raises ClusterReplacedError, or PlatformError if PD does not report an ID."""
        self.raise_if_replaced()
        if self.cluster_id and (found_id := await request_cluster_id(self._pd)) != self.cluster_id:
            self._note_other_id(found_id)
            self.raise_if_replaced()

    async def refute(self) -> None:
        """Raise ClusterReplacedError if PD reports a different ID. An unreachable PD is not an error."""
        with contextlib.suppress(PlatformError):
            await self.prove()
        self.raise_if_replaced()

    async def note_refusal(self, store: str) -> None:
        """Handle a store that rejected the cluster ID.

        The cluster is treated as replaced unless PD still reports the expected ID, in which case only that store
        belongs to another cluster.
        """
        try:
            await self.prove()
        except PlatformError:
            self._note_replacement(f"the store at {store}'s address rejects cluster ID {self.cluster_id}")

    async def request_pd(
        self, method: str, path: str, body: Any = None, *, deadline_s: float | None = None
    ) -> PdResponse:
        """Send a request to a PD member after verifying its cluster ID. Raises ClusterReplacedError."""
        self.raise_if_replaced()
        response = await self._pd.request_any(method, path, body, deadline_s=deadline_s, cluster_id=self.cluster_id)
        if response.error == OTHER_CLUSTER:
            self._note_other_id(response.message)
            self.raise_if_replaced()
        return response

    @contextlib.asynccontextmanager
    async def cancel_on_replacement(self) -> AsyncIterator[None]:
        """Cancel the `async with` block and raise ClusterReplacedError as soon as the cluster is found to be replaced.

        This does not poll PD. It reacts when another call on this object detects the replacement.
        """
        try:
            async with asyncio.timeout(None) as scope:
                watching_task = asyncio.create_task(self._expire_on_replacement(scope))
                try:
                    yield
                finally:
                    watching_task.cancel()
        except TimeoutError:
            self.raise_if_replaced()
            raise

    async def _expire_on_replacement(self, scope: asyncio.Timeout) -> None:
        await self._is_replaced.wait()
        scope.reschedule(asyncio.get_running_loop().time())

    def _note_other_id(self, found: str) -> None:
        self.is_gone = True
        self._note_replacement(f"its ID changed from {self.cluster_id} to {found}")

    def _note_replacement(self, evidence: str) -> None:
        self._replacement = self._replacement or ClusterReplacedError(evidence)
        self._is_replaced.set()
