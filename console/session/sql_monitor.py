"""Probes the SQL endpoint and polls the apps. During a SQL incident, it also probes each server and inspects TiDB."""

import asyncio
import contextlib
import importlib
import os
from collections.abc import Callable, Iterator
from functools import cached_property, partial

import msgspec

from console.model.clients.traffic_source import has_tidb
from console.model.component import Role
from console.model.health.reachability import list_failing_status_ports
from console.model.observation import Observation
from console.model.platform import PlatformError
from console.model.session.session_events import Noted, SessionEvent
from console.model.sql.app_traffic import APPS_KIND
from console.model.sql.sql_evidence import (
    GREETINGS_KIND,
    INSPECTION_KIND,
    LOGIN_KIND,
    MAX_ITEMS,
    MAX_PROBLEM_LENGTH,
    PROBE_KIND,
    PROXY_ERROR_CODE,
    SQL_MONITOR,
    ConnectResult,
    InspectionTopic,
    SqlGreetings,
    SqlInspection,
    SqlProbeRound,
    describe_login_problem,
)
from console.monitor.diagnose.sql.causes import is_sql_incident
from console.monitor.observe.plan import Sources
from console.monitor.observe.supervised_source import Emit
from console.tidb.sql_endpoint import find_sql_address
from console.util.safe_output import clean_line
from console.util.secrets import SQL_PASSWORD_VARIABLE
from console.util.structs import replace
lazy from console.tidb.login_history import LoginHistory
lazy from console.tidb.sql_access import SqlAccess
lazy from console.tidb.sql_pool import SqlSession
lazy from console.tidb.sql_probe import find_server_address

from .resources import SessionResources
from .sql_schedule import InspectionSchedule, LoginSchedule, choose_topics
lazy from .app_poller import AppPoller

PROBE_PERIOD_S = 1.5
GREETING_PERIOD_S = 2.0
INCIDENT_CHECK_S = 0.5
DIRECT_LOGINS = "the TiDB servers"  # their key in the login history
NO_ENDPOINT = "there is no SQL endpoint to log in to; pass --sql HOST:PORT"
NO_PASSWORD = f"no SQL password was given; set {SQL_PASSWORD_VARIABLE} (it may be empty), or `password` under [sql]"


class SqlMonitor:
    """Collects `Cluster.sql` for a session. On a cluster without TiDB, it does nothing."""

    def __init__(
        self, resources: SessionResources, sources: Sources, feed: Emit, emit: Callable[[SessionEvent], None]
    ) -> None:
        self._resources = resources
        self._sources = sources
        self._feed = feed
        self._emit = emit
        self._lab = None if resources.actor is None else resources.actor.lab
        self._settings = resources.settings.sql
        self._clock = resources.clock
        self._has_answered: dict[str, bool] = {}  # by server; the console may have no route to a server's SQL port
        self.endpoint = self._settings.address
        self._is_paused = False
        self._logins = LoginSchedule()
        self._login_result = (ConnectResult.ACCEPTED, "")
        self._direct_login: ConnectResult | None = None
        self._problem = ""  # why the console cannot log in

    @contextlib.contextmanager
    def pause(self) -> Iterator[None]:
        """Open no connections during the block, because they would change how a proxy balances a test's clients."""
        self._is_paused = True
        try:
            yield
        finally:
            self._is_paused = False

    @cached_property
    def _access(self) -> SqlAccess:
        return self._build_access(self._settings.address, is_separate=False)

    @cached_property
    def _server_access(self) -> SqlAccess:
        """The account may be limited to the proxy's host, so a rejection here must not end logins at the endpoint."""
        return self._build_access(DIRECT_LOGINS, is_separate=True) if self.endpoint else self._access

    def _build_access(self, history_key: str, *, is_separate: bool) -> SqlAccess:
        pd = self._sources.pd if self._lab is None else self._lab.pd
        if self._lab is not None and self._lab.connect_simulated_sql is not None:
            return SqlAccess(self._settings, pd, self._lab.connect_simulated_sql)
        resources = self._resources
        history = LoginHistory(
            resources.home, pd, history_key, should_retry=resources.should_retry_login, is_separate=is_separate
        )
        access = SqlAccess(self._settings, pd, history=history)
        access.deadlines = self._sources.deadlines
        return access

    async def run(self) -> None:
        """Monitor until canceled."""
        while not self.endpoint and not has_tidb(self._resources.pipeline.cluster):
            await self._clock.sleep_until_due(self._clock.now(), 2 * INCIDENT_CHECK_S)
        await asyncio.to_thread(importlib.import_module, "console.tidb.sql_access")
        await asyncio.to_thread(importlib.import_module, "console.session.app_poller")
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._probe_repeatedly())
                group.create_task(self._probe_sql_ports())
                group.create_task(self._inspect_incidents())
                group.create_task(self._poll_apps())
        finally:
            await self._access.close()

    async def _poll_apps(self) -> None:
        endpoint = await self._find_endpoint()
        if not endpoint and self._lab is None:
            return
        while not (self._access.is_login_accepted if endpoint else await self._may_log_in()):
            await self._clock.sleep_until_due(self._clock.now(), INCIDENT_CHECK_S)
        poller = AppPoller(self._resources.pipeline, self._clock, self._open_session, partial(self._record, APPS_KIND))
        await poller.run(may_poll=lambda: not self._is_paused)

    async def _open_session(self, server: str | None) -> SqlSession | None:
        """Log in at a TiDB server, or at the endpoint for None. An address that sends no greeting gets no login."""
        address = self.endpoint if server is None else await self._find_address(server)
        if not address or self._is_paused or (self.endpoint and not self._access.is_login_accepted):
            return None
        if await self._access.read_greeting(address) is not ConnectResult.ACCEPTED:
            return None
        access = self._access if server is None else self._server_access
        access.reload_credentials()
        return await access.open_session(address, is_own_server=server is not None and self._lab is not None)

    def _list_incidents(self) -> list[str]:
        """Return the IDs of the ongoing SQL incidents, oldest first."""
        pipeline = self._resources.pipeline
        active = (each for each in pipeline.detection.incidents if each.cause_ended is None and each.is_confirmed)
        return [incident.id for incident in active if is_sql_incident(incident, pipeline.cluster)]

    async def _find_endpoint(self) -> str:
        while True:
            with contextlib.suppress(PlatformError):  # The platform's own source reports the error.
                return await find_sql_address(self._lab, self._settings)
            await self._clock.sleep(PROBE_PERIOD_S)

    async def _probe_repeatedly(self) -> None:
        self.endpoint = await self._find_endpoint()
        has_failed = False
        while self.endpoint:
            if self._is_paused:
                await self._clock.sleep(PROBE_PERIOD_S)
                continue
            began = self._clock.now()
            (result, code), servers = await asyncio.gather(
                self._probe_endpoint(), self._probe_servers(includes_known=has_failed or bool(self._list_incidents()))
            )
            latest = SqlProbeRound(
                self.endpoint,
                result,
                round(self._clock.now() - began, 2),
                code,
                servers,
                is_greeting_only=bool(self._problem),
                direct_login=self._direct_login,
            )
            has_failed = latest.has_failed
            cluster = self._resources.pipeline.cluster
            # Otherwise, the configured endpoint probably belongs to another cluster.
            if not has_failed or cluster.sql.rounds or has_tidb(cluster):
                self._record(PROBE_KIND, latest)
            await self._clock.sleep(began + PROBE_PERIOD_S - self._clock.now())

    async def _probe_sql_ports(self) -> None:
        """Ask the SQL port of each running server whose status port fails, since a firewall may block only that."""
        while True:
            await self._clock.sleep_until_due(self._clock.now(), GREETING_PERIOD_S)
            cluster = self._resources.pipeline.cluster
            # A port-forward bypasses partitions, so a greeting through one proves nothing.
            if not cluster.traits.is_proxied and (names := list_failing_status_ports(cluster)):
                results = await asyncio.gather(*map(self._probe_server, names))
                greeted = [name for name, each in zip(names, results, strict=True) if each is ConnectResult.ACCEPTED]
                if greeted or cluster.sql.greetings.servers:
                    self._record(GREETINGS_KIND, SqlGreetings(tuple(greeted)))

    async def _probe_endpoint(self) -> tuple[ConnectResult, str]:
        """Read the greeting, and log in if that is due. Between logins, the result of the last one holds."""
        result = await self._access.read_greeting(self.endpoint)
        if result is not ConnectResult.ACCEPTED:
            self._logins.request_login()
            return result, ""
        rates = self._resources.pipeline.cluster.sql.measure_rates(self._clock.now())
        if self._logins.is_due(self._clock.now(), rates):
            self._login_result = await self._probe_login(self.endpoint)
            has_failed = self._login_result[0] is not ConnectResult.ACCEPTED
            self._logins.note_login(self._clock.now(), rates, has_failed=has_failed, has_problem=bool(self._problem))
            self._direct_login = await self._compare_login(*self._login_result)
        return self._login_result

    async def _compare_login(self, result: ConnectResult, code: str) -> ConnectResult | None:
        """Log in at a TiDB server, once per outage, if the proxy itself may have failed the login."""
        if result is not ConnectResult.LOGIN_HANGS and code != PROXY_ERROR_CODE:
            return None
        reachable = [name for name in self._list_servers() if self._has_answered.get(name)]
        if self._direct_login is None and reachable and (address := await self._find_address(reachable[0])):
            return await self._access.probe_direct_login(address)
        return self._direct_login

    async def _probe_login(self, address: str) -> tuple[ConnectResult, str]:
        if not await self._may_log_in():
            self._report_login_problem(NO_PASSWORD)
            return self._login_result
        self._access.reload_credentials()
        result = await self._access.probe_login(address)
        self._report_login_problem(self._access.login_problem)
        return result

    async def check_credentials(self, address: str) -> None:
        """Raise PlatformError unless other probes can log in at this address without locking the account."""
        result, _ = await self._probe_login(address)
        if self._problem or result is not ConnectResult.ACCEPTED:
            raise PlatformError(self._problem or f"{address} {result}")

    async def _may_log_in(self) -> bool:
        """Return whether the user gave a password, or the console created the cluster and so knows that it has none."""
        if self._settings.password is not None or SQL_PASSWORD_VARIABLE in os.environ:
            return True
        if self._lab is None:
            return False
        if self._lab.connect_simulated_sql is not None:
            return True
        try:
            scratch = await self._lab.find_scratch()
        except PlatformError:
            return False
        return scratch is not None and self._settings.address in ("", scratch.sql_endpoint)

    def _report_login_problem(self, problem: str) -> None:
        if problem == self._problem:
            return
        self._problem = problem
        self._feed(Observation(self._clock.now(), SQL_MONITOR, LOGIN_KIND, problem))
        if problem:
            level = "info" if problem == NO_PASSWORD else "warn"
            self._emit(Noted(self._clock.now(), "console", describe_login_problem(problem), level))

    async def _probe_servers(self, *, includes_known: bool) -> dict[str, ConnectResult]:
        """Probe new servers, or all. Return the results of those that have ever answered."""
        names = [name for name in self._list_servers() if includes_known or name not in self._has_answered]
        results = dict(zip(names, await asyncio.gather(*map(self._probe_server, names)), strict=True))
        for name, result in results.items():
            self._has_answered[name] = self._has_answered.get(name, False) or result is ConnectResult.ACCEPTED
        return {name: result for name, result in results.items() if includes_known and self._has_answered[name]}

    def _list_servers(self) -> list[str]:
        servers = self._resources.pipeline.cluster.sql_servers
        return sorted(name for name, server in servers.items() if server.has_lease is not False)[:MAX_ITEMS]

    async def _probe_server(self, name: str) -> ConnectResult:
        address = await self._find_address(name)
        return await self._access.read_greeting(address) if address else ConnectResult.SILENT

    async def _find_address(self, name: str) -> str:
        if self._lab is None:
            server = self._resources.pipeline.cluster.sql_servers.get(name)
            return server.address if server else ""
        with contextlib.suppress(PlatformError):
            for instance in await self._lab.request_once("endpoints", self._lab.list_reachable, PROBE_PERIOD_S):
                if instance.service == name and instance.role is Role.TIDB:
                    return await find_server_address(self._lab, instance)
        return ""

    async def _inspect_incidents(self) -> None:
        schedule = InspectionSchedule()
        while True:
            await self._clock.sleep_until_due(self._clock.now(), INCIDENT_CHECK_S)
            incidents = self._list_incidents()
            if not incidents or self._is_paused:
                continue
            topics = self._choose_topics()
            if schedule.is_due(self._clock.now(), incidents[-1], topics):
                await self.inspect()
                schedule.note_inspection(self._clock.now(), incidents[-1], topics)

    def _choose_topics(self) -> frozenset[InspectionTopic]:
        cluster = self._resources.pipeline.cluster
        return choose_topics(cluster.sql.measure_rates(self._clock.now()), cluster.apps.latest)

    async def inspect(self, *requested: InspectionTopic) -> SqlInspection:
        """Run the requested queries and those that the metrics call for, and record the result."""
        topics = self._choose_topics().union(requested)
        if not topics:
            inspection = SqlInspection(topics=())
        elif not await self._may_log_in():
            inspection = SqlInspection(problem=NO_PASSWORD)
        elif address := await self._choose_inspection_address():
            self._access.reload_credentials()
            inspection = await self._access.inspect(address, topics)
            self._report_login_problem(self._access.login_problem)
        else:
            inspection = SqlInspection(problem=NO_ENDPOINT)
        self._record(INSPECTION_KIND, replace(inspection, problem=clean_line(inspection.problem, MAX_PROBLEM_LENGTH)))
        return inspection

    async def _choose_inspection_address(self) -> str:
        """Prefer the endpoint, unless it is failing and the platform lists a server."""
        latest = self._resources.pipeline.cluster.sql.find_round(self._clock.now())
        needs_server = not self.endpoint or (latest is not None and latest.has_failed)
        if needs_server and self._lab is not None and (servers := self._list_servers()):
            return await self._find_address(servers[0]) or self.endpoint
        return self.endpoint

    def _record(self, kind: str, evidence: msgspec.Struct) -> None:
        self._feed(
            Observation(self._clock.now(), SQL_MONITOR, kind, msgspec.json.decode(msgspec.json.encode(evidence)))
        )
