"""Observes and drives a simulated world in virtual time, with no sockets, threads or real waiting."""

import asyncio
from collections.abc import Callable

from console.model.clients.builtin_load import BuiltinLoadState
from console.model.consistency import CheckState
from console.monitor.observe.clock import Clock
from console.monitor.observe.regions import RegionSource
from console.session.live import Session
from console.sim.evaluate.simulated_observer import SimObserver
from console.sim.physics.world import World
from console.util.structs import replace
from console.workloads.builtin.config import LoadConfig
from console.workloads.consistency.config import CheckConfig, RunningClient

from .cluster import connect_world
from .world_lab import WorldLab
lazy from .world_clients import WorldLoad, WorldRecorder

SETTLE_S = 40.0  # Simulated time for the cluster to settle before the session starts.
WORLD_STEP_S = 0.05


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


def build_world_lab(world: World, *, is_stored: bool = False) -> WorldLab:
    """Let a new cluster warm up, and return its lab. Requires a `VirtualLoop`."""
    world.advance(SETTLE_S)
    return WorldLab(world, LoopClock(world.spec.epoch + world.now), is_stored=is_stored)


def attach_world(session: Session, lab: WorldLab) -> None:
    """Replace the session's sources and client processes, which need sockets, with their simulated counterparts."""
    assert session.actor is not None
    db = session.actor.db
    resources = session.resources

    def add_seed[ConfigT: CheckConfig](config: ConfigT) -> ConfigT:
        # The name of a stored run is unique, so it cannot serve as the seed.
        return replace(config, seed=str(lab.world.kernel.chance("clients").random())) if lab.is_stored else config

    def start_check(config: CheckConfig) -> RunningClient[CheckState]:
        return WorldRecorder(lab, db, add_seed(config))

    def start_load(config: LoadConfig) -> RunningClient[BuiltinLoadState]:
        return WorldLoad(lab, db, add_seed(config))

    async def call_world(action: Callable[[World], None]) -> None:
        action(lab.advance_world())

    resources.start_recorder = start_check
    resources.start_load = start_load
    connect_world(resources, call_world, lab.run_in_world)
    SimObserver(lab.world, session.feed, stalls=not lab.is_stored)
    session.sources.regions = RegionSource(
        lambda path, count_only: lab.pd.request_any("GET", path, count_only=count_only), lab.clock, session.feed
    )


async def keep_advancing(lab: WorldLab) -> None:
    """Advance the world until canceled."""
    while True:
        lab.advance_world()
        await asyncio.sleep(WORLD_STEP_S)
