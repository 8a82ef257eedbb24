"""Implements the `log_limit` parameter, which shortens the Raft log so that a returning store needs snapshots.

A leader drops the older half of its log once the log reaches `raft-log-gc-count-limit` entries, even if a follower
still needs them. By default, that takes 196,608 writes to one region (docs/facts/tikv.md 3.6).
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

from console.model.component import Role
from console.model.fault import Injection
from console.model.platform import PlatformError
from console.observe.instance_facts import InstanceFacts
from console.util.finite_number import parse_int
from console.util.formatting import pluralize

from .kind import Check, LogLimitPlan, SettingsUndo, SnapshotCount
from .lab import Lab, read_loop_time
from .store_status import (
    list_running,
    read_counters,
    read_raft_settings,
    require_volatile_settings,
    write_raft_settings,
)

LOG_LIMIT: Final = "log_limit"  # the parameter name, and its key in the revert plan
STORE_SETTING = "raft-log-gc-count-limit"
MIN_ENTRIES = 11  # TiKV requires a limit above merge-max-log-gap
SNAPSHOT_WAIT_S = 12.0  # counted from the store's verified recovery; leaders notice it before PD does
SNAPSHOT_POLL_S = 2.0  # serving a metrics page is expensive for a store


async def plan_log_limit(
    lab: Lab, targets: Sequence[InstanceFacts], entries: float, live_injections: Sequence[Injection]
) -> SettingsUndo:
    """Return the current limits and snapshot counts for the revert plan, or nothing if `entries` is 0.

    Raises PlatformError.
    """
    if not entries:
        return {}
    if entries < MIN_ENTRIES or any(target.role is not Role.STORE for target in targets):
        raise PlatformError(f"{LOG_LIMIT} applies only to stores and must be 0 or at least {MIN_ENTRIES} entries")
    if other_injection := next((i for i in live_injections if LOG_LIMIT in i.undo), None):
        raise PlatformError(f"injection {other_injection.id} already lowered the Raft log limit")
    absent = {target.service for target in targets}
    stores = [c for c in await lab.list_reachable() if c.role is Role.STORE and c.running and not c.paused]
    await require_volatile_settings(lab, (store for store in stores if store.service not in absent))
    limits = {store.service: await _read_limit(lab, store) for store in stores if store.service not in absent}
    counts = {store.service: await _read_count(lab, store, store.service in absent) for store in stores}
    return {LOG_LIMIT: {"entries": int(entries), "stores": limits, "snapshots": counts}}


def describe_log_limit(undo: SettingsUndo) -> list[str]:
    """Return the preview text for restoring the limit."""
    if LOG_LIMIT not in undo:
        return []
    return [f"{STORE_SETTING} is restored on the other stores, and the result shows whether a snapshot was sent"]


async def shorten_logs(lab: Lab, undo: SettingsUndo) -> None:
    """Apply the lowered limit, if the plan has one. Raises PlatformError."""
    if plan := undo.get(LOG_LIMIT):
        await _write_limits(lab, dict.fromkeys(plan["stores"], plan["entries"]))


async def restore_log_limit(lab: Lab, undo: SettingsUndo) -> None:
    """Restore the original limits, if the plan has any. Raises PlatformError."""
    if plan := undo.get(LOG_LIMIT):
        await _write_limits(lab, plan["stores"])


async def verify_log_limit(lab: Lab, undo: SettingsUndo) -> list[Check]:
    """Verify that the original limits are restored. Raises PlatformError."""
    if not (plan := undo.get(LOG_LIMIT)):
        return []
    stores = await list_running(lab, plan["stores"])
    wrong = [store.service for store in stores if await _read_limit(lab, store) != plan["stores"][store.service]]
    return [Check(not wrong, f"{', '.join(wrong) or 'no store'} has a shortened {STORE_SETTING}", final=False)]


async def describe_snapshots(lab: Lab, undo: SettingsUndo, service: str, wait_s: float) -> str:
    """Describe the snapshots that a recovered store received, according to TiKV's metrics.

    Returns an empty string if the plan has no log limit.
    """
    if not (plan := undo.get(LOG_LIMIT)):
        return ""
    deadline = read_loop_time() + wait_s
    before: dict[str, int] = {}
    while True:
        try:
            gains = await _count_new_snapshots(lab, plan, service)
        except PlatformError as error:
            if error.retryable and read_loop_time() < deadline:
                await asyncio.sleep(SNAPSHOT_POLL_S)
                continue
            return f"failed to check whether a snapshot was sent: {error}"
        has_settled = gains.get(service) and gains == before
        if has_settled or read_loop_time() >= deadline:
            break
        before = gains
        await asyncio.sleep(min(SNAPSHOT_POLL_S, wait_s))
    applied_count = gains.pop(service, 0)
    sent_text = pluralize(sum(gains.values()), "snapshot")
    if applied_count or any(gains.values()):
        return f"metrics show the other stores have sent {sent_text} so far, and {service} has applied {applied_count}"
    return (
        f"no snapshot was sent within {wait_s:.0f}s of {service} rejoining: that requires well over {plan['entries']} "
        "writes to one region while it is down"
    )


async def _count_new_snapshots(lab: Lab, plan: LogLimitPlan, service: str) -> dict[str, int]:
    """Return each store's number of snapshots since the fault was planned.

    Applied snapshots are counted for `service`, and sent snapshots for the other stores.
    """
    gains = {}
    for store in await list_running(lab, (service, *plan["stores"])):
        now = await _read_count(lab, store, store.service == service)
        before = plan["snapshots"][store.service]
        is_same_process = now["started_at"] == before["started_at"]
        gains[store.service] = now["count"] - (before["count"] if is_same_process else 0)
    return gains


async def _read_count(lab: Lab, store: InstanceFacts, is_absent: bool) -> SnapshotCount:
    counters = await read_counters(lab, store)
    count = counters.get("snapshots_applied" if is_absent else "snapshots_sent", 0.0)
    return {"count": int(count), "started_at": store.started_at}


async def _read_limit(lab: Lab, store: InstanceFacts) -> int:
    limit = parse_int((await read_raft_settings(lab, store)).get(STORE_SETTING))
    if not limit:
        raise PlatformError(f"{store.service} does not report {STORE_SETTING}, so it could not be restored")
    return limit


async def _write_limits(lab: Lab, by_store: Mapping[str, int]) -> None:
    await write_raft_settings(lab, {store: {STORE_SETTING: str(limit)} for store, limit in by_store.items()})
