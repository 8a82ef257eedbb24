"""Checkers for the guard, reverts and diagnoses. A checker yields a sentence for each violation in a history.

Nothing here is imported from the console, so that a wrong rule cannot agree with itself.
"""

from collections.abc import Iterator
from itertools import product

from .duty import UNDO_S, choose_retry_limit, list_unattended
from .history import KEPT, Cause, Command, History, Listing, QuorumLoss, Request, Statement
from .plan import Setup

NOTICE_S = 5.0  # A running console knows about a failure after this time.
SLOWDOWN_NOTICE_S = 3.0  # A slow second ends, and the client reports it, within this time.
NAMING_S = 25.0  # A timeout needs a second opinion, and PD takes 20s to form one.
COMPLETE_FAILURES = ("crash", "freeze", "cut", "kill", "pause", "partition")
REVERT_S = 15.0  # from a fault's expiry until it is gone
LINK_RECOVERY_S = 45.0  # A revert that a bad link has delayed is repeated within this time.
LISTING_S = 10.0  # A dashboard shows another user's fault after this time.
AFTERMATH_S = 90.0  # Elections, catching up and rebalancing end within this time.
REMOVING_EFFECTS = ("exit", "freeze", "cut", "disk")
# What must have happened to a server for each diagnosis to be true.
SQL_OUTAGES_BY_DIAGNOSIS = {
    "schema-mismatch": "NO_SUCH_TABLE",
    "read-only": "READ_ONLY",
    "failed-logins": "logins",
    "lock-wait": "locks",
}
# Any other diagnosis must name the fault's own type. A flapping link is a partition while it is down.
KINDS_BY_DIAGNOSIS = {"partition": ("partition", "cut", "flapping"), "isolate-peers": ("isolate-peers", "one-way")}
EFFECTS_BY_DIAGNOSIS = {
    **dict.fromkeys(("kill", "crash", "stop", "restart", "crash-loop", "rolling-restart"), ("exit",)),
    **dict.fromkeys(("pause", "client-paused"), ("freeze",)),
    "eviction": ("eviction",),
    "cpu": ("cpu",),
    "disk-hang": ("disk",),
}


def check_quorum(history: History, _setup: Setup) -> Iterator[str]:
    """Without `--allow-quorum-loss`, no sequence of allowed injections loses quorum."""
    yield from (KEPT for request in history.requests if request.refusal.startswith("QUORUM"))
    for loss in history.quorum_losses:
        causes = _list_causes_of(loss, history)
        if not causes:
            yield f"{loss.group} lost quorum at {loss.at:.1f}s without a cause"
            continue
        last = max(causes, key=lambda cause: cause.began)
        if _is_guarded(last) and all(_must_be_known(cause, last.request) for cause in causes):
            yield f"{loss.group} lost quorum at {loss.at:.1f}s after {', '.join(map(str, causes))}"


def _list_causes_of(loss: QuorumLoss, history: History) -> list[Cause]:
    causes = [cause for cause in history.causes if cause.server in loss.voters and cause.effect in REMOVING_EFFECTS]
    return [cause for cause in causes if cause.began <= loss.at <= cause.recovered]


def _is_guarded(cause: Cause) -> bool:
    return cause.request is not None and not cause.request.allows_quorum_loss


def _must_be_known(cause: Cause, request: Request) -> bool:
    """Guarded faults are coordinated. Anything else must be older than the console, or than its last probes."""
    return _is_guarded(cause) or cause.began < max(request.console_started, request.asked - NOTICE_S)


def check_safe_faults_are_allowed(history: History, setup: Setup) -> Iterator[str]:
    """A guard that refuses everything keeps the first promise too."""
    if not history.requests or setup.members < 3:
        return
    request, *others = sorted(history.requests, key=lambda each: each.asked)
    disturbances = [each.asked for each in others] + [each.began for each in history.bad_links]
    disturbances += [cause.began for cause in history.causes if cause.request is not request]
    if any(at <= request.answered for at in disturbances):
        return
    yield KEPT
    if request.refusal.startswith(("QUORUM", "CONFLICT", "STALE", "CANNOT_CHECK")) and "zone" not in request.refusal:
        yield f"the first fault on a healthy cluster was refused: {request.refusal}"


def check_revert(history: History, _setup: Setup) -> Iterator[str]:
    """If `revert` exits with 0, the faults are gone, or it has warned about them."""
    for command in history.commands:
        if command.words[0] != "revert" or command.code != 0:
            continue
        ids = {word for word in command.words[1:] if not word.startswith("--")}
        for cause in history.causes:
            is_included = cause.request is not None and ids <= set(cause.request.ids)
            is_left = is_included and cause.is_active_during(command.began, command.ended)
            if is_included and cause.began < command.began < cause.ended:
                yield KEPT
            if is_left and not _has_warned(command, cause):
                yield f"`revert` of {command.user} exited with 0 at {command.ended:.1f}s, and left {cause}"


def _has_warned(command: Command, cause: Cause) -> bool:
    """No warning excuses a user's own fault."""
    warnings = (f"{cause.server} is ", "failed to check")
    return cause.request.user != command.user and any(warning in command.errors for warning in warnings)


def check_expiry(history: History, _setup: Setup) -> Iterator[str]:
    """Every fault ends by its expiry, even if its console dies."""
    for cause in history.causes:
        if cause.request is None:
            continue
        expires = min(cause.began, cause.request.called) + cause.request.duration_s
        # A timer starts when the call arrives. Otherwise, a call that arrives after the expiry is reverted at once.
        deadline = (cause.began + cause.request.duration_s if cause.has_timer else max(cause.began, expires)) + REVERT_S
        if cause.kind in ("stop", "restart"):
            deadline += 30  # the grace period of the shutdown
        if not cause.has_timer:  # It needs the watchdog, and the watchdog needs the machine and its link.
            user = cause.request.user
            links = [link for link in history.bad_links if link.user == user]
            # While a step has left the user without a watchdog, no process exists that could revert the fault.
            for gap in sorted([*links, *list_unattended(history, cause.request)], key=lambda gap: gap.began):
                if gap.began < deadline:
                    retry_s = choose_retry_limit(gap.ended - expires) + UNDO_S  # longer only after the first hour
                    deadline = max(deadline, gap.ended + max(LINK_RECOVERY_S, retry_s))
            if any(off.user == user and cause.request.asked <= off.began < deadline for off in history.power_offs):
                continue
        yield KEPT
        if min(cause.ended, history.ended) > deadline:
            yield f"{cause} was due to end by {deadline:.1f}s, but lasted until {cause.ended:.1f}s"


def check_secrecy(history: History, _setup: Setup) -> Iterator[str]:
    """Nobody sees what a game master has injected."""
    for listing, cause, shown in _list_foreign_faults(history):
        if cause.request.is_secret and listing.ended < cause.request.asked + cause.request.duration_s:
            yield f"{listing.user} was shown the secret {cause}" if (cause.kind, cause.server) in shown else KEPT
    for request, cause in product(history.requests, history.causes):
        is_hidden = cause.request is not None and cause.request.is_secret and cause.request.user != request.user
        is_hidden = is_hidden and request.answered < cause.request.asked + cause.request.duration_s
        if is_hidden and any(each in request.refusal for each in cause.request.ids):
            # The refusal may name the server that its user asked for.
            is_revealed = cause.server in request.refusal and cause.server != request.selector
            yield f"a refusal told {request.user} of the secret {cause}: {request.refusal}" if is_revealed else KEPT


def check_listings(history: History, _setup: Setup) -> Iterator[str]:
    """Everyone sees another user's fault, with its owner."""
    for listing, cause, shown in _list_foreign_faults(history):
        is_listed = (cause.kind, cause.server) in shown or (cause.request.is_secret and ("hidden", "hidden") in shown)
        if listing.is_complete and not _may_be_late(listing, history):
            yield KEPT if is_listed else f"{listing.user} was not shown {cause} at {listing.ended:.1f}s"


def _list_foreign_faults(history: History) -> Iterator[tuple[Listing, Cause, list[tuple[str, str]]]]:
    """Pair each listing with each active fault of another user, and with the types and targets listed for that user."""
    for listing, cause in product(history.listings, history.causes):
        is_foreign = cause.request is not None and not _share_a_home(cause.request.user, listing.user)
        is_foreign = is_foreign and cause.kind != "restart"
        if is_foreign and cause.is_active_during(listing.began - LISTING_S, listing.ended):
            shown = [(kind, target) for kind, target, owner in listing.faults if owner.startswith(cause.request.user)]
            yield listing, cause, shown


def _share_a_home(first: str, second: str) -> bool:
    return first.partition("@")[0] == second.partition("@")[0]


def _may_be_late(listing: Listing, history: History) -> bool:
    """A dashboard's last read is older while requests are waiting for a bad link, or after it was suspended."""
    links = [link for link in (*history.bad_links, *history.suspensions) if link.user == listing.user]
    is_dashboard = listing.began == listing.ended
    return is_dashboard and any(link.began < listing.ended < link.ended + LISTING_S for link in links)


def check_causes(history: History, _setup: Setup) -> Iterator[str]:
    """A cause that is stated with confidence is real."""
    for statement in history.statements:
        if statement.is_confident:
            told = f"{statement.user} was told of {statement.fault} on {','.join(statement.servers)}"
            yield KEPT if _is_real(statement, history) else f"{told} at {statement.at:.1f}s"


def _is_real(statement: Statement, history: History) -> bool:
    since = statement.opened - NAMING_S
    causes = [cause for cause in history.causes if cause.began <= statement.at and cause.recovered >= since]
    if statement.fault == "quorum-loss":
        is_pd = statement.servers == ("pd",)
        losses = [loss for loss in history.quorum_losses if (loss.group == "PD") == is_pd and loss.at <= statement.at]
        return any(cause in causes for loss in losses for cause in _list_causes_of(loss, history))
    if statement.fault == "leader-transfer":
        return any(since <= at <= statement.at for at in history.leader_changes)
    if statement.fault in SQL_OUTAGES_BY_DIAGNOSIS:
        return any(cause.kind == SQL_OUTAGES_BY_DIAGNOSIS[statement.fault] for cause in causes)
    if statement.fault == "sql-errors":
        return any(each.is_server_error and since <= each.ended <= statement.at for each in history.app_requests)
    if statement.fault == "endpoint-down":
        return any(statement.opened - NOTICE_S <= at <= statement.at for at in history.proxy_refusals)
    effects = EFFECTS_BY_DIAGNOSIS.get(statement.fault, ())
    kinds = KINDS_BY_DIAGNOSIS.get(statement.fault, (statement.fault,))
    servers = {cause.server for cause in causes if cause.effect in effects or cause.kind in kinds}
    if statement.fault == "eviction":
        servers |= {store for store, at in history.slow_evictions.items() if at <= statement.at}
    return set(statement.servers) <= servers


def check_failures_are_named(history: History, _setup: Setup) -> Iterator[str]:
    """Every server that has failed is named in an open incident, however many have."""
    failures = [cause for cause in history.causes if cause.kind in COMPLETE_FAILURES]
    blind_at: dict[str, float] = {}  # While no server responds, the console's link may be the cause.
    for frame in history.frames:
        if frame.is_blind or frame.has_bad_link(history):
            blind_at[frame.user] = frame.at
            continue
        # A suspended console observes nothing, so its time to notice a failure starts when it resumes.
        resumed = [each.ended for each in history.suspensions if each.user == frame.user and each.began < frame.at]
        for cause in failures:
            visible_at = max(cause.began, blind_at.get(frame.user, 0.0), *resumed)
            is_due = frame.opened < cause.began and visible_at + NAMING_S < frame.at < cause.ended
            if is_due:
                missed = f"{frame.user} was not told of {cause} at {frame.at:.1f}s"
                yield KEPT if cause.server in frame.named else missed


def check_healthy_cluster(history: History, _setup: Setup) -> Iterator[str]:
    """A healthy cluster opens no incident."""
    if any(_is_healthy(history, frame.at) for frame in history.frames):
        yield KEPT
    for statement in history.statements:
        at = statement.opened
        if statement.servers == ("cluster",) and any(
            0 <= at - slow_at <= SLOWDOWN_NOTICE_S for slow_at in history.slowdowns
        ):
            continue
        if _is_healthy(history, at + 0.1):
            place = ",".join(statement.servers)
            yield f"{statement.user} got an incident at {at:.1f}s on a healthy cluster: {statement.fault} on {place}"


def _is_healthy(history: History, at: float) -> bool:
    return not any(cause.began <= at < cause.recovered + AFTERMATH_S for cause in history.causes)


def check_errors(history: History, _setup: Setup) -> Iterator[str]:
    """Neither the console nor the simulator raises an exception."""
    yield from (KEPT, *history.errors)
