"""Checkers for the promise that every revert finishes, and that the console tells the truth until then.

Like those in `checkers.py`, they import nothing from the console.
"""

import math
import re
from collections.abc import Iterator

from .duty import UNDO_S, choose_retry_limit, find_gap, find_replacement_deadline, is_covered, list_unattended
from .history import KEPT, STARTUP_S, Cause, History, Request, Span
from .plan import Setup

SHUTDOWN_S = 30.0  # A server cannot be started before its graceful shutdown has ended.
HELD_DISK_START_S = 24.0  # The simulated engine starts a container this slowly while a disk hangs.
OVERDUE_S = 6.0  # The console calls a fault overdue about 5s after its expiry.
MAX_STARTS = 3
MIN_HUNG_S = 20.0  # A console that is suspended for longer may lose its faults.
MARKER_DELETION_S = 120.0  # An owner tries to delete its marker for this long.
BLOCKING_REFUSAL = re.compile(r"\b(STUCK|CONFLICT|BLAST_RADIUS|QUORUM):")


def check_requested_reverts(history: History, _setup: Setup) -> Iterator[str]:
    """A revert stays requested. It is carried out soon after the link has returned, without another command."""
    for cause in history.causes:
        if cause.request is None:
            continue
        requested = _find_first_revert_request(history, cause.request)
        deadline = _find_revert_deadline(history, cause, requested)
        if deadline < math.inf:
            yield KEPT
        if min(cause.ended, history.ended) > deadline:
            yield (
                f"the revert of {cause} was requested at {requested:.1f}s and due by {deadline:.1f}s,"
                f" but the fault lasted until {cause.ended:.1f}s"
            )


def _find_expiry(request: Request) -> float:
    """Return the latest time at which the fault can expire. The console sets its expiry before it sends the call."""
    return request.called + request.duration_s


def _find_first_revert_request(history: History, request: Request) -> float:
    times = [each.at for each in history.revert_requests if is_covered(request, each)]
    for loss in history.watchdog_losses:
        if loss.signal == "TERM" and loss.user == request.user and request.called < loss.began:
            times.append(loss.began)
    return min([*times, _find_expiry(request)])


def _find_revert_deadline(history: History, cause: Cause, requested: float) -> float:
    undo_s = UNDO_S
    if cause.kind in ("stop", "restart"):
        undo_s += SHUTDOWN_S
    if any(each.effect == "disk" and each.began < cause.ended and requested < each.ended for each in history.causes):
        undo_s += HELD_DISK_START_S

    def add_allowance(possible_at: float) -> float:
        return possible_at + choose_retry_limit(possible_at - requested) + undo_s

    links = [link for link in history.bad_links if link.user == cause.request.user]
    possible_at = max(requested, cause.began)  # A late call takes effect after the request.
    for gap in sorted([*links, *list_unattended(history, cause.request)], key=lambda gap: gap.began):
        if gap.began < add_allowance(possible_at):
            possible_at = max(possible_at, gap.ended)
    return add_allowance(possible_at)


def check_faults_last(history: History, setup: Setup) -> Iterator[str]:
    """A fault is undone before its expiry only at its owner's request, or because its console or host has stopped."""
    for undo in history.undos:
        request = undo.cause.request
        if request is None:
            continue
        # A call that is on its way cannot be taken back, and the markers of 0.10.0 do not show a started fault.
        is_unaware = undo.user != request.user and (undo.sent < request.answered or request.user in setup.old_users)
        is_expired = undo.sent >= request.asked + request.duration_s
        if is_expired or is_unaware or (undo.user == request.user and _may_end_early(history, request, undo.sent)):
            yield KEPT
        else:
            yield f"{undo.user} undid {undo.cause} at {undo.sent:.1f}s, but it was to last {request.duration_s:g}s"


def _may_end_early(history: History, request: Request, at: float) -> bool:
    if request.refusal or request.answered > at or request.is_scripted:
        return True
    reverts = [each for each in history.revert_requests if set(each.ids) <= set(request.ids)]
    reverts = [each for each in reverts if each.user == request.user and each.exited >= request.asked]
    if any(each.at <= at + STARTUP_S for each in reverts):
        return True
    ends = [each.ended for each in history.sessions if each.user == request.user]
    ends += [each.began for each in history.power_offs if each.user == request.user]
    ends += [each.began for each in history.watchdog_losses if each.user == request.user and each.signal == "TERM"]
    for suspension in history.suspensions:
        if suspension.user == request.user and suspension.ended - suspension.began > MIN_HUNG_S:
            ends.append(suspension.began + MIN_HUNG_S)
    return any(request.asked <= end <= at for end in ends)


def check_watchdog_is_replaced(history: History, _setup: Setup) -> Iterator[str]:
    """A running console replaces a dead or suspended watchdog while a fault is active."""
    for loss in history.watchdog_losses:
        deadline = find_replacement_deadline(history, loss.user, loss.began)
        if loss.signal == "TERM" or deadline >= loss.resumed:  # A terminated one still reverts before it exits.
            continue
        starts = [each.began for each in history.watchdogs if each.user == loss.user]
        is_needed = any(cause.is_active_during(loss.began, deadline) for cause in _list_faults(history, loss.user))
        if is_needed:
            yield KEPT
        if is_needed and not any(loss.began <= began <= deadline for began in starts):
            yield f"{loss.user} lost a watchdog at {loss.began:.1f}s, and no console replaced it by {deadline:.1f}s"


def _list_faults(history: History, user: str) -> list[Cause]:
    return [cause for cause in history.causes if cause.request is not None and cause.request.user == user]


def check_overdue_is_reported(history: History, _setup: Setup) -> Iterator[str]:
    """`injections` and `status` fail, and name the watchdog, if a fault is overdue because it was killed."""
    for command in history.commands:
        if command.words[0] not in ("injections", "status"):
            continue
        losses = [each for each in history.watchdog_losses if each.user == command.user and each.signal == "KILL"]
        for cause in _list_faults(history, command.user):
            gaps = [find_gap(history, loss, cause.request) for loss in losses if cause.request.asked <= loss.began]
            is_overdue = max(cause.began, _find_expiry(cause.request) + OVERDUE_S) < command.began < cause.ended
            is_attended = command.began < cause.request.answered < math.inf  # Its `inject` is still reverting it.
            if not is_overdue or is_attended or not any(gap.began < command.began < gap.ended for gap in gaps):
                continue
            yield KEPT
            if not (command.code and "watchdog" in command.errors):
                yield (
                    f"`{command.words[0]}` of {command.user} exited with {command.code} at {command.ended:.1f}s,"
                    f" and did not report that {cause} is overdue without a watchdog"
                )


def check_not_applied(history: History, _setup: Setup) -> Iterator[str]:
    """A fault that is active, or takes effect later, is never reported as not applied."""
    yield from (KEPT for each in history.requests if each.refusal.startswith(("NOT_APPLIED", "MAY_BE_ACTIVE")))
    for cause in history.causes:
        request = cause.request
        if request is not None and request.refusal.startswith("NOT_APPLIED") and cause.ended > request.answered:
            yield f"{request.user} was told NOT_APPLIED at {request.answered:.1f}s, but {cause} lasted beyond that"
    for command in history.commands:
        if command.words[0] == "inject" and "MAY_BE_ACTIVE" in command.errors and command.code != 4:
            yield f"`inject` of {command.user} printed MAY_BE_ACTIVE, but exited with {command.code}"


def check_crashing_servers(history: History, _setup: Setup) -> Iterator[str]:
    """A server that keeps crashing is started a few times for each fault, and for each revert that a user asks for."""
    for period in history.crash_periods:
        faults = {each.request for each in history.causes if each.server == period.server and each.began < period.ended}
        reverts = [each for each in history.revert_requests if period.began <= each.at < period.ended]
        if period.starts:
            yield KEPT
        if period.starts > MAX_STARTS * (len(faults - {None}) + len(reverts)):
            yield f"the crashing {period.server} was started {period.starts} times from {period.began:.1f}s"


def check_injections_finish(history: History, _setup: Setup) -> Iterator[str]:
    """Once the lab has healed, every injection is closed without a command, even a PARTIAL or FAILED one."""
    yield from (KEPT for _ in history.probes)
    for leftover in history.leftovers:
        if not _is_unattended(history, leftover.user, leftover.at):
            yield f"the lab had healed at {leftover.at:.1f}s, but {leftover.user} still had {leftover.description}"


def _is_unattended(history: History, user: str, at: float) -> bool:
    """Without a watchdog, nothing can close an injection or delete its marker."""
    gaps = [find_gap(history, loss) for loss in history.watchdog_losses if loss.user == user]
    return any(gap.began <= at <= gap.ended for gap in gaps)


def check_faults_are_accepted(history: History, setup: Setup) -> Iterator[str]:
    """A healed lab accepts faults again, from the owner of the earlier faults and from another user."""
    for probe in history.probes:
        yield KEPT
        if not BLOCKING_REFUSAL.search(probe.errors):
            continue
        marker = history.markers.get(probe.marker)
        if marker is None or not _may_stay(history, setup, marker, probe.at):
            yield f"the healed lab refused a fault of {probe.user} at {probe.at:.1f}s: {probe.errors.strip()}"


def _may_stay(history: History, setup: Setup, marker: Span, at: float) -> bool:
    """Return whether a marker's owner could not delete it. Others cannot know that its call will never arrive."""
    pd_outages = [each for each in history.quorum_losses if each.group == "PD" and each.ended > marker.began]
    if _is_unattended(history, marker.user, at) or any(each.ended - each.at > MARKER_DELETION_S for each in pd_outages):
        return True
    # The format of 0.10.0 cannot say that the call was answered, so any failed deletion leaves a marker that counts.
    has_bad_link = any(link.user == marker.user and link.ended > marker.began for link in history.bad_links)
    return marker.user in setup.old_users and (has_bad_link or bool(pd_outages))
