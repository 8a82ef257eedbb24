"""Implements the `log_limit` parameter, which shortens the Raft log so that a returning store needs snapshots.

A leader drops the older half of its log once the log reaches `raft-log-gc-count-limit` entries, even if a follower
still needs them. By default, that takes 196,608 writes to one region (docs/facts/tikv.md 3.6).
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

from console.faults.kind import Check, LogLimitPlan, SettingsUndo, SnapshotCount
from console.faults.lab import Lab, read_loop_time, select_active
from console.faults.store_status import (
    list_running,
    read_counters,
    read_raft_settings,
    require_volatile_settings,
    write_raft_settings,
)
from console.model.component import Role
from console.model.fault import Injection
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.util.finite_number import parse_int
from console.util.formatting import pluralize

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
    for injection in live_injections:
        if LOG_LIMIT in injection.undo:
            raise PlatformError(f"injection {injection.id} already lowered the Raft log limit")

    target_names = {target.service for target in targets}
    stores = select_active(await lab.list_reachable(), Role.STORE)
    other_stores = [store for store in stores if store.service not in target_names]
    await require_volatile_settings(lab, other_stores)
    limits = {store.service: await _read_limit(lab, store) for store in other_stores}
    counts = {store.service: await _read_count(lab, store, is_target=store.service in target_names) for store in stores}
    return {LOG_LIMIT: {"entries": int(entries), "stores": limits, "snapshots": counts}}


def describe_log_limit(undo: SettingsUndo) -> list[str]:
    """Return the preview text for restoring the limit."""
    if LOG_LIMIT not in undo:
        return []
    return [f"{STORE_SETTING} is restored on the other stores, and the result shows whether a snapshot was sent"]


async def shorten_logs(lab: Lab, undo: SettingsUndo) -> None:
    """Apply the lowered limit, if the plan has one. A lower original limit is kept. Raises PlatformError."""
    if plan := undo.get(LOG_LIMIT):
        await _write_limits(lab, {store: min(limit, plan["entries"]) for store, limit in plan["stores"].items()})


async def restore_log_limit(lab: Lab, undo: SettingsUndo) -> None:
    """Restore the original limits, if the plan has any. Raises PlatformError."""
    if plan := undo.get(LOG_LIMIT):
        await _write_limits(lab, plan["stores"])


async def verify_log_limit(lab: Lab, undo: SettingsUndo) -> list[Check]:
    """Verify that the original limits are restored. Raises PlatformError."""
    if not (plan := undo.get(LOG_LIMIT)):
        return []
    not_restored = []
    for store in await list_running(lab, plan["stores"]):
        if await _read_limit(lab, store) != plan["stores"][store.service]:
            not_restored.append(store.service)
    names = ", ".join(not_restored) or "no store"
    return [Check(not not_restored, f"{names} has a shortened {STORE_SETTING}", final=False)]


async def describe_snapshots(lab: Lab, undo: SettingsUndo, service: str, wait_s: float) -> str:
    """Describe the snapshots that a recovered store received, according to TiKV's metrics.

    Returns an empty string if the plan has no log limit.
    """
    if not (plan := undo.get(LOG_LIMIT)):
        return ""
    try:
        counts = await _wait_for_snapshots(lab, plan, service, wait_s)
    except PlatformError as error:
        return f"failed to check whether a snapshot was sent: {error}"

    applied_count = counts.pop(service, 0)
    sent_text = pluralize(sum(counts.values()), "snapshot")
    if applied_count or any(counts.values()):
        return f"metrics show the other stores have sent {sent_text} so far, and {service} has applied {applied_count}"
    return (
        f"no snapshot was sent within {wait_s:.0f}s of {service} rejoining: that requires well over {plan['entries']} "
        "writes to one region while it is down"
    )


async def _wait_for_snapshots(lab: Lab, plan: LogLimitPlan, service: str, wait_s: float) -> dict[str, int]:
    """Poll the snapshot counts until `service` has applied a snapshot and the counts stop changing.

    Returns the latest counts, also after `wait_s` seconds. Raises PlatformError.
    """
    deadline = read_loop_time() + wait_s
    previous_counts: dict[str, int] = {}
    while True:
        try:
            counts = await _count_new_snapshots(lab, plan, service)
        except PlatformError as error:
            if error.retryable and read_loop_time() < deadline:
                await asyncio.sleep(SNAPSHOT_POLL_S)
                continue
            raise
        has_settled = counts.get(service) and counts == previous_counts
        if has_settled or read_loop_time() >= deadline:
            return counts
        previous_counts = counts
        await asyncio.sleep(min(SNAPSHOT_POLL_S, wait_s))


async def _count_new_snapshots(lab: Lab, plan: LogLimitPlan, service: str) -> dict[str, int]:
    """Return each store's number of snapshots since the fault was planned.

    Applied snapshots are counted for `service`, and sent snapshots for the other stores.
    """
    counts = {}
    for store in await list_running(lab, (service, *plan["stores"])):
        current = await _read_count(lab, store, is_target=store.service == service)
        before = plan["snapshots"][store.service]
        is_same_process = current["started_at"] == before["started_at"]
        baseline = before["count"] if is_same_process else 0  # A restart resets the counter.
        counts[store.service] = current["count"] - baseline
    return counts


async def _read_count(lab: Lab, store: InstanceFacts, *, is_target: bool) -> SnapshotCount:
    counters = await read_counters(lab, store)
    count = counters.get("snapshots_applied" if is_target else "snapshots_sent", 0.0)
    return {"count": int(count), "started_at": store.started_at}


async def _read_limit(lab: Lab, store: InstanceFacts) -> int:
    limit = parse_int((await read_raft_settings(lab, store)).get(STORE_SETTING))
    if not limit:
        raise PlatformError(f"{store.service} does not report {STORE_SETTING}, so it could not be restored")
    return limit


async def _write_limits(lab: Lab, by_store: Mapping[str, int]) -> None:
    await write_raft_settings(lab, {store: {STORE_SETTING: str(limit)} for store, limit in by_store.items()})
