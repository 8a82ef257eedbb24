"""`ScratchLab`, the `Lab` implementation for a bare-process scratch lab.

The lab is identified by its directory, because its cluster ID changes with every rebuild.
"""

import os
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from typing import Any

from console.faults.scratch.record import ScratchRecord, get_lab_folder, read_record
from console.model.component import Role
from console.model.servers.domains import select_site_labels
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.processes.local.discovery import LocalServer, ServerSpec
from console.platforms.processes.local.lab import LocalLab
from console.platforms.processes.local.local_inventory import LocalInventory
from console.tikv.tls import NO_TLS

from .scratch_host import is_same_folder
from .scratch_programs import DATA_FOLDER


class _ScratchInventory(LocalInventory):
    """A scratch lab's servers: the PD members with data in its directory, and the servers that use them."""

    async def _list_members(
        self, running_servers: Sequence[LocalServer], found_servers: Sequence[LocalServer], known_ids: Collection[str]
    ) -> list[LocalServer]:
        servers = (*running_servers, *found_servers)
        return [s for s in servers if s.instance.role is Role.PD and find_scratch_name(s) == self._cluster_id]


class ScratchLab(LocalLab):
    """A lab of processes that the console started itself, so no consent is required."""

    def __init__(self, name: str) -> None:
        super().__init__(name, name, NO_TLS)
        self._inventory = _ScratchInventory(name, self.pd)
        record = read_record(name)
        self._labels: dict[str, dict[str, str]] = {}
        if record:
            self._labels = {server: record.spec.find_labels(server) for server in record.spec.server_names}

    def build_facts(self, instance: ServerSpec, **state: Any) -> InstanceFacts:
        labels = self._labels.get(instance.name, {})
        zone = labels.get("zone", "")
        return super().build_facts(instance, zone=zone, site_labels=select_site_labels(labels), **state)

    @property
    def is_allowed(self) -> bool:
        return read_record(self.project) is not None

    def _find_covered_users(self, known_servers: Iterable[LocalServer]) -> frozenset[int]:
        return frozenset({os.getuid()})

    async def find_scratch(self) -> ScratchRecord | None:
        return read_record(self.project)


def find_scratch_name(server: LocalServer) -> str | None:
    """Return the name of the scratch lab that contains a server's data, or None."""
    data = Path(server.instance.data).parent
    name = data.parent.name
    if server.owner.uid != os.getuid() or data.name != DATA_FOLDER or read_record(name) is None:
        return None
    return name if is_same_folder(data.parent, get_lab_folder(name)) else None
