"""The proof that the cluster behind some addresses is still the one for which a write was allowed.

PD gives a cluster a random id at its first start. A new cluster may have the same names, ports and store ids.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any

from console.model.platform import PlatformError

from .pd_client import OTHER_CLUSTER, PdClient, PdResponse, read_cluster_id

MAX_CLUSTER_ID = 2**64 - 1


class ClusterReplacedError(PlatformError):
    """Another cluster answers at the addresses of the expected one."""

    def __init__(self, evidence: str) -> None:
        super().__init__(f"the cluster was replaced ({evidence}); the new one was not modified")


async def request_cluster_id(pd: PdClient) -> str:
    """Return the id of the cluster whose PD answers now. Raises PlatformError."""
    response = await pd.request_any("GET", "/members")
    cluster_id = read_cluster_id(response.body)
    is_number = cluster_id.isascii() and cluster_id.isdecimal() and len(cluster_id) <= len(str(MAX_CLUSTER_ID))
    if not is_number or int(cluster_id) > MAX_CLUSTER_ID:
        raise PlatformError(
            f"failed to get the cluster ID from PD ({response.failure})", retryable=not response.decided
        )
    return cluster_id


class ClusterIdentity:
    """The id of one cluster, and whether another cluster has been found in its place.

    Args:
        cluster_id: Empty for work that a version without this proof has journalled. Nothing is proved then.
    """

    def __init__(self, pd: PdClient, cluster_id: str) -> None:
        self.cluster_id = cluster_id
        self.is_gone = False  # PD itself has told another id
        self._pd = pd
        self._replacement: ClusterReplacedError | None = None
        self._is_replaced = asyncio.Event()

    def raise_if_replaced(self) -> None:
        """Raise ClusterReplacedError if another cluster has been found. Nobody is asked."""
        if self._replacement is not None:
            raise self._replacement

    async def prove(self) -> None:
        """Ask PD for its id. Raises ClusterReplacedError, and PlatformError if PD does not tell it."""
        self.raise_if_replaced()
        if self.cluster_id and (found_id := await request_cluster_id(self._pd)) != self.cluster_id:
            self._note_other_id(found_id)
            self.raise_if_replaced()

    async def refute(self) -> None:
        """Raise ClusterReplacedError if PD tells another id. A silent PD refutes nothing."""
        with contextlib.suppress(PlatformError):
            await self.prove()
        self.raise_if_replaced()

    async def note_refusal(self, store: str) -> None:
        """Note that a store has refused the id. While PD confirms it, only that store is a stranger."""
        try:
            await self.prove()
        except PlatformError:
            self._note_replacement(f"the store at {store}'s address rejects cluster ID {self.cluster_id}")

    async def request_pd(
        self, method: str, path: str, body: Any = None, *, deadline_s: float | None = None
    ) -> PdResponse:
        """Send a request only to a member that has just told the id. Raises ClusterReplacedError."""
        self.raise_if_replaced()
        response = await self._pd.request_any(method, path, body, deadline_s=deadline_s, cluster_id=self.cluster_id)
        if response.error == OTHER_CLUSTER:
            self._note_other_id(response.message)
            self.raise_if_replaced()
        return response

    @contextlib.asynccontextmanager
    async def cancel_on_replacement(self) -> AsyncIterator[None]:
        """Cancel a block as soon as any user of this identity finds another cluster. Raises ClusterReplacedError."""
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
