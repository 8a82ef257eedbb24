"""The interface of a program: how it is called, and how it ends."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from console.sim.physics.engine.containers import SimContainer

if TYPE_CHECKING:
    from console.sim.physics.world import World


@dataclass(frozen=True, slots=True)
class Result:
    """The end of a program."""

    code: int = 0
    out: str = ""
    err: str = ""
    duration_s: float | None = 0.01  # how long it runs; None: until it is killed
    on_finish: Callable[[], str] | None = None  # called at its natural end, returns its last output
    # Called on SIGTERM or SIGINT, after which it exits with 0 (without it such signals are ignored, as PID 1 ignores
    # them).
    on_signal: Callable[[], None] | None = None
    on_exit: Callable[[], None] | None = None  # called whenever its process has ended


Program = Callable[["World", SimContainer, Sequence[str]], Result]


class NoSuchProgramError(LookupError):
    """The image does not have this file."""


def run_program(machine: World, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run a program by its argument list. Raises NoSuchProgramError."""
    if not argv:
        raise NoSuchProgramError("")
    name = argv[0].rsplit("/", 1)[-1]
    program = machine.programs.get(name)
    if program is None:
        raise NoSuchProgramError(argv[0])
    return program(machine, container, argv)
