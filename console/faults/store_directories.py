"""Reads where a store keeps its Raft log and its data, which may be on different disks."""

from collections.abc import Iterable, Mapping
from pathlib import PurePosixPath
from typing import Any, NamedTuple

from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.util.input.shapes import read_mapping
from console.util.safe_output import clean_line

from .lab import Lab
from .store_status import read_config


class StoreDirectories(NamedTuple):
    """The directories that a store writes to. Those that are not configured are the data directory."""

    raft_log: PurePosixPath
    data: PurePosixPath
    wal: PurePosixPath  # of the KV RocksDB


async def read_directories(lab: Lab, store: InstanceFacts) -> StoreDirectories:
    """Raises PlatformError."""
    config = await read_config(lab, store)
    data = _read_path(config, "storage", "data-dir")
    if data is None:
        raise PlatformError(f"{store.service} does not report storage.data-dir")
    if read_mapping(config.get("raft-engine")).get("enable") is False:
        raft_log = _read_path(config, "raftdb", "wal-dir") or _read_path(config, "raftstore", "raftdb-path")
    else:
        raft_log = _read_path(config, "raft-engine", "dir")
    return StoreDirectories(raft_log or data, data, _read_path(config, "rocksdb", "wal-dir") or data)


def _read_path(config: Mapping[str, Any], section: str, key: str) -> PurePosixPath | None:
    value = read_mapping(config.get(section)).get(key)
    return PurePosixPath(clean_line(value, 300)) if value and isinstance(value, str) else None


async def describe_separate_logs(lab: Lab, targets: Iterable[InstanceFacts]) -> list[str]:
    """Return a caveat for each Raft log that a fault on the disk of the data directory may miss."""
    caveats = []
    for store in (target for target in targets if target.role is Role.STORE):
        try:
            directories = await read_directories(lab, store)
        except PlatformError:
            caveats.append("may not reach the Raft log, whose directory is unknown")
        else:
            if not directories.raft_log.is_relative_to(directories.data):
                caveats.append(f"does not reach the Raft log if {directories.raft_log} is on another disk")
    return caveats
