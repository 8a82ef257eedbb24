"""Implements the `down_time` parameter of `stop`, which makes PD replace a stopped store's replicas sooner.

PD replaces a replica once its store is Down (`max-store-down-time`, 30min) and the region leader reports the peer as
down (TiKV's `max-peer-down-duration`, 10min), so both settings are shortened. TiKV enforces a minimum of twice
`peer-stale-state-check-interval` for the latter, so that interval is shortened too (docs/facts/tikv.md 2.2).
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any, Final

from console.boundary.shapes import read_mapping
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
from console.observe.instance_facts import InstanceFacts
from console.util.formatting import pluralize
from console.util.quantity import parse_quantity

from . import admin as pd_admin

DOWN_TIME: Final = "down_time"  # the parameter name, and its key in the revert plan
MIN_DOWN_S = 40  # half of this must cover two TiKV election timeouts
PD_SETTING = "max-store-down-time"
_SHARE_BY_STORE_SETTING = {"max-peer-down-duration": 1.0, "peer-stale-state-check-interval": 0.5}


async def plan_down_time(
    lab: Lab, targets: Sequence[InstanceFacts], seconds: float, live_injections: Sequence[Injection]
) -> SettingsUndo:
    """Return the current settings for the revert plan, or nothing if `seconds` is 0. Raises PlatformError."""
    if not seconds:
        return {}
    if seconds < MIN_DOWN_S or any(target.role is not Role.STORE for target in targets):
        raise PlatformError(f"{DOWN_TIME} applies only to stores and must be 0 or at least {MIN_DOWN_S}s")
    if other_injection := next((i for i in live_injections if DOWN_TIME in i.undo), None):
        raise PlatformError(f"injection {other_injection.id} already shortened the down time")
    replicas = (await lab.pd_queries.read_placement()).most_voters
    leaving_stores = {target.service for target in targets}
    up_stores = {
        row["component"] for row in await lab.pd_queries.list_stores() if row["state"] == "Up" and not row["engine"]
    }
    staying_stores = [
        c for c in await lab.list_reachable() if c.service in up_stores - leaving_stores and c.running and not c.paused
    ]
    if len(staying_stores) < replicas:
        raise PlatformError(
            f"a repair requires a spare store: {pluralize(len(staying_stores), 'store')} would remain for {replicas} "
            f"replicas; start the cluster with {replicas + len(targets)} stores"
        )
    await require_volatile_settings(lab, staying_stores)
    values = await asyncio.gather(*(_read_store(lab, store) for store in staying_stores))
    stores = {store.service: store_value for store, store_value in zip(staying_stores, values, strict=True)}
    return {DOWN_TIME: {"seconds": int(seconds), "pd": await _read_pd(lab), "stores": stores}}


def describe_down_time(undo: SettingsUndo) -> list[str]:
    """Return the preview text for restoring the settings."""
    if not (plan := undo.get(DOWN_TIME)):
        return []
    return [f"PD {PD_SETTING} is reset to {plan['pd']}, and max-peer-down-duration is restored on the other stores"]


async def shorten_down_time(lab: Lab, undo: SettingsUndo) -> None:
    """Apply the shortened settings, if the plan has any. Raises PlatformError."""
    if plan := undo.get(DOWN_TIME):
        short_values = {name: f"{int(share * plan['seconds'])}s" for name, share in _SHARE_BY_STORE_SETTING.items()}
        await _write_all(lab, f"{plan['seconds']}s", dict.fromkeys(plan["stores"], short_values))


async def restore_down_time(lab: Lab, undo: SettingsUndo) -> None:
    """Restore the original settings, if the plan has any. Raises PlatformError."""
    if plan := undo.get(DOWN_TIME):
        await _write_all(lab, plan["pd"], plan["stores"])


async def verify_down_time(lab: Lab, undo: SettingsUndo) -> list[Check]:
    """Verify that the original settings are restored. Raises PlatformError."""
    if not (plan := undo.get(DOWN_TIME)):
        return []
    now = await _read_pd(lab)
    wrong = [
        c.service
        for c in await list_running(lab, plan["stores"])
        if await _read_store(lab, c) != plan["stores"][c.service]
    ]
    return [
        Check(now == plan["pd"], f"PD's {PD_SETTING} is {now}", final=False),
        Check(not wrong, f"{', '.join(wrong) or 'no store'} has a shortened max-peer-down-duration", final=False),
    ]


async def _write_all(lab: Lab, of_pd: str, by_store: Mapping[str, Mapping[str, str]]) -> None:
    write_pd = pd_admin.request_pd(lab, "POST", "/config", {f"schedule.{PD_SETTING}": of_pd})
    await finish_all((write_pd, write_raft_settings(lab, by_store)))


async def _read_pd(lab: Lab) -> str:
    return _read_duration("PD", read_mapping(await pd_admin.request_pd(lab, "GET", "/config/schedule")), PD_SETTING)


async def _read_store(lab: Lab, store: InstanceFacts) -> dict[str, str]:
    section = await read_raft_settings(lab, store)
    return {name: _read_duration(store.service, section, name) for name in _SHARE_BY_STORE_SETTING}


def _read_duration(owner: str, section: Mapping[str, Any], name: str) -> str:
    text = str(section.get(name))[:40]
    try:
        parse_quantity(text, "s")
    except ValueError as error:
        raise PlatformError(f"{owner} does not report {name}, so it could not be restored") from error
    return text
