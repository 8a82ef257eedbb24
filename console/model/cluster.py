"""The cluster state built from observations. Each field holds the latest value that a source reported.

Fields named `t`, `at` and `since` are seconds on the session clock. Mappings are never mutated after construction.
"""

import math
from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from .application import ApplicationState
from .clients.reads import OwnReads
from .component import Role
from .consistency import CheckState
from .crash import Crash
from .incidents.incident import DetectionSource
from .load_tool import LoadToolState
from .observation import DOCKER, PLATFORM_SOURCES, Reach
from .platform import DEFAULT_PLATFORM, Traits, load_traits
from .servers.domains import LabelPairs
from .servers.pd_endpoint import PdEndpoint
from .sql.app_traffic import MAX_ROUND_AGE_S, AppRound
from .sql.error_codes import ErrorCodes, sum_error_codes
from .sql.sql_evidence import SqlEvidence
from .vocabulary import ClientErrorKind

CLIENT_USE_KIND = "use"  # observation kind
PATH_KIND = "path"
REGION_LIST_KIND = "region-list"  # observation kind
SQL_SERVERS_KIND = "sql-servers"
SQL_METRICS_KIND = "sql-metrics"


class RegionChange(Struct, frozen=True):
    """The latest move of a region's leader or replica. The source and destination store IDs are optional."""

    t: float
    of_leader: bool  # False for a replica move
    left: int | None  # source store ID
    reached: int | None  # destination store ID


class PdRegion(Struct, frozen=True):
    """One region, as reported by PD.

    Keys are hexadecimal, and empty at the ends of the key space. `leader` is the last leader reported to PD, even if
    that store is down (docs/facts/tikv.md 1.3).
    """

    id: int
    start: str = ""
    end: str = ""
    leader: int | None = None
    voters: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    pending: tuple[int, ...] = ()
    down: tuple[int, ...] = ()
    size_mb: int = 0
    is_hot: bool = False
    operator: str = ""  # description of the running PD operator
    change: RegionChange | None = None


class RegionList(Struct, frozen=True):
    """The latest region list fetched from PD."""

    at: float | None = None  # fetch time; None before the first fetch
    total: int = 0
    regions: tuple[PdRegion, ...] = ()
    is_whole: bool = True  # False if truncated to the unhealthy regions plus the first ones by key
    error: str = ""  # why the latest request failed


BUSY_PRESSURE = 50.0  # percent of the time
# CPU pressure drops while a fault blocks the clients, and takes several seconds to rise after they resume.
BUSY_MEMORY_S = 60.0
MISSES_UNTIL_LOST = 2


class Probe(Struct, frozen=True):
    """The latest probe results for one endpoint."""

    reach: Reach = Reach.UNKNOWN
    since: float = 0.0  # when `reach` last changed
    at: float = 0.0
    last_ok: float | None = None
    rtt_ms: float | None = None  # round-trip time of the last response
    baseline_rtt_ms: float | None = None  # slow moving average of answered round trips
    detail: str = ""
    misses: int = 0  # consecutive failed probes
    down_since: float | None = None  # start of the current run of failures
    missed_at: float | None = None  # time of the latest failure
    resent: int = 0  # TCP retransmissions in this session; 0 if the OS does not report them
    path_ms: float | None = None  # minimum TCP round-trip time of the latest connection (network latency only)
    is_loopback: bool = False  # `resent` and `path_ms` may describe only the connection to a local proxy
    disturbed_at: float | None = None  # when TCP last retransmitted, or its round-trip time jumped

    @property
    def lost(self) -> bool:
        """Whether the process is unreachable. Requires two consecutive failures, because one may be a slow response."""
        return self.reach.lost and self.misses >= MISSES_UNTIL_LOST


NEVER_PROBED = Probe()


class InstanceStats(Struct, frozen=True):
    """Resource usage of one instance. Counters are cumulative since startup, and rates cover the last interval."""

    at: float
    cpu_total_ns: int = 0
    throttled_ns: int = 0
    throttled_periods: int = 0
    mem: int = 0
    mem_limit: int = 0
    rx_bytes: int = 0
    tx_bytes: int = 0
    rx_packets: int = 0
    tx_packets: int = 0
    disk_read: int = 0
    disk_written: int = 0
    pids: int = 0
    cpu_pct: float | None = None  # percentage of one core
    throttled_pct: float | None = None  # percentage of wall time, summed over threads; can exceed 100
    rx_rate: float | None = None  # bytes/s
    tx_rate: float | None = None
    written_rate: float | None = None  # disk writes in bytes/s


class Instance(Struct, frozen=True):
    """The container, pod or bare process that runs a component, as reported by the platform."""

    name: str
    service: str
    role: Role
    state: str = "unknown"  # running, exited, paused, restarting, created, dead, removed, unobservable
    since: float = 0.0
    id: str = ""
    exit_code: int | None = None
    oom: bool = False
    unhealthy: bool = False  # the platform's health check is failing
    networks: tuple[str, ...] | None = None
    started: int = 0  # start events seen
    died: int = 0  # die events seen
    started_at: float | None = None  # time of the last start event
    died_at: float | None = None
    shut_down_at: float | None = None  # time of the last exit that the log shows was graceful
    recreated_at: float | None = None  # when the instance was last replaced, which suggests a deployment
    stats: InstanceStats | None = None
    limits: Mapping[str, int] = frozendict()
    labels: Mapping[str, str] = frozendict()
    image: str = ""
    addresses: tuple[str, ...] = ()  # each is `host` or `host:port`
    advertised_ip: str = ""  # set if its command line advertises an IP address instead of a name
    host: str = ""  # set in multi-host labs
    zone: str = ""  # the host's zone
    site_labels: LabelPairs = ()  # its own location labels, such as `dc` and `zone`
    namespace: str = ""  # Kubernetes namespace
    reason: str = ""  # why it is not running when there is no exit code, such as `is Pending: ...`


class PdStore(Struct, frozen=True):
    """A store, as reported by PD. Fields that PD omits are None."""

    id: int
    address: str
    state: str | None
    last_heartbeat_ns: int | None
    leaders: int | None
    regions: int | None
    slow_score: int | None
    at: float = 0.0
    beat_at: float | None = None  # time of the latest heartbeat, converted to the session clock
    beat_after: float | None = None  # the last poll before that heartbeat; `beat_at` can be up to one poll too late
    state_since: float = 0.0
    capacity: str | None = None
    available: str | None = None
    version: str | None = None
    start_s: int | None = None
    restarted_at: tuple[float, ...] = ()  # times at which `start_s` recently changed
    node_state: int | None = None
    engine: str = ""  # "tiflash" for a columnar replica
    network_scores: Mapping[int, int] = frozendict()  # network slow scores above 1, by peer store ID
    status_address: str = ""  # as advertised to PD; may be unreachable from the console
    zone: str = ""  # value of the `zone` label
    site_labels: LabelPairs = ()  # the labels that may be part of its zone path
    is_destroyed: bool = False  # declared physically destroyed, or replaced by another store at its address
    started_at: float | None = None  # `start_s` on the session clock; None while PD's clock is unknown


class StoreMetrics(Struct, frozen=True):
    """Metrics scraped from a store: the latest values, and per-second rates since the previous scrape."""

    at: float
    values: Mapping[str, float]
    rates: Mapping[str, float]
    seconds: float = 0.0  # time between the two scrapes


class Store(Struct, frozen=True):
    """One TiKV store. Data from all sources is joined by store address."""

    name: str
    pd: PdStore | None = None
    metrics: StoreMetrics | None = None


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


class SqlServer(Struct, frozen=True):
    """One TiDB server. Without a platform, its addresses and lease status come from PD's etcd."""

    metrics: StoreMetrics | None = None
    address: str = ""
    status_address: str = ""
    has_lease: bool | None = None
    is_scaled_in: bool = False  # stopped before the session while others still serve, so probably scaled in


class Member(Struct, frozen=True):
    """One PD member: its view of the leader and of the other members."""

    name: str
    leader: str | None = None  # the PD leader according to this member
    etcd_leader: str | None = None
    term: int | None = None
    health: Mapping[str, bool] = frozendict()  # health of each member, according to this member
    health_since: Mapping[str, float] = frozendict()
    error_code: int | None = None  # HTTP status, if the latest request that needs the PD leader failed
    applied: int | None = None  # index of the last applied etcd log entry
    applied_at: float = 0.0  # when that index was first reported
    has_etcd_leader: bool = False  # self-reported


class Regions(Struct, frozen=True):
    """Region counts from PD's health checks. Values are None until PD first responds."""

    total: int | None = None
    counts: Mapping[str, int] = frozendict()  # miss-peer, down-peer, pending-peer, ...
    at: float | None = None
    leaderless: int = 0  # regions with no leader known to PD
    leaders: Mapping[str, int] = frozendict()  # store name -> number of regions it leads


class SqlSessions(Struct, frozen=True):
    """What the sessions of all TiDB servers did during a sample. Numbers of sessions are means."""

    connected: float = 0.0
    in_flight: float = 0.0
    unfinished: float = 0.0  # in flight, and not accounted for by the statements that finished
    waiting: float = 0.0  # unfinished, and neither reading from the stores nor throttled
    failed_logins: float = 0.0  # a count
    waited_s: float = 0.0  # the longest wait so far; only for a single app


class TrafficSample(Struct, frozen=True):
    """One sample of client traffic, from any source. It covers the `seconds` that end at `t`."""

    t: float
    seconds: float
    count: int
    ops: float  # count / seconds
    mean_us: float | None  # derived from Count x Avg deltas; spans several intervals at low throughput
    errors: int
    p99_us: int | None  # as reported by go-ycsb, cumulative over its whole run
    spent_us: int = 0  # sum of this interval's latencies; inexact, because go-ycsb rounds Avg
    # For server-side counters, the mean scrape time, which is earlier than `t`. None if a store is missing.
    scraped_at: float | None = None
    idle_s: float = 0.0  # initial part of the interval with no completions; go-tpc only
    # Load tools print error codes separately from their reports, so the sum can differ from `errors`.
    error_codes: ErrorCodes = ()
    percentile: tuple[int, float] | None = None  # rank and milliseconds; sysbench reports this in place of a mean
    hung: int = 0  # requests that had waited for about `MIN_HUNG_S` at time `t`; built-in SQL workload only
    sessions: SqlSessions = SqlSessions()  # TiDB only
    average_ops: float = 0.0  # since the client started, which may be long before the session; go-ycsb only


class Outage(Struct, frozen=True):
    """A time in which clients kept trying and nothing succeeded, as found by `monitor/impact/floor.py`."""

    began: float
    tried_at: float  # the end of the latest interval with an attempt
    ended: float  # later than `tried_at` while clients may be backing off, and earlier if some requests succeeded
    min_waiting: float  # the number of waiting sessions that counts as an attempt
    usual_logins_per_s: float  # the failed logins of health checks
    is_confirmed: bool = False  # it has lasted long enough
    is_ongoing: bool = True
    monitoring_errors_per_s: float = 0.0  # how many a failing monitoring query can explain; 0 once there were more
    excess_errors: float = 0.0  # the latest ones beyond that rate
    is_in_doubt: bool = False  # it has lasted long enough, but no client is known to be trying
    attempts: float = 0.0  # failed requests, plus the seconds that sessions have waited
    backoff_s: float = 0.0  # the longest time between two attempts
    tolerated_successes: float = 0.0  # how many more can be attributed to monitoring queries
    inspection_queries: float = 0.0  # how many of the next successes may be the console's inspection queries
    proven_until: float = 0.0  # no app is served, so until then no success in TiDB's totals ends it


class OutageState(Struct, frozen=True):
    """The outages in a workload's intervals until time `t`, and what is needed to tell them from idle time."""

    t: float = 0.0
    current: Outage | None = None  # the one that another failed attempt would continue
    earlier: tuple[Outage, ...] = ()  # the latest confirmed ones
    unconfirmed: tuple[Outage, ...] = ()  # the latest ones of a SQL app that ended too soon, but are stalls
    served: tuple[TrafficSample, ...] = ()  # the latest intervals with successes
    standing_sessions: float = 0.0  # those that wait even while clients are served, such as standby workers
    waiting_since: float = math.inf  # since when more have waited without any success, but too few for an outage
    healthy_s: float = 0.0
    healthy_failed_logins: float = 0.0  # during `healthy_s`
    healthy_errors: float = 0.0  # during `healthy_s`
    tolerated_logins: float = 0.0  # how many more can fail because of health checks

    @property
    def usual_logins_per_s(self) -> float:
        """The failed logins of health checks."""
        return self.healthy_failed_logins / max(1.0, self.healthy_s)

    @property
    def ongoing(self) -> Outage | None:
        """The current outage, if it is confirmed and clients are still trying."""
        outage = self.current
        return outage if outage is not None and outage.is_confirmed and outage.is_ongoing else None


class AppLoad(Struct, frozen=True):
    """The traffic of one SQL app. The time between two intervals was not measured."""

    intervals: tuple[TrafficSample, ...] = ()
    outages: OutageState = OutageState()
    active_at: float = 0.0  # the end of the latest interval with a success, an error or a waiting session

    def is_current(self, t: float) -> bool:
        return t - self.outages.t <= MAX_ROUND_AGE_S

    def count_outage_errors(self) -> ErrorCodes:
        """Return the errors of the ongoing outage."""
        outage = self.outages.ongoing
        return sum_error_codes(each.error_codes for each in self.intervals if outage and each.t > outage.began)


class AppLoads(Struct, frozen=True):
    """The traffic of each SQL app, which needs a login."""

    loads: Mapping[str, AppLoad] = frozendict()
    latest: AppRound = AppRound()  # even if it measured nothing
    counted_at: float = -math.inf
    counted_since: float = 0.0  # without a gap
    served_at: float = -math.inf  # the end of the latest round in which any client got a quick response

    def is_counted(self, t: float) -> bool:
        return t - self.counted_at <= MAX_ROUND_AGE_S

    @property
    def has_unserved(self) -> bool:
        """Whether an app is down, or will be if its attempts keep failing."""
        return any(load.outages.current and load.outages.current.is_ongoing for load in self.loads.values())

    def list_down(self) -> list[str]:
        """Return the apps that were down when they were last measured."""
        return sorted(name for name, load in self.loads.items() if load.outages.ongoing is not None)


class ClientErrorBurst(Struct, frozen=True):
    """Workload log errors of one type for one address. `at` is the time of the latest error."""

    at: float
    first: float
    kind: ClientErrorKind
    address: str
    count: int = 1


class YcsbRow(Struct, frozen=True):
    """Cumulative go-ycsb statistics for one operation type. Latencies are in microseconds."""

    takes_s: float
    count: int
    avg_us: int
    p99_us: int | None


class SummaryCounters(Struct, frozen=True):
    """The cumulative counters from the latest go-ycsb summary, and the rows of the summary being parsed."""

    count: int | None = None  # None before the first summary
    takes_s: float = 0.0
    spent_us: int = 0  # Count x Avg
    errors: int = 0
    error_counts: Mapping[str, int] = frozendict()  # op_ERROR -> cumulative count
    restarts: int = 0  # detected when the counters decrease
    rows: Mapping[str, YcsbRow] = frozendict()  # by operation, until the summary is complete
    operations: frozenset[str] = frozenset()  # from the previous summary; used to detect the end of this one
    has_total_lines: bool = False
    is_loading: bool = False  # the latest operation was INSERT


MAX_UNREAD_LINES = 20  # consecutive lines without a summary before the output counts as unrecognized


class Workload(Struct, frozen=True):
    """Client traffic, parsed from load generator output. Falls back to server-side counters if there is no client."""

    intervals: tuple[TrafficSample, ...] = ()
    outages: OutageState = OutageState()
    earlier_outages: OutageState = OutageState()  # before the latest interval, to which a load tool can still add rows
    counters: SummaryCounters = SummaryCounters()
    last_line: float | None = None  # time of the latest line of any kind
    last_summary: float | None = None  # time of the latest complete summary
    complaints: Mapping[tuple[str, ClientErrorKind], ClientErrorBurst] = frozendict()  # (service, kind)
    pending_errors: ErrorCodes = ()  # printed since the latest interval; added to the next one
    is_exiting: bool = False  # the client was told to exit, and has not printed its last report yet
    malformed: int = 0
    not_understood: int = 0  # lines that are not a summary, log message or property
    suppressed: int = 0
    secret_lines: int = 0  # lines from which a secret was redacted
    properties: Mapping[str, str] = frozendict()
    finished: bool = False
    skips_empty_reports: bool = False  # the tool prints nothing while no operation completes, as go-tpc does
    by_stores: bool = False  # intervals come from server-side request counters
    by_sql: bool = False  # those counters are TiDB statement counts
    by_check: bool = False  # intervals come from the consistency check's clients
    by_application: bool = False  # intervals come from app probes

    @property
    def counted_by(self) -> str:
        """The source of the intervals: `application`, `client`, `check`, `tidb` or `stores`."""
        if self.by_application:
            return "application"
        if self.by_stores:
            return "tidb" if self.by_sql else "stores"
        return "check" if self.by_check else "client"


class EngineEvent(Struct, frozen=True):
    """The relevant fields of a Docker container or network event."""

    t: float
    action: str
    container: str
    service: str
    exit_code: int | None = None
    signal: str | None = None

    @property
    def signal_name(self) -> str:
        """The signal as a number or a name without SIG, as in `15` or `TERM`; empty if there is none."""
        return (self.signal or "").upper().removeprefix("SIG")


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
