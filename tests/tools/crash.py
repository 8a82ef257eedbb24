"""Crash test (`make crash`): kills consoles at random steps of random faults and checks that every fault is reverted.

Each crash is determined by the seed and its number, so an interrupted run can be resumed and a single crash can be
reproduced: `make crash SEED=7 ARGS="--only 41"`. Results are appended to a file, one line per crash.
"""

import argparse
import asyncio
import collections
import json
import logging
import os
import random
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from console.faults.other_users.markers import read_markers, release_markers
from console.faults.revert import revert_procedure
from console.model.component import PLAIN_ROLES
from console.model.platform import OpenError
from console.platforms.docker.engine import Engine, EngineError, find_endpoint
from console.platforms.docker.lab import DockerLab
from console.session.crash_recovery.offline_revert import revert_labs
from console.session.factory import open_session
from console.session.options import Options
from console.storage import StorageError
from tests.faults.environment import LabEnv, SimEnv
from tests.faults.fixtures import KINDS
from tests.faults.journal_file import map_states, stop_watchdog
from tests.faults.revert.crash_cases import Case, crash_console, snapshot_cluster, wait_until_reverted
from tests.faults.revert.crashing import CRASH_STEPS, MOMENTARY_STEPS
from tests.faults.shell import Shell

REVERTER_WEIGHTS = {"console": 4, "revert": 4, "watchdog": 2}  # relative frequency of each revert method
LATE_S = 15.0  # time for the engine to finish removing containers
FRESH_EVERY = 25  # crashes per cluster; reusing it lets later crashes detect delayed leftovers


def draw_crash(seed: int, number: int) -> tuple[Case, str]:
    """Return a random crash case (fault type, target role, step) and the revert method."""
    rng = random.Random(f"{seed}:{number}")
    name = rng.choice(sorted(KINDS))
    kind = KINDS[name]
    step = rng.choice(MOMENTARY_STEPS if kind.spec.momentary else CRASH_STEPS)
    (way,) = rng.choices([*REVERTER_WEIGHTS], [*REVERTER_WEIGHTS.values()])
    return (name, rng.choice([role for role in kind.spec.targets if role not in PLAIN_ROLES]).value, step), way


async def run_crash(lab_env: LabEnv, home: Path, case: Case, way: str, was: tuple[Any, ...]) -> None:
    """Run one crash and revert its fault. Raises AssertionError if the cluster is not restored."""
    shell = Shell(lab_env, home)
    reported = await lab_env.read_pd_state() if KINDS[case[0]].spec.family == "control plane" else None
    try:
        await crash_console(lab_env, shell, case, watched=way == "watchdog")
        if way == "console":
            console = await open_session(
                Options(project=lab_env.project, address=lab_env.docker_host, home=home, record=False)
            )
            await console.start()
            await wait_until_reverted(lab_env, shell)
            await console.close("seen")
        elif way == "revert":
            os.environ["CHAOS_CONSOLE_HOME"] = str(home)
            done = await revert_labs(None)
            assert [*done.failed, *done.unreachable, *done.write_errors] == []
        if way != "watchdog" or case[2] != "intent":  # at the intent step, no watchdog or fault exists yet
            await wait_until_reverted(lab_env, shell)
        await _wait_until_reverted(lab_env, case[0], (was[0], reported, was[1]))
        await _check_markers(lab_env, shell.database)
    finally:
        await stop_watchdog(shell.database)


async def _check_markers(lab_env: LabEnv, database: Path) -> None:
    """Wait until the markers of ended injections are gone.

    A watched injection keeps its marker for two minutes, which would block the next crash, so that one is deleted here.
    """
    states = map_states(database)
    engine = Engine(find_endpoint(lab_env.docker_host))
    lab = await DockerLab.create(engine, lab_env.project)

    async def are_deleted() -> bool:
        markers, _ = await read_markers(lab)
        return not any(marker.id in states for marker in markers)

    try:
        await release_markers(lab, [key for key, state in states.items() if state == "watched"])
        await lab_env.wait_until(are_deleted, "the deletion of the fault markers", LATE_S)
    finally:
        await lab.close()
        await engine.close()


async def _wait_until_reverted(lab_env: LabEnv, kind: str, was: tuple[Any, ...]) -> None:
    """Wait until the cluster matches `was`. On timeout, raise AssertionError with the remaining differences."""
    end = time.monotonic() + LATE_S
    while (now := await snapshot_cluster(lab_env, kind)) != was:
        if time.monotonic() > end:
            raise AssertionError(
                "; ".join([*_list_changes(was, now), *[await lab_env.describe_helper(h) for h in now[2]]])
            )
        await asyncio.sleep(0.2)


def _list_changes(was: tuple[Any, ...], now: tuple[Any, ...]) -> list[str]:
    services = [(s, was[0][s], now[0][s]) for s in was[0] if was[0][s] != now[0][s]]
    changed = [f"{s} {key}: {a[key]} -> {b[key]}" for s, a, b in services for key in a if a[key] != b[key]]
    return changed + [f"{a} -> {b}" for a, b in zip(was[1:], now[1:], strict=True) if a != b]


@contextmanager
def open_cluster(engine: str) -> Iterator[LabEnv]:
    """Yield a new cluster, either simulated or made of mock servers on the real engine."""
    if engine == "sim":
        lab_env = SimEnv()
        # The simulation runs at 10x speed, so shorten the required healthy period to match.
        revert_procedure.RevertPace = lambda: lab_env.pace  # type: ignore[assignment,misc]
        try:
            yield lab_env
        finally:
            lab_env.close()
        return
    from tests.engine.docker_environment import DockerEnv

    real = DockerEnv(find_endpoint().url)
    try:
        real.prepare()
        asyncio.run(real.start_cluster())
        asyncio.run(real.wait_until(real.is_well, "a cluster that is well", 60))
        yield real
    finally:
        real.close()


def main() -> int:
    """Run the crashes and return the exit code, which is 0 if there were no leftovers."""
    parser = argparse.ArgumentParser(prog="make crash")
    parser.add_argument("--crashes", type=int, default=100)
    parser.add_argument("--seed", type=int, default=int(time.time()) % 100_000)
    parser.add_argument("--engine", choices=("sim", "real"), default="sim")
    parser.add_argument("--only", type=int, help="repeat this one alone")
    parser.add_argument("--times", type=int, default=1, help="so often")
    given = parser.parse_args()
    logging.getLogger().addHandler(logging.NullHandler())  # suppress warnings about dead consoles
    book = Path(tempfile.gettempdir()) / f"chaos-crash-{given.engine}-{given.seed}.jsonl"
    numbers = range(_count_written(book), given.crashes)
    print(f"seed {given.seed}, {given.engine}: {len(numbers)} of {given.crashes} crashes to go; {book}", flush=True)
    if given.only is not None:
        with open_cluster(given.engine) as lab_env:
            asyncio.run(_run_series(lab_env, given.seed, [given.only] * given.times, None))
        return 0
    for start in range(0, len(numbers), FRESH_EVERY):
        with open_cluster(given.engine) as lab_env:
            asyncio.run(_run_series(lab_env, given.seed, numbers[start : start + FRESH_EVERY], book))
    return _print_summary(book)


async def _run_series(lab_env: LabEnv, seed: int, numbers: Any, book: Path | None) -> None:
    was = (await lab_env.snapshot_all(), await lab_env.list_helpers())
    for number in numbers:
        case, way = draw_crash(seed, number)
        began, error = time.monotonic(), ""
        if case[0] in lab_env.cannot:
            error = "skipped"
        else:
            with tempfile.TemporaryDirectory(prefix="chaos-crash-") as home:
                try:
                    await run_crash(lab_env, Path(home) / "state", case, way, was)
                except (
                    AssertionError,
                    EngineError,
                    StorageError,
                    OpenError,
                    OSError,
                    RuntimeError,
                ) as wrong:
                    error = f"{type(wrong).__name__}: {wrong}"
        row = {"n": number, "case": [*case, way], "error": error, "s": round(time.monotonic() - began, 1)}
        if book is not None:
            with book.open("a") as sink:
                sink.write(json.dumps(row) + "\n")
        print(f"{number:5} {'-'.join(case)} {way}: {error[:300] or 'nothing left'} ({row['s']} s)", flush=True)
        if error not in ("", "skipped"):
            was = (await lab_env.snapshot_all(), await lab_env.list_helpers())  # report each leftover only once


def _count_written(book: Path) -> int:
    return len(book.read_text().splitlines()) if book.exists() else 0


def _print_summary(book: Path) -> int:
    rows = [json.loads(line) for line in book.read_text().splitlines()]
    skipped = sum(r["error"] == "skipped" for r in rows)
    wrong = [r for r in rows if r["error"] not in ("", "skipped")]
    by_way = collections.Counter(r["case"][3] for r in rows if r["error"] != "skipped")
    by_step = collections.Counter(r["case"][2] for r in rows if r["error"] != "skipped")
    print(f"{len(rows) - skipped} crashes, {len(wrong)} left something; {skipped} cannot work here")
    print(f"put back by {dict(by_way)}; killed at {dict(by_step)}")
    for r in wrong:
        print(f"  {r['n']} {' '.join(r['case'])}: {r['error'][:500]}")
    return int(bool(wrong))


if __name__ == "__main__":
    sys.exit(main())
