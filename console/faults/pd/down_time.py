"""Implements the `down_time` parameter of `stop`, which makes PD replace a stopped store's replicas sooner.

PD replaces a replica once its store is Down (`max-store-down-time`, 30min) and the region leader reports the peer as
down (TiKV's `max-peer-down-duration`, 10min), so both settings are shortened. TiKV enforces a minimum of twice
`peer-stale-state-check-interval` for the latter, so that interval is shortened too (docs/facts/tikv.md 2.2).
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any, Final

from console.faults.kind import Check, SettingsUndo
from console.faults.lab import Lab
from console.faults.store_status import (
    finish_all,
    list_running,
    read_raft_settings,
    require_volatile_settings,
    write_raft_settings,
)
from console.model.component import Role
from console.model.fault import Injection
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.util.formatting import pluralize
from console.util.input.shapes import read_mapping
from console.util.quantity import parse_quantity

from . import admin as pd_admin

DOWN_TIME: Final = "down_time"  # the parameter name, and its key in the revert plan
MIN_DOWN_S = 40  # half of this must cover two TiKV election timeouts
PD_SETTING = "max-store-down-time"
# The shortened value of each store setting, as a fraction of the down time.
SHARE_BY_STORE_SETTING = {"max-peer-down-duration": 1.0, "peer-stale-state-check-interval": 0.5}


async def plan_down_time(
    lab: Lab, targets: Sequence[InstanceFacts], seconds: float, live_injections: Sequence[Injection]
) -> SettingsUndo:
    """Return the current settings for the revert plan, or nothing if `seconds` is 0. Raises PlatformError."""
    if not seconds:
        return {}
    if seconds < MIN_DOWN_S or any(target.role is not Role.STORE for target in targets):
        raise PlatformError(f"{DOWN_TIME} applies only to stores and must be 0 or at least {MIN_DOWN_S}s")
    for injection in live_injections:
        if DOWN_TIME in injection.undo:
            raise PlatformError(f"injection {injection.id} already shortened the down time")

    replicas = (await lab.pd_queries.read_placement()).most_voters
    staying_stores = await _list_staying_stores(lab, targets)
    if len(staying_stores) < replicas:
        raise PlatformError(
            f"a repair requires a spare store: {pluralize(len(staying_stores), 'store')} would remain for {replicas} "
            f"replicas; start the cluster with {replicas + len(targets)} stores"
        )

    await require_volatile_settings(lab, staying_stores)
    values = await asyncio.gather(*(_read_store(lab, store) for store in staying_stores))
    stores = {store.service: store_value for store, store_value in zip(staying_stores, values, strict=True)}
    return {DOWN_TIME: {"seconds": int(seconds), "pd": await _read_pd(lab), "stores": stores}}


async def _list_staying_stores(lab: Lab, targets: Sequence[InstanceFacts]) -> list[InstanceFacts]:
    """Return the TiKV stores that are up and are not targets."""
    rows = await lab.pd_queries.list_stores()
    up_names = {row["component"] for row in rows if row["state"] == "Up" and not row["engine"]}
    staying_names = up_names - {target.service for target in targets}
    active = [instance for instance in await lab.list_reachable() if instance.running and not instance.paused]
    return [instance for instance in active if instance.service in staying_names]


def describe_down_time(undo: SettingsUndo) -> list[str]:
    """Return the preview text for restoring the settings."""
    if not (plan := undo.get(DOWN_TIME)):
        return []
    return [f"PD {PD_SETTING} is reset to {plan['pd']}, and max-peer-down-duration is restored on the other stores"]


async def shorten_down_time(lab: Lab, undo: SettingsUndo) -> None:
    """Apply the shortened settings, if the plan has any. A shorter original value is kept. Raises PlatformError."""
    if not (plan := undo.get(DOWN_TIME)):
        return
    by_store = {}
    for store, originals in plan["stores"].items():
        by_store[store] = {
            name: _choose_shorter(originals[name], int(share * plan["seconds"]))
            for name, share in SHARE_BY_STORE_SETTING.items()
        }
    await _write_all(lab, _choose_shorter(plan["pd"], plan["seconds"]), by_store)


def _choose_shorter(original: str, seconds: int) -> str:
    return original if parse_quantity(original, "s") < seconds else f"{seconds}s"


async def restore_down_time(lab: Lab, undo: SettingsUndo) -> None:
    """Restore the original settings, if the plan has any. Raises PlatformError."""
    if plan := undo.get(DOWN_TIME):
        await _write_all(lab, plan["pd"], plan["stores"])


async def verify_down_time(lab: Lab, undo: SettingsUndo) -> list[Check]:
    """Verify that the original settings are restored. Raises PlatformError."""
    if not (plan := undo.get(DOWN_TIME)):
        return []
    pd_value = await _read_pd(lab)
    not_restored = []
    for store in await list_running(lab, plan["stores"]):
        if await _read_store(lab, store) != plan["stores"][store.service]:
            not_restored.append(store.service)
    names = ", ".join(not_restored) or "no store"
    return [
        Check(pd_value == plan["pd"], f"PD's {PD_SETTING} is {pd_value}", final=False),
        Check(not not_restored, f"{names} has a shortened max-peer-down-duration", final=False),
    ]


async def _write_all(lab: Lab, pd_value: str, by_store: Mapping[str, Mapping[str, str]]) -> None:
    write_pd = pd_admin.request_pd(lab, "POST", "/config", {f"schedule.{PD_SETTING}": pd_value})
    await finish_all((write_pd, write_raft_settings(lab, by_store)))


async def _read_pd(lab: Lab) -> str:
    schedule = read_mapping(await pd_admin.request_pd(lab, "GET", "/config/schedule"))
    return _read_duration("PD", schedule, PD_SETTING)


async def _read_store(lab: Lab, store: InstanceFacts) -> dict[str, str]:
    section = await read_raft_settings(lab, store)
    return {name: _read_duration(store.service, section, name) for name in SHARE_BY_STORE_SETTING}


def _read_duration(owner: str, section: Mapping[str, Any], name: str) -> str:
    text = str(section.get(name))[:40]
    try:
        parse_quantity(text, "s")
    except ValueError as error:
        raise PlatformError(f"{owner} does not report {name}, so it could not be restored") from error
    return text
