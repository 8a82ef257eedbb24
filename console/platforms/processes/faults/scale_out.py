"""`scale-out` for local processes. The new store runs the target's binary as the target's user."""

import asyncio
import contextlib
import os
from typing import Any

import msgspec
import psutil

from console.faults.cross_platform.scale_out import JoinUndo, ScaleOut, plan_join
from console.faults.kind import InjectionSpec
from console.faults.scratch.record import choose_ports
from console.model.fault import Availability
from console.model.fault_types import FAULTS
from console.model.platform import PlatformError
from console.model.scratch import ScratchSpec
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.processes.lab import MAX_LOG_BYTES, ProcessLab
from console.platforms.processes.local import discovery, launch
from console.platforms.processes.local.discovery import ADDED_STORE_PREFIX, LOOPBACK_HOST, LocalServer
from console.platforms.processes.local.lab import LocalLab
from console.platforms.processes.log_files import read_local_tail
from console.platforms.processes.users import User, run_as
from console.tikv.address import join_address, split_address
from console.tikv.crash_log import find_crash_log
from console.util.structs import replace

_CHECK_PLACE = '[ -w "$1" ] || { echo "its user cannot create a directory in $1" >&2; exit 1; }'
_MAKE_FOLDER = 'mkdir -m 700 -- "$1" && printf %s "$2" >"$1/tikv.toml"'


class ProcessJoinUndo(JoinUndo):
    folder: str  # holds all of the new store's files, next to the target's data directory
    launch: dict[str, Any]  # the new store as a serialized `LocalServer`, used as a launch template


class ProcessScaleOut(ScaleOut[ProcessLab, ProcessJoinUndo]):
    """Adds a store on free ports at the target's address. Its files are only accessed as the target's user."""

    spec = FAULTS[FaultType.SCALE_OUT].with_mechanism("another tikv-server process with an empty data directory")

    async def check_availability(self, lab: ProcessLab) -> Availability:
        if isinstance(lab, LocalLab):
            return Availability(ok=True)
        reason = "TiUP manages this cluster's topology and would not know about the new store"
        return Availability(
            ok=False, reason=reason, remedy="use `tiup cluster scale-out` and `scale-in`, which the console follows"
        )

    async def plan(self, lab: ProcessLab, target: InstanceFacts, spec: InjectionSpec) -> ProcessJoinUndo:
        assert isinstance(lab, LocalLab)
        model = await lab.examine_target(target)
        place = os.path.dirname(model.instance.data.rstrip("/"))
        try:
            await asyncio.to_thread(launch.check_start, model)
            await asyncio.to_thread(run_as, model.owner, _CHECK_PLACE, [place])
        except PlatformError as error:
            raise PlatformError(f"cannot start a new store based on {target.service}: {error}") from error
        host, _ = split_address(model.instance.client_address)
        status_host, _ = split_address(model.instance.status)
        ports = (await asyncio.to_thread(choose_ports, ScratchSpec()))["tikv0"]
        join = await plan_join(lab, target, spec, join_address(host, ports.client))
        folder = os.path.join(place, f"{ADDED_STORE_PREFIX}{spec.id}")
        command = (
            model.command[0],
            f"--addr={join['address']}",
            f"--status-addr={join_address(status_host or LOOPBACK_HOST, ports.second)}",
            f"--pd-endpoints={join['pd']}",
            f"--data-dir={folder}/data",
            f"--config={folder}/tikv.toml",
            f"--log-file={folder}/tikv.log",
        )
        # Do not join the target's cgroups, or the store would share its limits and stop with its service.
        settings = replace(model.settings, control_groups=()) if model.settings else None
        output = f"{folder}/tikv.out"
        store = replace(model, command=command, settings=settings, output=output, standard_output=output)
        return {**join, "folder": folder, "launch": msgspec.to_builtins(replace(store, supervisor=None))}

    async def start_store(self, lab: ProcessLab, undo: ProcessJoinUndo) -> None:
        store = _read_launch(undo)
        await asyncio.to_thread(run_as, store.owner, _MAKE_FOLDER, [undo["folder"], undo["config"]])
        await asyncio.to_thread(launch.start_again, store)

    async def stop_store(self, lab: ProcessLab, undo: ProcessJoinUndo) -> None:
        await asyncio.to_thread(_end_processes, undo)
        await asyncio.to_thread(run_as, _read_owner(undo), 'rm -rf -- "$1"', [undo["folder"]])

    async def describe_end(self, lab: ProcessLab, undo: ProcessJoinUndo) -> str | None:
        if await asyncio.to_thread(_find_processes, undo):
            return None
        log = await asyncio.to_thread(
            read_local_tail, _read_owner(undo), f"{undo['folder']}/tikv.log", 0, MAX_LOG_BYTES
        )
        words = find_crash_log(log.text.splitlines()) if log else None
        return words.summary if words else "its process exited"

    async def read_launch_time(self, lab: ProcessLab, undo: ProcessJoinUndo) -> float | None:
        for process in await asyncio.to_thread(_find_processes, undo):
            with contextlib.suppress(psutil.NoSuchProcess):
                return process.create_time()
        # The config file is written just before the launch, so use its modification time.
        config = await asyncio.to_thread(read_local_tail, _read_owner(undo), f"{undo['folder']}/tikv.toml", 0, 0)
        return config.written_s if config else None

    async def is_store_left(self, lab: ProcessLab, undo: ProcessJoinUndo) -> bool:
        has_folder = await asyncio.to_thread(run_as, _read_owner(undo), '[ ! -e "$1" ] || echo yes', [undo["folder"]])
        return bool(has_folder or await asyncio.to_thread(_find_processes, undo))


def _read_launch(undo: ProcessJoinUndo) -> LocalServer:
    return msgspec.convert(undo["launch"], LocalServer)


def _read_owner(undo: ProcessJoinUndo) -> User:
    return _read_launch(undo).owner


def _find_processes(undo: ProcessJoinUndo) -> list[psutil.Process]:
    """Find the new store's processes by user and data directory. This call blocks."""
    uid = _read_owner(undo).uid
    data_folder = f"{undo['folder']}/data"
    processes = []
    for server in discovery.find_servers():
        if server.owner.uid != uid or server.instance.data != data_folder:
            continue
        if process := server.process.find_process():
            processes.append(process)
    return processes


def _end_processes(undo: ProcessJoinUndo) -> None:
    """Kill the new store. It holds no data, so a graceful stop is unnecessary. Raises PlatformError."""
    for process in _find_processes(undo):
        try:
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()
        except psutil.Error as error:
            raise PlatformError("the new store belongs to another user") from error
