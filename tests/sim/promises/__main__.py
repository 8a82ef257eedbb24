"""Runs a range of seeds, each in a forked process, and shortens the plan of the first one that fails.

Hypothesis's stateful testing is not used, because its steps cannot overlap in time, and its shrinker needs hundreds of
runs. Removing one step at a time needs about ten.
"""

from __future__ import annotations

import argparse
import multiprocessing
import os
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path

from console.faults.platform import load_platform
from console.monitor.diagnose.signatures import load_tables
from console.util.installation import preload_modules

from .checkers import find_violations
from .history import History
from .plan import Plan, generate_base_plan, generate_plan
from .simulation import simulate

MAX_RUN_S = 300  # in real time
MEMORY_FOLDER = "/dev/shm"
LAZY_MODULES = (
    *(f"console.cli.commands.{name}" for name in ("inject", "injections", "status", "cluster")),
    *("console.session.one_shot_injector", "console.monitor.observe.read_probes.reading_client", "aiomysql"),
    *(f"console.platforms.{name}" for name in ("kubernetes.platform", "processes.platform")),
)


def preload_console() -> None:
    """Load what every run needs before the fork, so that it is loaded once and on the real clock."""
    preload_modules(*LAZY_MODULES)
    load_platform()
    load_tables()


def run_plans(plans: Iterable[Plan]) -> Iterator[tuple[Plan, History]]:
    plans = list(plans)
    with multiprocessing.get_context("fork").Pool(maxtasksperchild=1) as pool:
        histories = pool.imap(_run_plan, plans)
        for plan in plans:
            yield plan, histories.next(MAX_RUN_S)


def _run_plan(plan: Plan) -> History:
    with tempfile.TemporaryDirectory(dir=MEMORY_FOLDER if os.path.isdir(MEMORY_FOLDER) else None) as folder:
        return simulate(plan, Path(folder))


def shorten(plan: Plan, checker: str) -> Plan:
    """Remove steps for as long as the same checker fails."""
    index = 0
    while index < len(plan.steps):
        shorter = replace(plan, steps=plan.steps[:index] + plan.steps[index + 1 :])
        ((_, history),) = run_plans([shorter])
        if checker in find_violations(history, plan.setup):
            plan = shorter
        else:
            index += 1
    return plan


def print_failure(plan: Plan, checker: str) -> None:
    ((plan, history),) = run_plans([shorten(plan, checker)])
    print(f"\nThe shortest failing steps of seed {plan.setup.seed}:\n{plan}\n")
    events = [(cause.began, f"{cause}, until {cause.ended:.1f}s") for cause in history.causes]
    events += [(each.asked, f"{each.user}: {each.kind}: {each.refusal or 'allowed'}") for each in history.requests]
    for command in history.commands:
        text = (
            f"{command.user}: `{' '.join(command.words)}` exited with {command.code}: {command.errors[-300:].strip()}"
        )
        events.append((command.ended, text))
    events += [(each.began, f"{each.user}: bad link until {each.ended:.1f}s") for each in history.bad_links]
    events += [(each.began, f"{each.user}: watchdog until {each.ended:.1f}s") for each in history.watchdogs]
    for each in history.statements:
        events.append((each.at, f"{each.user} sees {each.fault} on {','.join(each.servers)}: {each.symptoms}"))
    for at, text in sorted(events):
        print(f"{at:6.1f}s {text}")
    print(f"\n{checker}: {find_violations(history, plan.setup)[checker]}")
    print(f"To repeat it, run `make simulate SEED={plan.setup.seed} SEEDS=1`.")


def count_events(history: History) -> Counter[str]:
    """Count what the checkers had to judge, which shows whether the generator still reaches it."""
    outages_s = [each.ended - each.began for each in history.bad_links]
    signals = Counter(each.signal for each in history.watchdog_losses)
    return Counter(
        {
            "faults": len({cause.request for cause in history.causes if cause.request and not cause.request.is_probe}),
            "quorum refusals": sum(each.refusal.startswith("QUORUM") for each in history.requests),
            "reverts": sum(each.words[0] == "revert" for each in history.commands),
            "confident diagnoses": sum(each.is_confident for each in history.statements),
            "passed tests": sum(each.words[0] == "cluster" and each.code == 0 for each in history.commands),
            "bad links over 180s": sum(seconds > 180 for seconds in outages_s),
            "bad links over 1h": sum(seconds > 3600 for seconds in outages_s),
            "cuts at a request": len(history.request_cuts),
            "reverts on a bad link": sum(
                any(link.user == each.user and link.began <= each.at < link.ended for link in history.bad_links)
                for each in history.revert_requests
            ),
            "killed watchdogs": signals["KILL"],
            "suspended watchdogs": signals["STOP"],
            "terminated watchdogs": signals["TERM"],
            "suspended consoles": len(history.suspensions),
            "killed reverts": history.killed_reverts,
            "slow lease releases": len(history.slow_releases),
            "starts of crashing servers": sum(each.starts for each in history.crash_periods),
            "unconfirmed injections": sum(
                each.refusal.startswith(("NOT_APPLIED", "MAY_BE_ACTIVE")) for each in history.requests
            ),
            "injections after healing": len(history.probes),
            "forgotten markers": sum(each.is_forgotten for each in history.probes),
        }
    )


def main() -> int:
    parser = argparse.ArgumentParser(prog="make simulate", description="Check the promises in docs/safety.md.")
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, required=True, help="the number of seeds")
    parser.add_argument("--keep-going", action="store_true", help="list all failing seeds, and shorten none")
    parser.add_argument("--no-mishaps", action="store_true", help="run each seed's plan without its mishap")
    arguments = parser.parse_args()
    preload_console()
    generate = generate_base_plan if arguments.no_mishaps else generate_plan

    totals = Counter()
    failed_count = 0
    for plan, history in run_plans(map(generate, range(arguments.seed, arguments.seed + arguments.seeds))):
        totals += count_events(history)
        violations = find_violations(history, plan.setup)
        failed_count += bool(violations)
        for checker, violation in violations.items():
            print(f"seed {plan.setup.seed}: {checker}: {violation}", flush=True)
        if violations and not arguments.keep_going:
            break
    else:
        print(", ".join(f"{count} {name}" for name, count in totals.items()))
        print(f"seeds: {arguments.seeds - failed_count} passed, {failed_count} failed")
        return bool(failed_count)
    print_failure(plan, next(iter(violations)))
    return 1


if __name__ == "__main__":
    sys.exit(main())
