"""`LocalLab`, a cluster of processes on this machine, started by a playground, a supervisor or manually."""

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

from console.faults.cross_platform.process import RestartPlan, SignalPlan, SignalUndo
from console.faults.kind import ExitedAtStartError, InjectionSpec
from console.model.component import natural_sort_key
from console.model.crash import SIGNAL_BASE, EndReason, LoggedEnd
from console.model.fault import UNTIL_REVERTED
from console.model.observation import PLATFORM
from console.model.platform import LOCAL_SCHEME, PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.monitor.observe.instance_source import ListPublisher, SourceSink
from console.monitor.observe.pace import Poll
from console.monitor.observe.supervised_source import run_concurrently, supervise
from console.platforms.processes import lab, membership
from console.platforms.processes.shell import DEADLINE_S, Shell
from console.platforms.processes.users import User, run_as
from console.tikv.tls import TlsAccess
from console.util.formatting import join_words
from console.util.own_process import BEAT_S, calculate_beat_delay
from console.util.structs import replace

from . import discovery, launch
from .discovery import LocalServer, ServerSpec
from .local_inventory import LocalInventory
from .process_watch import ExitStatus, OomCounter, ProcessWatch, ShutdownLog, read_status
from .roster import remove_secrets
from .supervisors import SYSTEMD, Supervisor

SIGNAL_POLL_S = 0.02  # polling interval after sending a signal
SEARCH_PERIOD_S = 5.0  # interval between searches for new processes
URGENT_SEARCH_PERIOD_S = 0.5  # search interval while a server is down
_NEVER = -math.inf  # as the time of the last search, this makes a search due


@dataclasses.dataclass
class _ProcessState:
    """The state of one server process: its resource limits while it runs, and how it exited afterward."""

    log: ShutdownLog
    exit_status: ExitStatus
    limits: dict[str, int] = dataclasses.field(default_factory=dict)
    oom_kills: OomCounter = dataclasses.field(default_factory=OomCounter)
    has_exited: bool = False
    is_oom_killed: bool = False
    exit_code: int | None = None  # None while it is running, or if the OS did not report it

    def record_exit(self) -> None:
        """Record the exit code, and whether the process was OOM-killed."""
        self.exit_code = self.exit_status.read_code()
        may_be_killed = self.exit_code in (None, SIGNAL_BASE + signal.SIGKILL) and not self.log.shutdown_requested
        self.is_oom_killed = may_be_killed and self.oom_kills.has_risen()
        self.has_exited = True
        self.close()

    def add_exit_facts(self, facts: InstanceFacts) -> InstanceFacts:
        """Return `facts` updated with how the process exited."""
        is_graceful = self.log.shutdown_requested
        facts = replace(facts, state="exited", running=False, stopping=is_graceful, oom=self.is_oom_killed)
        if self.exit_code is None:
            return replace(facts, reason=EndReason.SHUT_DOWN if is_graceful else EndReason.SILENT)
        return replace(facts, exit_code=self.exit_code)

    def close(self) -> None:
        self.log.close()
        self.exit_status.close()


class LocalLab(lab.ProcessLab):
    """The local processes that belong to one cluster ID.

    `LocalInventory` knows which servers exist. This class reads the state of their processes, decides when the
    inventory searches for new ones, and signals or starts them. See `ProcessLab` for the terms.
    """

    def __init__(self, cluster_id: str, project: str, tls: TlsAccess) -> None:
        super().__init__(f"local/{cluster_id}", LOCAL_SCHEME + cluster_id, project, tls)
        self.cluster_id = cluster_id
        self._local_shell = Shell()
        self.shells = {"": self._local_shell}  # this machine has no host name
        self.cli_option = "--local" if project == "local" else f"--local {project}"
        self._inventory = LocalInventory(cluster_id, self.pd)
        self._searched_at = _NEVER
        self._servers_before_fault: dict[str, LocalServer] = {}  # snapshots taken just before the active fault
        self._process_states: dict[discovery.ProcessId, _ProcessState] = {}

    @property
    def shares_console_host(self) -> bool:
        return True

    def get_instance(self, server_id: str) -> ServerSpec:
        return self._inventory.ports.get_instance(self._inventory.get_server(server_id))

    # -- queries ----------------------------------------------------------------------------------------------------

    async def list_instances(self) -> list[InstanceFacts]:
        return await self._list_servers(urgent_search_period_s=0.0)  # always search if a server is down

    async def rediscover(self) -> list[InstanceFacts]:
        self._searched_at = _NEVER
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
            published_running_ids = {facts.id for facts in published_instances if facts.running}
            stopped_ids = {facts.id for facts in listed_instances if not facts.running}
            has_unpublished_exit = bool(published_running_ids & stopped_ids)
            are_all_running = bool(listed_instances) and not stopped_ids
            period_s = SEARCH_PERIOD_S if are_all_running else urgent_search_period_s
            if has_unpublished_exit or time.monotonic() - self._searched_at < period_s:
                return listed_instances
            self._searched_at = time.monotonic()
            await self._inventory.search(self._find_covered_users, may_change_user=self.sees_all_users)
            return await asyncio.to_thread(self._read_facts)

    def _find_covered_users(self, known_servers: Iterable[LocalServer]) -> frozenset[int] | None:
        """Return the UIDs whose processes may join the cluster, or None for all users.

        If the consent record lists no users, the owners of the known servers are saved to it.
        """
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
        if not self._inventory.other_users_servers:
            return super().describe_start()
        users = join_words(sorted({server.owner.name for server in self._inventory.other_users_servers}))
        return (
            f"servers owned by {users} reference this cluster but are excluded; `chaos-console allow "
            f"{self.cli_option}` adds them"
        )

    def list_notes(self) -> list[str]:
        return self._inventory.list_notes()

    def _read_facts(self) -> list[InstanceFacts]:
        servers = sorted(self._inventory.servers.values(), key=lambda s: natural_sort_key(s.instance.name))
        for process in self._process_states.keys() - {server.process for server in servers}:
            self._process_states.pop(process).close()
        return [self._read_server_facts(server) for server in servers]

    def _read_server_facts(self, server: LocalServer) -> InstanceFacts:
        instance = self._inventory.ports.get_instance(server)
        facts = self.build_facts(instance, started_at=server.started_at, command=server.command)
        status = read_status(server.process)
        if server.process not in self._process_states:
            log = ShutdownLog(server, is_running=status is not None)
            self._process_states[server.process] = _ProcessState(log, ExitStatus(server.process, server.owner.uid))
        state = self._process_states[server.process]
        if not state.has_exited:
            state.log.update()
        if status is None:
            if not state.has_exited:
                state.record_exit()
            return state.add_exit_facts(facts)
        is_paused = status == psutil.STATUS_STOPPED
        return replace(
            facts,
            state="paused" if is_paused else "running",
            paused=is_paused,
            stopping=state.log.shutdown_requested,
            pid=server.process.pid,
            limits=state.limits,
        )

    async def read_crash_log(self, ended: InstanceFacts) -> LoggedEnd | None:
        """Read the crash log.

        The reported start time can be up to a second early, so it is corrected to exclude a previous process's crash.
        """
        started_s = lab.get_start_time(ended) + discovery.read_start_time_offset()
        return await self.log_files.read_crash_log(ended, started_s)

    async def observe(self, sink: SourceSink) -> None:
        publisher = ListPublisher(PLATFORM, sink, sink.pace.get_period(Poll.INSTANCES))
        await self._inventory.drop_departed(self._servers_before_fault, check_running=True)
        with contextlib.closing(ProcessWatch()) as watch:
            async with run_concurrently("departures", self._follow_departures(sink)):
                await supervise(PLATFORM, publisher.health, partial(self._follow_processes, watch, publisher, sink))

    async def _follow_departures(self, sink: SourceSink) -> None:
        while True:
            await sink.clock.sleep(membership.DEPARTURE_PERIOD_S)
            await self._inventory.drop_departed(self._servers_before_fault)

    def _forget_changed(self, publisher: ListPublisher, listed_instances: Sequence[InstanceFacts]) -> None:
        """Make the session forget servers that left the cluster or lost their status port to another server."""
        current_by_id = {facts.id: facts for facts in listed_instances}
        for old_facts in publisher.last:
            current = current_by_id.get(old_facts.id)
            if current is None:
                if self._inventory.has_departed(old_facts.id):
                    publisher.remove(old_facts.service)
            elif old_facts.published and not current.published:
                publisher.forget(old_facts.service)

    async def _follow_processes(self, watch: ProcessWatch, publisher: ListPublisher, sink: SourceSink) -> None:
        """Publish the servers whenever they change, and their resource usage once per statistics period."""
        next_sample_at = 0.0
        while True:
            listed_servers = await self._list_servers(URGENT_SEARCH_PERIOD_S, publisher.last)
            running = [facts for facts in listed_servers if facts.running]
            process_by_pid = {server.process.pid: server.process for server in self._inventory.servers.values()}
            watch.watch(process_by_pid[facts.pid] for facts in running if facts.pid in process_by_pid)

            is_sample_due = sink.clock.now() >= next_sample_at
            has_changed = listed_servers != publisher.last
            if is_sample_due or has_changed:
                publisher.health.period_s = sink.pace.get_period(Poll.STATISTICS)
                self._forget_changed(publisher, listed_servers)
                publisher.publish(listed_servers)
                publisher.publish_notes(self.list_notes())
            await self.log_files.mark_processes(running)
            if is_sample_due:
                next_sample_at = sink.clock.now() + publisher.health.period_s
                await self._read_usage(running, sink)

            # After a change, poll again soon to confirm the log offsets of new processes and publish their limits.
            are_all_running = bool(listed_servers) and len(running) == len(listed_servers)
            period_s = SEARCH_PERIOD_S if are_all_running and not has_changed else URGENT_SEARCH_PERIOD_S
            wait_s = min(next_sample_at - sink.clock.now(), period_s)
            paused_pids = {facts.pid for facts in running if facts.paused}
            await self._wait_for_change(watch, paused_pids, wait_s)

    async def _wait_for_change(self, watch: ProcessWatch, paused_pids: set[int], seconds: float) -> None:
        """Wait until a process exits, pauses, resumes or begins to shut down, for about `seconds` at most."""
        deadline = time.monotonic() + seconds
        while True:
            await watch.wait_for_exit(calculate_beat_delay(BEAT_S))
            if time.monotonic() >= deadline:
                return
            status = watch.poll()
            if status.has_exit or status.paused_pids != paused_pids:
                return
            if any(state.log.poll() for state in list(self._process_states.values())):
                return

    async def _read_usage(self, running_instances: Sequence[InstanceFacts], sink: SourceSink) -> None:
        """Emit each process's resource usage, and record its limits and OOM kill counts."""
        pids = " ".join(str(facts.pid) for facts in running_instances)
        script = f"for pid in {pids}; do {lab.SHOW_LIMITS}echo '#'; done"
        blocks = lab.parse_blocks(await self._local_shell.run(script)) if sys.platform == "linux" else []
        state_by_pid = {
            process.pid: state for process, state in list(self._process_states.items()) if not state.has_exited
        }
        for index, facts in enumerate(running_instances):
            properties = blocks[index] if index < len(blocks) else {}
            with contextlib.suppress(psutil.Error, KeyError):  # the process may have exited
                process = psutil.Process(facts.pid)
                with contextlib.suppress(psutil.AccessDenied, AttributeError):  # not available on macOS
                    properties["write_bytes"] = str(process.io_counters().write_bytes)
                memory = process.memory_info().rss
                if not memory:  # an exiting process has no memory and reports the host's limits
                    continue
                state = state_by_pid[facts.pid]
                state.limits = lab.read_limits(properties)
                state.oom_kills.record_baseline(properties.get("memory_group", ""))
                times = process.cpu_times()
                lab.emit_usage(sink, facts.name, times.user + times.system, memory, properties)

    async def disconnect(self) -> None:
        await super().disconnect()
        for state in list(self._process_states.values()):
            state.close()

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
                await self._check_restartable(server)
            except PlatformError as error:
                raise PlatformError(
                    f"{target.service} could not be restarted identically: {error}; use pause"
                ) from error
            self._check_playground(server, spec)
        plan: SignalPlan = {"server": msgspec.to_builtins(remove_secrets(server))}
        if ends_process:
            # A restart needs the command line with its secrets. The journal drops this key after the revert.
            return {**plan, UNTIL_REVERTED: list(server.command)}
        return plan

    def _check_playground(self, target: LocalServer, spec: InjectionSpec) -> None:
        """Raise PlatformError if stopping these targets would make `tiup playground` exit.

        A playground exits with the last process that it started itself, or in some versions with the last one of a
        role. Processes that the console restarted do not keep it running.
        """
        if target.playground is None or not target.is_child:
            return
        role = target.instance.role
        target_ids = {target.instance.id, *(facts.id for facts in spec.targets)}
        survivors = []
        for server_id, server in self._inventory.servers.items():
            if server_id not in target_ids and server.is_child and server.process.find_process():
                survivors.append(server)
        if target.playground.needs_each_role and role.traits.family in ("pd", "tikv", "tidb"):
            survivors = [server for server in survivors if server.instance.role is role]
        if not survivors:
            raise PlatformError(
                f"the playground exits with {target.instance.name}, its last managed {role.traits.title}, and deletes "
                "its data unless it has a tag; use pause"
            )

    async def _check_restartable(self, server: LocalServer) -> None:
        if server.obstacle:
            raise PlatformError(server.obstacle)
        if server.supervisor is None:
            await asyncio.to_thread(launch.check_start, server)
            return
        try:
            await self._run_supervisor_script(server.supervisor, ":")  # a no-op, to test the permissions
        except PlatformError as error:
            raise PlatformError(
                f"controlling it through {server.supervisor.program} requires root ({error})"
            ) from error

    async def begin_signal(self, undo: SignalUndo) -> None:
        self.keep_pre_fault_server(undo)

    async def end_signal(self, undo: SignalUndo) -> None:
        self._servers_before_fault.pop(undo["container"], None)

    def restore_server(self, undo: RestartPlan) -> None:
        if server := _read_planned_server(undo):
            self._inventory.servers.setdefault(server.instance.id, server)

    def keep_pre_fault_server(self, undo: RestartPlan) -> None:
        if server := _read_planned_server(undo):
            self._inventory.servers.setdefault(server.instance.id, server)
            self._servers_before_fault[server.instance.id] = server

    async def kill(self, server_id: str) -> None:
        if not await self._end_by_supervisor(server_id, is_graceful=False):
            await self._send_signal(server_id, signal.SIGKILL, lambda status: status is None)

    async def stop(self, server_id: str, grace_s: int) -> None:
        if await self._end_by_supervisor(server_id, is_graceful=True, grace_s=grace_s):
            return
        has_exited = await self._send_signal(server_id, signal.SIGTERM, lambda status: status is None, grace_s)
        if not has_exited:
            await self.kill(server_id)

    async def _end_by_supervisor(self, server_id: str, *, is_graceful: bool, grace_s: int = 0) -> bool:
        """Stop or kill a server through its supervisor. Returns False if it has none."""
        server = self._inventory.get_server(server_id)
        supervisor = self._servers_before_fault.get(server_id, server).supervisor
        if supervisor is None:
            return False
        if server.process.find_process():
            script = supervisor.scripts.stop if is_graceful else supervisor.scripts.kill
            await self._run_supervisor_script(supervisor, script, pid=server.process.pid, grace=grace_s)
        return True

    async def _run_supervisor_script(self, supervisor: Supervisor, script: str, pid: int = 0, grace: int = 0) -> None:
        script = supervisor.format_script(script, pid=pid, grace=grace)
        if supervisor.program == SYSTEMD and supervisor.user.uid == 0:
            await self._local_shell.run(script, as_root=True, deadline_s=DEADLINE_S + grace)
        else:
            await asyncio.to_thread(run_as, supervisor.user, script, deadline_s=DEADLINE_S + grace)

    async def pause(self, server_id: str) -> None:
        await self._send_signal(server_id, signal.SIGSTOP, lambda status: status in (psutil.STATUS_STOPPED, None))

    async def unpause(self, server_id: str) -> None:
        await self._send_signal(server_id, signal.SIGCONT, lambda status: status != psutil.STATUS_STOPPED)

    async def _send_signal(
        self, server_id: str, signal_number: int, has_effect: Callable[[str | None], bool], wait_s: float = DEADLINE_S
    ) -> bool:
        """Signal the server's process if it is still running. Returns whether the signal took effect in time."""
        server = self._inventory.get_server(server_id)
        deadline = time.monotonic() + wait_s
        try:
            if process := server.process.find_process():
                process.send_signal(signal_number)
            while not has_effect(read_status(server.process)):
                if time.monotonic() > deadline:
                    return False
                await asyncio.sleep(SIGNAL_POLL_S)
        except psutil.NoSuchProcess:
            return True
        except psutil.Error as error:
            raise PlatformError(f"{server.instance.name} belongs to another user") from error
        return True

    async def start(self, server_id: str) -> None:
        await self.list_instances()  # it may have been started externally
        ended_server = self._inventory.get_server(server_id)
        planned_server = self._servers_before_fault.get(server_id, ended_server)
        try:
            if ended_server.process.find_process():
                return
            if planned_server.obstacle:
                raise PlatformError(planned_server.obstacle)
            if planned_server.supervisor is None:
                await self._start_directly(planned_server)
            else:
                await self._run_supervisor_script(planned_server.supervisor, planned_server.supervisor.scripts.start)
                await self._wait_for_new_process(ended_server)
        except PlatformError as error:
            error_type = ExitedAtStartError if isinstance(error, ExitedAtStartError) else PlatformError
            raise error_type(f"{ended_server.instance.name} failed to start: {error}") from error

    async def _start_directly(self, server: LocalServer) -> None:
        async with self._inventory.lock:
            if not self._inventory.get_server(server.instance.id).process.find_process():
                self._inventory.servers[server.instance.id] = await asyncio.to_thread(launch.start_again, server)
                await self._inventory.store()

    async def _wait_for_new_process(self, ended_server: LocalServer) -> None:
        deadline = time.monotonic() + DEADLINE_S
        while self._inventory.get_server(ended_server.instance.id).process == ended_server.process:
            if time.monotonic() > deadline:
                raise ExitedAtStartError(f"its supervisor did not start a process within {DEADLINE_S:g}s")
            await asyncio.sleep(BEAT_S)
            await self.list_instances()


def _read_planned_server(undo: RestartPlan) -> LocalServer | None:
    """Return the server as it was when the fault was planned, or None if the revert plan does not include it.

    The server has its unredacted command line if the plan still contains that.
    """
    if "server" not in undo:  # a memory limit planned by an earlier version
        return None
    server = msgspec.convert(undo["server"], LocalServer)
    if UNTIL_REVERTED in undo:
        return replace(server, command=tuple(undo[UNTIL_REVERTED]), is_command_whole=True)
    return server
