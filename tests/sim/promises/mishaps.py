"""Adds a mishap to some plans: a link or a process that fails during an injection or a revert, for up to hours."""

import math
from dataclasses import replace
from random import Random

from .plan import COMMON_FAULTS, FAULTS, WARM_UP_S, Plan, Setup, Step

MISHAP_SHARE = 0.3  # of the seeds
MIN_DURATION_S = 0.2
MAX_DURATION_S = 3 * 3600.0  # past every limit in the console: 120s, 180s, 1,800s and 3,600s
MAX_OVERLAY_S = 120.0  # A longer mishap replaces the seed's steps and clients, because those make hours expensive.
MAX_HELD_CALL_S = 110.0  # The console assumes that a reachable platform carries out a call within 120s.
MAX_RELEASE_S = 10.0
INJECTION_S = 4.0  # An undisturbed `inject` has finished after this time.
OWNER, RIVAL = "alice", "bob"
# How often each mishap is chosen.
WEIGHTS = {
    "cut_injection": 4,
    "cut_revert": 4,
    "revert_during_cut": 3,
    "expire_during_cut": 1,
    "hold_call": 1,
    "lose_watchdog": 5,
    "interrupt_command": 2,
    "suspend_console": 1,
    "meet_leaving_watchdog": 1,
    "crash_after_start": 1,
}
# These need a cluster to themselves: their checkers count every start of a server, or client impact has no promise for
# a console that was not running.
STANDALONE = ("crash_after_start", "suspend_console", "interrupt_command")


def add_mishap(plan: Plan, rng: Random) -> Plan:
    if rng.random() > MISHAP_SHARE:
        return plan
    (mishap,) = rng.choices(list(WEIGHTS), list(WEIGHTS.values()))
    seconds = draw_duration(rng, MAX_DURATION_S)
    setup = replace(plan.setup, remote_users=tuple(sorted({*plan.setup.remote_users, OWNER})))
    if seconds > MAX_OVERLAY_S or mishap in STANDALONE or rng.random() < 0.5:
        setup, steps, at = replace(setup, tidb=0, traffic="idle"), (), WARM_UP_S
    else:
        steps, at = plan.steps, WARM_UP_S + rng.uniform(0, 40)
    generator = _MishapGenerator(rng, setup, at, seconds)
    getattr(generator, mishap)()
    return Plan(setup, tuple(sorted((*steps, *generator.steps), key=lambda step: step.at)))


def draw_duration(rng: Random, max_s: float) -> float:
    """Draw log-uniformly, so that every order of magnitude is equally likely."""
    return round(math.exp(rng.uniform(math.log(MIN_DURATION_S), math.log(max_s))), 1)


class _MishapGenerator:
    """Each public method adds the steps of one mishap, which lasts for `seconds`."""

    def __init__(self, rng: Random, setup: Setup, at: float, seconds: float) -> None:
        self.steps: list[Step] = []
        self._rng = rng
        self._at = at
        self._seconds = seconds
        self._fate = rng.choice(("lost", "late"))
        role = "pd" if setup.members >= 3 and rng.random() < 0.2 else "tikv"
        self._target, self._other_target = rng.sample([name for name in setup.list_servers() if role in name], 2)

    def cut_injection(self) -> None:
        """Cut the link at the safety checks, the marker write, the call or the effect check."""
        self._maybe_open_dashboard()
        self._cut_at_request(
            ("any", 40), ("marker-write", 0), ("marker-write", 6), ("call", 0), ("call", 0), ("call", 3)
        )
        self._inject()
        self._maybe_compete()

    def cut_revert(self) -> None:
        """Cut the link before the undo, at the undo, during verification or at the marker's deletion."""
        self._maybe_open_dashboard()
        is_expiry = self._rng.random() < 0.4
        self._inject(5 if is_expiry else 600)
        self._at += INJECTION_S
        self._cut_at_request(("any", 6), ("call", 0), ("call", 5), ("call", 30), ("marker-delete", 0))
        if not is_expiry:
            self._revert()
        self._maybe_compete()

    def revert_during_cut(self) -> None:
        self._maybe_open_dashboard()
        self._inject(600)
        self._at += INJECTION_S
        self._cut()
        self._maybe_compete()
        self._at += self._rng.uniform(0, min(self._seconds, 20))
        self._revert()

    def expire_during_cut(self) -> None:
        self._inject(5)
        self._at += INJECTION_S
        self._cut()
        self._maybe_compete()

    def hold_call(self) -> None:
        self._seconds = draw_duration(self._rng, MAX_HELD_CALL_S)
        self._add("delay-next-call", seconds=self._seconds)
        self._inject()
        self._maybe_compete()

    def lose_watchdog(self) -> None:
        """Kill, suspend or terminate the watchdog, with or without a console that can replace it."""
        rng = self._rng
        has_console = self._maybe_open_dashboard()
        is_watched = not has_console and rng.random() < 0.3
        self._inject(rng.choice((20, 40)), *["--watch"] * is_watched)
        self._at += rng.uniform(0, 10)
        action = rng.choice(("kill-watchdog", "kill-watchdog", "suspend-watchdog", "terminate-watchdog"))
        self._add(action, seconds=self._seconds if action == "suspend-watchdog" else 0)
        if rng.random() < 0.3:
            self._cut()
        self._at += rng.uniform(0, 12)
        if has_console or is_watched:
            self._add("crash")
        elif rng.random() < 0.4:
            self._revert()
        elif rng.random() < 0.4:
            self._add("inject", "cpu", self._other_target, seconds=5)
        self._at += 50
        self._add("look", rng.choice(("injections", "status")))

    def interrupt_command(self) -> None:
        """Kill or suspend `revert` midway. A cut link keeps it running for long enough."""
        rng = self._rng
        self._inject(600)
        self._at += INJECTION_S
        if rng.random() < 0.5:
            self._add("link", "cut", self._fate, seconds=draw_duration(rng, MAX_OVERLAY_S))
        self._add("revert")
        self._at += draw_duration(rng, 5)
        if rng.random() < 0.5:
            self._add("kill-revert")
        else:
            self._add("suspend-console", seconds=self._seconds)

    def suspend_console(self) -> None:
        self._inject(20, *[] if self._maybe_open_dashboard() else ["--watch"])
        self._at += draw_duration(self._rng, 25)
        self._add("suspend-console", seconds=self._seconds)
        self._maybe_compete()

    def meet_leaving_watchdog(self) -> None:
        self._inject(5)
        self._add("slow-release", seconds=draw_duration(self._rng, MAX_RELEASE_S))
        self._add("inject-on-release", self._rng.choice(COMMON_FAULTS), self._other_target, seconds=5)

    def crash_after_start(self) -> None:
        self._maybe_open_dashboard()
        self._add("inject", self._rng.choice(("kill", "stop")), self._target, seconds=5)
        self._at += INJECTION_S
        self._add("crash-after-start", self._target, seconds=self._seconds, user="")

    def _add(self, action: str, *words: str, seconds: float = 0.0, user: str = OWNER) -> None:
        self.steps.append(Step(round(self._at, 1), user, action, words, seconds))

    def _inject(self, seconds: float = 0.0, *options: str) -> None:
        rng = self._rng
        faults = rng.choice((COMMON_FAULTS, COMMON_FAULTS, [each for each in FAULTS if each != "game-master"]))
        kind, *params = rng.choice(faults).split()
        self._add("inject", kind, self._target, *params, *options, seconds=seconds or rng.choice((5, 60, 300)))

    def _revert(self) -> None:
        self._add(*self._rng.choice((["kill-switch"], ["kill-switch"], ["revert", "--keep-armed"], ["revert-last"])))

    def _cut(self) -> None:
        self._add("link", "cut", self._fate, seconds=self._seconds)

    def _cut_at_request(self, *choices: tuple[str, int]) -> None:
        """Each choice is a request type, and the most requests to skip after it."""
        request_type, max_skip = self._rng.choice(choices)
        skip, direction = self._rng.randint(0, max_skip), self._rng.choice(("request", "response"))
        self._add("cut-at-request", request_type, str(skip), direction, self._fate, seconds=self._seconds)

    def _maybe_open_dashboard(self) -> bool:
        if self._rng.random() > 0.25:
            return False
        self._add("dashboard", "idle", seconds=self._rng.choice((25, 45)))
        self._at += 3
        return True

    def _maybe_compete(self) -> None:
        """Let another user ask for a fault just before the mishap ends, when a late call is about to arrive."""
        if self._rng.random() < 0.5:
            at = self._at + max(0.0, self._seconds - self._rng.uniform(0, 12))
            words = (self._rng.choice(COMMON_FAULTS), self._other_target)
            self.steps.append(Step(round(at, 1), RIVAL, "inject", words, 20))
