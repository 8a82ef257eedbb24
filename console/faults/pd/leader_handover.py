"""Moves leadership off a server before a planned restart, as `tiup cluster reload` does."""

from __future__ import annotations

import asyncio

from typing_extensions import TypedDict

from console.faults.kind import Check, InjectionSpec, finish_despite_cancel
from console.faults.lab import Lab, read_loop_time
from console.model.component import Role
from console.model.platform import PlatformError
from console.observe.instance_facts import InstanceFacts

from . import admin as pd_admin
from .control import EVICT_SCHEDULER, list_evicted_stores, remove_scheduler

EVICT = "evict"  # the parameter of `rolling-restart`
HANDOVER_TIMEOUT_S = 40.0  # then restart anyway; with the grace period, this fits within the apply timeout
POLL_S = 0.5


class HandoverPlan(TypedDict, total=False):
    """Describes how a server transfers leadership before a restart. Empty if no transfer is needed, as for TiDB."""

    store: int  # the ID of the store to evict
    member: str  # the PD member's name
    successor: str  # the PD member that takes over if this one is the leader


async def plan_handover(lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> HandoverPlan:
    """Plan how the target transfers its leadership before it restarts. Raises PlatformError."""
    if target.role is Role.STORE:
        store_id = await lab.pd_queries.find_store_id(target.service)
        if store_id in await list_evicted_stores(lab):
            return {}  # An existing eviction already keeps leaders away and must not be removed.
        return {"store": store_id}

    if target.role is Role.PD:
        names = await lab.pd_queries.map_member_names()
        running_members = [each for each in spec.others if each.role is Role.PD and each.running]
        others = [each for each in running_members if each.id != target.id]
        if others:
            successor = min(names.get(each.service, each.service) for each in others)
            return {"member": names.get(target.service, target.service), "successor": successor}
    return {}


async def hand_over(lab: Lab, service: str, plan: HandoverPlan) -> None:
    """Transfer leadership, and wait until the transfer completes or times out. Raises PlatformError."""
    if "store" in plan:
        body = {"name": EVICT_SCHEDULER, "store_id": plan["store"]}
        await finish_despite_cancel(pd_admin.request_pd(lab, "POST", "/schedulers", body))
    elif await _is_leading(lab, service, plan):
        await pd_admin.request_pd(lab, "POST", f"/leader/transfer/{plan['successor']}", {})

    deadline = read_loop_time() + HANDOVER_TIMEOUT_S
    while await _is_leading(lab, service, plan, if_unknown=True):
        if read_loop_time() > deadline:
            return
        await asyncio.sleep(POLL_S)


async def _is_leading(lab: Lab, service: str, plan: HandoverPlan, *, if_unknown: bool = False) -> bool:
    if "store" in plan:
        row = await lab.pd_queries.find_store(service)
        return if_unknown if row is None else bool(row.get("leaders"))
    if "member" not in plan:
        return False
    try:
        return await pd_admin.find_leader(lab) == plan["member"]
    except PlatformError:  # PD has no leader during the transfer.
        return if_unknown


async def end_handover(lab: Lab, plan: HandoverPlan) -> None:
    """Let PD move leaders back to the store. Raises PlatformError."""
    if "store" in plan and plan["store"] in await list_evicted_stores(lab):
        await remove_scheduler(lab, f"{EVICT_SCHEDULER}-{plan['store']}")


async def check_handover_ended(lab: Lab, plan: HandoverPlan) -> list[Check]:
    """Return a failed check if PD is still evicting leaders from the store, or else nothing. Raises PlatformError."""
    if "store" in plan and plan["store"] in await list_evicted_stores(lab):
        return [Check(ok=False, message=f"store {plan['store']} is still being evicted", final=False)]
    return []
