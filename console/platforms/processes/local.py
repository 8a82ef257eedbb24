"""`LocalLab`, a cluster of processes on this machine, started by a playground, a supervisor or manually."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import math
import signal
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial

import msgspec
import psutil

from console.faults.kind import InjectionSpec
from console.faults.process import ReturnPlan, SignalPlan, SignalUndo
from console.model.component import natural_sort_key
from console.model.crash import SIGNAL_BASE, EndReason, LoggedEnd
from console.model.fault import UNTIL_REVERTED
from console.model.observation import PLATFORM
from console.model.platform import LOCAL_SCHEME, PlatformError
from console.observe.instance_facts import InstanceFacts
from console.observe.instance_source import ListPublisher, SourceSink
from console.observe.pace import Poll
from console.observe.supervised_source import run_meanwhile, supervise
from console.tikv.tls import TlsAccess
from console.util.formatting import join_words
from console.util.own_process import BEAT_S, calculate_beat_delay
from console.util.structs import replace

from . import discovery, lab, launch, membership
from .discovery import LocalServer, ServerSpec
from .local_inventory import LocalInventory
from .process_watch import ExitStatus, OomCounter, ProcessWatch, ShutdownLog, read_status
from .roster import remove_secrets
from .shell import DEADLINE_S, Shell
from .supervisors import SYSTEMD, Supervisor
from .users import User, run_as

SIGNAL_POLL_S = 0.02  # polling interval after sending a signal
SEARCH_PERIOD_S = 5.0  # interval between searches for new processes
URGENT_SEARCH_PERIOD_S = 0.5  # search interval while a server is down


@dataclasses.dataclass
class _ProcessLife:
    """The state of one server process: its resource limits while it runs, and how it exited afterward."""

    log: ShutdownLog
    exit_status: ExitStatus
    limits: dict[str, int] = dataclasses.field(default_factory=dict)
    oom_kills: OomCounter = dataclasses.field(default_factory=OomCounter)
    is_oom_killed: bool | None = None  # None while the process is running
    exit_code: int | None = None  # also None if the OS did not report it

    def note_end(self) -> None:
        """Record the exit code, and whether the process was OOM-killed."""
        self.exit_code = self.exit_status.read_code()
        may_be_killed = self.exit_code in (None, SIGNAL_BASE + signal.SIGKILL) and not self.log.was_asked
        self.is_oom_killed = may_be_killed and self.oom_kills.has_risen()
        self.close()

    def add_end(self, facts: InstanceFacts) -> InstanceFacts:
        """Return `facts` updated with how the process exited."""
        was_asked = self.log.was_asked
        facts = replace(facts, state="exited", running=False, stopping=was_asked, oom=bool(self.is_oom_killed))
        if self.exit_code is None:
            return replace(facts, reason=EndReason.SHUT_DOWN if was_asked else EndReason.SILENT)
        return replace(facts, exit_code=self.exit_code)

    def close(self) -> None:
        """Close the file descriptors."""
        self.log.close()
        self.exit_status.close()


class LocalLab(lab.ProcessLab):
    """The local processes that belong to one cluster ID."""

    def __init__(self, cluster_id: str, project: str, tls: TlsAccess) -> None:
        super().__init__(f"local/{cluster_id}", LOCAL_SCHEME + cluster_id, project, tls)
        self.cluster_id = cluster_id
        self.shells = {"": Shell()}
        self.option = "--local" if project == "local" else f"--local {project}"
        self._inventory = LocalInventory(cluster_id, self.pd)
        self._searched_at = -math.inf
        self._servers_before_fault: dict[str, LocalServer] = {}  # snapshots taken just before the active fault
        self._lives: dict[discovery.ProcessId, _ProcessLife] = {}

    def get_instance(self, container: str) -> ServerSpec:
        return self._inventory.ports.get_instance(self._inventory.get_server(container))

    # -- queries ----------------------------------------------------------------------------------------------------

    async def list_instances(self) -> list[InstanceFacts]:
        return await self._list_servers(0.0)

    async def list_anew(self) -> list[InstanceFacts]:
        self._searched_at = -math.inf
        return await self.list_instances()

    async def _list_servers(
        self, urgent_search_period_s: float, published_instances: Sequence[InstanceFacts] = ()
    ) -> list[InstanceFacts]:
        """Return the servers, searching for new ones first if a search is due.

        Args:
            urgent_search_period_s: The search interval while a server is down.
            published_instances: The last published list. If one of its processes has exited, the search is postponed so
                that the exit is reported before any replacement.
        """
        async with self._inventory.lock:
            listed_instances = await asyncio.to_thread(self._read_facts)
            has_new_end = {c.id for c in published_instances if c.running} & {
                c.id for c in listed_instances if not c.running
            }
            is_complete = listed_instances and all(c.running for c in listed_instances)
            period_s = SEARCH_PERIOD_S if is_complete else urgent_search_period_s
            if has_new_end or time.monotonic() - self._searched_at < period_s:
                return listed_instances
            self._searched_at = time.monotonic()
            await self._inventory.search(self._find_covered_users, may_change_user=self.sees_all_users)
            return await asyncio.to_thread(self._read_facts)

    def _find_covered_users(self, known_servers: Iterable[LocalServer]) -> frozenset[int] | None:
        """Return the UIDs whose processes may join the cluster, or None for all users."""
        if self.sees_all_users or not self.is_allowed:
            return None
        users = self.read_allowed_users()
        if users is None and (seen_uids := frozenset(server.owner.uid for server in known_servers)):
            self.limit_consent(seen_uids)
            return seen_uids
        return users

    def list_users(self) -> list[User]:
        return [server.owner for server in self._inventory.servers.values()]

    def find_local_user(self, instance: ServerSpec) -> User:
        return self._inventory.get_server(instance.id).owner

    def describe_start(self) -> str:
        if not self._inventory.strangers:
            return super().describe_start()
        users = join_words(sorted({server.owner.name for server in self._inventory.strangers}))
        return (
            f"servers owned by {users} reference this cluster but are excluded; `chaos-console allow "
            f"{self.option}` adds them"
        )

    def list_notes(self) -> list[str]:
        return self._inventory.list_notes()

    def _read_facts(self) -> list[InstanceFacts]:
        servers = sorted(self._inventory.servers.values(), key=lambda s: natural_sort_key(s.instance.name))
        for process in self._lives.keys() - {server.process for server in servers}:
            self._lives.pop(process).close()
        return [self._read_server_facts(server) for server in servers]

    def _read_server_facts(self, server: LocalServer) -> InstanceFacts:
        instance = self._inventory.ports.get_instance(server)
        facts = self.build_facts(instance, started_at=server.started_at, command=server.command)
        status = read_status(server.process)
        if server.process not in self._lives:
            log = ShutdownLog(server, is_running=status is not None)
            self._lives[server.process] = _ProcessLife(log, ExitStatus(server.process, server.owner.uid))
        life = self._lives[server.process]
        if life.is_oom_killed is None:
            life.log.update()
        if status is None:
            if life.is_oom_killed is None:
                life.note_end()
            return life.add_end(facts)
        is_paused = status == psutil.STATUS_STOPPED
        return replace(
            facts,
            state="paused" if is_paused else "running",
            paused=is_paused,
            stopping=life.log.was_asked,
            pid=server.process.pid,
            limits=life.limits,
        )

    async def read_crash_log(self, ended: InstanceFacts) -> LoggedEnd | None:
        """Read the crash log.

        The reported start time can be up to a second early, so it is corrected to exclude a previous process's crash.
        """
        return await self.log_files.read_crash_log(ended, (ended.started_s or math.inf) + discovery.read_start_error())

    async def observe(self, sink: SourceSink) -> None:
        publisher = ListPublisher(PLATFORM, sink, sink.pace.get_period(Poll.INSTANCES))
        await self._inventory.drop_departed(self._servers_before_fault, doubts_all=True)
        with contextlib.closing(ProcessWatch()) as watch:
            async with run_meanwhile("departures", self._follow_departures(sink)):
                await supervise(PLATFORM, publisher.health, partial(self._follow_processes, watch, publisher, sink))

    async def _follow_departures(self, sink: SourceSink) -> None:
        while True:
            await sink.clock.sleep(membership.DEPARTURE_PERIOD_S)
            await self._inventory.drop_departed(self._servers_before_fault)

    def _forget_changed(self, publisher: ListPublisher, listed_instances: Sequence[InstanceFacts]) -> None:
        """Make the session forget servers that left the cluster or lost their status port to another server."""
        now = {c.id: c for c in listed_instances}
        for old_facts in publisher.last:
            if old_facts.id not in now and self._inventory.has_departed(old_facts.id):
                publisher.remove(old_facts.service)
            elif old_facts.id in now and old_facts.published and not now[old_facts.id].published:
                publisher.forget(old_facts.service)

    async def _follow_processes(self, watch: ProcessWatch, publisher: ListPublisher, sink: SourceSink) -> None:
        due = 0.0
        while True:
            listed_servers = await self._list_servers(URGENT_SEARCH_PERIOD_S, publisher.last)
            running = [c for c in listed_servers if c.running]
            processes = {s.process.pid: s.process for s in self._inventory.servers.values()}
            watch.watch(processes[c.pid] for c in running if c.pid in processes)
            is_due = sink.clock.now() >= due
            has_changed = listed_servers != publisher.last
            if is_due or has_changed:
                publisher.health.period_s = sink.pace.get_period(Poll.STATISTICS)
                self._forget_changed(publisher, listed_servers)
                publisher.publish(listed_servers)
                publisher.publish_notes(self.list_notes())
            await self.log_files.mark_processes(running)
            if is_due:
                due = sink.clock.now() + publisher.health.period_s
                await self._read_usage(running, sink)
            # After a change, poll again soon to confirm the log offsets of new processes and publish their limits.
            is_settled = listed_servers and len(running) == len(listed_servers) and not has_changed
            period_s = SEARCH_PERIOD_S if is_settled else URGENT_SEARCH_PERIOD_S
            wait_s = min(due - sink.clock.now(), period_s)
            await self._wait_for_change(watch, {c.pid for c in running if c.paused}, wait_s)

    async def _wait_for_change(self, watch: ProcessWatch, paused_pids: set[int], seconds: float) -> None:
        until = time.monotonic() + seconds
        while True:
            await watch.wait_for_end(calculate_beat_delay(BEAT_S))
            if time.monotonic() >= until or watch.list_paused() != paused_pids:
                return
            if any(life.log.has_news() for life in list(self._lives.values())):
                return

    async def _read_usage(self, running_instances: Sequence[InstanceFacts], sink: SourceSink) -> None:
        script = f"for pid in {' '.join(str(c.pid) for c in running_instances)}; do {lab.SHOW_LIMITS}echo '#'; done"
        blocks = lab.parse_blocks(await self.shells[""].run(script)) if sys.platform == "linux" else []
        lives = {process.pid: life for process, life in list(self._lives.items()) if life.is_oom_killed is None}
        for number, container in enumerate(running_instances):
            shown_block = blocks[number] if number < len(blocks) else {}
            with contextlib.suppress(psutil.Error, KeyError):
                process = psutil.Process(container.pid)
                with contextlib.suppress(psutil.AccessDenied, AttributeError):  # not available on macOS
                    shown_block["write_bytes"] = str(process.io_counters().write_bytes)
                memory = process.memory_info().rss
                if memory:  # an exiting process has no memory and reports the host's limits
                    lives[container.pid].limits = lab.read_limits(shown_block)
                    lives[container.pid].oom_kills.look(shown_block.get("memory_group", ""))
                    times = process.cpu_times()
                    lab.emit_usage(sink, container.name, times.user + times.system, memory, shown_block)

    async def disconnect(self) -> None:
        await super().disconnect()
        for life in list(self._lives.values()):
            life.close()

    # -- actions ----------------------------------------------------------------------------------------------------

    async def examine_target(self, target: InstanceFacts) -> LocalServer:
        """Refresh a fault target from its process. Raises PlatformError if the console may not restart it."""
        server = await asyncio.to_thread(discovery.examine_server, self._inventory.get_server(target.id))
        if not server.owner.is_reachable or not server.folder:
            raise PlatformError(f"{target.service} belongs to another user; run the console as that user")
        if server.instance.is_added:
            raise PlatformError(f"{target.service} was added by scale-out and is removed when that fault is reverted")
        return server

    async def plan_signal(self, target: InstanceFacts, spec: InjectionSpec, *, ends_process: bool) -> SignalPlan:
        server = await self.examine_target(target)
        if ends_process:
            try:
                await self._check_return(server)
            except PlatformError as error:
                raise PlatformError(
                    f"{target.service} could not be restarted identically: {error}; use pause"
                ) from error
            self._check_playground(server, spec)
        plan: SignalPlan = {"server": msgspec.to_builtins(remove_secrets(server))}
        return {**plan, UNTIL_REVERTED: list(server.command)} if ends_process else plan

    def _check_playground(self, target: LocalServer, spec: InjectionSpec) -> None:
        """Raise PlatformError if stopping these targets would make the playground exit.

        A playground only counts the processes that it started itself.
        """
        if target.playground is None or not target.is_child:
            return
        role = target.instance.role
        ended_ids = {target.instance.id, *(c.id for c in spec.targets)}
        kept_servers = [
            s
            for key, s in self._inventory.servers.items()
            if key not in ended_ids and s.is_child and s.process.find_process()
        ]
        if target.playground.needs_each_role and role.traits.family in ("pd", "tikv", "tidb"):
            kept_servers = [server for server in kept_servers if server.instance.role is role]
        if not kept_servers:
            raise PlatformError(
                f"the playground exits with {target.instance.name}, its last managed {role.traits.title}, and deletes "
                "its data unless it has a tag; use pause"
            )

    async def _check_return(self, server: LocalServer) -> None:
        if server.obstacle:
            raise PlatformError(server.obstacle)
        if server.supervisor is None:
            await asyncio.to_thread(launch.check_start, server)
            return
        try:
            await self._run_for(server.supervisor, ":")
        except PlatformError as error:
            raise PlatformError(
                f"controlling it through {server.supervisor.program} requires root ({error})"
            ) from error

    async def begin_signal(self, undo: SignalUndo) -> None:
        self.recall_server(undo, will_start=True)

    async def end_signal(self, undo: SignalUndo) -> None:
        self._servers_before_fault.pop(undo["container"], None)

    def recall_server(self, undo: ReturnPlan, *, will_start: bool = False) -> None:
        if "server" not in undo:  # a memory limit planned by an earlier version
            return
        server = msgspec.convert(undo["server"], LocalServer)
        if UNTIL_REVERTED in undo:
            server = replace(server, command=tuple(undo[UNTIL_REVERTED]), is_command_whole=True)
        self._inventory.servers.setdefault(server.instance.id, server)
        if will_start:
            self._servers_before_fault[server.instance.id] = server

    async def kill(self, container: str) -> None:
        if not await self._end_by_supervisor(container, None):
            await self._send_signal(container, signal.SIGKILL, lambda status: status is None)

    async def stop(self, container: str, grace_s: int) -> None:
        if await self._end_by_supervisor(container, grace_s):
            return
        if not await self._send_signal(container, signal.SIGTERM, lambda status: status is None, grace_s):
            await self.kill(container)

    async def _end_by_supervisor(self, container: str, grace_s: int | None) -> bool:
        """Stop a server through its supervisor, or kill it if `grace_s` is None. Returns False if it has none."""
        server = self._inventory.get_server(container)
        supervisor = self._servers_before_fault.get(container, server).supervisor
        if supervisor is None:
            return False
        if server.process.find_process():
            script = supervisor.scripts.kill if grace_s is None else supervisor.scripts.stop
            await self._run_for(supervisor, script, pid=server.process.pid, grace=grace_s or 0)
        return True

    async def _run_for(self, supervisor: Supervisor, script: str, pid: int = 0, grace: int = 0) -> None:
        script = supervisor.format_script(script, pid=pid, grace=grace)
        if supervisor.program == SYSTEMD and supervisor.user.uid == 0:
            await self.shells[""].run(script, as_root=True, deadline_s=DEADLINE_S + grace)
        else:
            await asyncio.to_thread(run_as, supervisor.user, script, deadline_s=DEADLINE_S + grace)

    async def pause(self, container: str) -> None:
        await self._send_signal(container, signal.SIGSTOP, lambda status: status in (psutil.STATUS_STOPPED, None))

    async def unpause(self, container: str) -> None:
        await self._send_signal(container, signal.SIGCONT, lambda status: status != psutil.STATUS_STOPPED)

    async def _send_signal(
        self, container: str, number: int, has_effect: Callable[[str | None], bool], wait_s: float = DEADLINE_S
    ) -> bool:
        """Signal the server's process if it is still running. Returns whether the signal took effect in time."""
        server = self._inventory.get_server(container)
        deadline = time.monotonic() + wait_s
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
        await self.list_instances()  # it may have been started externally
        ended_server = self._inventory.get_server(container)
        planned_server = self._servers_before_fault.get(container, ended_server)
        try:
            if ended_server.process.find_process():
                return
            if planned_server.obstacle:
                raise PlatformError(planned_server.obstacle)
            if planned_server.supervisor is None:
                await self._start_itself(planned_server)
            else:
                await self._run_for(planned_server.supervisor, planned_server.supervisor.scripts.start)
                await self._wait_for_successor(ended_server)
        except PlatformError as error:
            raise PlatformError(f"{ended_server.instance.name} failed to start: {error}") from error

    async def _start_itself(self, server: LocalServer) -> None:
        async with self._inventory.lock:
            if not self._inventory.get_server(server.instance.id).process.find_process():
                self._inventory.servers[server.instance.id] = await asyncio.to_thread(launch.start_again, server)
                await self._inventory.store()

    async def _wait_for_successor(self, ended_server: LocalServer) -> None:
        deadline = time.monotonic() + DEADLINE_S
        while self._inventory.get_server(ended_server.instance.id).process == ended_server.process:
            if time.monotonic() > deadline:
                raise PlatformError(f"its supervisor did not start a process within {DEADLINE_S:g}s")
            await asyncio.sleep(BEAT_S)
            await self.list_instances()
