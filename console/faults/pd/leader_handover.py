"""Moves leadership off a server before a planned restart, as `tiup cluster reload` does."""

import asyncio
from typing import TypedDict

from console.faults.kind import Check, InjectionSpec, finish_despite_cancel
from console.faults.lab import Lab, read_loop_time
from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts

from . import admin as pd_admin
from .control import EVICT_SCHEDULER, list_evicted_stores, remove_scheduler

EVICT = "evict"  # the parameter of `rolling-restart`
MIN_HANDOVER_S = 40.0
MAX_HANDOVER_S = 400.0  # The restart must still fit within the longest fault duration.
HANDOVER_S_PER_LEADER = 0.1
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


def calculate_handover_timeout(leaders: int) -> float:
    """Return the seconds to wait for a server with this many region leaders before restarting it anyway."""
    return min(MAX_HANDOVER_S, MIN_HANDOVER_S + leaders * HANDOVER_S_PER_LEADER)


async def hand_over(lab: Lab, service: str, plan: HandoverPlan, timeout_s: float) -> bool:
    """Transfer leadership, and return whether the transfer completed in time. Raises PlatformError."""
    if "store" in plan:
        return await _evict_leaders(lab, service, plan, timeout_s)
    if await _is_leading(lab, service, plan):
        await pd_admin.request_pd(lab, "POST", f"/leader/transfer/{plan['successor']}", {})
    return await _wait_for_handover(lab, service, plan, timeout_s)


async def _evict_leaders(lab: Lab, service: str, plan: HandoverPlan, timeout_s: float) -> bool:
    up_before = await _list_up_stores(lab)
    body = {"name": EVICT_SCHEDULER, "store_id": plan["store"]}
    await finish_despite_cancel(pd_admin.request_pd(lab, "POST", "/schedulers", body))
    has_moved = await _wait_for_handover(lab, service, plan, timeout_s)

    # The wait can take minutes, so check that the restart is still safe.
    up_after = await _list_up_stores(lab)
    if plan["store"] not in await list_evicted_stores(lab):
        raise PlatformError(f"the leader eviction was canceled, so {service} was not restarted")
    if up_before - up_after:
        raise PlatformError(f"a store went down during the leader eviction, so {service} was not restarted")
    return has_moved


async def _wait_for_handover(lab: Lab, service: str, plan: HandoverPlan, timeout_s: float) -> bool:
    deadline = read_loop_time() + timeout_s
    while await _is_leading(lab, service, plan, if_unknown=True):
        if read_loop_time() > deadline:
            return False
        await asyncio.sleep(POLL_S)
    return True


async def _list_up_stores(lab: Lab) -> set[int]:
    rows = await pd_admin.retry_transient(lambda: pd_admin.require_stores(lab))
    return {row["id"] for row in rows if row.get("state") == "Up"}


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
