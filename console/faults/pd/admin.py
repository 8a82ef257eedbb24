"""Sends PD API requests for faults. The first member that can answer is used, and failures raise PlatformError."""

import contextlib
from collections.abc import Awaitable, Callable, Iterator
from contextvars import ContextVar
from http import HTTPStatus
from typing import Any

from console.faults.lab import Lab
from console.model.platform import PlatformError
from console.model.retry import Backoff
from console.tikv.cluster_identity import ClusterIdentity

ORDER_TIMEOUT_S = 4.0  # a request may have to wait for a new leader
ELECTION_TIMEOUT_S = 10.0
RETRY_DELAY_S = 0.5
_TRANSIENT_STATUSES = (0, HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS)  # 0: no response
# PD also uses status 500 for these refusals, which a retry cannot change.
_PERMANENT_ERRORS = ("ErrStoreNotFound", "ErrRegionNotFound", "ErrSchedulerExisted", "no valid pd to transfer")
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
    # Each PD release words its election errors differently, so any server error may be transient.
    is_transient = response.status in _TRANSIENT_STATUSES or response.status >= HTTPStatus.INTERNAL_SERVER_ERROR
    retryable = is_transient and not any(text in response.text for text in _PERMANENT_ERRORS)
    may_be_forwarded = "redirect" in response.text.lower()
    is_rejection = response.status == HTTPStatus.INTERNAL_SERVER_ERROR and not may_be_forwarded
    message = f"PD: {method} {path}: {response.failure}"
    raise PlatformError(message, response.status or None, retryable=retryable, is_rejection=is_rejection)


async def find_leader(lab: Lab) -> str:
    """Return the name of the PD leader. Raises PlatformError."""
    response = await request_pd(lab, "GET", "/leader")
    if not isinstance(response, dict) or not response.get("name"):
        raise PlatformError("PD currently has no leader")
    return str(response["name"])


async def require_stores(lab: Lab) -> list[dict[str, Any]]:
    """Return PD's stores. Raises a retryable PlatformError if there are none, which means that the read failed."""
    rows = await lab.pd_queries.list_stores()
    if not rows:
        raise PlatformError("failed to read the store list from PD", retryable=True)
    return rows


async def retry_transient[T](request: Callable[[], Awaitable[T]], timeout_s: float = ELECTION_TIMEOUT_S) -> T:
    """Repeat an idempotent request until it succeeds. Raises its PlatformError if that is permanent or time is up."""
    return await Backoff(timeout_s=timeout_s, max_delay_s=RETRY_DELAY_S).retry(request)
