"""Works out when nobody can be expected to revert a user's faults. Like the checkers, it imports no console code.

Only a step can excuse the console. A watchdog that exits on its own excuses nothing, or giving up would be allowed.
"""

import math

from .history import History, Request, RevertRequest, Span, WatchdogLoss

FIRST_HOUR_S = 3600.0
RETRY_S = 15.0  # from the link's return until the next attempt, in the first hour of a requested revert
LATE_RETRY_S = 60.0  # the same, after the first hour
UNDO_S = 3.0  # A platform call takes up to 1s to arrive and 1s to finish, and some undos need two.
REPLACEMENT_S = 5.0  # for a running console to replace a watchdog
STOPPING_S = 60.0  # After SIGTERM, a watchdog keeps reverting for this long.


def choose_retry_limit(request_age_s: float) -> float:
    return RETRY_S if request_age_s < FIRST_HOUR_S else LATE_RETRY_S


def is_covered(request: Request, revert: RevertRequest) -> bool:
    """Return whether a revert includes a fault. The journal has every fault whose call has been sent.

    A call that is sent after the command has started may or may not be in the journal when the command reads it.
    """
    is_earlier = request.called < revert.at - revert.startup_s
    return revert.user == request.user and is_earlier and set(revert.ids) <= set(request.ids)


def list_unattended(history: History, request: Request) -> list[Span]:
    """Return the periods in which a step had left a fault without a watchdog, and nothing had to replace it yet.

    An earlier loss does not count, because `inject` must not start a fault without a working watchdog.
    """
    losses = [loss for loss in history.watchdog_losses if loss.user == request.user and request.asked <= loss.began]
    return [find_gap(history, loss, request) for loss in losses]


def find_gap(history: History, loss: WatchdogLoss, request: Request | None = None) -> Span:
    """Return the period from a loss until a watchdog runs again, or must. A `revert` counts only for its `request`."""
    began = loss.began + (STOPPING_S if loss.signal == "TERM" else 0.0)
    ends = [loss.resumed, find_replacement_deadline(history, loss.user, began)]
    ends += [each.began for each in history.watchdogs if each.user == loss.user and each.began > began]
    # Whatever command runs next must replace it.
    commands = [each for each in history.commands if each.user == loss.user and each.began > began]
    ends += [each.ended for each in commands if each.words[0] in ("injections", "status")]
    if request is not None:
        ends += [each.exited for each in history.revert_requests if each.at > began and is_covered(request, each)]
    return Span(loss.user, began, min(ends))


def find_replacement_deadline(history: History, user: str, lost_at: float) -> float:
    """Return when one of the user's consoles had first run for long enough to replace a lost watchdog."""
    suspensions = [each for each in history.suspensions if each.user == user]
    deadline = math.inf
    for session in history.sessions:
        if session.user != user:
            continue
        began = max(session.began, lost_at)
        for suspension in suspensions:
            if suspension.began < began + REPLACEMENT_S:
                began = max(began, suspension.ended)
        if began + REPLACEMENT_S < session.ended:
            deadline = min(deadline, began + REPLACEMENT_S)
    return deadline
