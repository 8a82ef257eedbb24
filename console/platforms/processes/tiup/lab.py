"""`TiupLab`, the `Lab` implementation for `tiup cluster`. Servers come from `meta.yaml` and run as systemd units."""

import asyncio
import contextlib
import time
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from console.faults.cross_platform.process import SignalPlan, SignalUndo
from console.faults.kind import InjectionSpec
from console.faults.lab import Machine
from console.model.component import Role, natural_sort_key
from console.model.observation import PLATFORM
from console.model.platform import TIUP_SCHEME, PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.monitor.observe.instance_source import ListPublisher, SourceSink
from console.monitor.observe.pace import Poll
from console.monitor.observe.supervised_source import HealthReporter, Tasks, supervise
from console.platforms.processes import lab, membership
from console.platforms.processes.local.discovery import ServerSpec
from console.platforms.processes.local.supervisors import UNIT_SCRIPTS
from console.platforms.processes.users import User, find_account, get_own_user
from console.settings import Settings
from console.tikv.tls import TlsAccess, load_tls
from console.util.structs import replace

from . import units
from .inventory import Inventory
from .pd_timer import format_pd_delete
from .ssh import SshShell

POLL_S = 1.0
ANSWER_DEADLINE_S = 5.0  # for periodic polls, which are retried anyway
PATIENT_DEADLINE_S = 15.0  # for queries that a command depends on; ssh times out sooner on a dead host
SLOW_QUERY_S = 0.8  # Only a slow link makes a query take this long. Its result is then reused.
REUSE_S = 4.0  # for finding the servers, but never for checking a target or verifying a revert
LATE_HOST_S = 2.0  # how long the first server list waits for the other hosts
TIMER_MARGIN_S = 10  # lets the console or its watchdog revert and verify before the timer fires
_RESUME_UNIT = "$systemctl kill -s CONT $unit"


class ShownUnit(NamedTuple):
    """A server's state, as reported by its host."""

    facts: InstanceFacts
    shown: Mapping[str, str]  # all properties printed for the unit and its host


class TiupLab(lab.ProcessLab):
    """A cluster deployed by TiUP. The constructor raises PlatformError or TlsError."""

    def __init__(self, folder: Path, settings: Settings) -> None:
        self.inventory = Inventory(folder)
        super().__init__(f"tiup/{folder}", f"{TIUP_SCHEME}{folder}", folder.name, self.load_tls(settings))
        self.cli_option = f"--tiup {folder.name}"
        self.shells = self.inventory.shells
        self.needs_root = not self.inventory.deployment.has_user_units
        self._systemctl = "systemctl" if self.needs_root else "systemctl --user"
        self._confirmed_processes: set[tuple[str, str]] = set()  # PD processes whose cluster ID has been verified
        self._clock_leads: dict[str, float] = {}
        self._query_s = dict.fromkeys(self.hosts, PATIENT_DEADLINE_S)  # the duration of each host's last query

    def load_tls(self, settings: Settings) -> TlsAccess:
        """Load the cluster's client certificate. The CA key in the same directory is never read."""
        if not self.inventory.deployment.has_tls:
            return super().load_tls(settings)
        folder = self.inventory.folder / "tls"
        return load_tls(f"{folder}/ca.crt", f"{folder}/client.crt", f"{folder}/client.pem", None)

    def get_instance(self, container: str) -> ServerSpec:
        return self.inventory.get_instance(container)

    @property
    def hosts(self) -> tuple[str, ...]:
        return self.inventory.list_hosts()

    def list_notes(self) -> list[str]:
        return self.inventory.list_notes()

    def find_local_user(self, instance: ServerSpec) -> User | None:
        if isinstance(self.shells[instance.host], SshShell):
            return None
        return find_account(self.inventory.deployment.user) or get_own_user()

    # -- queries ----------------------------------------------------------------------------------------------------

    async def connect(self) -> None:
        """Wait for the first host with a running PD member, so that a dead host delays nothing. Raises PlatformError.

        PD is queried during the SSH logins, which take many round trips.
        """
        members = [server for server in self.inventory.list_present() if server.role is Role.PD]
        queries = [asyncio.create_task(self.list_host_units(host, PATIENT_DEADLINE_S)) for host in self.hosts]
        try:
            await self.inventory.find_addresses(server.id for server in members)
            requests = (membership.request_cluster_id(self.pd, self.get_instance(server.id)) for server in members)
            _, responses = await asyncio.gather(self.inventory.follow_departures(self.pd), asyncio.gather(*requests))
            response_by_id = dict(zip((server.id for server in members), responses, strict=True))
            for query in asyncio.as_completed(queries):
                with contextlib.suppress(PlatformError):
                    # Another cluster may use the address of a member that is not running.
                    running_ids = response_by_id.keys() & {unit.facts.id for unit in await query if unit.facts.running}
                    if running_ids:
                        self._record_cluster_id([response_by_id[server_id] for server_id in running_ids])
                    if self.cluster_id or (running_ids and not any(each.cluster_id for each in responses)):
                        return
        finally:
            for query_task in queries:
                query_task.cancel()  # The logins continue, and later callers share them.
            await asyncio.gather(*queries, return_exceptions=True)
        if all(query.exception() is not None for query in queries):
            queries[0].result()

    async def list_instances(self) -> list[InstanceFacts]:
        return await self._list_hosts(needs_all=True)

    async def list_reachable(self) -> list[InstanceFacts]:
        return await self._list_hosts(needs_all=False)

    async def _list_hosts(self, *, needs_all: bool) -> list[InstanceFacts]:
        await self.inventory.reload_if_changed()
        hosts = self.hosts
        responses = await asyncio.gather(
            *(self.list_host_units(host, PATIENT_DEADLINE_S, may_reuse=not needs_all) for host in hosts),
            return_exceptions=True,
        )
        listed_instances: list[InstanceFacts] = []
        failures: dict[str, PlatformError] = {}
        for host, response in zip(hosts, responses, strict=True):
            if isinstance(response, PlatformError):
                failures[host] = response
            elif isinstance(response, BaseException):
                raise response
            else:
                listed_instances += (unit.facts for unit in response)
        if listed_instances:
            await self.inventory.follow_departures(self.pd)

        errors = [error for host, error in failures.items() if host in self.hosts]  # a host may have just departed
        is_usable_without_failed_hosts = bool(listed_instances) and not needs_all
        if errors and not is_usable_without_failed_hosts:
            raise errors[0]
        return await self.complete_list(listed_instances)

    async def complete_list(self, listed_instances: Sequence[InstanceFacts]) -> list[InstanceFacts]:
        """Return the given servers that still belong to the cluster, sorted by name.

        Each gets the allow label if the operator has allowed faults.
        """
        await self._confirm_cluster_id(facts for facts in listed_instances if self.inventory.is_present(facts.id))
        labels = self.build_labels()
        present = [replace(facts, labels=labels) for facts in listed_instances if self.inventory.is_present(facts.id)]
        return sorted(present, key=lambda facts: natural_sort_key(facts.service))

    async def inspect_instance(self, container: str) -> InstanceFacts | None:
        if container not in self.inventory.deployment.servers:
            return None
        for unit in await self.list_host_units(self.get_instance(container).host, PATIENT_DEADLINE_S):
            if unit.facts.id == container:
                return unit.facts
        return None

    async def _confirm_cluster_id(self, listed_instances: Iterable[InstanceFacts]) -> None:
        """Recheck the cluster ID if all PD processes are new, since the cluster may have been redeployed."""
        running = [facts for facts in listed_instances if facts.role is Role.PD and facts.state == "running"]
        processes = {(facts.id, facts.started_at) for facts in running}
        if processes and processes.isdisjoint(self._confirmed_processes):
            requests = [membership.request_cluster_id(self.pd, self.get_instance(facts.id)) for facts in running]
            responses = await asyncio.gather(*requests)
            if processes.isdisjoint(self._confirmed_processes):  # a late timeout must not undo a concurrent success
                self._record_cluster_id(responses)
        if self.cluster_id:
            self._confirmed_processes |= processes

    async def wait_for_cluster_id(self) -> None:
        if self.cluster_id:
            return
        reachable = await self.list_reachable()
        members = [self.get_instance(facts.id) for facts in reachable if facts.role is Role.PD and facts.running]
        if members and not self.cluster_id:
            self._record_cluster_id(await membership.wait_for_cluster_ids(self.pd, members))

    def _record_cluster_id(self, responses: Sequence[membership.ClusterIdResponse]) -> None:
        """Store the first cluster ID in the responses, or the first failure if none has an ID."""
        successful = [response for response in responses if response.cluster_id]
        best = successful[0] if successful else responses[0]
        self.cluster_id = best.cluster_id
        self.id_failure = best.failure

    async def list_host_units(self, host: str, deadline_s: float, *, may_reuse: bool = False) -> list[ShownUnit]:
        """Return all servers that `meta.yaml` lists on a host. Raises PlatformError.

        Args:
            may_reuse: Accept a recent result if the host is slow to reach.
        """
        query_s = self._query_s.get(host, 0.0)
        keep_s = query_s + REUSE_S if may_reuse and query_s >= SLOW_QUERY_S else -1.0
        return await self.request_once(f"units on {host}", partial(self._query_units, host, deadline_s), keep_s)

    async def _query_units(self, host: str, deadline_s: float) -> list[ShownUnit]:
        began = time.monotonic()
        rows = self.inventory.deployment.servers
        unit_by_id = {server_id: row.unit for server_id, row in rows.items() if row.instance.host == host}
        unit_names = " ".join(unit_by_id.values())
        script = f"systemctl='{self._systemctl}' units='{unit_names}'\n{units.SHOW_UNITS}"
        blocks = lab.parse_blocks(await self.shells[host].run(script, deadline_s=deadline_s))
        if len(blocks) != len(unit_by_id) + 1:  # one block for the host, then one for each unit
            raise PlatformError(f"failed to parse the unit status from {host}")

        self._query_s[host] = time.monotonic() - began
        host_properties, *unit_properties = blocks
        with contextlib.suppress(ValueError):
            self._clock_leads[host] = float(host_properties.get("clock", "")) - time.time()
        properties_by_id = dict(zip(unit_by_id, unit_properties, strict=True))
        has_process_by_id = {key: units.read_pid(properties) != 0 for key, properties in properties_by_id.items()}
        await self.inventory.note_units(has_process_by_id)

        shown_units = []
        for server_id, properties in properties_by_id.items():
            if server_id not in self.inventory.deployment.servers:
                continue  # the file changed during the query
            facts = self.build_facts(self.get_instance(server_id))
            facts = units.add_unit_state(facts, unit_by_id[server_id], properties)
            shown_units.append(ShownUnit(facts, host_properties | properties))
        return shown_units

    async def read_clock_lead(self, host: str) -> float:
        return self._clock_leads.get(host, 0.0)

    async def list_machines(self) -> list[Machine]:
        await self.list_instances()
        return [Machine(host, time.time() + lead_s) for host, lead_s in self._clock_leads.items() if host in self.hosts]

    async def observe(self, sink: SourceSink) -> None:
        await _HostWatch(self, sink).run()

    # -- actions ----------------------------------------------------------------------------------------------------

    async def plan_signal(self, target: InstanceFacts, spec: InjectionSpec, *, ends_process: bool) -> SignalPlan:
        return {"id": spec.id, "seconds": int(spec.duration_s) + TIMER_MARGIN_S, "ends_process": ends_process}

    async def begin_signal(self, undo: SignalUndo) -> None:
        revert_script = UNIT_SCRIPTS.start if undo["ends_process"] else _RESUME_UNIT
        script = self._format_unit_script(undo["container"], revert_script)
        await self.get_shell(undo["host"]).arm_timer(undo["id"], undo["seconds"], script, as_root=self.needs_root)

    async def end_signal(self, undo: SignalUndo) -> None:
        """Cancel the revert timer, but only once the unit is running again."""
        if undo["ends_process"]:
            facts = await self.inspect_instance(undo["container"])
            if facts is not None:
                is_up = facts.running and not facts.stopping
                if not is_up:
                    return
        await self.get_shell(undo["host"]).cancel_timer(undo["id"], as_root=self.needs_root)

    async def arm_pd_timer(self, injection_id: str, instance: str, *, after_s: int, cluster_id: str, path: str) -> None:
        server = self.inventory.get_server(instance)
        shell = self.get_shell(server.instance.host)
        if not (await shell.run("command -v curl || :")).strip():
            self.report_wait(f"{shell.title} lacks curl, so only the watchdog can end this fault; install it")
            return
        members = [each.client_address for each in self.inventory.list_present() if each.role is Role.PD]
        certificate = server.certificate if self.inventory.deployment.has_tls else ""
        script = format_pd_delete(members, certificate, cluster_id=cluster_id, path=path)
        await shell.arm_timer(injection_id, after_s, script, as_root=self.needs_root)

    async def cancel_pd_timer(self, injection_id: str, instance: str) -> None:
        if server := self.inventory.deployment.servers.get(instance):  # It may have been scaled in.
            await self.get_shell(server.instance.host).cancel_timer(injection_id, as_root=self.needs_root)

    async def kill(self, container: str) -> None:
        await self._run(container, UNIT_SCRIPTS.kill)

    async def stop(self, container: str, grace_s: int) -> None:
        await self._run(container, f"grace={grace_s:d}\n{UNIT_SCRIPTS.stop}", grace_s)

    async def start(self, container: str) -> None:
        await self._run(container, UNIT_SCRIPTS.start)

    async def pause(self, container: str) -> None:
        await self._run(container, "$systemctl kill -s STOP $unit")

    async def unpause(self, container: str) -> None:
        await self._run(container, _RESUME_UNIT)

    def _format_unit_script(self, container: str, script: str) -> str:
        return f"systemctl='{self._systemctl}' unit={self.inventory.get_server(container).unit}\n{script}"

    async def _run(self, container: str, script: str, grace_s: float = 0.0) -> None:
        shell = self.shells[self.get_instance(container).host]
        deadline_s = 2 * ANSWER_DEADLINE_S + 1.5 * grace_s
        try:
            await shell.run(self._format_unit_script(container, script), as_root=self.needs_root, deadline_s=deadline_s)
        finally:
            self.forget(f"units on {shell.host}")


class _HostWatch:
    """Polls each host in a separate task, so that a hung host delays no others, and publishes a merged list."""

    def __init__(self, tiup: TiupLab, sink: SourceSink) -> None:
        self._lab = tiup
        self._sink = sink
        self._publisher = ListPublisher(PLATFORM, sink, ANSWER_DEADLINE_S)
        self._known_instances: dict[str, InstanceFacts] = {}  # the last known state, by ID
        self._awaited_hosts = set(tiup.hosts)  # nothing is published until these respond, fail or are late
        self._polled_hosts: set[str] = set()
        self._tasks = Tasks()

    async def run(self) -> None:
        """Watch the hosts and their servers until canceled."""
        late_at = self._sink.clock.now() + LATE_HOST_S
        try:
            while True:
                await self._update_tasks()
                await self._sink.clock.sleep(POLL_S)
                if self._known_instances and self._sink.clock.now() >= late_at:
                    while self._awaited_hosts:
                        host = min(self._awaited_hosts)
                        await self._publish(host, self._list_unobservable(host))
                await self._lab.inventory.reload_if_changed()
                await self._lab.inventory.follow_departures(self._lab.pd)
        finally:
            await self._tasks.close()

    async def _update_tasks(self) -> None:
        hosts = set(self._lab.hosts)
        for host in self._polled_hosts - hosts:
            await self._tasks.stop(host)
            self._awaited_hosts.discard(host)
            self._publisher.forget(self._lab.name_host_source(host))  # or the guard would report it as stale
        for host in hosts - self._polled_hosts:
            health = HealthReporter(
                self._lab.name_host_source(host), self._sink.emit, self._sink.clock, ANSWER_DEADLINE_S
            )
            self._tasks.start(host, supervise(health.name, health, partial(self._follow_host, host, health)))
        self._polled_hosts = hosts

    async def _follow_host(self, host: str, health: HealthReporter) -> None:
        poll = partial(self._poll_host, host, health)
        await self._sink.pace.repeat(self._sink.clock, partial(self._get_period, host), poll)

    def _get_period(self, host: str) -> float:
        """Return a host's polling interval. It can be long, because the probes notice a server that exits or hangs."""
        pace = self._sink.pace
        servers = [facts for facts in self._known_instances.values() if facts.host == host]
        periods = [pace.get_period(Poll.SSH_HOST, facts.service) for facts in servers]
        return min(periods, default=POLL_S)

    async def _poll_host(self, host: str, health: HealthReporter) -> None:
        try:
            is_first = host in self._awaited_hosts
            shown_units = await self._lab.list_host_units(host, ANSWER_DEADLINE_S, may_reuse=is_first)
        except PlatformError:
            await self._publish(host, self._list_unobservable(host))
            raise
        health.report_ok()
        await self._publish(host, [unit.facts for unit in shown_units])
        present = [unit for unit in shown_units if self._lab.inventory.is_present(unit.facts.id)]
        await self._lab.log_files.mark_processes(unit.facts for unit in present)
        for facts, properties in present:
            if units.is_alive(properties):
                cpu_s = units.read_cpu_seconds(properties)
                lab.emit_usage(self._sink, facts.name, cpu_s, units.read_memory_bytes(properties), properties)

    def _list_unobservable(self, host: str) -> list[InstanceFacts]:
        servers = [server for server in self._lab.inventory.list_present() if server.host == host]
        last_seen = [self._known_instances.get(server.id) or self._lab.build_facts(server) for server in servers]
        return [replace(facts, state="unobservable") for facts in last_seen]

    async def _publish(self, host: str, host_instances: Iterable[InstanceFacts]) -> None:
        self._known_instances.update((facts.id, facts) for facts in host_instances)
        self._awaited_hosts.discard(host)
        if self._awaited_hosts:
            return
        listed_instances = await self._lab.complete_list(list(self._known_instances.values()))
        for old_facts in self._publisher.last:
            if not self._lab.inventory.is_present(old_facts.id):
                self._publisher.remove(old_facts.service)
        self._known_instances = {
            key: facts for key, facts in self._known_instances.items() if self._lab.inventory.is_present(key)
        }
        self._publisher.publish(listed_instances)
        self._publisher.publish_notes(self._lab.list_notes())
