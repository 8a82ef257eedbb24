"""Polls the TiDB servers for the traffic of each app."""

import math
from collections.abc import Callable, Sequence

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.membership import list_components
from console.model.sql.app_traffic import FAST_POLL_S, SLOW_POLL_S, AppRound
from console.model.sql.sql_evidence import MAX_PROBLEM_LENGTH
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.observe.clock import Clock
from console.monitor.state.client_metrics.sql_traffic import is_server_lost
from console.tidb.app_counter import AppCounter
from console.tidb.app_queries import MAX_DIGESTS, ServerCounters, Sessions, StatementProfile
from console.tidb.server_sessions import OpenSession, ServerSessions
from console.tidb.sql_errors import SqlSetupError
from console.util.safe_output import clean_line
from console.util.structs import replace

from .sql_schedule import LOGIN_PERIOD_S

MAX_SERVERS = 64
RETRY_DELAYS_S = (0.0, 3.0, 6.0, 12.0, 30.0, LOGIN_PERIOD_S)
PROFILE_AGE_S = 60.0
SERVER_MISSING = "the console cannot query every TiDB server, directly or through the SQL endpoint"


class AppPoller:
    """Records an `AppRound` every few seconds, and more often while something is wrong."""

    def __init__(
        self, pipeline: DiagnosisPipeline, clock: Clock, open_session: OpenSession, record: Callable[[AppRound], None]
    ) -> None:
        self._pipeline = pipeline
        self._clock = clock
        self._record = record
        self._sessions = ServerSessions(open_session)
        self._counter = AppCounter()
        self._servers: list[str] = []
        self._failures = 0  # consecutive attempts that have not led to a complete poll
        self._retry_at = -math.inf
        self._problem = ""  # why they have failed
        self._profiles: dict[str, StatementProfile] = {}  # by digest
        self._looked_up_at: dict[str, float] = {}  # by digest, even if it has no profile

    async def run(self, may_poll: Callable[[], bool]) -> None:
        """Poll until canceled. While `may_poll` is false, no connection is open."""
        try:
            while True:
                began = self._clock.now()
                if may_poll():
                    await self._poll()
                else:
                    await self._sessions.quit()
                await self._clock.sleep_until_due(began, FAST_POLL_S)
                if may_poll() and self._is_calm():
                    await self._clock.sleep(began + SLOW_POLL_S - self._clock.now())
        finally:
            await self._sessions.quit()

    def _is_calm(self) -> bool:
        apps = self._pipeline.cluster.apps
        has_open_incident = any(each.ended is None for each in self._pipeline.detection.incidents)
        is_settled = (apps.is_counted(self._clock.now()) and not apps.has_unserved) or bool(apps.latest.problem)
        return is_settled and not has_open_incident

    async def _poll(self) -> None:
        servers = _list_serving(self._pipeline.cluster)
        if servers != self._servers:
            self._servers = servers
            self._failures = 0
            self._retry_at = -math.inf
        self._sessions.keep(servers)
        if (
            0 < len(servers) <= MAX_SERVERS
            and len(self._sessions) < len(servers)
            and self._clock.now() >= self._retry_at
        ):
            self._problem = SERVER_MISSING if self._failures else ""
            try:
                await self._sessions.connect(servers)
            except SqlSetupError as error:
                self._problem = clean_line(error, MAX_PROBLEM_LENGTH)
            self._retry_at = self._clock.now() + RETRY_DELAYS_S[min(self._failures, len(RETRY_DELAYS_S) - 1)]
            self._failures += 1

        down = self._pipeline.cluster.apps.list_down()
        polled = await self._sessions.poll() if down or len(self._sessions) >= len(servers) else []
        t = self._clock.now()
        served = self._counter.list_served(polled) if down else ()
        if servers and len(polled) >= len(servers):
            self._failures = 0
            self._problem = ""
            await self._update_profiles(polled)
            latest = self._counter.count(t, polled, self._profiles)
        else:
            problem = SERVER_MISSING if len(servers) > MAX_SERVERS else self._problem
            latest = AppRound(problem=problem)
        if down and not latest.seconds:
            latest = replace(latest, recovered=tuple(name for name in down if name in served))
        if latest != self._pipeline.cluster.apps.latest or latest.seconds or latest.poll_s:
            self._record(latest)

    async def _update_profiles(self, polled: Sequence[ServerCounters]) -> None:
        """Look up the usual latency of each long-running statement, once a minute or when it has first finished."""
        now = self._clock.now()
        self._looked_up_at = {digest: at for digest, at in self._looked_up_at.items() if now - at < PROFILE_AGE_S}
        self._profiles = {digest: each for digest, each in self._profiles.items() if digest in self._looked_up_at}
        sessions = sorted((each for server in polled for each in server.sessions), key=lambda each: -each.age_s)
        new = dict.fromkeys(each.digest for each in sessions if each.digest and self._needs_lookup(each, now))
        if digests := list(new)[:MAX_DIGESTS]:
            self._profiles |= await self._sessions.read_profiles(digests)
            self._looked_up_at |= dict.fromkeys(digests, now)

    def _needs_lookup(self, sessions: Sessions, now: float) -> bool:
        began = now - sessions.age_s  # If that is after the last lookup, those that were running then have finished.
        return sessions.digest not in self._profiles and began > self._looked_up_at.get(sessions.digest, -math.inf)


def _list_serving(cluster: Cluster) -> list[str]:
    """Return the TiDB servers that may have clients."""
    departed = {name for name, server in cluster.sql_servers.items() if server.has_lease is False}
    servers = list_components(cluster, Role.TIDB)
    return sorted(name for name in servers if name not in departed and not is_server_lost(cluster, name))
