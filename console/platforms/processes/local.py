"""A cluster whose processes run on this machine: from a playground, or started by hand.

The system forgets a process that has died, so a roster in the data folder keeps each server with what starts it again.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import itertools
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import msgspec
import psutil
from msgspec.structs import replace

from console.boundary import caps
from console.boundary.shapes import read_list, read_mapping
from console.boundary.text_file import read_file
from console.faults.kind import Order, Undo
from console.model.component import Role, natural_sort_key
from console.model.exit_codes import ExitCode
from console.model.observation import PLATFORM
from console.model.platform import LOCAL_SCHEME, OpenError, PlatformError
from console.observe.container_facts import ContainerFacts
from console.observe.container_source import ListPublisher, SourceOutlet
from console.observe.pace import RepeatedQuestion
from console.observe.supervised_source import supervise
from console.tikv.address import PD_API
from console.tikv.names import extract_service_name
from console.tikv.pd_client import PdClient, use_fixed_members
from console.tikv.tls import TlsAccess

from . import discovery, lab
from .discovery import Instance, LocalServer
from .shell import DEADLINE_S, Shell

POLL_S = 0.1  # between two looks at the known processes
SEARCH_PERIOD_S, URGENT_SEARCH_PERIOD_S = 5.0, 0.5  # between two searches for new ones; while a server is dead
SILENT_END = "ended without a shutdown"
_SHUTDOWN_PATTERN = re.compile(rb"receive signal|got signal to exit")  # in the logs of TiKV; of PD and TiDB
_START_MARK = b"Welcome to"
# Starts a server, and prints its pid. A playground does not know it, so this script ends it with the playground.
_KEEPER_SCRIPT = """playground=$1 output=$2; shift 2
( "$@" >>"$output" 2>&1 & server=$!; echo $server; exec >/dev/null 2>&1
  while [ "$playground" ] && kill -0 $server; do kill -0 "$playground" || kill -9 $server; sleep 1; done; wait ) &"""


class LocalLab(lab.ProcessLab):
    """The processes of this machine that belong to one cluster id."""

    def __init__(self, cluster_id: str, project: str, tls: TlsAccess) -> None:
        super().__init__(f"local/{cluster_id}", LOCAL_SCHEME + cluster_id, project, tls)
        self.cluster_id, self.shells = cluster_id, {"": Shell()}
        self.option = "--local" if project == "local" else f"--local {project}"
        self._servers: dict[str, LocalServer] = {}
        self._searching, self._searched_at = asyncio.Lock(), -SEARCH_PERIOD_S
        self._limits: dict[str, dict[str, int]] = {}
        self._logs: dict[discovery.ProcessId, tuple[int, bool]] = {}  # how far each was read, and what it said

    def get_instance(self, container: str) -> Instance:
        return self._get_server(container).instance

    def _get_server(self, container: str) -> LocalServer:
        if container not in self._servers:
            raise PlatformError(f"there is no server {container}", 404)
        return self._servers[container]

    # -- looking ----------------------------------------------------------------------------------------------------

    async def list_containers(self, urgent_search_period_s: float = 0.0) -> list[ContainerFacts]:
        async with self._searching:
            listed = await asyncio.to_thread(self._read_facts)
            period_s = SEARCH_PERIOD_S if listed and all(c.running for c in listed) else urgent_search_period_s
            if time.monotonic() - self._searched_at < period_s:
                return listed
            await self._search()
            return await asyncio.to_thread(self._read_facts)

    async def _search(self) -> None:
        """Adopt new processes. Unless a known PD member still runs, they may be another cluster on the same ports."""
        self._searched_at, stored = time.monotonic(), await asyncio.to_thread(read_roster, self.cluster_id)
        servers = {**self._servers, **{s.instance.id: s for s in stored}}
        servers |= {key: s for key, s in self._servers.items() if s.process.find_process()}
        running = [s for s in servers.values() if s.process.find_process()]
        found = await asyncio.to_thread(discovery.find_servers, frozenset(s.process for s in running))
        members = [s for s in running if s.instance.role is Role.PD]
        for server in (s for s in found if s.instance.role is Role.PD):
            is_back = members and server.instance.id in servers
            if is_back or await lab.ask_cluster_id(self.pd, server.instance) == self.cluster_id:
                members.append(server)
        if members and not running:
            servers = {}  # the cluster was started anew, perhaps with other servers
        addresses = {a for s in (*members, *servers.values()) if s.instance.role is Role.PD for a in s.pd}
        for server in found:
            is_named = members and server.instance.role is not Role.PD and addresses & set(server.pd)
            if server in members or is_named or await self._is_listed(server.instance, members):
                _add_server(servers, server)
        self._servers = {key: s for key, s in servers.items() if not _has_ended_with_playground(s)}
        if list(self._servers.values()) != stored:
            await self._store_roster()

    async def _is_listed(self, instance: Instance, members: Sequence[LocalServer]) -> bool:
        """Return whether PD lists a store, which may call PD by another address than PD calls itself."""
        if instance.role is not Role.STORE or not members:
            return False
        member = members[0].instance
        answer = await self.pd.ask_member(
            member.name, f"{self.pd.tls.scheme}://{member.status}", "GET", f"{PD_API}/stores"
        )
        stores = (
            read_mapping(read_mapping(row).get("store")) for row in read_list(read_mapping(answer.body).get("stores"))
        )
        return any(
            discovery.complete_address(str(store.get("address")), "", 0) == instance.dialled[0] for store in stores
        )

    async def _store_roster(self) -> None:
        with contextlib.suppress(OSError):  # the journal is in the same folder, and without it nothing is injected
            roster = msgspec.json.encode(list(self._servers.values()))
            await asyncio.to_thread(lab.write_whole, _get_roster_path(self.cluster_id), roster)

    def _read_facts(self) -> list[ContainerFacts]:
        listed = []
        for server in sorted(self._servers.values(), key=lambda s: natural_sort_key(s.instance.name)):
            facts = self.build_facts(server.instance, started_at=server.started_at, command=server.command)
            status = _read_status(server)
            was_asked = self._follow_log(server, is_running=status is not None)
            if status is None:
                state = {"state": "exited", "running": False, "reason": "" if was_asked else SILENT_END}
            else:
                is_paused, limits = status == psutil.STATUS_STOPPED, self._limits.get(facts.id, {})
                state = {"state": "paused" if is_paused else "running", "paused": is_paused, "stopping": was_asked}
                state |= {"pid": server.process.pid, "limits": limits}
            listed.append(dataclasses.replace(facts, **state))  # type: ignore[arg-type]
        return listed

    def _follow_log(self, server: LocalServer, *, is_running: bool) -> bool:
        """Return whether a process was asked to end. Only its parent learns its exit code, so its log has to tell."""
        offset, was_asked = self._logs.get(server.process, (None, False))
        with contextlib.suppress(OSError):
            size = os.stat(server.instance.log).st_size
            if size != offset and (offset is not None or not is_running):
                with open(os.open(server.instance.log, os.O_NONBLOCK), "rb") as log:
                    log.seek(max(offset if offset is not None and offset < size else 0, size - lab.MAX_LOG_BYTES))
                    was_asked |= bool(_SHUTDOWN_PATTERN.search(log.read(lab.MAX_LOG_BYTES).rpartition(_START_MARK)[2]))
            self._logs[server.process] = size, was_asked
        return was_asked

    async def observe(self, outlet: SourceOutlet) -> None:
        publisher = ListPublisher(PLATFORM, outlet, outlet.pace.get_period(RepeatedQuestion.CONTAINERS))

        async def poll() -> None:
            due = 0.0
            while True:
                listed = await self.list_containers(URGENT_SEARCH_PERIOD_S)
                if listed != publisher.last or outlet.clock.now() >= due:
                    publisher.health.period_s = outlet.pace.get_period(RepeatedQuestion.STATISTICS)
                    publisher.publish(listed)
                if outlet.clock.now() >= due:
                    due = outlet.clock.now() + publisher.health.period_s
                    await self._read_usage([c for c in listed if c.running], outlet)
                await outlet.clock.sleep(POLL_S)

        await supervise(PLATFORM, publisher.health, poll)

    async def _read_usage(self, running: Sequence[ContainerFacts], outlet: SourceOutlet) -> None:
        script = f"for pid in {' '.join(str(c.pid) for c in running)}; do {lab.SHOW_LIMITS}echo '#'; done"
        blocks = lab.parse_blocks(await self.shells[""].run(script)) if sys.platform == "linux" else ()
        for container, shown in itertools.zip_longest(running, blocks, fillvalue=None):
            assert container is not None
            shown = shown or {}
            self._limits[container.id] = lab.read_limits(shown)
            with contextlib.suppress(psutil.Error):
                process = psutil.Process(container.pid)
                with contextlib.suppress(psutil.AccessDenied, AttributeError):  # macOS does not count it
                    shown["write_bytes"] = str(process.io_counters().write_bytes)
                lab.emit_usage(outlet, container.name, sum(process.cpu_times()[:2]), process.memory_info().rss, shown)

    # -- acting -----------------------------------------------------------------------------------------------------

    def plan_signal(self, target: ContainerFacts, order: Order, *, ends_process: bool) -> Undo:
        server = self._get_server(target.id)
        if os.geteuid() not in (0, server.user[0]) or not server.folder:
            raise PlatformError(f"{target.service} belongs to another user; run the console as that user")
        if ends_process and not os.access(server.command[0], os.X_OK):
            raise PlatformError(f"{target.service} could not be started again: {server.command[0]} is gone; use pause")
        if ends_process and (playground := server.playground) and server.is_child:
            ended = {target.id, *(c.id for c in order.targets)}
            kept = [
                s for key, s in self._servers.items() if key not in ended and s.is_child and s.process.find_process()
            ]
            is_needed = playground.needs_each_role and target.role.traits.family in ("pd", "tikv", "tidb")
            if not any(s.instance.role is target.role or not is_needed for s in kept):
                raise PlatformError(
                    f"the playground ends with {target.service}, its last own {target.role.traits.title}, "
                    "and deletes its data unless it has a tag; use pause"
                )
        return {"server": msgspec.to_builtins(server)}

    def recall_server(self, undo: Undo) -> None:
        server = msgspec.convert(undo["server"], LocalServer)
        self._servers.setdefault(server.instance.id, server)

    async def kill(self, container: str) -> None:
        await self._send_signal(container, signal.SIGKILL, lambda status: status is None)

    async def stop(self, container: str, grace_s: int) -> None:
        if not await self._send_signal(container, signal.SIGTERM, lambda status: status is None, grace_s):
            await self.kill(container)

    async def pause(self, container: str) -> None:
        await self._send_signal(container, signal.SIGSTOP, lambda status: status in (psutil.STATUS_STOPPED, None))

    async def unpause(self, container: str) -> None:
        await self._send_signal(container, signal.SIGCONT, lambda status: status != psutil.STATUS_STOPPED)

    async def _send_signal(
        self, container: str, number: int, has_effect: Callable[[str | None], bool], wait_s: float = DEADLINE_S
    ) -> bool:
        """Signal the server's process, if that very one still runs. Returns whether it took effect in time."""
        server, deadline = self._get_server(container), time.monotonic() + wait_s
        try:
            if process := server.process.find_process():
                process.send_signal(number)
            while not has_effect(_read_status(server)):
                if time.monotonic() > deadline:
                    return False
                await asyncio.sleep(POLL_S / 5)
        except psutil.NoSuchProcess:
            return True
        except psutil.Error as error:
            raise PlatformError(f"{server.instance.name} belongs to another user") from error
        return True

    async def start(self, container: str) -> None:
        await self.list_containers()  # somebody else may have started it
        async with self._searching:
            server = self._get_server(container)
            if not server.process.find_process():
                try:
                    self._servers[container] = await asyncio.to_thread(_start_again, server)
                except (OSError, ValueError, subprocess.SubprocessError, psutil.Error) as error:
                    raise PlatformError(f"{server.instance.name} did not start: {error}") from error
                await self._store_roster()


def _read_status(server: LocalServer) -> str | None:
    """Return the status of a server's process; None if it has ended."""
    with contextlib.suppress(psutil.Error):
        return process.status() if (process := server.process.find_process()) else None
    return None


def _start_again(server: LocalServer) -> LocalServer:
    """Start a server as its own user, never as root for somebody else."""
    uid, gid = server.user
    playground = str(server.playground.process.pid) if server.playground else ""
    is_other = os.geteuid() != uid
    started = subprocess.run(
        [
            "/bin/sh",
            "-c",
            _KEEPER_SCRIPT,
            "chaos-console-keeper",
            playground,
            server.output or os.devnull,
            *server.command,
        ],
        cwd=server.folder,
        env={"PATH": os.defpath, **server.environment},
        user=uid if is_other else None,
        group=gid if is_other else None,
        extra_groups=[] if is_other else None,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        start_new_session=True,
        timeout=DEADLINE_S,
        check=True,
    )
    process = psutil.Process(int(started.stdout))
    identity, started_at = discovery.identify_process(process), discovery.format_start(process)
    return replace(server, process=identity, started_at=started_at, is_child=False)


def _add_server(servers: dict[str, LocalServer], server: LocalServer) -> None:
    """A server keeps its name and its playground. A new one takes the name of its folder if that is one."""
    before, family = servers.get(server.instance.id), server.instance.role.traits.family
    if before is not None and before.process.find_process():
        return  # it wants an address that is taken, and will end
    wanted, taken = extract_service_name(server.instance.name), {s.instance.name for s in servers.values()}
    names = itertools.chain(
        [wanted] if re.fullmatch(rf"{family}\d+", wanted) else [], (f"{family}{n}" for n in itertools.count())
    )
    name = before.instance.name if before else next(name for name in names if name not in taken)
    playground = server.playground or (before.playground if before else None)
    servers[server.instance.id] = replace(server, instance=replace(server.instance, name=name), playground=playground)


def _has_ended_with_playground(server: LocalServer) -> bool:
    return server.playground is not None and not (
        server.playground.process.find_process() or server.process.find_process()
    )


def _get_roster_path(cluster_id: str) -> Path:
    return lab.get_cluster_folder() / f"{cluster_id}.json"


def read_roster(cluster_id: str) -> list[LocalServer]:
    """Return the servers that were last seen in a cluster. A roster that cannot be read is built anew."""
    try:
        return msgspec.json.decode(read_file(_get_roster_path(cluster_id), caps.OWN_FILE), type=list[LocalServer])
    except (OSError, msgspec.MsgspecError, caps.Excess):
        return []


async def find_local_lab(tag: str, tls: TlsAccess) -> LocalLab:
    """Return the only cluster of this machine, or that with this tag or cluster id. Raises OpenError."""
    found, client = await asyncio.to_thread(discovery.find_servers), PdClient(use_fixed_members({}), tls=tls)
    known = {
        s.process: (path.stem, s) for path in lab.get_cluster_folder().glob("*.json") for s in read_roster(path.stem)
    }
    tags: dict[str, str] = {}  # by cluster id
    try:
        for server in found:
            cluster_id, server = known.get(server.process, ("", server))
            if not cluster_id and server.instance.role is Role.PD:
                cluster_id = await lab.ask_cluster_id(client, server.instance)
            if cluster_id and (server.playground or cluster_id not in tags):
                tags[cluster_id] = server.playground.tag if server.playground else ""
    finally:
        await client.close()
    chosen = [cluster_id for cluster_id, its_tag in tags.items() if tag in ("", its_tag, cluster_id)]
    if len(chosen) == 1:
        return LocalLab(chosen[0], tags[chosen[0]] or (chosen[0] if len(tags) > 1 else "local"), tls)
    if tags:
        names = ", ".join(its_tag or cluster_id for cluster_id, its_tag in tags.items())
        start = "several clusters run here" if chosen else f"no cluster {tag!r} runs here"
        raise OpenError(f"{start}; --local takes one of: {names}", ExitCode.USAGE)
    if members := [s.instance.status for s in found if s.instance.role is Role.PD]:
        raise OpenError(f"PD at {', '.join(members)} does not tell its cluster id; if it uses TLS, set [tls]")
    raise OpenError("no pd-server runs on this machine; `tiup playground --kv 3 --pd 3 --tag lab` starts a cluster")
