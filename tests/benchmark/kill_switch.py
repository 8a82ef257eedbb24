"""Benchmarks the kill switch with 1, 10 and 50 injections on a simulated 56-store cluster running in real time."""

import asyncio
import tempfile
import time
from functools import partial
from pathlib import Path
from typing import Any

from console.faults.actor import Actor
from console.faults.lab_control import Policy
from console.model.cluster import Cluster, SourceHealth
from console.model.fault import Injection, InjectionRequest, Outcome, Refusal
from console.platforms.docker.engine import Engine, find_endpoint
from console.platforms.docker.lab import DockerLab
from console.sim.server import SimServer
from console.storage import Database

STORE_COUNT = 56
FAULT_COUNTS = (1, 10, 50)
FAULT_KINDS = ("pause", "kill", "partition", "stop", "cpu")


def measure_kill_switch() -> dict[str, Any]:
    """For each fault count, return the seconds until all faults are reverted and until all reverts are verified."""
    server = SimServer(seed=1, stores=STORE_COUNT, regions=STORE_COUNT, warmup=30)
    addresses = server.start()
    try:
        return asyncio.run(_measure_reverts(addresses.docker_host, addresses.project))
    finally:
        server.close()


async def _measure_reverts(host: str, project: str) -> dict[str, Any]:
    engine = Engine(find_endpoint(host))
    lab = await DockerLab.create(engine, project)
    rows: dict[str, Any] = {}
    with tempfile.TemporaryDirectory(prefix="chaos-bench-") as home:
        db = await Database.open(Path(home) / "console.db")
        actor = Actor(lab, db, Policy(who="bench", owner="bench", limit=max(FAULT_COUNTS)), clock=time.monotonic)
        for count in FAULT_COUNTS:
            await _inject_faults(actor, count)
            undone: list[float] = []
            pressed = time.perf_counter()
            results = await actor.revert_all("bench", disarm=False, on_undone=_build_recorder(undone))
            verified = time.perf_counter() - pressed
            worst = [r.detail for r in results if r.outcome is not Outcome.COMPLETE]
            rows[f"kill switch, {count} undone s"] = round(max(undone) - pressed, 2)
            rows[f"kill switch, {count} verified s"] = round(verified, 2) if not worst else f"not all: {worst[0]}"
        await db.close()
    await lab.close()
    await engine.close()
    return rows


def _build_recorder(times: list[float]) -> Any:
    def record_time(_: Injection) -> None:
        times.append(time.perf_counter())

    return record_time


async def _inject_faults(actor: Actor, count: int) -> None:
    for n in range(count):
        now = time.monotonic()
        fresh = Cluster(t=now, sources={"docker": SourceHealth("docker", ok=True, since=now, at=now, last_ok=now)})
        request = InjectionRequest(FAULT_KINDS[n % len(FAULT_KINDS)], f"tikv{n}", {}, 600, allow_quorum_loss=True)
        done = await actor.inject(request, partial(tuple, (fresh, now)))
        assert not isinstance(done, Refusal), done
