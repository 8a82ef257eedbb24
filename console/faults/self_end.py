"""A server that ends itself over its disk: the time after which it does, and the wait for that end."""

from __future__ import annotations

import asyncio
from typing import NotRequired

from typing_extensions import TypedDict

from console.model.component import Role
from console.model.platform import PlatformError
from console.observe.instance_facts import InstanceFacts
from console.util.quantity import parse_quantity

from .kind import InstanceUndo, require_instance
from .lab import Lab, read_loop_time
from .store_status import read_raft_settings

TIMEOUT_SETTING = "disk-hang-timeout"  # TiKV has it since 8.5.7 (docs/facts/tikv.md 3.5)
DEFAULT_TIMEOUT_S = 60.0
LAST_MOMENTS_S = 4.0  # a store that has decided to end writes its log for up to 2 s, and then its backtrace
POLL_S = 0.25


class SelfEnd(TypedDict):
    """The end that a server gives itself when its disk fails."""

    after_s: float
    earliest_wall: float


class SelfEndPlan(TypedDict, closed=True):
    """The part of a plan that tells of that end. It is empty for a server that only waits."""

    self_end: NotRequired[SelfEnd]


class SelfEndUndo(InstanceUndo):
    """The plan of a fault under which its target may end itself."""

    self_end: NotRequired[SelfEnd]


async def plan_end_over_hung_disk(lab: Lab, target: InstanceFacts) -> SelfEndPlan:
    """Return when the target will end itself. A store that does not tell its settings is expected to."""
    if target.role is not Role.STORE:
        return {}
    try:
        setting = (await read_raft_settings(lab, target)).get(TIMEOUT_SETTING) or "0s"
        after_s = parse_quantity(str(setting)[:40], "s")
    except (PlatformError, ValueError):
        after_s = DEFAULT_TIMEOUT_S
    if not after_s:
        return {}
    return {"self_end": {"after_s": after_s, "earliest_wall": lab.read_wall() + after_s}}


def plan_end_at_next_sync(lab: Lab) -> SelfEndPlan:
    """Return the end of a server that does not survive a failed sync."""
    return {"self_end": {"after_s": 0.0, "earliest_wall": lab.read_wall()}}


async def describe_ended(lab: Lab, undo: InstanceUndo) -> str:
    """Return that the target has ended, as the effect of its fault; empty while it runs."""
    return "" if (await require_instance(lab, undo)).running else f"{undo['service']} exited"


def describe_self_end(undo: SelfEndUndo) -> str:
    """Return the clause of a preview that says what becomes of the process."""
    if "self_end" not in undo:
        return f"{undo['service']} is not expected to exit"
    after_s = undo["self_end"]["after_s"]
    time_text = f"after {after_s:g}s" if after_s else "at its next sync"
    return f"{undo['service']} exits {time_text} and is then restarted"


async def has_ended_itself(lab: Lab, undo: SelfEndUndo) -> bool:
    """Return whether the target has to be started, once its disk works again. Raises TargetGoneError.

    A store that has decided to end does so even if the disk returns in its last seconds, so those are waited out.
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
