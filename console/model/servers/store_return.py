"""Decides whether a store has rejoined the cluster after starting.

PD reports a store as Up for 20s after its last heartbeat, so that state counts only if a heartbeat arrived after the
start. Revert verification, rolling restarts, `up`, experiment recovery and the guard all use this check.
"""

from msgspec import Struct

SERVING_STATES = ("Up", "Serving")  # `state_name` values, including the equivalent `node_state` name


class StoreSigns(Struct, frozen=True):
    """The status of a store whose port responds. Both times are seconds on the same clock, or None if unknown."""

    pd_state: str
    running_since: float | None  # when its instance started
    heard_at: float | None  # when PD last received a heartbeat


def find_missing_sign(signs: StoreSigns) -> str:
    """Return why a store has not rejoined yet, or an empty string if it has."""
    if signs.pd_state not in SERVING_STATES:
        return f"PD reports it as {signs.pd_state}"
    if signs.running_since is not None and signs.heard_at is not None and signs.heard_at < signs.running_since:
        return "no heartbeat to PD since it started"
    return ""
