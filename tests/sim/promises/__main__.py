"""Runs a range of seeds, each in a forked process, and shortens the first plan that violates a guarantee.

Hypothesis's stateful testing is not used, because its steps cannot overlap in time, and its shrinker needs hundreds of
runs. Removing one step at a time needs about ten.
"""

import argparse
import multiprocessing
import os
import sys
import tempfile
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path

from console.faults.platform import load_platform
from console.monitor.diagnose.signatures import load_tables
from console.util.installation import preload_modules

from .directed_plans import generate_directed_plans
from .history import History
from .plan import Plan, generate_plan
from .promises import PROMISES, Tally, find_violations, judge_history
from .simulation import simulate

MAX_RUN_S = 300  # in real time
MEMORY_FOLDER = "/dev/shm"
LAZY_MODULES = (
    *(
        f"console.cli.commands.{name}"
        for name in ("inject", "injections", "status", "cluster", "experiments.experiment")
    ),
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


def generate_plans(seeds: range) -> Iterator[Plan]:
    for seed in seeds:
        yield generate_plan(seed)
        yield from generate_directed_plans(seed)


def main() -> int:
    parser = argparse.ArgumentParser(prog="make simulate", description="Check the promises in docs/safety.md.")
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, required=True, help="the number of seeds")
    parser.add_argument("--keep-going", action="store_true", help="continue after a violated guarantee")
    arguments = parser.parse_args()
    preload_console()

    tally = Tally()
    for plan, history in run_plans(generate_plans(range(arguments.seed, arguments.seed + arguments.seeds))):
        results = judge_history(history, plan.setup)
        tally.add(results)
        for checker in filter(results.get, results):
            print(f"seed {plan.setup.seed}: {checker}: {results[checker]}", flush=True)
            if not arguments.keep_going and (PROMISES[checker].max_rate is None or arguments.seeds == 1):
                print_failure(plan, checker)
                return 1
    failures = list(tally.list_failures(arguments.seeds))
    print("", tally, "", *(failures or [f"{arguments.seeds} seeds passed"]), sep="\n")
    return bool(failures)


if __name__ == "__main__":
    sys.exit(main())
