"""A cluster whose processes run on this machine: from a playground, or started by hand.

The system forgets a process that has died, so a roster in the data folder keeps each server with what starts it again.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import itertools
import math
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import msgspec
import psutil
from msgspec.structs import replace

from console.boundary import caps
from console.boundary.shapes import read_list, read_mapping
from console.boundary.text_file import read_file
from console.faults.kind import Order, Undo
from console.model.component import Role, natural_sort_key
from console.model.crash import LastWords
from console.model.exit_codes import ExitCode
from console.model.observation import PLATFORM
from console.model.own_process import BEAT_S, calculate_beat_delay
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
from .process_watch import OomCounter, ProcessWatch, ShutdownLog, read_status
from .shell import DEADLINE_S, Shell

SIGNAL_POLL_S = 0.02  # between two looks at a process that was sent a signal
SEARCH_PERIOD_S, URGENT_SEARCH_PERIOD_S = 5.0, 0.5  # between two searches for new ones; while a server is dead
SILENT_END = "ended without a shutdown"
# Starts a server, and prints its pid. A playground does not know it, so this script ends it with the playground.
_KEEPER_SCRIPT = """playground=$1 output=$2; shift 2
( "$@" >>"$output" 2>&1 & server=$!; echo $server; exec >/dev/null 2>&1
  while [ "$playground" ] && kill -0 $server; do kill -0 "$playground" || kill -9 $server; sleep 1; done; wait ) &"""


@dataclasses.dataclass
class _ProcessLife:
    """The facts about one process that its state does not tell."""

    log: ShutdownLog
    limits: dict[str, int] = dataclasses.field(default_factory=dict)
    oom_kills: OomCounter = dataclasses.field(default_factory=OomCounter)
    is_oom_killed: bool | None = None  # None while it runs


class LocalLab(lab.ProcessLab):
    """The processes of this machine that belong to one cluster id."""

    def __init__(self, cluster_id: str, project: str, tls: TlsAccess) -> None:
        super().__init__(f"local/{cluster_id}", LOCAL_SCHEME + cluster_id, project, tls)
        self.cluster_id, self.shells = cluster_id, {"": Shell()}
        self.option = "--local" if project == "local" else f"--local {project}"
        self._servers: dict[str, LocalServer] = {}
        self._searching, self._searched_at = asyncio.Lock(), -SEARCH_PERIOD_S
        self._lives: dict[discovery.ProcessId, _ProcessLife] = {}

    def get_instance(self, container: str) -> Instance:
        return self._get_server(container).instance

    def _get_server(self, container: str) -> LocalServer:
        if container not in self._servers:
            raise PlatformError(f"there is no server {container}", 404)
        return self._servers[container]

    # -- looking ----------------------------------------------------------------------------------------------------

    async def list_containers(self) -> list[ContainerFacts]:
        return await self._list_servers(0.0)

    async def _list_servers(
        self, urgent_search_period_s: float, published: Sequence[ContainerFacts] = ()
    ) -> list[ContainerFacts]:
        """`published`: the last list. How one of its processes has ended is told before a successor is looked for."""
        async with self._searching:
            listed = await asyncio.to_thread(self._read_facts)
            if {c.id for c in published if c.running} & {c.id for c in listed if not c.running}:
                return listed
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
        servers = sorted(self._servers.values(), key=lambda s: natural_sort_key(s.instance.name))
        for process in self._lives.keys() - {server.process for server in servers}:
            self._lives.pop(process).log.close()
        return [self._read_server_facts(server) for server in servers]

    def _read_server_facts(self, server: LocalServer) -> ContainerFacts:
        facts = self.build_facts(server.instance, started_at=server.started_at, command=server.command)
        status = read_status(server.process)
        if server.process not in self._lives:
            self._lives[server.process] = _ProcessLife(ShutdownLog(server, is_running=status is not None))
        life = self._lives[server.process]
        if life.is_oom_killed is None:
            life.log.update()
        if status is None:
            if life.is_oom_killed is None:
                life.is_oom_killed = not life.log.was_asked and life.oom_kills.has_risen()
                life.log.close()
            reason = "" if life.log.was_asked else SILENT_END
            return dataclasses.replace(facts, state="exited", running=False, reason=reason, oom=life.is_oom_killed)
        is_paused = status == psutil.STATUS_STOPPED
        return dataclasses.replace(
            facts,
            state="paused" if is_paused else "running",
            paused=is_paused,
            stopping=life.log.was_asked,
            pid=server.process.pid,
            limits=life.limits,
        )

    async def read_last_words(self, ended: ContainerFacts) -> LastWords | None:
        """The start in the facts may be a second early, in which time the process before may have crashed."""
        return await self.log_files.read_last_words(ended, (ended.started_s or math.inf) + discovery.read_start_error())

    async def observe(self, outlet: SourceOutlet) -> None:
        publisher = ListPublisher(PLATFORM, outlet, outlet.pace.get_period(RepeatedQuestion.CONTAINERS))
        with contextlib.closing(ProcessWatch()) as watch:
            await supervise(PLATFORM, publisher.health, partial(self._follow_processes, watch, publisher, outlet))

    async def _follow_processes(self, watch: ProcessWatch, publisher: ListPublisher, outlet: SourceOutlet) -> None:
        due = 0.0
        while True:
            listed = await self._list_servers(URGENT_SEARCH_PERIOD_S, publisher.last)
            running = [c for c in listed if c.running]
            processes = {s.process.pid: s.process for s in self._servers.values()}
            watch.watch(processes[c.pid] for c in running if c.pid in processes)
            is_due = outlet.clock.now() >= due
            has_changed = listed != publisher.last
            if is_due or has_changed:
                publisher.health.period_s = outlet.pace.get_period(RepeatedQuestion.STATISTICS)
                publisher.publish(listed)
            await self.log_files.mark_processes(running)
            if is_due:
                due = outlet.clock.now() + publisher.health.period_s
                await self._read_usage(running, outlet)
            # A second look confirms the marks of new processes, and publishes their limits.
            is_settled = listed and len(running) == len(listed) and not has_changed
            wait_s = min(due - outlet.clock.now(), SEARCH_PERIOD_S if is_settled else URGENT_SEARCH_PERIOD_S)
            await self._wait_for_change(watch, {c.pid for c in running if c.paused}, wait_s)

    async def _wait_for_change(self, watch: ProcessWatch, paused: set[int], seconds: float) -> None:
        until = time.monotonic() + seconds
        while True:
            await watch.wait_for_end(calculate_beat_delay(BEAT_S))
            if time.monotonic() >= until or watch.list_paused() != paused:
                return
            if any(life.log.has_news() for life in list(self._lives.values())):
                return

    async def _read_usage(self, running: Sequence[ContainerFacts], outlet: SourceOutlet) -> None:
        script = f"for pid in {' '.join(str(c.pid) for c in running)}; do {lab.SHOW_LIMITS}echo '#'; done"
        blocks = lab.parse_blocks(await self.shells[""].run(script)) if sys.platform == "linux" else []
        lives = {process.pid: life for process, life in list(self._lives.items()) if life.is_oom_killed is None}
        for container, block in itertools.zip_longest(running, blocks[: len(running)]):
            shown = block or {}
            with contextlib.suppress(psutil.Error, KeyError):
                process = psutil.Process(container.pid)
                with contextlib.suppress(psutil.AccessDenied, AttributeError):  # macOS does not count it
                    shown["write_bytes"] = str(process.io_counters().write_bytes)
                memory = process.memory_info().rss
                if memory:  # a process that is ending has none, and shows the limits of the machine
                    lives[container.pid].limits = lab.read_limits(shown)
                    lives[container.pid].oom_kills.look(shown.get("memory_group", ""))
                    lab.emit_usage(outlet, container.name, sum(process.cpu_times()[:2]), memory, shown)

    async def disconnect(self) -> None:
        await super().disconnect()
        for life in list(self._lives.values()):
            life.log.close()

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
            while not has_effect(read_status(server.process)):
                if time.monotonic() > deadline:
                    return False
                await asyncio.sleep(SIGNAL_POLL_S)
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
