"""Creates and removes bare-process scratch labs. Each lab lives in one directory and runs as the directory's owner."""

import asyncio
import contextlib
import os
import pwd
import re
import resource
import shlex
import sys
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import psutil

from console.faults.lab import Lab
from console.faults.scratch.host import ProgressListener, ScratchHost, ScratchPlace
from console.faults.scratch.links import list_outward_links, remove_tree, resolve_link
from console.faults.scratch.record import ScratchRecord
from console.faults.scratch.start_failure import ServerExit
from console.model.fault import Availability
from console.model.labs.lab_sizing import MemoryBudget, estimate_lab_memory
from console.model.platform import LOCAL_SCHEME, PlatformError
from console.model.scratch import MEMBER_NAMES, PROXY_NAME, ScratchSpec, get_kind
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.processes import confinement
from console.platforms.processes.lab import MAX_LOG_BYTES
from console.platforms.processes.local.discovery import KEPT_VARIABLES
from console.platforms.processes.local.roster import remove_roster
from console.platforms.processes.log_files import read_local_tail
from console.platforms.processes.shell import DEADLINE_S
from console.platforms.processes.users import ChildSettings, User, find_account, get_own_user, run_as
from console.util.quantity import format_size
from console.util.safe_output import clean_line

from . import startup_monitor
from .scratch_programs import (
    DATA_FOLDER,
    build_command,
    find_programs,
    format_config,
    get_config_file,
    get_data_folder,
)

RESERVED_DATA_BYTES = 6 << 30  # RLIMIT_DATA also counts thread stacks and arenas that are never touched
END_POLL_S = 0.05
_NO_LANDLOCK = (
    "servers that run as root must be confined to the lab directory, which requires Landlock (Linux 5.19); "
    "start the lab as a non-root user or with --docker"
)
_DATA_OPTION = re.compile(rf"--(?:data|temp)-dir=(?P<lab>/.+)/{DATA_FOLDER}/(?P<server>[^/]+)(?:/data)?", re.DOTALL)
_PROXY_DATA = re.compile(rf"(?P<lab>/.+)/{DATA_FOLDER}/(?P<server>{PROXY_NAME})", re.DOTALL)
_HOLDER_NAME = "full-folder"  # $0 of the holder process, which is described below

# Checks a config file, then removes the temporary data directory.
# Arguments: $1 is the server binary, $2 the config file, and $3 the data directory.
_CHECK_CONFIG = '"$1" --config-check "--config=$2" "--data-dir=$3" 2>&1; rm -rf "$3"'

# A full directory is a 4 KiB tmpfs in a private mount namespace. Such a mount needs no root, and disappears with the
# "holder" process that owns the namespace. The store accesses it through `/proc/PID/root`.
# `unshare -Urm` creates a user namespace in which the caller is root, and a mount namespace.
_TRY_MOUNT = "unshare -Urm mount -t tmpfs -o size=4k tmpfs /tmp"
# A confined store cannot enter `/proc/PID/root`, so root mounts the directory in place.
_TRY_ROOT_MOUNT = "unshare -m mount -t tmpfs -o size=4k tmpfs /tmp"
_MOUNT_IN_PLACE = 'mkdir -p "$1" && mount -t tmpfs -o size=4k tmpfs "$1" && head -c 4096 /dev/zero >"$1/filler"'
_FULL_SUFFIX = ".full"

# The holder. It mounts and fills the directory, prints its own PID, closes its output, and stays alive for as long as
# the filler file exists. Its argument has the form `--data-dir=DIRECTORY`, so that it is killed with the lab.
_HOLD_MOUNT = """set -e
folder=${1#*=}
mount -t tmpfs -o size=4k tmpfs "$folder"
head -c 4096 /dev/zero >"$folder/filler"
echo $$
exec >/dev/null 2>&1
while [ -e "$folder/filler" ]; do
  sleep 1
done
"""

# Starts the holder in the background and prints its PID, or fails if the holder printed none. The command substitution
# returns as soon as the holder closes its output.
_START_HOLDER = f"""folder=$1
holder_script=$2
mkdir -p "$folder"
holder_pid=$(unshare -Urm sh -c "$holder_script" {_HOLDER_NAME} "--data-dir=$folder" &)
[ -n "$holder_pid" ] && echo "$holder_pid"
"""


class ProcessScratchHost(ScratchHost):
    """Hosts scratch labs on the loopback interface. A process belongs to a lab if its data is in the lab directory."""

    async def choose_place(self, name: str, spec: ScratchSpec, folder: str) -> ScratchPlace:
        if sys.platform != "linux":
            raise PlatformError("a bare-process scratch lab requires Linux")
        if os.geteuid() == 0 and not confinement.is_supported():
            raise PlatformError(_NO_LANDLOCK)
        programs = await asyncio.to_thread(find_programs, spec, folder)
        return ScratchPlace(LOCAL_SCHEME + name, programs, MemoryBudget(host_bytes=psutil.virtual_memory().total))

    async def prepare(self, record: ScratchRecord, emit: ProgressListener, stall_s: float) -> None:
        need_bytes = estimate_lab_memory(record.spec.stores, tidb=record.spec.tidb)
        if (available := psutil.virtual_memory().available) < need_bytes:
            need = f"the lab needs about {format_size(need_bytes)} of memory with official TiKV releases"
            emit(f"warning: {need}, and {format_size(available)} is available; {startup_monitor.MEMORY_REMEDY}")

    async def start_servers(self, record: ScratchRecord) -> tuple[str, ...]:
        for server in (*MEMBER_NAMES, *record.spec.store_names):
            await asyncio.to_thread(_start_server, record, server)
        return ()

    async def start_sql_layer(self, record: ScratchRecord, names: Sequence[str]) -> None:
        for name in names:
            await asyncio.to_thread(_start_server, record, name)

    async def replace_proxy(self, record: ScratchRecord) -> None:
        await asyncio.to_thread(_kill_processes, record, only=PROXY_NAME)
        await asyncio.to_thread(remove_tree, get_data_folder(record, PROXY_NAME))
        await self.start_sql_layer(record, (PROXY_NAME,))

    async def destroy_servers(self, record: ScratchRecord) -> None:
        await asyncio.to_thread(_kill_processes, record)
        for folder in (record.folder / DATA_FOLDER).glob(f"*{_FULL_SUFFIX}"):
            if folder.is_mount():
                await asyncio.to_thread(run_as, _find_owner(record), 'umount -l "$1"', [str(folder)])
        await asyncio.to_thread(remove_tree, record.folder / DATA_FOLDER)

    async def forget_lab(self, record: ScratchRecord) -> None:
        remove_roster(record.name)

    async def list_exits(self, record: ScratchRecord) -> list[ServerExit]:
        return await asyncio.to_thread(startup_monitor.list_exits, record, _find_owner(record))

    async def finish_start(self, record: ScratchRecord) -> None:
        await asyncio.to_thread(lambda: startup_monitor.detach(_map_processes(record)))

    async def run_config_check(self, record: ScratchRecord, server: str) -> str:
        config_file = get_config_file(record, server)
        data_folder = get_data_folder(record, "config-check")
        arguments = [record.programs[get_kind(server)], str(config_file), str(data_folder)]
        return await asyncio.to_thread(
            run_as, _find_owner(record), _CHECK_CONFIG, arguments, environment=_read_kept_variables()
        )

    async def read_outputs(self, record: ScratchRecord, server: str, lines: int) -> list[str]:
        outputs = []
        for suffix in ("log", "out"):
            path = str(record.folder / f"{server}.{suffix}")
            end = await asyncio.to_thread(read_local_tail, _find_owner(record), path, 0, MAX_LOG_BYTES)
            text = end.text if end else ""
            last_lines = text.splitlines(keepends=True)[-lines:]
            outputs.append("".join(last_lines))
        return outputs

    def format_option(self, record: ScratchRecord) -> str:
        folders = {os.path.dirname(record.programs[kind]) for kind in record.spec.kinds}
        if len(folders) != 1:
            return "--programs"
        (folder,) = folders
        return f"--programs {shlex.quote(folder)}"

    def has_made(self, record: ScratchRecord, target: InstanceFacts) -> bool:
        match = _parse_command(target.command)
        if match is None or target.service not in record.spec.server_names:
            return False
        return match["server"] == target.service and is_same_folder(match["lab"], record.folder)

    async def check_data(self, record: ScratchRecord, server: str) -> None:
        await asyncio.to_thread(_refuse_outward_links, record, server)

    async def run_script(self, lab: Lab, record: ScratchRecord, server: str, script: str) -> str:
        await self.check_data(record, server)
        folder = str(get_data_folder(record, server))
        return await asyncio.to_thread(run_as, _find_owner(record), f'cd "$1" || exit\n{script}', [folder])

    async def check_full_folder(self) -> Availability:
        try:
            await asyncio.to_thread(run_as, get_own_user(), _TRY_MOUNT if os.geteuid() else _TRY_ROOT_MOUNT)
        except PlatformError as error:
            reason = f"this user cannot mount a tmpfs in a private namespace ({error})"
            return Availability(ok=False, reason=reason, remedy="start the scratch lab as root, or with --docker")
        return Availability(ok=True)

    async def provide_full_folder(self, record: ScratchRecord, server: str) -> str:
        folder = get_data_folder(record, server + _FULL_SUFFIX)
        await self.check_data(record, server)
        owner = _find_owner(record)
        if owner.uid == 0:
            await asyncio.to_thread(run_as, owner, _MOUNT_IN_PLACE, [str(folder)])
            return str(folder)
        holder_pid = await asyncio.to_thread(run_as, owner, _START_HOLDER, [str(folder), _HOLD_MOUNT])
        return f"/proc/{int(holder_pid)}/root{folder}"


def is_same_folder(path: str | Path, folder: Path) -> bool:
    """Return whether a path refers to the given directory, following symlinks."""
    try:
        return folder.samefile(path)
    except OSError:
        return False


def _find_owner(record: ScratchRecord) -> User:
    """Return the user who created a lab, which may differ from the caller if that is root. Raises OSError."""
    status = record.folder.stat()
    if status.st_uid == os.geteuid():
        return get_own_user()
    with contextlib.suppress(KeyError):
        if account := find_account(pwd.getpwuid(status.st_uid).pw_name):
            return account
    return User(status.st_uid, status.st_gid)


def _refuse_outward_links(record: ScratchRecord, server: str) -> None:
    """Raise PlatformError if a server's files or their parent directories have a symlink that leaves the lab."""
    data = record.folder / DATA_FOLDER
    linked_parents = [folder for folder in (record.folder, data) if folder.is_symlink()]
    for path in linked_parents or data.glob(f"{server}*"):
        for link in list_outward_links(path, record.folder):
            reason = f"{link} is a symlink to {resolve_link(link)}, and faults must not destroy data outside the lab"
            raise PlatformError(f"{clean_line(reason, 600)}; replace the symlink with the files")


def _start_server(record: ScratchRecord, server: str) -> None:
    owner = _find_owner(record)
    command = build_command(record, server)
    writable_folder = str(record.folder) if owner.uid == 0 else None
    if writable_folder and server in record.spec.tidb_names:
        command.append("--socket=")  # The default is in /tmp.
    data = str(get_data_folder(record, server))
    arguments = [
        data,
        str(record.folder / server),
        format_config(record, server),
        shlex.join(command),
        str(get_config_file(record, server)),
    ]
    limit_bytes = record.memory.compute_store_limit(record.spec.list_chosen(server)) + RESERVED_DATA_BYTES
    run_as(
        owner,
        confinement.confine_script(startup_monitor.START_SCRIPT, writable_folder),
        arguments,
        environment=_read_kept_variables(),
        settings=ChildSettings(partial(_limit_memory, limit_bytes)),
    )


def _read_kept_variables() -> dict[str, str]:
    return {name: os.environ[name] for name in KEPT_VARIABLES if name in os.environ}


def _limit_memory(limit_bytes: int, pid: int) -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    if soft == resource.RLIM_INFINITY:
        resource.prlimit(pid, resource.RLIMIT_DATA, (limit_bytes, hard))


def _parse_command(command: Sequence[str]) -> re.Match[str] | None:
    """Extract `lab` and `server` from a command that the console built.

    The lab's config file is also required, so that a tool that only names the data directory does not match.
    """
    proxy_data = _find_matching_word(_PROXY_DATA, command)
    if proxy_data is not None and list(command[-2:]) == ["-f", f"{proxy_data['lab']}/{PROXY_NAME}.cfg"]:
        return proxy_data
    data_option = _find_matching_word(_DATA_OPTION, command)
    if data_option is None:
        return None
    has_config = any(word.startswith(f"--config={data_option['lab']}/") for word in command)
    return data_option if has_config or _HOLDER_NAME in command else None


def _find_matching_word(pattern: re.Pattern[str], command: Sequence[str]) -> re.Match[str] | None:
    for word in command:
        if match := pattern.fullmatch(word):
            return match
    return None


def _map_processes(record: ScratchRecord) -> dict[psutil.Process, str]:
    """Map the lab's processes to the names of their data directories. Raises OSError."""
    owner = _find_owner(record)
    processes = {}
    for pid in psutil.pids():
        with contextlib.suppress(psutil.Error):
            process = psutil.Process(pid)
            match = _parse_command(process.cmdline())
            if match is None or os.path.basename(match["lab"]) != record.name:
                continue
            # Any user can imitate a command line, so check the UID. The working directory also works for a moved lab.
            is_lab_command = is_same_folder(match["lab"], record.folder) and process.uids().real in (owner.uid, 0)
            if is_lab_command or any(is_same_folder(parent, record.folder) for parent in Path(process.cwd()).parents):
                processes[process] = match["server"]
    return processes


def _kill_processes(record: ScratchRecord, only: str | None = None) -> None:
    """Kill the lab's processes, or `only` one server, and wait until their threads have exited and ports are free."""
    deadline = time.monotonic() + DEADLINE_S
    survivors: set[psutil.Process] = set()
    while True:
        running = [process for process, server in _map_processes(record).items() if only in (None, server)]
        # A dying process loses its command line, so the previous survivors are checked as well.
        candidates = (*survivors, *running)
        survivors = {process for process in candidates if _holds_files(process)}
        if not survivors:
            return
        if time.monotonic() > deadline:
            raise PlatformError(f"process {survivors.pop().pid} of {record.name} survived SIGKILL")
        for process in survivors:
            try:
                with contextlib.suppress(psutil.NoSuchProcess):
                    process.kill()
            except psutil.AccessDenied as error:
                raise PlatformError(
                    f"process {process.pid} of {record.name} is owned by root; run this as root"
                ) from error
        time.sleep(END_POLL_S)


def _holds_files(process: psutil.Process) -> bool:
    """Return whether a process may still have open files and ports. A zombie does until its last thread exits."""
    try:
        if not process.is_running():
            return False
        return process.status() != psutil.STATUS_ZOMBIE or process.num_threads() > 1
    except psutil.Error:
        return False
