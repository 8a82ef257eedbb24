"""Prepares a simulated lab for the built-in workload."""

from console.sim.physics.world import World


def remove_generator(world: World) -> World:
    world.engine.end_process(world.load.container, 0)
    world.engine.remove_container(world.load.container)
    return world
