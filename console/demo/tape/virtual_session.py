"""Runs demos and throwaway sessions in virtual time. They store nothing in the data directory."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import cast

from console.demo.guided_demo import GuidedDemo
from console.demo.script import Script
from console.demo.stage import DETECTION_TIMEOUT_S, PlayOptions
from console.faults.actor import Actor
from console.faults.lab_control import Policy
from console.model.application import SIMULATED_SCHEME
from console.model.view import Chapter, Mode, View
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.observe.plan import Plan
from console.monitor.observe.supervised_source import run_concurrently
from console.session.live import Session
from console.session.options import SIMULATED_STORES
from console.session.resources import SessionResources
from console.session.simulation.cluster import adapt_settings
from console.session.simulation.virtual import SETTLE_S, LoopClock, attach_world, build_world_lab, keep_advancing
from console.session.simulation.world_lab import WorldLab
from console.session.wiring import build_session
from console.settings import ApplicationSettings, Settings
from console.sim.physics.kernel.kernel import REGIONS_A_STORE, ClusterSpec
from console.sim.physics.world import World
from console.storage import Database
from console.util.virtual_time import VirtualLoop, run_in_virtual_time

__all__ = [
    "FRAME_PERIOD_S",
    "SETTLE_S",
    "FinishedDemo",
    "LoopClock",
    "VirtualLoop",
    "get_world_lab",
    "open_virtual_session",
    "play_demo",
    "run_in_virtual_time",
]
FRAME_PERIOD_S = 0.25  # Matches the console's frame rate.


@dataclass
class FinishedDemo:
    """A demo that has run in virtual time, with its exit code, timestamped output lines and captured views."""

    session: Session
    demo: GuidedDemo
    code: int = 0
    lines: list[tuple[float, Chapter, str]] = field(default_factory=list)
    frames: list[View] = field(default_factory=list)


def play_demo(
    script: Script,
    seed: int,
    *,
    target: str = "",
    blind: bool = False,
    detect_s: float = DETECTION_TIMEOUT_S,
    stores: int = SIMULATED_STORES,
    zones: int = 0,
    tidb: int = 0,
    application: ApplicationSettings | None = None,
) -> FinishedDemo:
    """Run a complete demo in virtual time. The same arguments always give the same result.

    Args:
        application: A simulated app to use instead of the script's.
    """
    if application is None and script.application is not None:
        application = ApplicationSettings(SIMULATED_SCHEME + script.application)
    cluster = ClusterSpec(seed=seed, stores=stores, zones=zones, tidb=tidb, regions=REGIONS_A_STORE * stores)
    return run_in_virtual_time(_play_demo(script, cluster, target, blind, detect_s=detect_s, application=application))


@asynccontextmanager
async def open_virtual_session(
    seed: int,
    *,
    limit: int = 1,
    blind: bool = False,
    cluster: ClusterSpec | None = None,
    application: ApplicationSettings | None = None,
) -> AsyncIterator[Session]:
    """Open a session on a simulated cluster that has finished warming up. Requires a `VirtualLoop`.

    Args:
        limit: The maximum number of concurrent fault targets.
    """
    spec = cluster or ClusterSpec(seed=seed)
    lab = build_world_lab(World(spec))
    clock = lab.clock
    with TemporaryDirectory(prefix="chaos-virtual-") as folder:  # Holds the audit log key.
        db = Database.open_in_memory(Path(folder))
        session = build_session(
            SessionResources(
                mode=Mode.SIMULATED,
                project=spec.project,
                clock=clock,
                plan=Plan(),
                settings=adapt_settings(Settings(), spec),
                pipeline=DiagnosisPipeline(blind=blind),
                actor=Actor(lab, db, Policy("demo", "demo", limit=limit, seed=seed), clock=clock.now),
                embedded=True,
                application=application,
            )
        )
        attach_world(session, lab)
        session.operations.list_faults()
        try:
            async with run_concurrently("world", keep_advancing(lab)):
                await session.operations.check_availability()
                session.application.begin()
                yield session
        finally:
            await session.application.close()
            await session.consistency.close()
            await session.builtin_load.close()
            await session.sources.close()
            await lab.close()
            await db.close()


def get_world_lab(session: Session) -> WorldLab:
    """Return the lab of a session opened by `open_virtual_session`."""
    return cast("WorldLab", cast("Actor", session.actor).lab)


async def _play_demo(
    script: Script,
    cluster: ClusterSpec,
    target: str,
    blind: bool,
    detect_s: float,
    application: ApplicationSettings | None,
) -> FinishedDemo:
    async with open_virtual_session(
        cluster.seed, limit=script.blast_radius, blind=blind, cluster=cluster, application=application
    ) as session:
        lines: list[tuple[float, Chapter, str]] = []
        options = PlayOptions(
            lambda chapter, line: lines.append((session.now(), chapter, line)),
            auto=True,
            target=target,
            detect_s=detect_s,
        )
        finished_demo = FinishedDemo(session, GuidedDemo(session, script, options), lines=lines)
        async with run_concurrently(
            "frames", _repeat(FRAME_PERIOD_S, lambda: finished_demo.frames.append(session.view()))
        ):
            finished_demo.code = await finished_demo.demo.run()
        return finished_demo


async def _repeat(period_s: float, action: Callable[[], object]) -> None:
    """Call `action` every `period_s` until canceled."""
    while True:
        action()
        await asyncio.sleep(period_s)
