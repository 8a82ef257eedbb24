"""Keeps the markers of this data directory's faults up to date, because other users count them until then.

A completed revert deletes its marker. If that fails, the loop retries for `MAX_RELEASE_S` while the platform is
unreachable, or for 120s if only PD is. After that, the owner's next injection or kill switch deletes it.
"""

import contextlib
import logging
from collections.abc import Sequence

from console.faults.apply import MAX_PENDING_CALL_S
from console.faults.lab import Lab
from console.faults.other_users.markers import mark_answered, release_markers
from console.model.fault import Injection
from console.model.platform import PlatformError
from console.storage import StorageError
from console.storage.journal import Journal

from .moment import read_moment

MAX_RELEASE_S = 86400.0  # after the expiry; the lab may be gone for good, and no command lists an ended fault
LOG = logging.getLogger(__name__)


async def confirm(lab: Lab, injection: Injection) -> bool:
    """Tell other users that an injection's call was answered. Returns False if that must be repeated."""
    try:
        await mark_answered(lab, injection.id)
    except PlatformError as error:
        LOG.debug("failed to update the fault marker of %s: %s", injection.id, error)
        return False
    return True


async def release(lab: Lab, journal: Journal, injection_ids: Sequence[str]) -> None:
    """Delete the markers of ended injections, whose writes PD has answered. If that fails, the revert loop does it."""
    if await release_markers(lab, injection_ids):
        with contextlib.suppress(StorageError):
            for injection_id in injection_ids:
                await journal.set_pending(injection_id, 0.0)


async def finish_release(lab: Lab, journal: Journal, injection: Injection) -> None:
    """Delete the marker of an ended injection, and record in the journal when it cannot come back.

    A delayed write can restore it until `pending_until_boot`. While the platform is unreachable, that deadline moves.
    If only PD is unavailable, the attempts end a while after it, because this host may never reach PD.
    """
    until = 0.0 if read_moment().has_rebooted(injection) else injection.pending_until_boot
    is_released = await release_markers(lab, [injection.id])
    is_reachable = is_released or await _is_reachable(lab)
    now = read_moment().read_clock(injection)
    if is_reachable:
        is_final = now >= until + (0.0 if is_released else MAX_PENDING_CALL_S)
    else:
        is_final = now >= (injection.expires_boot if until else 0.0) + MAX_RELEASE_S
        until = now + MAX_PENDING_CALL_S
    if is_final or until > injection.pending_until_boot:
        try:
            await journal.set_pending(injection.id, 0.0 if is_final else until)
        except StorageError as error:
            LOG.warning("%s", error)


async def _is_reachable(lab: Lab) -> bool:
    try:
        await lab.list_reachable()
    except PlatformError:
        return False
    return True
