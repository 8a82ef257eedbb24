"""Probes server status ports with frequent short requests, and with an idle connection that detects exits.

In large clusters, each store is probed less often unless it is unhealthy (see `pace.py`).
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from console.model.component import Role
from console.model.observation import Observation
from console.tikv.tls import NO_TLS, TlsAccess

from .clock import Clock
from .direct_probe import DIRECT_OFFSET_S, DirectProbe
from .pace import FIXED_PACE, Pace, Poll
from .supervised_source import Emit, HealthReporter, supervise
from .tikv_metrics import StoreMetricsSource
from .tls_check import TlsCheck


class ServerProbe:
    """Runs all probes for one server other than PD, and scrapes metrics from stores and TiDB servers."""

    def __init__(
        self,
        name: str,
        get_published_url: Callable[[], str | None],
        get_direct_url: Callable[[], str | None],
        clock: Clock,
        emit: Emit,
        health: HealthReporter,
        tls: TlsAccess = NO_TLS,
        pace: Pace = FIXED_PACE,
        role: Role = Role.STORE,
    ) -> None:
        self.name = name
        self._role = role
        self._pace = pace
        self._get_published_url = get_published_url
        self._clock = clock
        self._emit = emit
        self._health = health
        self._tls = tls
        self._direct_probe = DirectProbe(
            name=name,
            path=role.traits.path,
            get_published_url=get_published_url,
            get_direct_url=get_direct_url,
            clock=clock,
            emit=emit,
            tls=tls,
            pace=pace,
        )
        self._check = TlsCheck()
        self._metrics = StoreMetricsSource(
            name=name, url=get_published_url, clock=clock, emit=emit, tls=tls, pace=pace, role=role
        )

    async def run(self) -> None:
        """Probe the server until canceled."""
        status = self._repeat(self._get_status_period, self.request_status)
        direct = self._repeat(
            self._direct_probe.get_direct_period, self._direct_probe.request_directly, DIRECT_OFFSET_S
        )
        with contextlib.closing(self):
            async with asyncio.TaskGroup() as group:
                for work in (status, direct, self._watch_idle_connection):
                    group.create_task(supervise(self.name, self._health, work))
                if self._role in (Role.STORE, Role.TIDB):
                    group.create_task(supervise(f"{self.name} metrics", self._metrics.health, self._metrics.run))

    def close(self) -> None:
        """Close the connection that `request_status` keeps open."""
        self._direct_probe.close()

    async def follow_metrics(self) -> None:
        """Scrape metrics until canceled, without reporting source health.

        Round-robin probing scrapes a store only temporarily, so its last health report would look stale afterward.
        """
        self._metrics.health = HealthReporter(self.name, lambda _: None, self._clock, 0.0)
        await supervise(f"{self.name} metrics", self._metrics.health, self._metrics.run)

    def _repeat(
        self, period_s: Callable[[], float], once: Callable[[], Awaitable[None]], offset_s: float = 0.0
    ) -> Callable[[], Awaitable[None]]:
        async def repeat() -> None:
            first = self._pace.choose_first_delay(Poll.PUBLISHED_PORT) + offset_s
            await self._clock.sleep(first)
            await self._pace.repeat(self._clock, period_s, once, first)

        return repeat

    def _get_status_period(self) -> float:
        return self._direct_probe.get_port_period(self._pace.get_share(self.name))

    async def _watch_idle_connection(self) -> None:
        await self._clock.sleep(self._pace.choose_first_delay(Poll.PUBLISHED_PORT))
        await self._direct_probe.watch_idle_connection()

    async def request_status(self) -> None:
        """Probe the status port once."""
        url = self._get_published_url()
        if url is None:
            return
        response = await self._direct_probe.request_published(url)
        self._health.period_s = self._get_status_period()  # the guard uses this to detect stale monitoring
        self._health.report_ok()  # the probe works even if the server does not respond
        response = await self._check.explain(url, response)
        self._emit(Observation(self._clock.now(), self.name, "status", response))
