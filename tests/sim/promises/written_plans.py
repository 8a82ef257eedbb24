"""Plans that once broke a promise. Unlike a seed, a written plan survives changes to the generator.

`python -m tests.sim.promises.written_plans [NAME]...` runs them, and prints their violations.
"""

from __future__ import annotations

import sys

from .__main__ import preload_console, run_plans
from .checkers import find_violations
from .plan import Plan, Setup, Step

SETUP = Setup(
    seed=1,
    members=3,
    stores=3,
    replicas=3,
    zones=0,
    tidb=0,
    has_http_health_check=True,
    traffic="idle",
    has_batch_jobs=False,
    client_timeout_s=None,
    client_backoff_s=1.0,
    limit=1,
    remote_users=("alice",),
    old_users=(),
)


def _plan(*steps: Step) -> Plan:
    return Plan(SETUP, steps)


def _pause(at: float, seconds: float, *options: str) -> Step:
    return Step(at, "alice", "inject", ("pause", "tikv0", *options), seconds)


PLANS = {
    "link-drops-during-revert": _plan(
        _pause(45, 600),
        Step(55, "alice", "cut-next-call", ("lost",), 40),
        Step(56, "alice", "revert"),
    ),
    "kill-switch-while-link-is-down": _plan(
        _pause(45, 600),
        Step(55, "alice", "link", ("cut", "lost"), 90),
        Step(56, "alice", "revert"),
    ),
    "call-arrives-after-a-long-cut": _plan(
        Step(40, "alice", "cut-next-call", ("late",), 200),
        Step(40, "alice", "inject", ("kill", "tikv0"), 300),
        Step(232, "bob", "inject", ("kill", "tikv1"), 60),
    ),
    "link-is-down-for-half-an-hour": _plan(
        _pause(40, 20),
        Step(50, "alice", "link", ("cut", "lost"), 1950),
    ),
    "link-is-down-for-two-hours": _plan(
        _pause(40, 20),
        Step(50, "alice", "link", ("cut", "lost"), 7200),
    ),
    "injection-meets-a-leaving-watchdog": _plan(
        _pause(40, 5),
        Step(40, "alice", "slow-release", (), 3),
        Step(40, "alice", "inject-on-release", ("pause", "tikv1"), 5),
    ),
    "link-drops-as-the-call-arrives": _plan(
        Step(40, "alice", "cut-at-request", ("call", "0", "response", "lost"), 90),
        _pause(40, 60),
    ),
    "watchdog-is-killed": _plan(
        _pause(40, 4),
        Step(43, "alice", "kill-watchdog"),
        Step(60, "alice", "look", ("injections",)),
    ),
    "watchdog-is-killed-before-status": _plan(
        _pause(40, 4),
        Step(43, "alice", "kill-watchdog"),
        Step(60, "alice", "look", ("status",)),
    ),
    "watchdog-is-killed-beside-a-console": _plan(
        _pause(40, 30, "--watch"),
        Step(46, "alice", "kill-watchdog"),
        Step(66, "alice", "crash"),
    ),
    "injection-meets-a-suspended-watchdog": _plan(
        _pause(40, 5),
        Step(52, "alice", "suspend-watchdog", (), 300),
        _pause(54, 5),
    ),
    "link-drops-during-verification": _plan(
        _pause(40, 5),
        Step(44, "alice", "cut-at-request", ("call", "3", "request", "lost"), 60),
    ),
    "server-crashes-after-each-start": _plan(
        Step(40, "alice", "inject", ("kill", "tikv0"), 5),
        Step(44, "", "crash-after-start", ("tikv0",), 600),
    ),
}


def main(names: list[str]) -> int:
    preload_console()
    names = names or list(PLANS)
    has_failed = False
    for name, (plan, history) in zip(names, run_plans(PLANS[name] for name in names), strict=True):
        violations = find_violations(history, plan.setup)
        if not any(cause.request and not cause.request.is_probe for cause in history.causes):
            violations["plan"] = "no fault took effect, so the plan tests nothing"
        for checker, violation in violations.items():
            print(f"{name}: {checker}: {violation}", flush=True)
        has_failed |= bool(violations)
    return has_failed


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
