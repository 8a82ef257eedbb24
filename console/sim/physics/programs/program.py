"""The interface of a program: how it is called, how it ends, and what it needs of the machine."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from console.sim.physics.client.workload import SimWorkload
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.engine.engine import SimEngine
from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.network.fabric import Fabric
from console.sim.physics.store.raft import Raft
from console.sim.physics.store.store import StoreNode


class Machine(Protocol):
    """The world, as far as programs use it."""

    @property
    def kernel(self) -> SimKernel:
        """Time, random numbers, and the order in which changes are taken in."""
        ...

    @property
    def engine(self) -> SimEngine:
        """The engine with its containers."""
        ...

    @property
    def fabric(self) -> Fabric:
        """The network between the containers."""
        ...

    @property
    def raft(self) -> Raft:
        """The regions and their leaders."""
        ...

    @property
    def workload(self) -> SimWorkload:
        """The load on the cluster, including foreign load."""
        ...

    @property
    def programs(self) -> Mapping[str, Program]:
        """The programs that an image can run, by name."""
        ...

    @property
    def records(self) -> dict[str, dict[str, str]]:
        """Records written by hand through the store protocol."""
        ...

    @property
    def control_files(self) -> Mapping[str, str]:
        """The last text written to each control group file."""
        ...

    def find_store(self, container: SimContainer) -> StoreNode | None:
        """Return the store that runs in a container, or whose volumes a helper container shares, or None."""

    def write_file(self, container: SimContainer, path: str, size: int) -> None:
        """Create a file of `size` bytes on the container's disk."""

    def has_file(self, container: SimContainer, path: str) -> bool:
        """Return whether the file exists."""
        ...

    def list_files(self, container: SimContainer, folder: str) -> list[str]:
        """List the names of the files that were created in a folder, sorted."""
        ...

    def remove_file(self, container: SimContainer, path: str) -> bool:
        """Remove the file; return False if it does not exist."""
        ...

    def burn_cpu(self, container: SimContainer, workers: int) -> Callable[[], None]:
        """Run busy loops in the control group of the container's target. Returns a function that ends them."""
        ...

    def write_control_file(self, file: str, text: str) -> None:
        """Write to a file of a control group."""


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


Program = Callable[[Machine, SimContainer, Sequence[str]], Result]


class NoSuchProgram(LookupError):
    """The image does not have this file."""


def run_program(machine: Machine, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run a program by its argument list. Raises NoSuchProgram."""
    if not argv:
        raise NoSuchProgram("")
    name = argv[0].rsplit("/", 1)[-1]
    program = machine.programs.get(name)
    if program is None:
        raise NoSuchProgram(argv[0])
    return program(machine, container, argv)
