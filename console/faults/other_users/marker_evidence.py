"""Decides whether the fault behind another user's marker has ended. Expiry is no evidence, because timers can fail.

A marker always counts until `starts_by`, because its fault may be about to start. Until it is answered, it counts until
it is deleted or its container is removed, which does not end a fault stored in PD. An answered marker is ignored when:

- A killed, stopped or paused target is running, or a container has its original limits.
- A restart expired over `SELF_END_S` ago, and its target is running.

From `SELF_END_S` after expiry, an injection or the kill switch checks an answered fault for leftovers, such as tagged
rules, helpers or a temporary PD setting. It deletes the marker if there are none, and otherwise lists it as overdue.

Consoles up to 0.11.0 never set `is_answered`. A marker from 0.10.0 also has no `starts_by`, so it counts for its first
`MAX_PENDING_CALL_S`. It has no parameters, so its fault is never hidden, and counts as severe if its type can be.
"""

import asyncio
from collections.abc import Sequence

from console.faults.apply import MAX_PENDING_CALL_S
from console.faults.cross_platform.log_limit import LOG_LIMIT
from console.faults.lab import Lab
from console.faults.pd.control import SCHEDULE_LIMITS, has_store_limit, read_temporary_settings
from console.faults.pd.down_time import DOWN_TIME
from console.faults.platform import get_platform
from console.model.platform import PlatformError
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts

from .markers import Marker

SELF_END_S = 120.0  # covers the delay of a fault's own timer after its expiry
TRACES_TIMEOUT_S = 10.0
CLUSTER_SETTINGS = frozenset((DOWN_TIME, LOG_LIMIT))


def may_be_starting(lab: Lab, marker: Marker) -> bool:
    """Return whether a fault is too recent for its target's state to be evidence, which can outlast its expiry."""
    return lab.read_wall() < (marker.starts_by or marker.began + MAX_PENDING_CALL_S)


async def may_be_active(lab: Lab, marker: Marker) -> bool:
    """Return False only if the state of the target shows that the fault has ended. This only lists the instances."""
    kind = get_platform(lab).kinds.get(marker.kind)
    if kind is None or marker.resources & CLUSTER_SETTINGS:
        return True
    if kind.outlives_instance and not kind.spec.momentary:
        return True
    try:
        instances = await lab.list_instances()
    except PlatformError:
        return True
    target = find_target(marker, instances)
    if lab.lists_stopped_instances and marker.lab == lab.id and (target is None or target.id != marker.instance):
        return False  # The container was removed.
    if target is None or not is_up(target) or not marker.is_answered:  # A cut link can hold the call for any time.
        return True
    if kind.spec.momentary:
        return not _is_past_timer(lab, marker)
    if kind.ends_by_itself or target.id != marker.instance:
        return True
    if kind.spec.sets_limit:
        return select_limits(target) != marker.limits
    return not kind.spec.is_shown_by_state


async def has_timer_ended(lab: Lab, marker: Marker) -> bool:
    """Return whether a fault's own timer is past due, and the platform confirms that it has removed the fault.

    The search may start a helper container, so a console that only watches must not call this.
    """
    platform = get_platform(lab)
    kind = platform.kinds.get(marker.kind)
    if kind is None or not kind.ends_by_itself or marker.resources & CLUSTER_SETTINGS:
        return False
    if not marker.is_answered or not _is_past_timer(lab, marker):
        return False
    try:
        async with asyncio.timeout(TRACES_TIMEOUT_S * lab.timeout_factor):
            if marker.kind == FaultType.SCHEDULING_STOPPED:
                return set(SCHEDULE_LIMITS).isdisjoint(await read_temporary_settings(lab))
            if marker.kind == FaultType.STORE_LIMIT:
                return not await has_store_limit(lab, (marker.params or {}).get("rate"))
            target = find_target(marker, await lab.list_instances())
            return target is not None and not await platform.has_traces(lab, marker.id, marker.kind, target)
    except PlatformError, TimeoutError:
        return False


def find_target(marker: Marker, instances: Sequence[InstanceFacts]) -> InstanceFacts | None:
    """Find a marker's target by its ID, or else by its name, which is all that a replaced pod keeps."""
    by_id = [each for each in instances if each.id == marker.instance]
    by_name = [each for each in instances if each.service == marker.target]
    return next(iter(by_id or by_name), None)


def is_up(instance: InstanceFacts) -> bool:
    return instance.running and not instance.paused and not instance.stopping


def select_limits(instance: InstanceFacts) -> dict[str, int]:
    return {name: limit for name, limit in instance.limits.items() if limit > 0}  # 0 and -1 both mean unlimited


def _is_past_timer(lab: Lab, marker: Marker) -> bool:
    return lab.read_wall() > marker.expires + SELF_END_S
