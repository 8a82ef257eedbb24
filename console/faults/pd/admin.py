"""Requests to PD on behalf of faults, answered by the first member that can decide, with errors as PlatformError."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from console.faults.lab import Lab
from console.model.observation import PROXY_UNREACHABLE
from console.model.platform import PlatformError
from console.tikv.cluster_identity import ClusterIdentity

ORDER_TIMEOUT_S = 4.0  # a request may have to wait for a new leader
# A member answers so while PD changes its leader, and the same request succeeds a few seconds later.
_LEADERLESS_ERRORS = ("ErrRedirect", "ErrLeaderNil", "ErrNotBootstrapped", "ErrServerNotStarted")
_expected_cluster = ContextVar("expected_cluster", default="")


@contextlib.contextmanager
def expect_cluster(cluster_id: str) -> Iterator[None]:
    """Let every write of a block, and of the tasks that it starts, first prove this id. An empty one proves nothing."""
    token = _expected_cluster.set(cluster_id)
    try:
        yield
    finally:
        _expected_cluster.reset(token)


def build_identity(lab: Lab) -> ClusterIdentity:
    """Return the identity of the cluster that `expect_cluster` has named."""
    return ClusterIdentity(lab.pd, _expected_cluster.get())


async def request_pd(lab: Lab, method: str, path: str, body: Any = None) -> Any:
    """Return the decoded answer; `path` is relative to PD's API. Raises PlatformError (`missing` for a 404).

    A request that changes something raises ClusterReplacedError in another cluster than the expected one.
    """
    if method == "GET":
        response = await lab.pd.request_any(method, path, body, deadline_s=ORDER_TIMEOUT_S)
    else:
        response = await build_identity(lab).request_pd(method, path, body, deadline_s=ORDER_TIMEOUT_S)
    if response.ok:
        return response.body
    is_unreachable = response.status in (0, PROXY_UNREACHABLE) or any(
        name in response.text for name in _LEADERLESS_ERRORS
    )
    raise PlatformError(f"PD: {method} {path}: {response.failure}", response.status or None, retryable=is_unreachable)


async def find_leader(lab: Lab) -> str:
    """Return the name of PD's leader. Raises PlatformError."""
    response = await request_pd(lab, "GET", "/leader")
    if not isinstance(response, dict) or not response.get("name"):
        raise PlatformError("PD currently has no leader")
    return str(response["name"])
