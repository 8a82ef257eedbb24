"""The latest state of each server, as reported by its platform, its probes, its metrics and PD."""

from collections.abc import Mapping

from msgspec import Struct

from console.model.component import Role
from console.model.observation import Reach

from .domains import LabelPairs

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
