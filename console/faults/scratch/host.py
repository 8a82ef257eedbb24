"""What a platform does for a scratch lab."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import NamedTuple

from console.model.fault import Availability
from console.model.scratch import ScratchSpec
from console.observe.instance_facts import InstanceFacts

from ..lab import Lab
from .record import ScratchRecord


class ScratchPlace(NamedTuple):
    """Where a new lab will run, and of what it is made."""

    address: str  # of the lab on its platform
    programs: dict[str, str]  # the file or the image of `pd` and of `tikv`


class ScratchHost(ABC):
    """The part of a platform that makes and removes scratch labs. Every call raises PlatformError or OSError."""

    @abstractmethod
    async def choose_place(self, name: str, spec: ScratchSpec, folder: str) -> ScratchPlace:
        """Find what a lab needs, and change nothing.

        Args:
            folder: The programs that the operator has named; empty for the platform's own choice.
        """

    @abstractmethod
    async def start_servers(self, record: ScratchRecord) -> tuple[str, ...]:
        """Start all servers without data, and return the ids of their instances. It waits for none of them."""

    @abstractmethod
    async def destroy_servers(self, record: ScratchRecord) -> None:
        """Kill all servers and delete their data. It does nothing where they are gone already."""

    async def forget_lab(self, record: ScratchRecord) -> None:
        """Remove what the platform keeps of a lab outside its folder."""
        return

    @abstractmethod
    async def list_ended(self, record: ScratchRecord) -> list[str]:
        """Return the names of the servers that do not run."""

    @abstractmethod
    async def read_outputs(self, record: ScratchRecord, server: str, lines: int) -> list[str]:
        """Return the last lines of a server's log, and then those of its standard error if that is kept apart."""

    def list_warnings(self) -> list[str]:
        """Return what the operator should know before a new lab starts here."""
        return []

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
        return Availability(True)

    @abstractmethod
    async def provide_full_folder(self, record: ScratchRecord, server: str) -> str:
        """Return a folder on a full file system, as the server sees it. It lasts as long as the server's data."""
