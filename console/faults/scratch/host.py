"""The interface that a platform implements to host scratch labs."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import NamedTuple

from console.model.fault import Availability
from console.model.labs.lab_sizing import MemoryBudget
from console.model.scratch import ScratchSpec
from console.monitor.observe.instance_facts import InstanceFacts

from ..lab import Lab
from .record import ScratchRecord
from .start_failure import ServerExit

ProgressListener = Callable[[str], None]


class ScratchPlace(NamedTuple):
    """The address, programs and memory budget chosen for a new lab."""

    address: str  # the lab's address on its platform
    programs: dict[str, str]  # the binary or image for each server type and for `haproxy`
    memory: MemoryBudget


class ScratchHost(ABC):
    """Creates and removes scratch labs on one platform. Any method may raise PlatformError or OSError."""

    @abstractmethod
    async def choose_place(self, name: str, spec: ScratchSpec, folder: str) -> ScratchPlace:
        """Choose the address, programs and memory budget for a lab, without changing anything.

        Args:
            folder: The binary directory given by the user, or an empty string for the platform's default.
        """

    async def check_host_access(self, record: ScratchRecord) -> None:
        """Raise PlatformError if a program on this host will not be able to reach the servers."""
        return

    @abstractmethod
    async def prepare(self, record: ScratchRecord, emit: ProgressListener, stall_s: float) -> None:
        """Check the available memory, emit warnings, and download what is missing.

        Args:
            stall_s: A download fails after this long without progress.
        """

    @abstractmethod
    async def start_servers(self, record: ScratchRecord) -> tuple[str, ...]:
        """Start the PD members and stores with empty data directories, without waiting for readiness.

        Returns the instance IDs of all `server_names`.
        """

    @abstractmethod
    async def start_sql_layer(self, record: ScratchRecord, names: Sequence[str]) -> None:
        """Start TiDB servers or the proxy, without waiting for readiness. Call this after `start_servers`."""

    @abstractmethod
    async def replace_proxy(self, record: ScratchRecord) -> None:
        """Kill the proxy if it is running, and start one with the record's settings, without waiting for readiness."""

    @abstractmethod
    async def destroy_servers(self, record: ScratchRecord) -> None:
        """Kill all servers and delete their data. This is idempotent."""

    async def forget_lab(self, record: ScratchRecord) -> None:
        """Remove any lab state that the platform stores outside the lab's directory."""
        return

    @abstractmethod
    async def list_exits(self, record: ScratchRecord) -> list[ServerExit]:
        """Return the lab's servers that have exited. Servers that were never started may or may not be included."""

    async def finish_start(self, record: ScratchRecord) -> None:
        """Release resources that were only needed to monitor the startup."""
        return

    @abstractmethod
    async def run_config_check(self, record: ScratchRecord, server: str) -> str:
        """Return the output of a PD or TiKV binary with `--config-check`. The server may have exited."""

    @abstractmethod
    async def read_outputs(self, record: ScratchRecord, server: str, lines: int) -> list[str]:
        """Return the tail of a server's log, followed by the tail of its stderr if that is stored separately."""

    @abstractmethod
    def format_option(self, record: ScratchRecord) -> str:
        """Return the `up --scratch` or `experiment run` option that creates a lab on the same platform."""

    @abstractmethod
    def has_made(self, record: ScratchRecord, target: InstanceFacts) -> bool:
        """Return whether `start_servers` created this instance. A matching name is not sufficient."""

    async def check_data(self, record: ScratchRecord, server: str) -> None:
        """Raise PlatformError if a script in the server's data directory could modify files outside the lab."""
        return

    @abstractmethod
    async def run_script(self, lab: Lab, record: ScratchRecord, server: str, script: str) -> str:
        """Run an `sh` script in a server's data directory and return its output. The server may be paused or down."""

    async def check_full_folder(self) -> Availability:
        """Return whether `provide_full_folder` is supported on this host."""
        return Availability(ok=True)

    @abstractmethod
    async def provide_full_folder(self, record: ScratchRecord, server: str) -> str:
        """Return a directory on a full file system, as seen by the server. It is removed with the server's data."""
