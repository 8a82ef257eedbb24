"""Ends the leader eviction that PD starts for a slow store, which would otherwise outlast the fault.

`evict-slow-store-scheduler` evicts a store's leaders when its slow score reaches 100. The eviction ends
`recovery-duration` (30 minutes by default) after the score has dropped to 1, which itself takes minutes (PD 8.5,
pkg/schedule/schedulers/evict_slow_store.go).

Removing the scheduler releases the store, so a revert removes and re-adds it. Its settings are written to the journal
before the fault starts. If the process dies between the two requests, the next revert restores the scheduler.
"""

from __future__ import annotations

import asyncio
import json
import time
from datetime import UTC, datetime
from typing import Any, Final

from console.faults.kind import Check, SettingsUndo, Undo, finish_despite_cancel
from console.faults.lab import Lab, read_loop_time
from console.model.component import Role
from console.model.health.health_problems import SLOW_SCORE, may_be_held
from console.model.platform import PlatformError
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
WARNING = "PD may evict all leaders from a slow store for 30 minutes or more; the revert tries to cancel this"


async def plan_release(lab: Lab) -> SettingsUndo:
    """Return the scheduler's settings for the revert plan.

    Returns nothing if the scheduler is not running or is already evicting a store, since the fault did not cause that
    eviction.
    """
    try:
        config = await _read_config(lab)
    except PlatformError:  # the revert result will report the eviction instead
        return {}
    if config is None or _list_held_stores(config):
        return {}
    return {UNDO_KEY: _get_settings(config)}


async def release_store(lab: Lab, undo: Undo) -> list[Check]:
    """End an eviction caused by the fault, keeping the scheduler's settings. This is idempotent.

    Returns no checks if nothing was changed: there is no such eviction, the store is still slow, or the scheduler has
    been reconfigured since the fault started.
    """
    original_settings = undo.get(UNDO_KEY)
    if not isinstance(original_settings, dict):
        return []
    try:
        config = await _read_config(lab)
    except PlatformError:  # another fault may have taken PD down, which must not fail this revert
        return [Check(ok=True, message="PD did not report its slow-store eviction status")]
    try:
        if config is None or _has_lost_settings(config, original_settings):
            await _restore_scheduler(lab, original_settings)
            return [Check(ok=True, message=f"{SCHEDULER} restored with its settings")]
        if _get_settings(config) != original_settings:
            return []
        name = await _wait_for_releasable(lab, undo, config)
        if not name:
            return []
        await finish_despite_cancel(_renew_scheduler(lab, original_settings))
    except PlatformError as error:
        return [Check(ok=False, message=f"{SCHEDULER} may be missing or changed ({error}); revert again")]
    return [Check(ok=True, message=f"{SCHEDULER} has released {name}: leaders return once its slow score is below 80")]


async def describe_eviction(lab: Lab, undo: Undo) -> str:
    """Return a message if PD is still evicting leaders from an affected store, or else an empty string.

    The result is also empty if PD cannot be queried.
    """
    if undo.get("role") != Role.STORE.value and UNDO_KEY not in undo:
        return ""
    try:
        config = await _read_config(lab) or {}
        store = await _find_held_store(lab, undo, config)
    except PlatformError:
        return ""
    if store is None:
        return ""
    seconds = parse_int(config.get("recovery-duration")) or DEFAULT_RECOVERY_S
    end = datetime.fromtimestamp(time.time() + seconds, UTC)
    verb = "probably keeps" if _hides_stores(config) else "keeps"
    return (
        f"PD marked {store['component']} as slow and {verb} its leaders evicted until {end:%H:%M}Z or a few minutes "
        f"later. To cancel sooner: {_build_command(60)}; then {_build_command(seconds)}"
    )


def _build_command(seconds: int) -> str:
    body = json.dumps({"recovery-duration": seconds})
    return f"curl -d '{body}' PD/pd/api/v1{CONFIG_PATH}/config"


async def _read_config(lab: Lab) -> dict[str, Any] | None:
    """Return the scheduler's settings and stores, or None if it is not running. Raises PlatformError."""
    try:
        config = await pd_admin.request_pd(lab, "GET", f"{CONFIG_PATH}/list")
    except PlatformError as error:
        if error.missing:
            return None
        raise
    return config if isinstance(config, dict) else None


def _hides_stores(config: dict[str, Any]) -> bool:
    """Return whether this PD version omits the evicted stores from the scheduler's config."""
    return bool(config) and reduce_slow_stores(config)["stores"] is None


def _get_settings(config: dict[str, Any]) -> dict[str, int]:
    return {name: config[name] for name in DEFAULT_SETTINGS if isinstance(config.get(name), int)}


def _has_lost_settings(config: dict[str, Any], wanted_settings: dict[str, int]) -> bool:
    """Return whether the scheduler has been reset from custom settings to PD's defaults."""
    settings = _get_settings(config)
    has_default_settings = settings.items() <= DEFAULT_SETTINGS.items()
    return settings != wanted_settings and has_default_settings and not _list_held_stores(config)


def _list_held_stores(config: dict[str, Any]) -> list[Any]:
    """Return the IDs of the stores that the scheduler keeps leaders away from."""
    store_ids = []
    for key in ("evict-stores", "paused-network-slow-stores"):
        if isinstance(config.get(key), list):
            store_ids += config[key]
    return store_ids


async def _find_held_store(lab: Lab, undo: Undo, config: dict[str, Any]) -> dict[str, Any] | None:
    """Return the target's store row if it is being evicted. For a load fault, return any evicted store."""
    held_stores = _list_held_stores(config)
    is_load = undo.get("role") == Role.LOAD.value
    if not held_stores and not _hides_stores(config):
        return None
    rows = await lab.pd_queries.list_stores()
    if _hides_stores(config):  # This PD version does not list the store, so infer it.
        held_stores = [
            row["id"] for row in rows if may_be_held(parse_int(row["slow_score"]), parse_int(row["leaders"]))
        ]
    for row in rows:
        is_affected = is_load or row["component"] == undo.get("service")
        if is_affected and row["id"] in held_stores:
            return row
    return None


async def _wait_for_releasable(lab: Lab, undo: Undo, config: dict[str, Any]) -> str:
    """Wait for the evicted store's slow score to drop, so that a new scheduler would not evict it again.

    Returns the store's name. Returns an empty string if the score does not drop in time, or if the affected store is
    not the only one being evicted.
    """
    if len(_list_held_stores(config)) != 1:  # A new scheduler would release the other stores too.
        return ""
    deadline = read_loop_time() + SCORE_TIMEOUT_S
    while read_loop_time() < deadline:
        store = await _find_held_store(lab, undo, config)
        if store is None:
            return ""
        if (parse_int(store["slow_score"]) or 0) < SLOW_SCORE:
            return str(store["component"])
        await asyncio.sleep(POLL_S)
    return ""


async def _renew_scheduler(lab: Lab, settings: dict[str, int]) -> None:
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
        if await _read_config(lab) is None:
            raise
    await pd_admin.request_pd(lab, "POST", f"{CONFIG_PATH}/config", settings)
    if _get_settings(await _read_config(lab) or {}) != settings:
        raise PlatformError(f"PD did not apply the settings {json.dumps(settings)}")
