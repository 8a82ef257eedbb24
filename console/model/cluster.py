"""The state of the cluster, folded from observations: each value is the last one that a vantage point saw.

Times `t`, `at`, `since` are seconds on the session's clock. Mappings are never mutated after construction.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Any

from msgspec import Struct
from msgspec.structs import astuple

from .application import ApplicationState
from .component import Role
from .consistency import CheckState
from .crash import Crash
from .error_codes import ErrorCodes
from .incident import Vantage
from .load_tool import LoadToolState
from .observation import DOCKER, PLATFORM_SOURCES, Reach
from .platform import DEFAULT_PLATFORM, Traits, load_traits
from .reads import OwnReads
from .vocabulary import ClientErrorKind

REGION_LIST_KIND = "region-list"  # of the observation
SQL_SERVERS_KIND = "sql-servers"
SQL_METRICS_KIND = "sql-metrics"


class RegionChange(Struct, frozen=True):
    """The latest change of a region: the stores that it left and reached, either of which may be missing."""

    t: float
    of_leader: bool  # otherwise of a replica
    left: int | None
    reached: int | None


class PdRegion(Struct, frozen=True):
    """One region as PD lists it.

    Keys are hexadecimal, and empty at the ends of the key space. `leader` is the last one that PD heard of, even if its
    store is dead (docs/facts/tikv.md 1.3).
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
    operator: str = ""  # PD's description of what it does to the region
    change: RegionChange | None = None


class RegionList(Struct, frozen=True):
    """The last list."""

    at: float | None = None  # its time, None before the first
    total: int = 0
    regions: tuple[PdRegion, ...] = ()
    is_whole: bool = True  # False where regions are too many: then it has unhealthy ones, and the first by key
    error: str = ""  # why the latest request failed


EMPTY_MAPPING: Mapping[Any, Any] = MappingProxyType({})


BUSY_PRESSURE = 50.0  # percent of the time
# The pressure falls while a fault stops the clients, and rises only seconds after they have returned all at once.
BUSY_MEMORY_S = 60.0
MISSES_UNTIL_LOST = 2


class Probe(Struct, frozen=True):
    """The latest answers of one endpoint."""

    reach: Reach = Reach.UNKNOWN
    since: float = 0.0  # when the present `reach` began
    at: float = 0.0
    last_ok: float | None = None
    rtt_ms: float | None = None  # of the last answer
    baseline_rtt_ms: float | None = None  # slow moving average of answered round trips
    detail: str = ""
    misses: int = 0  # answers in a row that were not OK
    down_since: float | None = None  # when the present row of misses began
    missed_at: float | None = None  # time of the latest miss
    resent: int = 0  # TCP segments sent again since the session began; 0 where the system does not count them
    path_ms: float | None = None  # shortest TCP round trip of the latest connection: the network path alone

    @property
    def lost(self) -> bool:
        """Whether the process is unreachable: one missing answer may only be late, so it takes two in a row."""
        return self.reach.lost and self.misses >= MISSES_UNTIL_LOST


NEVER_PROBED = Probe()


class InstanceStats(Struct, frozen=True):
    """Engine statistics of one instance. Counters run since its start; rates cover the last interval."""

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
    cpu_pct: float | None = None  # of one core
    throttled_pct: float | None = None  # of wall time, summed over threads; may pass 100
    rx_rate: float | None = None  # bytes/s
    tx_rate: float | None = None
    written_rate: float | None = None  # to disk, bytes/s


class Instance(Struct, frozen=True):
    """What runs one component, as its platform describes it: a container, a pod or a bare process."""

    name: str
    service: str
    role: Role
    state: str = "unknown"  # running, exited, paused, restarting, created, dead, removed, unobservable
    since: float = 0.0
    id: str = ""
    exit_code: int | None = None
    oom: bool = False
    unhealthy: bool = False  # its own health check fails
    networks: tuple[str, ...] | None = None
    started: int = 0  # start events seen
    died: int = 0  # die events seen
    started_at: float | None = None  # t of the last start event
    died_at: float | None = None
    shut_down_at: float | None = None  # t of the last end before which its log shows a shutdown
    recreated_at: float | None = None  # t at which another instance replaced it: a sign of a deployment
    stats: InstanceStats | None = None
    limits: Mapping[str, int] = EMPTY_MAPPING
    labels: Mapping[str, str] = EMPTY_MAPPING
    image: str = ""
    addresses: tuple[str, ...] = ()  # every address it can be reached at: `host` or `host:port`
    host: str = ""  # the machine it runs on, where the lab has several
    zone: str = ""  # the zone of that machine
    namespace: str = ""  # of a pod
    reason: str = ""  # why it does not run, where no exit code of its program says so: `is Pending: ...`


class PdStore(Struct, frozen=True):
    """A store as PD describes it. Fields PD left out are None."""

    id: int
    address: str
    state: str | None
    last_heartbeat_ns: int | None
    leaders: int | None
    regions: int | None
    slow_score: int | None
    at: float = 0.0
    beat_at: float | None = None  # t of the latest heartbeat: PD's clock converted to the session clock
    state_since: float = 0.0
    capacity: str | None = None
    available: str | None = None
    version: str | None = None
    start_s: int | None = None
    restarted_at: tuple[float, ...] = ()  # t of the latest changes of `start_s`
    node_state: int | None = None
    engine: str = ""  # "tiflash" for a columnar replica
    network_scores: Mapping[int, int] = EMPTY_MAPPING  # slow scores of its links by the other store's id, above 1
    status_address: str = ""  # of its status port, as the store told PD; it may not be reachable from here
    zone: str = ""  # its label of that name
    is_destroyed: bool = False  # declared physically destroyed, or replaced by another store at its address
    started_at: float | None = None  # `start_s` on the session clock; None while PD's clock is unknown


class StoreMetrics(Struct, frozen=True):
    """A store's own metrics: latest values, and their change per second since the scrape before."""

    at: float
    values: Mapping[str, float]
    rates: Mapping[str, float]
    seconds: float = 0.0  # between the two scrapes


class Store(Struct, frozen=True):
    """One TiKV store, joined from all vantage points by its address."""

    name: str
    pd: PdStore | None = None
    metrics: StoreMetrics | None = None


class SqlCounts(Struct, frozen=True):
    """The statements that TiDB servers handled in some time."""

    statements: float = 0.0
    errors: float = 0.0  # of those statements
    timed: float = 0.0  # the statements in the latency histogram
    spent_s: float = 0.0  # their total latency

    def add(self, other: SqlCounts, factor: float = 1.0) -> SqlCounts:
        """Return these counts plus a multiple of the others. No count falls below zero."""
        pairs = zip(astuple(self), astuple(other), strict=True)
        return SqlCounts(*(max(0.0, own + factor * added) for own, added in pairs))


class SqlSpan(Struct, frozen=True):
    """The traffic of one TiDB server between two times."""

    began: float
    ended: float
    counts: SqlCounts
    is_down: bool = False


class SqlHistory(Struct, frozen=True):
    """The traffic of one TiDB server that has not been added to the workload yet."""

    spans: tuple[SqlSpan, ...]  # consecutive; the last one is always kept, and ends where its traffic is known
    estimated: SqlCounts = SqlCounts()  # assumed between its last scrape and its failure


class SqlTraffic(Struct, frozen=True):
    """Combines the scrapes of the TiDB servers, which happen at different times (`cluster/sql_traffic.py`)."""

    servers: Mapping[str, SqlHistory] = EMPTY_MAPPING
    summed_until: float = 0.0


class SqlServer(Struct, frozen=True):
    """One TiDB. Without a platform, PD's etcd tells its addresses and whether it still renews its lease there."""

    metrics: StoreMetrics | None = None
    address: str = ""
    status_address: str = ""
    has_lease: bool | None = None
    is_former: bool = False  # it had ended before the session, and others serve: it was probably taken out


class Member(Struct, frozen=True):
    """One PD member: its view of the leader and of the other members."""

    name: str
    leader: str | None = None  # the PD leader according to this member
    etcd_leader: str | None = None
    term: int | None = None
    health: Mapping[str, bool] = EMPTY_MAPPING  # its view of every member
    health_since: Mapping[str, float] = EMPTY_MAPPING
    error_code: int | None = None  # HTTP status of the latest leader-served answer when it was an error
    applied: int | None = None  # the last entry of etcd's log that it has written and applied
    applied_at: float = 0.0  # when it first told that entry
    has_etcd_leader: bool = False  # by its own word


class Regions(Struct, frozen=True):
    """Numbers of regions by PD's health checks; None: PD has never answered."""

    total: int | None = None
    counts: Mapping[str, int] = EMPTY_MAPPING  # miss-peer, down-peer, pending-peer, ...
    at: float | None = None
    leaderless: int = 0  # regions of which PD knows no leader
    leaders: Mapping[str, int] = EMPTY_MAPPING  # store name -> number of regions it leads


class Interval(Struct, frozen=True):
    """One sample of client traffic, from any source. It covers the `seconds` that end at `t`."""

    t: float
    seconds: float
    count: int
    ops: float  # count / seconds
    mean_us: float | None  # from the differences of Count x Avg, over several intervals if one has few operations
    errors: int
    p99_us: int | None  # go-ycsb's own 99th percentile, which covers its whole run
    spent_us: int = 0  # sum of this interval's latencies; inexact, because go-ycsb rounds Avg
    # Of the servers' counters: the mean time of the scrapes, which lies before `t`. None if a store was left out.
    scraped_at: float | None = None
    idle_s: float = 0.0  # at its start, in which nothing completed; only go-tpc reports this
    # A tool prints these apart from its report, so their sum can differ from `errors`.
    error_codes: ErrorCodes = ()
    percentile: tuple[int, float] | None = None  # rank and milliseconds; sysbench reports this in place of a mean


class ClientErrorBurst(Struct, frozen=True):
    """Messages of one class in the workload's log about one address; `at` is the time of the latest."""

    at: float
    first: float
    kind: ClientErrorKind
    address: str
    count: int = 1


class YcsbRow(Struct, frozen=True):
    """Cumulative figures of one operation; latencies in microseconds."""

    takes_s: float
    count: int
    avg_us: int
    p99_us: int | None


class SummaryCounters(Struct, frozen=True):
    """The client's cumulative counters as of its latest summary, and the rows of the summary that is being read."""

    count: int | None = None  # None before the first summary
    takes_s: float = 0.0
    spent_us: int = 0  # Count x Avg
    errors: int = 0
    error_counts: Mapping[str, int] = EMPTY_MAPPING  # op_ERROR -> cumulative count
    restarts: int = 0  # seen by the counters going back
    rows: Mapping[str, YcsbRow] = EMPTY_MAPPING  # by operation, until the summary is complete
    operations: frozenset[str] = frozenset()  # of the previous summary: the present one ends with the last of them
    has_total_lines: bool = False
    is_loading: bool = False  # the latest operation that it has named is INSERT


MAX_UNREAD_LINES = 20  # of a client in a row, without a summary between them: its output is not understood


class Workload(Struct, frozen=True):
    """The load generator, as its output describes it; where no client is heard, what the servers count themselves."""

    intervals: tuple[Interval, ...] = ()
    counters: SummaryCounters = SummaryCounters()
    last_line: float | None = None  # time of the latest line of any kind
    last_summary: float | None = None  # time of the latest complete summary
    complaints: Mapping[tuple[str, ClientErrorKind], ClientErrorBurst] = EMPTY_MAPPING  # (service, kind)
    pending_errors: ErrorCodes = ()  # printed since the latest interval; the next one takes them
    malformed: int = 0
    not_understood: int = 0  # lines that are neither summary nor log nor property
    suppressed: int = 0
    secret_lines: int = 0  # lines from which a secret was redacted
    properties: Mapping[str, str] = EMPTY_MAPPING
    finished: bool = False
    skips_empty_reports: bool = False  # the tool prints nothing while no operation completes, as go-tpc does
    by_stores: bool = False  # the intervals are of the servers' counters, and a count is of requests
    by_sql: bool = False  # those servers are the TiDBs, and a request is a statement
    by_check: bool = False  # the intervals are of the clients of the consistency check
    by_application: bool = False  # the intervals are of the probes of the user's application

    @property
    def counted_by(self) -> str:
        """The source of the intervals: `application`, `client`, `check`, `tidb` or `stores`."""
        if self.by_application:
            return "application"
        if self.by_stores:
            return "tidb" if self.by_sql else "stores"
        return "check" if self.by_check else "client"


class EngineEvent(Struct, frozen=True):
    """A Docker event about an instance or its network, reduced to the fields in use."""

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
    """Whether a source of observations works. If `ok` is False, `error` is the reason and `since` its beginning."""

    name: str
    ok: bool = True
    since: float = 0.0
    at: float = 0.0
    last_ok: float | None = None
    error: str = ""
    period_s: float | None = None


def name_vantage(vantage: str, cluster: Cluster) -> str:
    """Return the name of a vantage point on a screen: that of the platform is stored as `docker` everywhere."""
    return cluster.traits.title if vantage == DOCKER else Vantage.find_label(vantage)


def is_instance_source(name: str) -> bool:
    """Return whether a source lists instances: that of the platform, or `docker@HOST` for each of several hosts."""
    return name.partition("@")[0] in PLATFORM_SOURCES and " " not in name


class Observer(Struct, frozen=True):
    """The console's own health, so that a stall of the console is not reported as a fault of the cluster."""

    at: float = 0.0
    lag_ms: float = 0.0  # of the event loop at its last tick
    sick_since: float = 0.0
    sick_until: float = -1.0
    late_ms: float = 0.0  # the lag by which the console was evaluated starved
    pressure: float | None = None  # percent of time in which a process waited for a CPU of this machine
    load: float | None = None  # running and waiting processes per core
    pressure_at: float = 0.0
    busy_until: float = -1.0

    @property
    def is_host_busy(self) -> bool:
        """Whether processes of this machine wait for a CPU most of the time, or did so within the last minute."""
        return (self.pressure or 0.0) >= BUSY_PRESSURE or self.pressure_at < self.busy_until


class Cluster(Struct, frozen=True):
    """An immutable snapshot of everything known about the cluster at session time `t`.

    It starts empty, and each observation produces the next snapshot. It holds what the sources reported, even when they
    disagree; `model.health` draws the conclusions::

        cluster = fold_all(observations)
        reach = cluster.get_port_probe("tikv1").reach
    """

    t: float = 0.0
    stores: Mapping[str, Store] = EMPTY_MAPPING
    members: Mapping[str, Member] = EMPTY_MAPPING
    sql_servers: Mapping[str, SqlServer] = EMPTY_MAPPING
    instances: Mapping[str, Instance] = EMPTY_MAPPING  # by service name
    # By component and endpoint. Every server has `status` (PD: `ping`) at its published port, `direct` at its
    # instance's own address if this machine can reach that, and `tcp`, the idle connection: RESET when the process
    # died. A PD member has stores, members, health, leader and etcd too.
    probes: Mapping[str, Mapping[str, Probe]] = EMPTY_MAPPING
    regions: Regions = Regions()
    region_list: RegionList = RegionList()  # asked for around incidents, and while somebody looks at it
    workload: Workload = Workload()
    sql_traffic: SqlTraffic = SqlTraffic()
    reads: OwnReads = OwnReads()
    application: ApplicationState | None = None
    load_tool: LoadToolState | None = None  # it replaces every other load generator as the source of `workload`
    events: tuple[EngineEvent, ...] = ()
    crashes: tuple[Crash, ...] = ()  # the latest ends of servers that left a crash log, oldest first
    departed: frozenset[str] = frozenset()  # the stores that PD has listed, and has taken out since
    sources: Mapping[str, SourceHealth] = EMPTY_MAPPING
    observer: Observer = Observer()
    platform: str = DEFAULT_PLATFORM
    platform_notes: tuple[str, ...] = ()  # such as the servers that are not watched
    consistency: CheckState | None = None  # the check that runs, or the last one
    earlier_checks: tuple[CheckState, ...] = ()  # oldest first
    leader: str | None = None  # PD leader according to the most recent good answer
    member_names: Mapping[str, str] = EMPTY_MAPPING  # PD's name of a member -> component
    member_count: int = 0  # in PD's list
    unstarted_members: frozenset[str] = frozenset()  # added to etcd and never started; they count toward quorum
    learners: frozenset[str] = frozenset()  # the PD members that are etcd learners, and do not vote
    previous_leader: str | None = None
    leader_since: float = 0.0
    leader_changed: float | None = None  # t of the last change; PD's view of stores is ignored for a while after it
    pd_resumed: float | None = None  # t of the first answer of the PD leader after a time without any
    pd_clock: float | None = None  # PD wall clock minus session clock, seconds
    operators: tuple[str, ...] = ()
    operators_since: float | None = None  # t from which on PD has had some at each look
    schedulers: tuple[str, ...] = ()
    config: Mapping[str, Any] = EMPTY_MAPPING
    sparse: bool = False  # a record may omit repeated answers, so that a missing answer is not a stale one

    def get_probes(self, name: str) -> Mapping[str, Probe]:
        """Return the probes of a component by endpoint."""
        return self.probes.get(name, EMPTY_MAPPING)

    def get_probe(self, name: str, endpoint: str) -> Probe:
        """Return the probe of one endpoint of a component."""
        return self.get_probes(name).get(endpoint, NEVER_PROBED)

    def get_port_probe(self, name: str) -> Probe:
        """Return the probe of a server's published health port."""
        probes = self.get_probes(name)
        return probes.get("status") or probes.get("ping", NEVER_PROBED)

    @property
    def is_tool_down(self) -> bool:
        """Whether the workload's figures are missing because the user's load tool has failed."""
        return self.load_tool is not None and self.load_tool.is_down and self.workload.counted_by == "client"

    @property
    def traits(self) -> Traits:
        """The traits of its platform."""
        return load_traits(self.platform)
