"""What a platform does for a scratch lab."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import NamedTuple

from console.model.fault import Availability
from console.model.lab_sizing import MemoryBudget
from console.model.scratch import ScratchSpec
from console.observe.instance_facts import InstanceFacts

from ..lab import Lab
from .record import ScratchRecord
from .start_failure import ServerExit

ProgressListener = Callable[[str], None]


class ScratchPlace(NamedTuple):
    """Where a new lab will run, and of what it is made."""

    address: str  # of the lab on its platform
    programs: dict[str, str]  # the binary or image of each kind of server, and of `haproxy`
    memory: MemoryBudget


class ScratchHost(ABC):
    """The part of a platform that makes and removes scratch labs. Every call raises PlatformError or OSError."""

    @abstractmethod
    async def choose_place(self, name: str, spec: ScratchSpec, folder: str) -> ScratchPlace:
        """Find what a lab needs, and change nothing.

        Args:
            folder: The programs that the operator has named; empty for the platform's own choice.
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
        """Start the PD members and stores without data, and return the instance IDs of all `server_names`.

        It does not wait for them to become ready.
        """

    @abstractmethod
    async def start_sql_layer(self, record: ScratchRecord, names: Sequence[str]) -> None:
        """Start TiDB servers or the proxy, after `start_servers`. It does not wait for them to become ready."""

    @abstractmethod
    async def destroy_servers(self, record: ScratchRecord) -> None:
        """Kill all servers and delete their data. It does nothing where they are gone already."""

    async def forget_lab(self, record: ScratchRecord) -> None:
        """Remove what the platform keeps of a lab outside its folder."""
        return

    @abstractmethod
    async def list_exits(self, record: ScratchRecord) -> list[ServerExit]:
        """Return the `process_names` that have exited. The result for one that was not started is undefined."""

    async def finish_start(self, record: ScratchRecord) -> None:
        """Release whatever was only needed to monitor the startup."""
        return

    @abstractmethod
    async def run_config_check(self, record: ScratchRecord, server: str) -> str:
        """Return the output of a PD or TiKV binary with `--config-check`. The server may have exited."""

    @abstractmethod
    async def read_outputs(self, record: ScratchRecord, server: str, lines: int) -> list[str]:
        """Return the last lines of a server's log, and then those of its standard error if that is kept apart."""

    @abstractmethod
    def format_option(self, record: ScratchRecord) -> str:
        """Return the option by which `up --scratch` and `experiment run` make a lab in the same place."""

    @abstractmethod
    def has_made(self, record: ScratchRecord, target: InstanceFacts) -> bool:
        """Return whether an instance is one that `start_servers` has made, and not only named like one."""

    async def check_data(self, record: ScratchRecord, server: str) -> None:
        """Raise PlatformError if a script in the data folder of a server could change files outside the lab."""
        return

    @abstractmethod
    async def run_script(self, lab: Lab, record: ScratchRecord, server: str, script: str) -> str:
        """Run a script for `sh` in the data folder of a server, which may be frozen or down. Returns its output."""

    async def check_full_folder(self) -> Availability:
        """Return whether `provide_full_folder` works here."""
        return Availability(ok=True)

    @abstractmethod
    async def provide_full_folder(self, record: ScratchRecord, server: str) -> str:
        """Return a folder on a full file system, as the server sees it. It lasts as long as the server's data."""
