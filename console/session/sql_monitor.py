"""Probes the SQL endpoint, and during a SQL incident also probes each TiDB server and inspects its sessions."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import os
from collections.abc import Callable, Iterator
from functools import cached_property
from typing import TYPE_CHECKING

import msgspec

from console.diagnose.sql.causes import is_sql_incident
from console.faults.sql_endpoint import find_sql_address
from console.model.component import Role
from console.model.observation import Observation
from console.model.platform import PlatformError
from console.model.session_events import Noted, SessionEvent
from console.model.sql_evidence import (
    INSPECTION_KIND,
    MAX_ITEMS,
    PROBE_KIND,
    SQL_MONITOR,
    ConnectResult,
    SqlInspection,
    SqlProbeRound,
)
from console.model.traffic_source import has_tidb
from console.observe.plan import Sources
from console.observe.supervised_source import Emit
from console.settings import SqlSettings
from console.util.secrets import SQL_PASSWORD_VARIABLE, SQL_USER_VARIABLE

from .resources import SessionResources

if TYPE_CHECKING:
    from console.application.sql_access import SqlAccess

PROBE_PERIOD_S = 1.5
INCIDENT_CHECK_S = 0.5
INSPECTION_PERIOD_S = 10.0  # `data_lock_waits` queries every store, and the statements count as TiDB traffic.
NO_LOGIN = "there is no SQL endpoint to log in to; pass --sql HOST:PORT, and set `user` and `password` under [sql]"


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
        from console.application.sql_access import SqlAccess

        if self._lab is None:
            return SqlAccess(self._settings, self._sources.pd)
        return SqlAccess(self._settings, self._lab.pd, self._lab.connect_simulated_sql)

    async def run(self) -> None:
        """Monitor until canceled."""
        while not self.endpoint and not has_tidb(self._resources.pipeline.cluster):
            await self._clock.sleep_until_due(self._clock.now(), 2 * INCIDENT_CHECK_S)
        await asyncio.to_thread(importlib.import_module, "console.application.sql_access")
        async with asyncio.TaskGroup() as group:
            group.create_task(self._probe_repeatedly())
            group.create_task(self._inspect_incidents())

    def _has_incident(self) -> bool:
        pipeline = self._resources.pipeline
        active = (each for each in pipeline.detection.incidents if each.cause_ended is None and each.is_confirmed)
        return any(is_sql_incident(incident, pipeline.cluster) for incident in active)

    async def _find_endpoint(self) -> str:
        while True:
            with contextlib.suppress(PlatformError):  # The platform's own source reports the error.
                return await find_sql_address(self._lab, self._settings)
            await self._clock.sleep(PROBE_PERIOD_S)

    async def _probe_repeatedly(self) -> None:
        self.endpoint = await self._find_endpoint()
        has_failed = False
        reported_problem = ""
        while self.endpoint and not self._access.is_wrong_cluster:
            if self._is_paused:
                await self._clock.sleep(PROBE_PERIOD_S)
                continue
            began = self._clock.now()
            (result, code), servers = await asyncio.gather(
                self._access.probe_endpoint(self.endpoint),
                self._probe_servers(includes_known=has_failed or self._has_incident()),
            )
            latest = SqlProbeRound(self.endpoint, result, round(self._clock.now() - began, 2), code, servers)
            has_failed = latest.has_failed
            cluster = self._resources.pipeline.cluster
            # Otherwise, the configured endpoint probably belongs to another cluster.
            if not has_failed or cluster.sql.rounds or has_tidb(cluster):
                self._record(PROBE_KIND, latest)
            if self._access.login_problem != reported_problem:
                reported_problem = self._access.login_problem
                self._emit(Noted(self._clock.now(), "console", f"probing without a login: {reported_problem}", "warn"))
            await self._clock.sleep(began + PROBE_PERIOD_S - self._clock.now())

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
        from console.application.sql_probe import find_server_address

        if self._lab is None:
            server = self._resources.pipeline.cluster.sql_servers.get(name)
            return server.address if server else ""
        with contextlib.suppress(PlatformError):
            for instance in await self._lab.request_once("endpoints", self._lab.list_reachable, PROBE_PERIOD_S):
                if instance.service == name and instance.role is Role.TIDB:
                    return await find_server_address(self._lab, instance)
        return ""

    async def _inspect_incidents(self) -> None:
        while True:
            await self._clock.sleep_until_due(self._clock.now(), INCIDENT_CHECK_S)
            if self._has_incident() and not self._is_paused:
                await self.inspect()
                await self._clock.sleep(INSPECTION_PERIOD_S)

    async def inspect(self) -> SqlInspection:
        """Run the fixed queries through the endpoint, or else on a server that the platform lists, and record them."""
        has_variable = any(os.environ.get(name) for name in (SQL_PASSWORD_VARIABLE, SQL_USER_VARIABLE))
        has_login = has_variable or self._settings != SqlSettings()
        address = self.endpoint
        latest = self._resources.pipeline.cluster.sql.find_round(self._clock.now())
        needs_server = not address or (latest is not None and latest.has_failed)
        if needs_server and has_login and self._lab is not None and (servers := self._list_servers()):
            address = await self._find_address(servers[0]) or address
        inspection = await self._access.inspect(address) if address else SqlInspection(problem=NO_LOGIN)
        self._record(INSPECTION_KIND, inspection)
        return inspection

    def _record(self, kind: str, evidence: msgspec.Struct) -> None:
        self._feed(
            Observation(self._clock.now(), SQL_MONITOR, kind, msgspec.json.decode(msgspec.json.encode(evidence)))
        )
