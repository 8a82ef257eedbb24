"""A staged act: a function of a simulated world, its targets and a severity, which returns how to undo it."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.world import World

Undo = Callable[[], None]
Act = Callable[[World, Sequence[SimContainer], float], Undo]


class Unstageable(Exception):
    """The act is not possible in this world; the message says why."""


def leave_as_it_is() -> None:
    """Undo nothing: what was done passes by itself."""


def combine_undos(undos: Sequence[Undo]) -> Undo:
    """Return a function that undoes all of these, in their order."""

    def undo() -> None:
        for undo_one in undos:
            undo_one()

    return undo


def build_start(world: World, target: SimContainer) -> Undo:
    """Return a function that starts a container, if it does not run."""
    return lambda: None if target.alive else discard_result(world.calls.start(target))


def discard_result(_op: object) -> None:
    """Make a function without a result of a call that has one."""
