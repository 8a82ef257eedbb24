"""Makes and removes scratch labs of bare processes. They run as the console's user, with their files in one folder."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import resource
import shlex
import shutil
import time
from pathlib import Path

import psutil

from console.faults.lab import Lab
from console.faults.scratch.host import ScratchHost, ScratchPlace
from console.faults.scratch.record import ScratchRecord
from console.model.component import natural_sort_key
from console.model.fault import Availability
from console.model.platform import LOCAL_SCHEME, PlatformError
from console.model.scratch import MEMBER_NAMES, VERSION_PATTERN, ScratchSpec
from console.observe.instance_facts import InstanceFacts

from .discovery import KEPT_VARIABLES, LOOPBACK_HOST
from .lab import MAX_LOG_BYTES
from .log_files import read_local_end
from .roster import remove_roster
from .shell import DEADLINE_S
from .topology import get_tiup_home
from .users import get_own_user, run_as

DATA_FOLDER = "data"  # in the lab's folder; it has a folder for each server
MAX_DATA_SEGMENT_BYTES = 6 << 30  # of one server, which reserves far more than it uses
END_POLL_S = 0.05
_KINDS = ("pd", "tikv")
# The shell ends at once, so that the server is nobody's child and outlives the console.
_START = 'cd "$1"; output=$2; shift 2; "$@" >>"$output" 2>&1 &'
# A mount in a namespace of its own needs no root, and ends with the process that holds it. The store reaches it through
# that process's root folder. The holder names the folder as its data, and so is killed with the lab.
_TRY_MOUNT = "unshare -Urm mount -t tmpfs -o size=4k tmpfs /tmp"
_HOLD_MOUNT = """set -e; folder=${1#*=}; mount -t tmpfs -o size=4k tmpfs "$folder"
head -c 4096 /dev/zero >"$folder/filler"; echo $$; exec >/dev/null 2>&1
while [ -e "$folder/filler" ]; do sleep 1; done"""
_START_HOLDER = '''pid=$(unshare -Urm sh -c "$2" full-folder "--data-dir=$1" &); [ "$pid" ] && echo "$pid"'''


class ProcessScratchHost(ScratchHost):
    """Scratch labs on this machine's loopback. A process belongs to a lab if its data lies in that lab's folder."""

    async def choose_place(self, name: str, spec: ScratchSpec, folder: str) -> ScratchPlace:
        programs = _find_in_folder(Path(folder)) if folder else _find_in_tiup(spec.tag)
        if folder and spec.version:
            await asyncio.to_thread(_check_version, programs["tikv"], spec)
        return ScratchPlace(LOCAL_SCHEME + name, programs)

    async def start_servers(self, record: ScratchRecord) -> tuple[str, ...]:
        for server in record.spec.server_names:
            await asyncio.to_thread(_start_server, record, server)
        return ()

    async def destroy_servers(self, record: ScratchRecord) -> None:
        await asyncio.to_thread(_kill_processes, record)
        with contextlib.suppress(FileNotFoundError):
            await asyncio.to_thread(shutil.rmtree, record.folder / DATA_FOLDER)

    async def forget_lab(self, record: ScratchRecord) -> None:
        remove_roster(record.name)

    async def list_ended(self, record: ScratchRecord) -> list[str]:
        working = set((await asyncio.to_thread(_map_processes, record)).values())
        return [server for server in record.spec.server_names if server not in working]

    async def read_log_end(self, record: ScratchRecord, server: str, lines: int) -> str:
        """What a server prints itself comes last: it is a mistake in its configuration, or a panic of Go."""
        text = ""
        for suffix in ("log", "out"):
            path = str(record.folder / f"{server}.{suffix}")
            end = await asyncio.to_thread(read_local_end, get_own_user(), path, 0, MAX_LOG_BYTES)
            text += end.text if end else ""
        return "".join(text.splitlines(keepends=True)[-lines:])

    def format_option(self, record: ScratchRecord) -> str:
        folders = {os.path.dirname(program) for program in record.programs.values()}
        return f"--programs {shlex.quote(folders.pop())}" if len(folders) == 1 else "--programs"

    def has_made(self, record: ScratchRecord, target: InstanceFacts) -> bool:
        data_option = f"--data-dir={get_data_folder(record, target.service)}"
        return target.service in record.spec.server_names and data_option in target.command

    async def run_script(self, lab: Lab, record: ScratchRecord, server: str, script: str) -> str:
        folder = str(get_data_folder(record, server))
        return await asyncio.to_thread(run_as, get_own_user(), f'cd "$1" || exit\n{script}', [folder])

    async def check_full_folder(self) -> Availability:
        try:
            await asyncio.to_thread(run_as, get_own_user(), _TRY_MOUNT)
        except PlatformError as error:
            reason = f"this user cannot mount a tmpfs in a namespace of its own ({error})"
            return Availability(False, reason, "start the scratch lab as root, or with --docker")
        return Availability(True)

    async def provide_full_folder(self, record: ScratchRecord, server: str) -> str:
        folder = get_data_folder(record, f"{server}.full")
        folder.mkdir(exist_ok=True)
        holder = await asyncio.to_thread(run_as, get_own_user(), _START_HOLDER, [str(folder), _HOLD_MOUNT])
        return f"/proc/{int(holder)}/root{folder}"


def get_data_folder(record: ScratchRecord, server: str) -> Path:
    """Return the folder with the data of one server."""
    return record.folder / DATA_FOLDER / server


def _find_in_folder(folder: Path) -> dict[str, str]:
    programs = {kind: str(folder.absolute() / f"{kind}-server") for kind in _KINDS}
    for program in programs.values():
        if not _is_program(program):
            raise PlatformError(f"{program} is no program; --programs names a folder with pd-server and tikv-server")
    return programs


def _find_in_tiup(tag: str) -> dict[str, str]:
    """Return TiUP's programs of a version; without one, of the newest that it has both of."""
    components = get_tiup_home().absolute() / "components"
    versions = sorted((path.name for path in components.glob("tikv/*")), key=natural_sort_key, reverse=True)
    for version in versions:
        programs = {kind: str(components / kind / version / f"{kind}-server") for kind in _KINDS}
        is_wanted = tag in ("", version) or (tag == "nightly" and tag in version)
        if is_wanted and all(map(_is_program, programs.values())):
            return programs
    wanted = f":{tag}" if tag else ""
    remedy = f"`tiup install pd{wanted} tikv{wanted}` gets them, and --programs DIR names others"
    raise PlatformError(f"TiUP has not installed PD and TiKV {tag}".rstrip() + f" ({remedy})")


def _is_program(path: str) -> bool:
    return os.path.isfile(path) and os.access(path, os.X_OK)


def _check_version(program: str, spec: ScratchSpec) -> None:
    printed = run_as(get_own_user(), '"$1" --version', [program])
    found = re.search(rf"Release Version:\s*({VERSION_PATTERN.pattern})", printed)
    version = found[1].removeprefix("v") if found else "no known version"
    if version != spec.version.removeprefix("v"):
        raise PlatformError(f"{program} is of {version}, and the lab is to have {spec.version}")


def build_command(record: ScratchRecord, server: str) -> list[str]:
    """Return the command line of one server."""
    ports = record.ports[server]
    files = [
        f"--config={record.folder / server}.toml",
        f"--data-dir={get_data_folder(record, server)}",
        f"--log-file={record.folder / server}.log",
    ]
    if server not in MEMBER_NAMES:
        return [
            record.programs["tikv"],
            f"--addr={LOOPBACK_HOST}:{ports.client}",
            f"--status-addr={LOOPBACK_HOST}:{ports.second}",
            "--pd-endpoints=" + ",".join(f"{LOOPBACK_HOST}:{record.ports[name].client}" for name in MEMBER_NAMES),
            *files,
        ]
    peer_urls = {name: f"http://{LOOPBACK_HOST}:{record.ports[name].second}" for name in MEMBER_NAMES}
    return [
        record.programs["pd"],
        f"--name={server}",
        f"--client-urls={record.pd_urls[server]}",
        f"--peer-urls={peer_urls[server]}",
        "--initial-cluster=" + ",".join(f"{name}={url}" for name, url in peer_urls.items()),
        *files,
    ]


def _start_server(record: ScratchRecord, server: str) -> None:
    data = get_data_folder(record, server)
    data.mkdir(parents=True)
    (record.folder / f"{server}.toml").write_text(record.spec.format_config(server))
    arguments = [str(data), f"{record.folder / server}.out", *build_command(record, server)]
    environment = {name: os.environ[name] for name in KEPT_VARIABLES if name in os.environ}
    run_as(get_own_user(), _START, arguments, environment=environment, prepare=_limit_memory)


def _limit_memory() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    if soft == resource.RLIM_INFINITY:
        resource.setrlimit(resource.RLIMIT_DATA, (MAX_DATA_SEGMENT_BYTES, hard))


def _map_processes(record: ScratchRecord) -> dict[psutil.Process, str]:
    """Return this user's processes whose data lies in the lab, each with the name of its folder there."""
    option = f"--data-dir={record.folder / DATA_FOLDER}{os.sep}"
    found = {}
    for pid in psutil.pids():
        with contextlib.suppress(psutil.Error):
            process = psutil.Process(pid)
            names = [word.removeprefix(option) for word in process.cmdline() if word.startswith(option)]
            if names and process.uids().real == os.getuid():
                found[process] = names[0]
    return found


def _kill_processes(record: ScratchRecord) -> None:
    """Kill the lab's processes, and wait until their threads have ended and their ports are free."""
    deadline = time.monotonic() + DEADLINE_S
    killed: set[psutil.Process] = set()
    while killed := {process for process in (*killed, *_map_processes(record)) if _holds_files(process)}:
        if time.monotonic() > deadline:
            raise PlatformError(f"the process {killed.pop().pid} of {record.name} outlives SIGKILL")
        for process in killed:
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()
        time.sleep(END_POLL_S)


def _holds_files(process: psutil.Process) -> bool:
    try:
        return process.is_running() and (process.status() != psutil.STATUS_ZOMBIE or process.num_threads() > 1)
    except psutil.Error:
        return False
