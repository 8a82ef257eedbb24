"""The one answer to whether a store is back after its start, and what that rests on.

PD calls a store Up for 20 s after its last heartbeat, so its word counts only if it has heard from the store since the
start. Verification after a revert, rolling restarts, `up`, the recovery of experiments and the guard all ask this.
"""

from __future__ import annotations

from msgspec import Struct

SERVING_STATES = ("Up", "Serving")  # state_name; PD also has node_state words for the same


class StoreSigns(Struct, frozen=True):
    """The evidence about a store whose port answers. Both times are of one clock, in seconds; None: unknown."""

    pd_state: str
    running_since: float | None  # the start of its instance
    heard_at: float | None  # its latest heartbeat at PD


def find_missing_sign(signs: StoreSigns) -> str:
    """Return the reason why a store is not back yet, or an empty string if it is."""
    if signs.pd_state not in SERVING_STATES:
        return f"PD reports it as {signs.pd_state}"
    if signs.running_since is not None and signs.heard_at is not None and signs.heard_at < signs.running_since:
        return "no heartbeat to PD since it started"
    return ""
