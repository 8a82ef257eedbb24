"""Builds a lab with SQL servers."""

from console.demo.tape.virtual_session import SETTLE_S, LoopClock
from console.session.simulation.world_lab import WorldLab
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World


def build_lab() -> WorldLab:
    world = World(ClusterSpec())
    world.advance(SETTLE_S)
    return WorldLab(world, LoopClock(world.spec.epoch))
