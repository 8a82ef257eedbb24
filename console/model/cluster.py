"""The cluster state built from observations. Each field holds the latest value that a source reported.

Fields named `t`, `at` and `since` are seconds on the session clock. Mappings are never mutated after construction.
"""

import math
from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from .application import ApplicationState
from .clients.reads import OwnReads
from .clients.workload import (
    AppLoads,
    Workload,
)
from .consistency import CheckState
from .crash import Crash
from .incidents.incident import DetectionSource
from .load_tool import LoadToolState
from .observation import DOCKER, PLATFORM_SOURCES
from .platform import DEFAULT_PLATFORM, Traits, load_traits
from .servers.pd_endpoint import PdEndpoint
from .servers.regions import RegionList, Regions
from .servers.state import (
    NEVER_PROBED,
    EngineEvent,
    Instance,
    Member,
    Probe,
    SqlServer,
    Store,
)
from .sql.sql_evidence import SqlEvidence

CLIENT_USE_KIND = "use"  # observation kind
PATH_KIND = "path"
SQL_SERVERS_KIND = "sql-servers"
SQL_METRICS_KIND = "sql-metrics"


BUSY_PRESSURE = 50.0  # percent of the time
# CPU pressure drops while a fault blocks the clients, and takes several seconds to rise after they resume.
BUSY_MEMORY_S = 60.0


class SqlSpan(Struct, frozen=True):
    """The traffic of one TiDB server between two times."""

    began: float
    ended: float
    counts: Mapping[str, float] = frozendict()  # by `SqlMetric`; a gauge is multiplied by the duration
    is_down: bool = False


class SqlHistory(Struct, frozen=True):
    """The traffic of one TiDB server that has not been added to the workload yet."""

    spans: tuple[SqlSpan, ...]  # consecutive; the last span is always kept and marks the end of known traffic
    estimated: Mapping[str, float] = frozendict()  # the traffic between the last scrape and the server's failure
    polls: float = 0.0  # statements of consoles, which the next scrapes leave out
    poll_s: float = 0.0  # the latency of each


class SqlTraffic(Struct, frozen=True):
    """Per-server TiDB traffic that has not been added to the cluster total yet.

    The servers are scraped at different times, so their counts are buffered until they can be summed over the same
    period. See `monitor/state/client_metrics/sql_traffic.py`.
    """

    servers: Mapping[str, SqlHistory] = frozendict()
    summed_until: float = 0.0
    unreported_errors: Mapping[str, float] = frozendict()  # by metric, what rounding has left for the next interval


class SourceHealth(Struct, frozen=True):
    """The health of an observation source. If `ok` is False, `error` is the reason and `since` is when it failed."""

    name: str
    ok: bool = True
    since: float = 0.0
    at: float = 0.0
    last_ok: float | None = None
    error: str = ""
    period_s: float | None = None


def format_source(source: str, cluster: Cluster) -> str:
    """Return a source's display name. The platform source is stored as `docker` on every platform."""
    return cluster.traits.title if source == DOCKER else DetectionSource.find_label(source)


def is_instance_source(name: str) -> bool:
    """Return whether a source lists instances: the platform source, or `docker@HOST` in a multi-host lab."""
    source, _, _host = name.partition("@")
    return source in PLATFORM_SOURCES and " " not in name


class Observer(Struct, frozen=True):
    """The console's own health, tracked so that a console stall is not reported as a cluster fault."""

    at: float = 0.0
    lag_ms: float = 0.0  # event loop lag at the last tick
    sick_since: float = 0.0  # start of the latest period in which the console lagged
    sick_until: float = -1.0  # the console counts as lagging until this time
    late_ms: float = 0.0  # the lag that marked the console as CPU-starved
    pressure: float | None = None  # host CPU pressure: percentage of time that a process waited for a CPU
    load: float | None = None  # running and waiting processes per core
    pressure_at: float = 0.0
    busy_until: float = -1.0  # the host counts as busy until this time

    @property
    def is_host_busy(self) -> bool:
        """Whether the host is under high CPU pressure, or was within the last minute."""
        return (self.pressure or 0.0) >= BUSY_PRESSURE or self.pressure_at < self.busy_until


RESUMING_S = 3.0  # requests that were sent over a cut link keep timing out for this long after its return


class Contact(Struct, frozen=True):
    """Whether any server responds to the console, tracked so that a cut link is not reported as an outage."""

    failing_since: float | None = None  # the first failed request since the last response from any server
    is_lost: bool = False
    resumed_at: float = -math.inf  # the first response after contact was last lost

    def is_resuming(self, t: float, timeout_s: float = RESUMING_S) -> bool:
        """Return whether a request with this timeout, which ends at `t`, may have been sent over the cut link."""
        return t - self.resumed_at < timeout_s


class Cluster(Struct, frozen=True):
    """An immutable snapshot of everything known about the cluster at session time `t`.

    It starts empty, and each observation produces the next snapshot. It holds what the sources reported, even when they
    disagree; `model.health` draws the conclusions::

        cluster = fold_all(observations)
        reach = cluster.get_port_probe("tikv1").reach
    """

    t: float = 0.0
    stores: Mapping[str, Store] = frozendict()
    members: Mapping[str, Member] = frozendict()
    sql_servers: Mapping[str, SqlServer] = frozendict()
    instances: Mapping[str, Instance] = frozendict()  # by service name
    # Keyed by component, then endpoint. Every server has `status` (`ping` for PD) on its published port, `direct` on
    # its instance address if reachable, and `tcp`, an idle connection that is reset when the process dies. PD members
    # also have `stores`, `members`, `health`, `leader` and `etcd`.
    probes: Mapping[str, Mapping[str, Probe]] = frozendict()
    paths: Mapping[str, Probe] = frozendict()  # `resent` and `path_ms` by server, as measured inside the cluster
    regions: Regions = Regions()
    region_list: RegionList = RegionList()  # fetched around incidents and while it is displayed
    workload: Workload = Workload()
    sql_traffic: SqlTraffic = SqlTraffic()
    sql: SqlEvidence = SqlEvidence()
    apps: AppLoads = AppLoads()
    reads: OwnReads = OwnReads()
    application: ApplicationState | None = None
    load_tool: LoadToolState | None = None  # if set, the only source of `workload`
    # Whether the load tool (`client`) and the app (`application`) were seen to use this cluster, if a test has looked.
    client_use: Mapping[str, bool] = frozendict()
    events: tuple[EngineEvent, ...] = ()
    crashes: tuple[Crash, ...] = ()  # recent crashes that left a crash log, oldest first
    departed: frozenset[str] = frozenset()  # stores that PD has removed
    sources: Mapping[str, SourceHealth] = frozendict()
    observer: Observer = Observer()
    contact: Contact = Contact()
    platform: str = DEFAULT_PLATFORM
    pd_endpoint: PdEndpoint = PdEndpoint()  # set by a live session, because recordings must never supply commands
    platform_notes: tuple[str, ...] = ()  # such as the servers that are not watched
    consistency: CheckState | None = None  # the running or most recent check
    earlier_checks: tuple[CheckState, ...] = ()  # oldest first
    leader: str | None = None  # PD leader according to the latest successful response
    member_names: Mapping[str, str] = frozendict()  # PD member name -> component name
    member_count: int = 0  # length of PD's member list
    unstarted_members: frozenset[str] = frozenset()  # added to etcd and never started; they count toward quorum
    learners: frozenset[str] = frozenset()  # PD members that are non-voting etcd learners
    previous_leader: str | None = None
    leader_since: float = 0.0
    leader_changed: float | None = None  # time of the last change; PD's store states are briefly ignored after it
    pd_resumed: float | None = None  # when the PD leader first responded after an outage
    pd_clock_offset: float | None = None  # PD wall clock minus session clock, seconds
    operators: tuple[str, ...] = ()
    operators_since: float | None = None  # since when PD has continuously had running operators
    schedulers: tuple[str, ...] = ()
    config: Mapping[str, Any] = frozendict()
    sparse: bool = False  # the recording omits repeated responses, so gaps do not mean stale data
    listed_at: float = 0.0  # when the platform last listed `instances`

    def get_probes(self, name: str) -> Mapping[str, Probe]:
        """Return the probes of a component by endpoint."""
        return self.probes.get(name, frozendict())

    def get_probe(self, name: str, endpoint: str) -> Probe:
        return self.get_probes(name).get(endpoint, NEVER_PROBED)

    def get_port_probe(self, name: str) -> Probe:
        """Return the probe of a server's published health port."""
        probes = self.get_probes(name)
        return probes.get("status") or probes.get("ping", NEVER_PROBED)

    def get_path_probe(self, name: str) -> Probe:
        """Return the best source of a server's network statistics. A published port may belong to a proxy."""
        direct = self.get_probe(name, "direct")
        if direct.path_ms is not None:
            return direct
        return self.paths.get(name) or self.get_port_probe(name)

    def is_path_measured(self, name: str) -> bool:
        """Return whether a server's round-trip time is known to cover the network, and not just the hop to a proxy."""
        probe = self.get_path_probe(name)
        return probe.path_ms is not None and (self.traits.has_own_ports or probe is not self.get_port_probe(name))

    @property
    def is_tool_down(self) -> bool:
        """Whether workload metrics are missing because the user's load tool failed."""
        return self.load_tool is not None and self.load_tool.is_down and self.workload.counted_by == "client"

    @property
    def traits(self) -> Traits:
        return load_traits(self.platform)
