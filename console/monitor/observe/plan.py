"""Defines `Plan`, which says what a session observes, and `Sources`, which runs the sources of a plan.

Each server normally has its own probe task. A very large cluster behind one API server is probed round-robin instead: a
few stores per polling interval, which is called a *beat*.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping
from functools import partial

from msgspec import Struct, field

from console.model.cluster import Cluster
from console.model.component import PLAIN_ROLES, SERVER_ROLES, Role
from console.model.health.region_health import hash_placement
from console.model.observation import CONSOLE, Observation
from console.model.platform import load_traits
from console.tikv.pd_client import PdClient
from console.tikv.tls import NO_TLS, TlsAccess

from . import probe
from .addresses import ComponentAddresses
from .buffer import ObservationBuffer
from .clock import Clock
from .crash_log import CrashLogSource
from .host_pressure import HostSource
from .instance_source import InstanceReader, SourceSink
from .pace import PERIODS, Pace, Poll, PollRate
from .pd import SQL_POLL, PdMemberProbe, StoreListTurn, reduce_response
from .regions import SHORT_LIST_REGIONS, RegionSource, choose_period_s
from .store_round import MAX_SINGLY_PROBED, STORES_PER_BEAT, RoundRobinProbe
from .supervised_source import Emit, HealthReporter, Tasks
from .tikv import ServerProbe
from .ycsb import YcsbSource

LOG = logging.getLogger(__name__)
STATUS_DEADLINE_S = 1.0
STATUS_SEARCH_PERIOD_S = 10.0
FIRST_STATUS_SEARCH_PERIOD_S = 1.0  # until a status port has responded
SQL_LIST_PERIOD_S = 10.0  # a TiDB server's lease lasts 45s


class Plan(Struct, frozen=True):
    instances: InstanceReader | None = None  # None if there is no platform
    pd: dict[str, str] = field(default_factory=dict)  # member URLs by name, if no platform lists them
    poll_s: float = 2.0  # interval for endpoints that the PD leader serves
    tls: TlsAccess = NO_TLS


class Sources:
    """Runs all observation sources of a session.

    Call `start` to begin and `close` to stop. Observations are delivered to `emit` through an `ObservationBuffer`.
    Probes start and stop automatically as servers enter and leave `directory`.

    Args:
        leader: Returns the known PD leader, so that cluster-wide requests are sent only once.
        status_addresses: Returns a role's status addresses by name, as listed by PD.
        suspects: Returns the components that have a finding.
    """

    def __init__(
        self,
        plan: Plan,
        clock: Clock,
        emit: Emit,
        leader: Callable[[], str | None],
        status_addresses: Callable[[Role], Mapping[str, str]] = lambda _: {},
        suspects: Callable[[], Collection[str]] = tuple,
    ) -> None:
        self.directory = ComponentAddresses(plan.pd, plan.tls)
        self._pace = Pace(self._count_stores_per_beat, lambda: self.uses_round_robin)
        self.deadlines = self._pace.deadlines
        self.pd = PdClient(self.directory.list_members, tls=plan.tls, deadlines=self.deadlines)
        self._buffer = ObservationBuffer(emit, self._is_idle)
        self._plan = plan
        self._clock = clock
        self._emit = self._buffer.add
        self._get_leader = leader
        self._status_addresses = status_addresses
        self._suspects = suspects
        self._store_list = StoreListTurn(lambda: len(self.directory.status_urls))
        self._tasks = Tasks()
        self._is_proxied = plan.instances is not None and load_traits(plan.instances.platform).is_proxied
        self.regions = RegionSource(
            lambda path, count_only: self.pd.request_any("GET", path, count_only=count_only), clock, emit
        )
        self._region_watchers = 0
        self._is_eventful = False
        self._listed_placement: int | None = None  # placement hash at the last region fetch
        self._known_servers: set[str] = set()  # `role/name` of the servers at the last directory change
        self._crash_log: CrashLogSource | None = None

    @property
    def uses_round_robin(self) -> bool:
        """Whether there are so many stores that they are probed round-robin, possibly minutes apart."""
        return self._is_proxied and len(self.directory.status_urls) > MAX_SINGLY_PROBED

    def _count_stores_per_beat(self) -> int:
        """Return how many stores are probed in one polling interval."""
        return STORES_PER_BEAT if self.uses_round_robin else len(self.directory.status_urls)

    def _is_idle(self) -> bool:
        return self._pace.poll_rate is PollRate.IDLE

    def is_probed(self, component: str) -> bool:
        """Return whether a store or PD member is probed at least every few seconds."""
        is_probed_store = component in self.directory.status_urls and not self.uses_round_robin
        return is_probed_store or component in self.directory.pd_urls

    def start_load_log(self) -> None:
        """Start following the load generator's log."""
        if self._plan.instances is not None:
            load = YcsbSource(self._plan.instances, lambda: self.directory.load, self._clock, self._emit)
            self._tasks.start("ycsb", load.run())

    def start(self) -> None:
        """Start observing the platform and the servers."""
        self._tasks.start("tick", self._emit_ticks())
        self._tasks.start("host", HostSource(self._clock, self._emit).run())
        self._tasks.start("join", self._start_probes())
        if self._plan.instances is not None:
            self._emit(Observation(self._clock.now(), CONSOLE, "platform", self._plan.instances.platform))
            read_log = self._plan.instances.read_crash_log
            self._crash_log = CrashLogSource(read_log, self.directory.instances, self._clock, self._emit)
            sink = SourceSink(self.directory, self._clock, self._crash_log.pass_on, self._pace)
            self._tasks.start("containers", self._plan.instances.observe(sink))
        else:
            self._tasks.start("stores", self._find_status_ports(Role.STORE))
            self._tasks.start("sql ports", self._find_status_ports(Role.TIDB))
            self._tasks.start("sql servers", self._list_sql_servers())
        self.directory.changed.set()

    def build_sink(self) -> SourceSink:
        """Return a sink for a source that the session runs separately."""
        return SourceSink(self.directory, self._clock, self._emit, self._pace)

    def set_operator_idle(self, idle: bool) -> None:
        """Set whether the user is idle, in which case a healthy cluster is polled less often."""
        self._pace.set_operator_idle(idle)

    def defer_for_key(self) -> None:
        """Briefly defer observations so that a key press is handled first."""
        self._buffer.defer_for_key()

    async def wait_for_crash_log(self) -> None:
        """Wait until the logs of all exited servers have been checked for crashes."""
        if self._crash_log is not None:
            await self._crash_log.wait_until_read()

    def watch_regions(self, is_watching: bool) -> None:
        """Add or remove a region watcher. Regions are polled while there is at least one."""
        self._region_watchers += 1 if is_watching else -1
        if self._region_watchers:
            self._start_region_polling()

    def follow_regions(self, cluster: Cluster, *, is_eventful: bool) -> None:
        """Poll regions during incidents, and in a small cluster whenever they move.

        The map and the recording then have region data for each incident, and a quiet cluster is not polled.
        """
        self._is_eventful = is_eventful
        is_small = 0 < (cluster.regions.total or 0) <= SHORT_LIST_REGIONS
        placement = hash_placement(cluster) if is_small else None
        has_moved = placement is not None and placement != self._listed_placement
        if not is_eventful and not has_moved:
            return
        has_started = self._start_region_polling()
        if has_started:
            self._listed_placement = placement

    def _start_region_polling(self) -> bool:
        """Start polling regions. Return False if polling was already running."""
        if "regions" in self._tasks:
            return False
        self._tasks.start("regions", self._poll_regions())
        return True

    async def _poll_regions(self) -> None:
        while True:
            region_count = await self.regions.emit_list()
            await self._clock.sleep(choose_period_s(region_count))
            if not (self._region_watchers or self._is_eventful):
                return

    async def close(self) -> None:
        """Stop all sources and wait for them to finish."""
        await self._tasks.close()
        if self._crash_log is not None:
            await self._crash_log.close()
        self._buffer.flush()
        await self.pd.close()

    async def _emit_ticks(self) -> None:
        """Emit the event loop lag, which indicates how reliable the other timings are."""
        was_idle = False
        while True:
            if self._is_idle() != was_idle:
                was_idle = not was_idle
                LOG.info("polling is at rest" if was_idle else "polling is active")
            due = await self._clock.sleep_until_due(self._clock.now(), self._pace.get_period(Poll.TICK))
            now = self._clock.now()
            lag_ms = max(0.0, (now - due) / self._clock.speed) * 1000
            self._emit(Observation(now, CONSOLE, "tick", {"lag_ms": round(lag_ms, 1)}))

    async def _start_probes(self) -> None:
        """Start and stop probes whenever `directory` changes. A probe's task is named `role/name`."""
        health = HealthReporter("probes", self._emit, self._clock, PERIODS[Poll.PUBLISHED_PORT].full)
        while True:
            await self.directory.changed.wait()
            self.directory.changed.clear()
            await self._stop_forgotten_probes()

            for name in list(self.directory.pd_urls):
                if f"pd/{name}" not in self._tasks:
                    self._tasks.start(f"pd/{name}", self._build_pd_probe(name).run())
            for role in PLAIN_ROLES:
                for name in self.directory.list_urls(role):
                    if f"{role}/{name}" not in self._tasks:
                        self._tasks.start(f"{role}/{name}", self._build_probe(role, health, name).run())

            if self.uses_round_robin:
                await self._start_round_robin(health)
                continue
            for name in list(self.directory.status_urls):
                if f"store/{name}" not in self._tasks:
                    self._tasks.start(f"store/{name}", self._build_probe(Role.STORE, health, name).run())
            await asyncio.sleep(0)

    async def _stop_forgotten_probes(self) -> None:
        """Stop the probes of the servers that have left `directory`."""
        servers = self._list_servers()
        forgotten_servers = self._known_servers - servers
        self._known_servers = servers
        for task_name in forgotten_servers:
            await self._tasks.stop(task_name)
            self._pace.forget(task_name.partition("/")[2])

    def _list_servers(self) -> set[str]:
        """Return `role/name` for each server in `directory`, which is also the name of its probe task."""
        servers = set[str]()
        for role in SERVER_ROLES:
            servers.update(f"{role}/{name}" for name in self.directory.list_urls(role))
        return servers

    async def _start_round_robin(self, health: HealthReporter) -> None:
        if "round" not in self._tasks:
            urls = self.directory.status_urls
            build = partial(self._build_probe, Role.STORE, health)
            self._tasks.start("round", RoundRobinProbe(urls, build, self._suspects, self._clock, self._pace).run())
            for name in list(urls):  # the cluster has outgrown per-store probes
                await self._tasks.stop(f"store/{name}")

    def _build_probe(self, role: Role, health: HealthReporter, name: str) -> ServerProbe:
        emit = partial(self._emit_unless_forgotten, role, name)
        return ServerProbe(
            name,
            get_published_url=self._build_published_url_lookup(role, name),
            get_direct_url=self._build_direct_url_lookup(name),
            clock=self._clock,
            emit=emit,
            health=health,
            tls=self._plan.tls,
            pace=self._pace,
            role=role,
        )

    def _emit_unless_forgotten(self, role: Role, name: str, obs: Observation) -> None:
        """Drop late responses from a removed server, which would otherwise add it back."""
        if name in self.directory.list_urls(role):
            self._emit(obs)

    async def _list_sql_servers(self) -> None:
        """Periodically list the TiDB servers that are registered in PD's etcd, for a session that has no platform.

        Nothing is emitted until at least one server has been found.
        """
        has_listed = False
        while True:
            response = await self.pd.request_any("POST", SQL_POLL.path, SQL_POLL.post, api="")
            recorded_response = reduce_response(SQL_POLL, response)
            if response.ok and recorded_response.get("body"):
                has_listed = True
            if response.ok and has_listed:
                self._emit(Observation(self._clock.now(), response.member, SQL_POLL.kind, recorded_response))
            await self._clock.sleep(SQL_LIST_PERIOD_S)

    async def _find_status_ports(self, role: Role) -> None:
        """Discover status ports at the addresses that PD lists, for a session that has no platform.

        A port is added to the regular probes only after it has responded once, because its network may be unreachable
        from the console.
        """
        while True:
            for name, address in self._status_addresses(role).items():
                url = f"{self._plan.tls.scheme}://{address}"
                if name in self.directory.list_urls(role) or not address:
                    continue
                deadline_s = self.deadlines.compute_unprobed(STATUS_DEADLINE_S)
                response = await probe.get(url, role.traits.path, deadline_s, self._plan.tls)
                if response.get("status"):
                    self.directory.add_url(role, name, url)
            has_found_any = bool(self.directory.list_urls(role))
            await self._clock.sleep(STATUS_SEARCH_PERIOD_S if has_found_any else FIRST_STATUS_SEARCH_PERIOD_S)

    def _build_pd_probe(self, name: str) -> PdMemberProbe:
        emit = partial(self._emit_unless_forgotten, Role.PD, name)
        return PdMemberProbe(
            name,
            client=self.pd,
            get_published_url=self._build_published_url_lookup(Role.PD, name),
            get_direct_url=self._build_direct_url_lookup(name),
            clock=self._clock,
            emit=emit,
            poll_s=self._plan.poll_s,
            get_leader=self._get_leader,
            pace=self._pace,
            store_list=self._store_list,
        )

    def _build_published_url_lookup(self, role: Role, name: str) -> Callable[[], str | None]:
        return lambda: self.directory.list_urls(role).get(name)

    def _build_direct_url_lookup(self, name: str) -> Callable[[], str | None]:
        return lambda: self.directory.own_urls.get(name)
