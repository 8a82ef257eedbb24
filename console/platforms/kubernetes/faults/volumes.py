"""Chooses the volume of a disk fault. Chaos Mesh can replace only one mount per pod with its file system."""

from collections.abc import Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from console.faults.store_directories import read_directories
from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts

from ..lab import KubeLab
from ..pods import find_data_mount, get_container_name, list_writable_mounts


class Volume(NamedTuple):
    path: str  # must be a mount point, or Chaos Mesh can never recover the object
    scope: str = ""  # what the fault does and does not reach; empty if all data is on this volume


async def choose_volume(lab: KubeLab, target: InstanceFacts) -> Volume:
    """Return the volume with a store's Raft log, on which every write waits, or else the data volume.

    Raises PlatformError if there is none, or if a store has several and does not tell which one that is.
    """
    pod = lab.pods.get_manifest(target.id)
    mounts = [str(mount.get("mountPath")) for mount in list_writable_mounts(pod)]
    if target.role is not Role.STORE or len(mounts) < 2:
        if mount := find_data_mount(pod):
            return Volume(str(mount.get("mountPath")))
        raise PlatformError(f"no data volume is mounted in the container {get_container_name(pod)}")

    try:
        directories = await read_directories(lab, target)
    except PlatformError as error:
        raise PlatformError(f"cannot tell which volume of {target.name} has the Raft log: {error}") from error
    path = _find_mount(mounts, directories.raft_log)
    if not path:
        raise PlatformError(f"the Raft log of {target.name} is in {directories.raft_log}, which is on no volume")
    others = {"data": directories.data}
    if directories.wal != directories.data:
        others["RocksDB WAL"] = directories.wal
    missed = [f"the {name} in {other}" for name, other in others.items() if _find_mount(mounts, other) != path]
    return Volume(path, f"the Raft log volume {path}, but not {' or '.join(missed)}" if missed else "")


def _find_mount(mounts: Sequence[str], directory: PurePosixPath) -> str:
    """Return the innermost mount point that contains a directory, or an empty string."""
    return max((mount for mount in mounts if directory.is_relative_to(mount)), key=len, default="")
