"""Requests to PD on behalf of faults, answered by the first member that can decide, with errors as PlatformError."""

from __future__ import annotations

from typing import Any

from console.faults.lab import Lab
from console.model.observation import PROXY_AWAY
from console.model.platform import PlatformError

ORDER_TIMEOUT_S = 4.0  # a request may have to wait for a new leader
# A member answers so while PD changes its leader, and the same request succeeds a few seconds later.
_LEADERLESS_ERRORS = ("ErrRedirect", "ErrLeaderNil", "ErrNotBootstrapped", "ErrServerNotStarted")


async def ask(lab: Lab, method: str, path: str, body: Any = None) -> Any:
    """Return the decoded answer; `path` is relative to PD's API. Raises PlatformError (`missing` for a 404)."""
    answer = await lab.pd.ask_any(method, path, body, deadline_s=ORDER_TIMEOUT_S)
    if answer.ok:
        return answer.body
    is_away = answer.status in (0, PROXY_AWAY) or any(name in answer.text for name in _LEADERLESS_ERRORS)
    raise PlatformError(f"PD: {method} {path}: {answer.failure}", answer.status or None, away=is_away)


async def find_leader(lab: Lab) -> str:
    """Return the name of PD's leader. Raises PlatformError."""
    answer = await ask(lab, "GET", "/leader")
    if not isinstance(answer, dict) or not answer.get("name"):
        raise PlatformError("PD has no leader at present")
    return str(answer["name"])
