"""Reads the facts that `choose_undo` needs from the lab. A prompt revert of this host's own fault needs none.

A repeated or late revert looks for a newer fault in the markers. It counts only answered markers, so it cannot see the
faults of consoles up to 0.11.0.
"""

import asyncio

from console.faults.lab import Lab
from console.faults.other_users.marker_evidence import is_up
from console.faults.other_users.markers import Marker, read_markers
from console.model.fault import Injection, InjectionState
from console.model.fault_types import FAULTS
from console.model.injections.user_command import COMMAND
from console.model.platform import PlatformError

from .moment import read_moment
from .undo_choice import Facts, Trigger

LATE_S = 15.0  # After this time past its expiry, someone may have ended a fault manually.
MARKERS_TIMEOUT_S = 3.0  # The fault itself may have stalled PD.


async def read_facts(lab: Lab, injection: Injection, trigger: Trigger) -> Facts:
    """Raises PlatformError."""
    if not await is_same_lab(lab, injection):
        return Facts(is_same_lab=False)
    is_repeat = trigger is Trigger.RETRY or injection.state.stuck or not injection.state.live
    is_late = is_repeat or read_moment().get_overdue_seconds(injection) > LATE_S
    return Facts(
        has_newer_fault=is_late and await _has_newer_fault(lab, injection),
        has_nothing_to_start=trigger is Trigger.RETRY and await has_nothing_to_start(lab, injection),
    )


async def is_same_lab(lab: Lab, injection: Injection) -> bool:
    """Return False if the injection's lab can be reached only from its own host. Raises PlatformError."""
    if not read_moment().is_elsewhere(injection):
        return True
    return injection.kind != COMMAND and await lab.is_same_on_other_hosts()  # A command's processes are on its host.


async def has_nothing_to_start(lab: Lab, injection: Injection) -> bool:
    """Return whether the accepted undo of a PARTIAL revert can be repeated, because its target is up."""
    if injection.state is not InjectionState.PARTIAL or not injection.is_undo_accepted:
        return False
    try:
        target = await lab.at_host(injection.host).inspect_instance(str(injection.undo.get("container", "")))
    except PlatformError:
        return False
    return target is not None and is_up(target)


async def _has_newer_fault(lab: Lab, injection: Injection) -> bool:
    """Return whether another fault has started on the target, which the guard allows only once this one is gone.

    This applies to process faults and limits, whose undo acts on the whole target.
    """
    fault = FAULTS.get(injection.kind)
    if fault is None or not (fault.is_shown_by_state or fault.momentary or fault.sets_limit):
        return False
    if injection.state.live and injection.pending_until_boot:  # Its marker keeps others away.
        return False
    instance = str(injection.undo.get("container", ""))
    target = await lab.inspect_instance(instance)  # This fails while the link is cut, which markers cannot show.
    if target is None or (is_up(target) and not fault.sets_limit):
        return False
    try:
        async with asyncio.timeout(MARKERS_TIMEOUT_S * lab.timeout_factor):
            markers, _ = await read_markers(lab)
    except PlatformError, TimeoutError:
        return False
    return any(instance in marker.resources and _is_newer(marker, injection, lab.read_wall()) for marker in markers)


def _is_newer(marker: Marker, injection: Injection, wall: float) -> bool:
    """A marker that is not answered may be about to be refused. An expired one must not hold up a revert for good."""
    is_active = marker.is_answered and wall < marker.expires + LATE_S
    return is_active and marker.id != injection.id and marker.began > injection.began_wall
