"""Sends PD API requests for faults. The first member that can answer is used, and failures raise PlatformError."""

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
# PD returns these errors during a leader election. The same request succeeds a few seconds later.
_LEADERLESS_ERRORS = ("ErrRedirect", "ErrLeaderNil", "ErrNotBootstrapped", "ErrServerNotStarted")
_expected_cluster = ContextVar("expected_cluster", default="")


@contextlib.contextmanager
def expect_cluster(cluster_id: str) -> Iterator[None]:
    """Require every write in the block, including its child tasks, to verify the cluster ID first.

    An empty ID disables the check.
    """
    token = _expected_cluster.set(cluster_id)
    try:
        yield
    finally:
        _expected_cluster.reset(token)


def build_identity(lab: Lab) -> ClusterIdentity:
    """Return a `ClusterIdentity` for the cluster ID set by `expect_cluster`."""
    return ClusterIdentity(lab.pd, _expected_cluster.get())


async def request_pd(lab: Lab, method: str, path: str, body: Any = None) -> Any:
    """Send a request to PD and return the decoded response. `path` is relative to the PD API root.

    Raises:
        PlatformError: The request failed. `missing` is set for a 404.
        ClusterReplacedError: A write was about to go to a cluster other than the expected one.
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
    """Return the name of the PD leader. Raises PlatformError."""
    response = await request_pd(lab, "GET", "/leader")
    if not isinstance(response, dict) or not response.get("name"):
        raise PlatformError("PD currently has no leader")
    return str(response["name"])
