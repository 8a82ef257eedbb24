"""Soak test that runs a session with periodic faults for hours of simulated time: `make soak HOURS=...`.

By default, it uses virtual time and no sockets, so it runs as fast as the machine allows. `--full` connects to the
simulated engine, PD and stores over real sockets, writes a journal and a recording to disk, and runs at `--speed` times
real time. Exits with code 1 if usage of any resource keeps growing.
"""

import argparse
import asyncio
import collections
import gc
import os
import random
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from pathlib import Path

from console.demo.tape.virtual_session import open_virtual_session
from console.demo.tape.virtual_session import run_in_virtual_time as run_at_once
from console.model.fault import InjectionRequest, Refusal
from console.session.factory import open_session
from console.session.history.flight_recorder import Recording
from console.session.live import Session
from console.session.options import Options
from console.sim.physics.kernel.kernel import ClusterSpec

SAMPLE_COUNT = 24
FAULT_EVERY_S, FAULT_S = 300.0, 40.0
FAULT_KINDS = ("kill", "pause", "stop", "restart")
PICTURE_S = 1.0
PAGE_MB = os.sysconf("SC_PAGE_SIZE") / 1e6
# Allowed growth from the third to the last quarter of the run, as (relative, absolute). The larger limit applies.
ALLOWED_GROWTH = {"memory MB": (0.04, 2.0), "descriptors": (0.1, 3.0), "threads": (0.0, 3.0), "CPU s/h": (0.25, 2.0),
           "objects": (0.04, 5_000), "records MB": (0.05, 33.0)}  # fmt: skip
COLUMNS = ("hours", *ALLOWED_GROWTH, "database MB", "incidents", "faults")
Row = dict[str, float]


class ResourceTable:
    """Samples of the process's memory, CPU and other resource usage. CPU time is per simulated hour."""

    def __init__(self, home: Path) -> None:
        self.rows: list[Row] = []
        self._home, self._cpu, self._at = home, time.process_time(), 0.0

    def take(self, session: Session, faults: int) -> None:
        """Take a sample and print it as a table row."""
        gc.collect()
        cpu, now = time.process_time(), session.now()
        row: Row = {
            "hours": now / 3600,
            "memory MB": int(Path("/proc/self/statm").read_text().split()[1]) * PAGE_MB,
            "descriptors": len(os.listdir("/proc/self/fd")),
            "threads": threading.active_count(),
            "CPU s/h": (cpu - self._cpu) / max(1e-9, now - self._at) * 3600,
            "objects": len(gc.get_objects()),
            "records MB": _measure_megabytes(self._home.glob("records/*")),
            "database MB": _measure_megabytes(self._home.glob("console.db*")),
            "incidents": len(session.view().incidents),
            "faults": faults,
        }
        self._cpu, self._at = time.process_time(), now
        self.rows.append(row)
        if len(self.rows) == 1:
            print("  ".join(f"{c:>11}" for c in COLUMNS), flush=True)
        print("  ".join(f"{row[c]:11.2f}" for c in COLUMNS), flush=True)

    def list_growing(self) -> list[str]:
        """List the resources whose growth from the third to the last quarter exceeds `ALLOWED_GROWTH`."""
        quarter = len(self.rows) // 4
        if quarter < 2:
            return ["too few samples to say anything"]
        found = []
        for name, (share, step) in ALLOWED_GROWTH.items():
            before = statistics.median(r[name] for r in self.rows[-2 * quarter : -quarter])
            last = statistics.median(r[name] for r in self.rows[-quarter:])
            if last - before > max(share * before, step):
                found.append(f"{name}: {before:.2f} -> {last:.2f}")
        return found


def _measure_megabytes(files: Iterable[Path]) -> float:
    return sum(f.stat().st_size for f in files if f.is_file()) / 1e6


async def _run_session(session: Session, hours: float, figures: ResourceTable, seed: int, why: bool) -> None:
    """Inject faults on a schedule, sample resource usage, and build a view every second as the UI would."""
    chance, faults, every = random.Random(seed), 0, hours * 3600 / SAMPLE_COUNT
    next_fault, next_sample, ends = FAULT_EVERY_S / 2, every, 0.0
    first: collections.Counter[str] = collections.Counter()
    clock = session.resources.clock
    while len(figures.rows) < SAMPLE_COUNT:
        await clock.sleep(PICTURE_S)
        session.view()
        now = session.now()
        if ends and now >= ends:
            ends = 0.0
            await session.operations.revert_all("soak", disarm=False)
        if now >= next_fault:
            next_fault += FAULT_EVERY_S
            target = chance.choice(("tikv0", "tikv1", "tikv2", "pd0", "pd1", "pd2"))
            done = await session.operations.inject(InjectionRequest(chance.choice(FAULT_KINDS), target, {}))
            faults, ends = (faults, ends) if isinstance(done, Refusal) else (faults + 1, now + FAULT_S)
        if now >= next_sample:
            next_sample += every
            figures.take(session, faults)
            if why and len(figures.rows) == SAMPLE_COUNT // 2:
                first = _count_objects()
    if why:
        more = _count_objects() - first
        print("more since half of it: " + ", ".join(f"{n} {kind}" for kind, n in more.most_common(15)))


def _count_objects() -> collections.Counter[str]:
    """Count the objects tracked by the garbage collector, by type."""
    return collections.Counter(type(o).__name__ for o in gc.get_objects())


async def _run_staged(home: Path, hours: float, figures: ResourceTable, cluster: ClusterSpec, why: bool) -> None:
    async with open_virtual_session(cluster.seed, cluster=cluster) as session:
        session.resources.recording = Recording(home / "records", "soak", {}, megabytes=8)
        await _run_session(session, hours, figures, cluster.seed, why)
        session.resources.recording.close()


@asynccontextmanager
async def _open_session(home: Path, seed: int, speed: float) -> AsyncIterator[Session]:
    session = await open_session(Options(sim=True, seed=seed, speed=speed, home=home))
    await session.start()
    try:
        yield session
    finally:
        await session.close("the soak is over")


async def _run_full(home: Path, hours: float, figures: ResourceTable, seed: int, speed: float, why: bool) -> None:
    async with _open_session(home, seed, speed) as session:
        await _run_session(session, hours, figures, seed, why)


def main() -> int:
    """Run the soak test and return the exit code, which is 0 if no resource keeps growing."""
    parser = argparse.ArgumentParser(prog="make soak")
    parser.add_argument("--hours", type=float, default=2.0, help="of simulated time")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--stores", type=int, default=3)
    parser.add_argument("--regions", type=int, default=12)
    parser.add_argument("--full", action="store_true", help="over real wires, with journal and record")
    parser.add_argument("--speed", type=float, default=10.0, help="of the full one")
    parser.add_argument("--why", action="store_true", help="name the types of which there are more and more")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="chaos-soak-") as folder:
        home, began = Path(folder), time.monotonic()
        figures = ResourceTable(home)
        if given.full:
            asyncio.run(_run_full(home, given.hours, figures, given.seed, given.speed, given.why))
        else:
            cluster = ClusterSpec(seed=given.seed, stores=given.stores, regions=given.regions)
            run_at_once(_run_staged(home, given.hours, figures, cluster, given.why))
        print(f"{given.hours:g} simulated hours in {(time.monotonic() - began) / 60:.1f} minutes")
    growing = figures.list_growing()
    print("\n".join(f"GROWS  {g}" for g in growing) or "nothing goes on growing")
    return int(bool(growing))


if __name__ == "__main__":
    sys.exit(main())
