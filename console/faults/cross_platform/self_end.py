"""Predicts and detects a server exiting on its own because its disk hangs or fails."""

import asyncio
from typing import NotRequired, TypedDict

from console.faults.kind import InstanceUndo, require_instance
from console.faults.lab import Lab, read_loop_time
from console.faults.store_status import read_raft_settings
from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.util.quantity import parse_quantity

TIMEOUT_SETTING = "disk-hang-timeout"  # added in TiKV 8.5.7 (docs/facts/tikv.md 3.5)
DEFAULT_TIMEOUT_S = 60.0
LAST_MOMENTS_S = 4.0  # an exiting store flushes its log for up to 2s, then prints a backtrace
POLL_S = 0.25


class SelfEnd(TypedDict):
    """When a server is expected to exit because of a disk failure."""

    after_s: float
    earliest_wall: float


class SelfEndPlan(TypedDict, closed=True):
    """The part of a revert plan that describes the expected exit. Empty if the server is not expected to exit."""

    self_end: NotRequired[SelfEnd]


class SelfEndUndo(InstanceUndo):
    """The revert plan of a fault that may cause its target to exit."""

    self_end: NotRequired[SelfEnd]


async def plan_end_over_hung_disk(lab: Lab, target: InstanceFacts) -> SelfEndPlan:
    """Predict when the target will exit if its disk hangs. The plan is empty if it is not expected to exit.

    Uses the default `disk-hang-timeout` if the store's settings cannot be read.
    """
    if target.role is not Role.STORE:
        return {}
    try:
        setting = (await read_raft_settings(lab, target)).get(TIMEOUT_SETTING) or "0s"
        after_s = parse_quantity(str(setting)[:40], "s")
    except PlatformError, ValueError:
        after_s = DEFAULT_TIMEOUT_S
    if not after_s:
        return {}
    return {"self_end": {"after_s": after_s, "earliest_wall": lab.read_wall() + after_s}}


def plan_end_at_next_sync(lab: Lab) -> SelfEndPlan:
    """Return the plan for a server that exits on its first failed sync."""
    return {"self_end": {"after_s": 0.0, "earliest_wall": lab.read_wall()}}


async def describe_ended(lab: Lab, undo: InstanceUndo) -> str:
    """Return an effect message if the target has exited, or an empty string if it is running."""
    return "" if (await require_instance(lab, undo)).running else f"{undo['service']} exited"


def describe_self_end(undo: SelfEndUndo) -> str:
    """Return a preview clause that says whether and when the process will exit."""
    if "self_end" not in undo:
        return f"{undo['service']} is not expected to exit"
    after_s = undo["self_end"]["after_s"]
    time_text = f"after {after_s:g}s" if after_s else "at its next sync"
    return f"{undo['service']} exits {time_text} and is then restarted"


async def has_ended_itself(lab: Lab, undo: SelfEndUndo) -> bool:
    """Return whether the target has exited and must be restarted after its disk recovers. Raises TargetGoneError.

    Once a store has begun to exit, it exits even if the disk recovers. If that may have happened, this function waits
    up to `LAST_MOMENTS_S` for the exit.
    """
    if "self_end" not in undo:
        return False
    may_be_ending = lab.read_wall() >= undo["self_end"]["earliest_wall"]
    deadline = read_loop_time() + LAST_MOMENTS_S
    while True:
        facts = await require_instance(lab, undo)
        if not facts.running:
            return True
        if not may_be_ending or facts.started_at != undo["started_at"] or read_loop_time() >= deadline:
            return False
        await asyncio.sleep(POLL_S)
