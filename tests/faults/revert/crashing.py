"""A console that crashes on purpose. Its arguments are `DATABASE URL PROJECT KIND TARGET STEP PARAMS ON`.

The process injects and reverts a fault, and sends itself SIGKILL at STEP. If STEP is a journal state, it dies right
after that state is stored. The other steps are `midway` (during the engine call), `called` (applied but not yet
journaled) and `undone` (reverted but not yet journaled). ON is `watched` to start a watchdog, as a normal console does,
or `alone` to run without one.
"""

import asyncio
import json
import os
import random
import signal
import sys
import time
import zlib
from pathlib import Path
from typing import Any

from console.faults.actor import Actor
from console.faults.lab_control import Policy
from console.faults.revert.watchdog_process import spawn_watchdog
from console.model.cluster import Cluster, SourceHealth
from console.model.component import PLAIN_ROLES
from console.model.fault import Injection, InjectionRequest
from console.platforms.docker.engine import Engine, EngineError, find_endpoint
from console.platforms.docker.lab import DockerLab
from console.storage import Database
from console.storage.journal import Journal
from console.storage.labs import remember_lab
from console.storage.leases import CONSOLE_LEASE, acquire_lease
from tests.faults.fixtures import KINDS

CRASH_STEPS = ("intent", "applying", "midway", "called", "applied", "verified", "reverting", "undone")
MOMENTARY_STEPS = CRASH_STEPS[:5]
ALL_CASES = os.environ.get("CHAOS_CRASH") == "all"
# All processes in a test run share this seed. Set CHAOS_SEED to reproduce a run.
CRASH_SEED = int(os.environ.get("CHAOS_SEED") or zlib.crc32(
    os.environ.setdefault("PYTEST_XDIST_TESTRUNUID", f"{time.time_ns()}").encode()) % 100_000)  # fmt: skip
MIDWAY_S = 1.2


def draw_crashes(count: int, *, watched: bool = False) -> list[tuple[str, str, str]]:
    """Return shuffled (fault type, target role, step) cases.

    By default, returns `count` cases with distinct fault types. CHAOS_CRASH=all selects every case, or one per fault
    type if `watched` is true.
    """
    rng = random.Random(CRASH_SEED + watched)
    cases = [
        (name, rng.choice([role for role in kind.spec.targets if role not in PLAIN_ROLES]).value, step)
        for name, kind in KINDS.items()
        for step in (MOMENTARY_STEPS if kind.spec.momentary else CRASH_STEPS)
    ]
    rng.shuffle(cases)
    if ALL_CASES and not watched:
        return cases
    seen: set[str] = set()
    firsts = [c for c in cases if not (c[0] in seen or seen.add(c[0]))]  # type: ignore[func-returns-value]
    return firsts if ALL_CASES else firsts[:count]


def kill_this_process() -> None:
    """Kill this process without cleanup, as the OOM killer would."""
    os.kill(os.getpid(), signal.SIGKILL)


def arrange_crash(kind: str, step: str) -> None:
    """Patch the journal and the fault class so that the process dies at `step`."""
    begin, move = Journal.begin, Journal.transition
    cls = type(KINDS[kind])
    apply, revert = cls.apply, cls.revert

    async def begin_then_die(self: Journal, injection: Injection) -> None:
        await begin(self, injection)
        if step == "intent":
            kill_this_process()

    async def move_then_die(self: Journal, injection: Injection, event: Any, *rest: Any, **more: Any) -> Injection:
        after = await move(self, injection, event, *rest, **more)
        if after.state.value == step:
            kill_this_process()
        return after

    async def apply_then_die(self: Any, lab: DockerLab, undo: Any) -> None:
        if step == "midway":
            asyncio.get_running_loop().call_later(random.random() * MIDWAY_S, kill_this_process)
        await apply(self, lab, undo)
        if step in ("midway", "called"):
            kill_this_process()

    async def revert_then_die(self: Any, lab: DockerLab, undo: Any) -> None:
        await revert(self, lab, undo)
        if step == "undone":
            kill_this_process()

    Journal.begin, Journal.transition = begin_then_die, move_then_die  # type: ignore[method-assign]
    cls.apply, cls.revert = apply_then_die, revert_then_die  # type: ignore[method-assign]


async def open_lab(url: str, project: str) -> DockerLab:
    """Open the lab, retrying because an engine under load may fail to respond."""
    for left in range(5, -1, -1):
        try:
            return await DockerLab.create(Engine(find_endpoint(url)), project)
        except EngineError:
            if not left:
                raise
    raise AssertionError


async def main(database: str, url: str, project: str, kind: str, target: str, step: str, params: str, on: str) -> None:
    """Inject and revert the fault, crashing at `step`."""
    arrange_crash(kind, step)
    lab = await open_lab(url, project)
    path = Path(database)
    path.parent.mkdir(parents=True, exist_ok=True)
    db = await Database.open(path)
    await remember_lab(db, lab.id, url, project)
    owner = f"console {os.getpid()}"
    assert await acquire_lease(db, lab.id, CONSOLE_LEASE, owner, 60) is None

    async def start_watchdog() -> None:
        if on == "watched":
            spawn_watchdog(path, url, project, lab.id)

    actor = Actor(lab, db, Policy("doomed", owner, limit=3), clock=time.monotonic, before_first=start_watchdog)
    now = time.monotonic()
    cluster = Cluster(t=now, sources={"docker": SourceHealth("docker", ok=True, since=now, at=now, last_ok=now)})
    done = await actor.inject(
        InjectionRequest(kind, target, json.loads(params), 120, allow_quorum_loss=True), lambda: (cluster, now)
    )
    if not isinstance(done, tuple):
        sys.exit(f"{done.code} {done.reason}")
    await actor.revert_all("to the end", disarm=False)
    sys.exit("it lived")


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
