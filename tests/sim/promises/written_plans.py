"""Plans that once broke a promise, or that must reach a checker. Unlike seeds, they survive generator changes.

`python -m tests.sim.promises.written_plans [NAME]...` runs them, and prints their violations.
"""

import sys
import tomllib
from dataclasses import replace
from pathlib import Path

from .__main__ import preload_console, run_plans
from .directed_plans import SETUP
from .plan import BUSY_APPS, Plan, Step
from .promises import find_violations


def _plan(*steps: Step) -> Plan:
    return Plan(SETUP, steps)


def _pause(at: float, seconds: float, *options: str) -> Step:
    return Step(at, "alice", "inject", ("pause", "tikv0", *options), seconds)


def _share_cluster(*events: tuple[float, str, str, float]) -> Plan:
    """Return a plan in which a dashboard watches every app. An event has a time, a name, an app and a duration."""
    setup = replace(SETUP, tidb=2, traffic="steady", has_batch_jobs=True, other_apps=(*BUSY_APPS, "cron"))
    steps = [Step(at, "", "app-event", (event, app), seconds) for at, event, app, seconds in events]
    return Plan(setup, (Step(40, "oncall", "dashboard", ("idle",), steps[-1].at + steps[-1].seconds - 20), *steps))


def _read_plan(table: dict) -> Plan:
    changes = {name: tuple(value) if isinstance(value, list) else value for name, value in table["setup"].items()}
    rows = [(at, user, text.split(), seconds) for at, user, text, seconds in table["steps"]]
    steps = (Step(at, user, action, tuple(words), seconds) for at, user, (action, *words), seconds in rows)
    return Plan(replace(SETUP, **changes), tuple(steps))


_REGRESSIONS = tomllib.loads(Path(__file__).with_name("regressions.toml").read_text())
PLANS = {
    **{name: _read_plan(table) for name, table in _REGRESSIONS.items()},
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
    "one-app-fails-as-another-stops": _share_cluster(
        (60, "stop", "tracking", 30),
        (65, "revoke-privilege", "billing", 25),
    ),
    "apps-fail-in-turn": _share_cluster(
        (70, "rename-table", "mailer", 25),
        (110, "rotate-password", "mailer", 25),
        (150, "lock-rows", "billing", 25),
        (190, "break-one-query", "billing", 25),
    ),
}


def main(names: list[str]) -> int:
    preload_console()
    names = names or list(PLANS)
    has_failed = False
    for name, (plan, history) in zip(names, run_plans(PLANS[name] for name in names), strict=True):
        violations = find_violations(history, plan.setup)
        has_cause = any(not (cause.request and cause.request.is_probe) for cause in history.causes)
        if not has_cause and not history.bad_links:
            violations["plan"] = "no fault or failure took effect, so the plan tests nothing"
        for checker, violation in violations.items():
            print(f"{name}: {checker}: {violation}", flush=True)
        has_failed |= bool(violations)
    return has_failed


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
