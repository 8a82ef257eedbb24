"""Show each revert checker a history that keeps its promise, and one that breaks it."""

import math
from dataclasses import replace

import pytest

from . import revert_checkers
from .directed_plans import SETUP
from .history import (
    Cause,
    Command,
    CrashPeriod,
    History,
    Leftover,
    Probe,
    QuorumLoss,
    Request,
    RevertRequest,
    Span,
    Undo,
    WatchdogLoss,
)
from .mishaps import MAX_OVERLAY_S
from .plan import generate_plan

KILLED = [WatchdogLoss("alice", "KILL", 110)]
CONSOLE = [Span("alice", 50, 130)]


def pause(until: float, duration_s: float = 20, refusal: str = "", **more: object) -> History:
    request = Request("alice", "pause", 100, duration_s, 0, refusal=refusal, called=100, answered=110)
    return History([Cause("pause", "freeze", "tikv0", 100, request, ended=until)], ended=9000, **more)


def revert_during_cut(link_returns: float, until: float) -> History:
    return pause(
        until, 600, bad_links=[Span("alice", 105, link_returns)], revert_requests=[RevertRequest("alice", 110)]
    )


def undo(user: str, at: float, **more: object) -> History:
    history = pause(at, **more)
    return replace(history, undos=[Undo(history.causes[0], user, at)])


def look(code: int, errors: str) -> History:
    return pause(math.inf, watchdog_losses=KILLED, commands=[Command("alice", ("status",), 140, 141, code, "", errors)])


def refuse(**more: object) -> History:
    probe = Probe("bob", 900, "CONFLICT: tikv0 already has a fault", marker="a1")
    return History(probes=[probe], markers={"a1": Span("alice", 100)}, **more)


LEFTOVER = History(leftovers=[Leftover("alice", 900, "a PARTIAL kill")])


@pytest.mark.parametrize(
    ("checker", "kept", "broken"),
    [
        ("requested_reverts", revert_during_cut(200, until=215), revert_during_cut(200, until=220)),
        ("requested_reverts", revert_during_cut(4000, until=4060), revert_during_cut(4000, until=4065)),
        ("requested_reverts", pause(500, watchdog_losses=KILLED), pause(500, watchdogs=[Span("alice", 99, 110)])),
        ("requested_reverts", *(pause(500, watchdog_losses=KILLED, sessions=each) for each in ([], CONSOLE))),
        (
            "requested_reverts",
            *(pause(500, watchdog_losses=[WatchdogLoss("alice", "STOP", t, 490)]) for t in (110, 90)),
        ),
        (
            "requested_reverts",
            pause(500, watchdog_losses=KILLED, revert_requests=[RevertRequest("alice", 115)]),
            pause(500, watchdog_losses=KILLED, revert_requests=[RevertRequest("alice", 115, exited=150)]),
        ),
        (
            "watchdog_is_replaced",
            *(pause(125, watchdog_losses=KILLED, sessions=CONSOLE, watchdogs=[Span("alice", t)]) for t in (112, 120)),
        ),
        ("overdue_is_reported", look(4, "no watchdog is running"), look(0, "no watchdog is running")),
        ("overdue_is_reported", look(4, "no watchdog is running"), look(1, "")),
        ("faults_last", undo("alice", 120), undo("alice", 119)),
        ("faults_last", *(undo(user, 115, revert_requests=[RevertRequest(user, 115)]) for user in ("alice", "bob"))),
        ("faults_last", *(undo("alice", 115, sessions=[Span("alice", 50, t)]) for t in (115, 130))),
        ("not_applied", pause(105, refusal="NOT_APPLIED: no"), pause(115, refusal="NOT_APPLIED: no")),
        ("crashing_servers", *(pause(120, crash_periods=[CrashPeriod("tikv0", 110, 900, n)]) for n in (3, 4))),
        ("injections_finish", replace(LEFTOVER, watchdog_losses=KILLED), LEFTOVER),
        ("faults_are_accepted", refuse(watchdog_losses=KILLED), refuse(bad_links=[Span("alice", 105, 500)])),
        ("faults_are_accepted", *(refuse(quorum_losses=[QuorumLoss(110, "PD", frozenset(), t)]) for t in (240, 200))),
    ],
)
def test_checker_reports_the_broken_promise(checker: str, kept: History, broken: History) -> None:
    check = getattr(revert_checkers, f"check_{checker}")
    assert not any(check(kept, SETUP))
    assert any(check(broken, SETUP))


def test_default_seeds_cut_a_link_between_every_two_limits() -> None:
    steps = [step for seed in range(1, 221) for step in generate_plan(seed).steps]
    cuts_s = [step.seconds for step in steps if "cut" in step.action or step.words[:1] == ("cut",)]
    for low_s, high_s in ((0, 1), (MAX_OVERLAY_S, 1800), (1800, 3600), (3600, math.inf)):
        assert any(low_s < seconds < high_s for seconds in cuts_s), (low_s, high_s)
