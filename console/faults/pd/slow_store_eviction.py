"""Ends the leader eviction that PD starts for a slow store, which would otherwise outlast the fault.

`evict-slow-store-scheduler` evicts a store's leaders when its slow score reaches 100. The eviction ends
`recovery-duration` (30 minutes by default) after the score has dropped to 1, which itself takes minutes (PD 8.5,
pkg/schedule/schedulers/evict_slow_store.go).

Removing the scheduler releases the store, so a revert removes and re-adds it. Its settings are written to the journal
before the fault starts. If the process dies between the two requests, the next revert restores the scheduler.
"""

import asyncio
import json
import time
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from console.faults.kind import Check, SettingsUndo, Undo, finish_despite_cancel
from console.faults.lab import Lab, read_loop_time
from console.model.component import Role
from console.model.health.health_problems import SLOW_SCORE, may_be_held
from console.model.platform import PlatformError
from console.tikv.pd_curl import format_pd_curl
from console.tikv.pd_responses import reduce_slow_stores
from console.util.finite_number import parse_int

from . import admin as pd_admin

SCHEDULER = "evict-slow-store-scheduler"
CONFIG_PATH = f"/scheduler-config/{SCHEDULER}"
UNDO_KEY: Final = "slow_store_scheduler"
DEFAULT_RECOVERY_S = 1800
DEFAULT_SETTINGS = {"recovery-duration": DEFAULT_RECOVERY_S, "batch": 3, "enable-network-slow-store": False}
SCORE_TIMEOUT_S = 18.0  # the score drops after a full 3s round, and reaches PD with the next heartbeat
POLL_S = 0.5
_RELEASED = f"{SCHEDULER} has released"
WARNING = "PD may evict all leaders from a slow store for 30 minutes or more; the revert tries to cancel this"


class _SchedulerState(NamedTuple):
    """What PD reports about the running scheduler."""

    settings: dict[str, int]  # the keys of `DEFAULT_SETTINGS` that this PD version has
    recovery_s: int  # how long an eviction lasts after the slow score has dropped
    evicted_store_ids: list[Any]
    omits_evicted_stores: bool  # older PD versions never list them, so they must be inferred from slow scores


async def plan_release(lab: Lab) -> SettingsUndo:
    """Return the settings of `evict-slow-store-scheduler`, so that a revert can recreate it.

    The result is empty if the scheduler is not running or cannot be read. It is also empty if the scheduler is already
    evicting a store, because a revert must not end an eviction that the fault did not cause.
    """
    try:
        scheduler = await _read_scheduler(lab)
    except PlatformError:  # the revert result will report the eviction instead
        return {}
    if scheduler is None or scheduler.evicted_store_ids:
        return {}
    return {UNDO_KEY: scheduler.settings}


async def release_store(lab: Lab, undo: Undo) -> list[Check]:
    """End an eviction caused by the fault, keeping the scheduler's settings. This is idempotent.

    Returns no checks if nothing was changed: there is no such eviction, the store is still slow, or the scheduler has
    been reconfigured since the fault started.
    """
    original_settings = undo.get(UNDO_KEY)
    if not isinstance(original_settings, dict):
        return []
    try:
        await pd_admin.retry_transient(lambda: _read_scheduler(lab))
    except PlatformError:  # another fault may have taken PD down, which must not fail this revert
        return [Check(ok=True, message="PD did not report its slow-store eviction status")]
    try:
        return await pd_admin.retry_transient(lambda: _release_once(lab, undo, original_settings), SCORE_TIMEOUT_S)
    except PlatformError as error:
        return [Check(ok=False, message=f"{SCHEDULER} may be missing or changed ({error}); revert again")]


async def _release_once(lab: Lab, undo: Undo, original_settings: dict[str, int]) -> list[Check]:
    scheduler = await _read_scheduler(lab)
    if scheduler is None or _has_lost_settings(scheduler, original_settings):  # an earlier attempt was interrupted
        await _restore_scheduler(lab, original_settings)
        return [Check(ok=True, message=f"{SCHEDULER} restored with its settings")]
    if scheduler.settings != original_settings:  # reconfigured by someone else
        return []
    return await _end_eviction(lab, undo, scheduler, original_settings)


async def _end_eviction(lab: Lab, undo: Undo, scheduler: _SchedulerState, settings: dict[str, int]) -> list[Check]:
    """Recreate the scheduler once the affected store is no longer slow. Raises PlatformError."""
    if len(scheduler.evicted_store_ids) != 1:  # With more than one, this would release the other stores too.
        return []
    name = await _wait_for_score_drop(lab, undo, scheduler)
    if not name:
        return []
    await finish_despite_cancel(_recreate_scheduler(lab, settings))
    return [Check(ok=True, message=f"{_RELEASED} {name}: leaders return once its slow score is below 80")]


async def describe_eviction(lab: Lab, undo: Undo, checks: Sequence[Check] = ()) -> str:
    """Return a message if PD is still evicting leaders from an affected store, or else an empty string.

    The result is also empty if PD cannot be queried, or if the revert's `checks` show a release. A released store
    still looks evicted until its leaders return.
    """
    if any(check.message.startswith(_RELEASED) for check in checks):
        return ""
    if undo.get("role") != Role.STORE.value and UNDO_KEY not in undo:
        return ""
    try:
        return await describe_any_eviction(lab, undo)
    except PlatformError:
        return ""


async def describe_any_eviction(lab: Lab, undo: Undo | None = None) -> str:
    """Describe the eviction of a slow store, limited to a fault's target if `undo` is given. Raises PlatformError."""
    scheduler = await _read_scheduler(lab)
    if scheduler is None:
        return ""
    store = await _find_evicted_store(lab, undo, scheduler)
    if store is None:
        return ""
    if not scheduler.recovery_s:
        return f"PD marked {store['component']} as slow and probably keeps its leaders evicted for a few minutes"
    end = datetime.fromtimestamp(time.time() + scheduler.recovery_s, UTC)
    verb = "probably keeps" if scheduler.omits_evicted_stores else "keeps"
    remedy = format_pd_curl(await lab.find_pd_endpoint(), "POST", f"{CONFIG_PATH}/config", {"recovery-duration": 60})
    return (
        f"PD marked {store['component']} as slow and {verb} its leaders evicted until {end:%H:%M}Z or a few minutes "
        f"later. To cancel sooner, run `{remedy}`, and set it back to {scheduler.recovery_s} once the store has leaders"
    )


async def _read_scheduler(lab: Lab) -> _SchedulerState | None:
    """Return the scheduler's state, or None if it is not running. Raises PlatformError."""
    try:
        body = await pd_admin.request_pd(lab, "GET", f"{CONFIG_PATH}/list")
    except PlatformError as error:
        if error.missing:
            return None
        raise
    if isinstance(body, dict):
        scheduler = _parse_scheduler(body)
    else:  # Up to PD 7.5, the scheduler has no settings and responds with plain text.
        scheduler = _SchedulerState(settings={}, recovery_s=0, evicted_store_ids=[], omits_evicted_stores=True)
    if not scheduler.omits_evicted_stores:
        return scheduler
    rows = await pd_admin.require_stores(lab)
    return scheduler._replace(evicted_store_ids=[row["id"] for row in rows if _may_be_evicted(row)])


def _parse_scheduler(body: dict[str, Any]) -> _SchedulerState:
    evicted_store_ids = []
    for key in ("evict-stores", "paused-network-slow-stores"):
        if isinstance(body.get(key), list):
            evicted_store_ids += body[key]
    return _SchedulerState(
        settings={name: body[name] for name in DEFAULT_SETTINGS if isinstance(body.get(name), int)},
        recovery_s=parse_int(body.get("recovery-duration")) or DEFAULT_RECOVERY_S,
        evicted_store_ids=evicted_store_ids,
        omits_evicted_stores=bool(body) and reduce_slow_stores(body)["stores"] is None,
    )


def _has_lost_settings(scheduler: _SchedulerState, original_settings: dict[str, int]) -> bool:
    """Return whether the scheduler has been reset from custom settings to PD's defaults."""
    has_default_settings = scheduler.settings.items() <= DEFAULT_SETTINGS.items()
    # A store that was just released still looks evicted, so an inferred eviction does not count.
    is_evicting = bool(scheduler.evicted_store_ids) and not scheduler.omits_evicted_stores
    return scheduler.settings != original_settings and has_default_settings and not is_evicting


async def _find_evicted_store(lab: Lab, undo: Undo | None, scheduler: _SchedulerState) -> dict[str, Any] | None:
    """Return PD's entry for the fault's target if its leaders are being evicted, or else None.

    Without a fault, or if it targets the load generator instead of a store, any evicted store matches.
    """
    evicted_ids = scheduler.evicted_store_ids
    if not evicted_ids:
        return None
    rows = await pd_admin.require_stores(lab)
    for row in rows:
        is_affected = undo is None or undo.get("role") == Role.LOAD.value or row["component"] == undo.get("service")
        if is_affected and row["id"] in evicted_ids:
            return row
    return None


def _may_be_evicted(row: dict[str, Any]) -> bool:
    return may_be_held(parse_int(row["slow_score"]), parse_int(row["leaders"]))


async def _wait_for_score_drop(lab: Lab, undo: Undo, scheduler: _SchedulerState) -> str | None:
    """Wait for the evicted store's slow score to drop, so that a new scheduler would not evict it again.

    Returns the store's name, or None if no affected store is evicted or the score does not drop in time.
    """
    deadline = read_loop_time() + SCORE_TIMEOUT_S
    while read_loop_time() < deadline:
        store = await _find_evicted_store(lab, undo, scheduler)
        if store is None:
            return None
        if (parse_int(store["slow_score"]) or 0) < SLOW_SCORE:
            return str(store["component"])
        await asyncio.sleep(POLL_S)
    return None


async def _recreate_scheduler(lab: Lab, settings: dict[str, int]) -> None:
    """Remove the scheduler, which releases its evicted stores, and add it again. Raises PlatformError."""
    try:
        await pd_admin.request_pd(lab, "DELETE", f"/schedulers/{SCHEDULER}")
    except PlatformError as error:
        if not error.missing:  # another process may be reverting the same fault
            raise
    await asyncio.sleep(POLL_S)  # the old scheduler persists its state after PD responds
    await _restore_scheduler(lab, settings)


async def _restore_scheduler(lab: Lab, settings: dict[str, int]) -> None:
    """Add the scheduler if it is missing, then apply and verify the settings. Raises PlatformError."""
    try:
        await pd_admin.request_pd(lab, "POST", "/schedulers", {"name": SCHEDULER})
    except PlatformError:
        if await _read_scheduler(lab) is None:
            raise
    if settings:
        await pd_admin.request_pd(lab, "POST", f"{CONFIG_PATH}/config", settings)
    scheduler = await _read_scheduler(lab)
    applied_settings = {} if scheduler is None else scheduler.settings
    if applied_settings != settings:
        raise PlatformError(f"PD did not apply the settings {json.dumps(settings)}")
