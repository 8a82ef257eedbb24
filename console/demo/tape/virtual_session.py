"""Runs sessions and demos on a simulated cluster in virtual time, with no sockets, threads or real waiting."""

from __future__ import annotations

import asyncio
import selectors
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from contextvars import Context
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, TypeVar, TypeVarTuple, cast

from console.consistency.config import CheckConfig, RunningClient
from console.demo.guided_demo import GuidedDemo
from console.demo.script import Script
from console.demo.stage import DETECTION_TIMEOUT_S, PlayOptions
from console.diagnose.pipeline import DiagnosisPipeline
from console.faults.actor import Actor
from console.faults.lab_control import Policy
from console.model.application import SIMULATED_SCHEME
from console.model.consistency import CheckState
from console.model.election_settings import RaftSettings
from console.model.own_load import OwnLoadState
from console.model.view import Chapter, Mode, View
from console.observe.clock import Clock
from console.observe.plan import Plan
from console.observe.regions import RegionSource
from console.observe.supervised_source import run_meanwhile
from console.own_load.config import LoadConfig
from console.session.live import Session
from console.session.options import SIMULATED_STORES
from console.session.resources import SessionResources
from console.session.wiring import build_session
from console.settings import ApplicationSettings, Settings
from console.sim.application import SimulatedApplication
from console.sim.evaluate.simulated_observer import SimObserver
from console.sim.physics.kernel.kernel import REGIONS_A_STORE, ClusterSpec
from console.sim.physics.world import World
from console.storage import Database

from .world_lab import WorldLab

T = TypeVar("T")
Ts = TypeVarTuple("Ts")
ReadyKeys = list[tuple[selectors.SelectorKey, int]]

# asyncio runs a timer within its clock resolution of 1ns immediately, without advancing the clock.
MIN_DELAY_S = 1e-8


class _InstantSelector(selectors.DefaultSelector):
    """A selector that advances virtual time instead of blocking."""

    def __init__(self, advance: Callable[[float], None]) -> None:
        super().__init__()
        self._advance = advance

    def select(self, timeout: float | None = None) -> ReadyKeys:
        ready = super().select(0)
        if not ready:
            if timeout is None:
                raise RuntimeError("deadlock: all tasks are blocked and no timer is pending")
            self._advance(timeout)
        return ready


class VirtualLoop(asyncio.SelectorEventLoop):
    """An event loop with a virtual clock that advances only when all tasks are waiting. Not for network I/O."""

    def __init__(self) -> None:
        self._time_s = 0.0
        super().__init__(_InstantSelector(self._advance))

    def _advance(self, seconds: float) -> None:
        self._time_s += seconds

    def call_later(
        self, delay: float, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None
    ) -> asyncio.TimerHandle:
        """Schedule a callback. Any positive delay advances the clock, so that a wait for a deadline always ends."""
        if delay > 0:
            delay = max(delay, MIN_DELAY_S)
        return super().call_later(delay, callback, *args, context=context)

    def run_in_executor(self, executor: Any, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        """Run the function on the loop instead of in a thread, so that virtual time does not advance meanwhile."""
        del executor

        async def run() -> T:
            return func(*args)

        return self.create_task(run())

    def time(self) -> float:
        """Return the virtual seconds since the loop was created."""
        return self._time_s


def run_in_virtual_time(work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine like `asyncio.run`, but in virtual time."""
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(work)


SETTLE_S = 40.0  # Simulated time for the cluster to settle before the session starts.
WORLD_STEP_S = 0.05
FRAME_PERIOD_S = 0.25  # Matches the console's frame rate.


class LoopClock(Clock):
    """A session clock driven by the event loop's time.

    Args:
        epoch: The Unix time at which the clock starts.
    """

    def __init__(self, epoch: float) -> None:
        super().__init__()
        self._loop = asyncio.get_running_loop()
        self._wall = epoch
        self.zero = self._loop.time()

    def now(self) -> float:
        """Return the seconds since the session began."""
        return self._loop.time() - self.zero

    def wall(self) -> float:
        """Return the simulated Unix time."""
        return self._wall + self.now()


@dataclass
class PlayedDemo:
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
    application: ApplicationSettings | None = None,
) -> PlayedDemo:
    """Run a complete demo in virtual time. The same arguments always give the same result.

    Args:
        application: A simulated app to use instead of the script's.
    """
    if application is None and script.application is not None:
        application = ApplicationSettings(SIMULATED_SCHEME + script.application)
    cluster = ClusterSpec(seed=seed, stores=stores, zones=zones, regions=REGIONS_A_STORE * stores)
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
    world = World(cluster or ClusterSpec(seed=seed))
    world.advance(SETTLE_S)
    clock = LoopClock(world.spec.epoch + world.now)
    lab = WorldLab(world, clock)
    with TemporaryDirectory(prefix="chaos-virtual-") as folder:  # Holds the audit log key.
        db = Database.open_in_memory(Path(folder))
        session = build_session(
            SessionResources(
                mode=Mode.SIMULATED,
                project=world.spec.project,
                clock=clock,
                plan=Plan(),
                settings=Settings(),
                pipeline=DiagnosisPipeline(blind=blind),
                actor=Actor(lab, db, Policy("demo", "demo", limit=limit, seed=seed), clock=clock.now),
                embedded=True,
                start_recorder=partial(_start_recorder, lab, db),
                start_load=partial(_start_load, lab, db),
                application=application,
                tune_simulator=partial(_tune_stores, lab),
                simulate_application=partial(SimulatedApplication, partial(_call_world, lab)),
            )
        )
        SimObserver(world, session.feed)
        session.sources.regions = RegionSource(
            lambda path, count_only: lab.pd.request_any("GET", path, count_only=count_only), clock, session.feed
        )
        session.operations.list_faults()
        try:
            async with run_meanwhile("world", _repeat(WORLD_STEP_S, lab.advance_world)):
                await session.operations.check_availability()
                session.application.begin()
                yield session
        finally:
            await session.application.close()
            await session.consistency.close()
            await session.own_load.close()
            await session.sources.close()
            await lab.close()
            await db.close()


async def _call_world(lab: WorldLab, action: Callable[[World], None]) -> None:
    action(lab.advance_world())


async def _tune_stores(lab: WorldLab, settings: RaftSettings) -> None:
    lab.advance_world().tune_stores(settings)


def _start_recorder(lab: WorldLab, db: Database, config: CheckConfig) -> RunningClient[CheckState]:
    from .world_recorder import WorldRecorder  # Imported lazily because it loads gRPC.

    return WorldRecorder(lab, db, config)


def _start_load(lab: WorldLab, db: Database, config: LoadConfig) -> RunningClient[OwnLoadState]:
    from .world_recorder import WorldLoad

    return WorldLoad(lab, db, config)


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
) -> PlayedDemo:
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
        played_demo = PlayedDemo(session, GuidedDemo(session, script, options), lines=lines)
        async with run_meanwhile("frames", _repeat(FRAME_PERIOD_S, lambda: played_demo.frames.append(session.view()))):
            played_demo.code = await played_demo.demo.run()
        return played_demo


async def _repeat(period_s: float, action: Callable[[], object]) -> None:
    """Call `action` every `period_s` until canceled."""
    while True:
        action()
        await asyncio.sleep(period_s)
