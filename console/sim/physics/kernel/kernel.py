"""The cluster spec, and the kernel that provides time, randomness and change notifications to the simulation."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from enum import StrEnum
from functools import lru_cache
from string import ascii_lowercase
from typing import Any, Literal

from msgspec import Struct

from console.model.servers.election_settings import PdSettings, RaftSettings

from .event_queue import Action, SimTimeline
from .noise import CpuShortage, RandomStreams

MIB = 1 << 20
REGIONS_A_STORE = 4
MAX_HOSTS_PER_ZONE = 3
GIB = 1 << 30


class PlantedBug(StrEnum):
    """A deliberate bug in the simulated cluster, for a consistency check or experiment to find."""

    LOST_WRITE = "lost-write"  # a leader acknowledges a write before its followers have it
    DEPOSED_READ = "deposed-read"  # a partitioned leader keeps serving reads after it is replaced
    DOUBLE_SWAP = "double-swap"  # some compare-and-swap operations are applied twice
    SNAPSHOT_PANIC = "snapshot-panic"  # a store panics when a rejoining store needs a snapshot from it
    LOST_ROW = "lost-row"  # a follower loses an old key while catching up
    STALE_FOLLOWER = "stale-follower"  # a follower serves a replica read without checking with the leader
    TIMESTAMP_FALLBACK = "timestamp-fallback"  # a new PD leader issues timestamps below its predecessor's
    LEADERS_STAY_AWAY = "leaders-stay-away"  # PD never moves leaders back to a store that lost them


class ClusterSpec(Struct, frozen=True):
    """The parameters of a simulated cluster. Raises `ValueError` if they are invalid.

    The defaults match the bundled Compose file (3 PD, 3 TiKV, one go-ycsb). Regions are pre-split so that leaders are
    spread across all stores, and the target throughput is well below capacity so that the steady state is stable
    (docs/facts/tikv.md 4.5, 7.6).
    """

    seed: int = 1
    project: str = "tikvlab"
    members: int = 3
    stores: int = 3
    zones: int = 0  # stores and PD members are assigned round-robin; 0 disables zone labels
    tidb: int = 0  # TiDB servers behind a load balancer; such a cluster has no go-ycsb
    has_http_health_check: bool = False  # the load balancer checks the status port instead of the SQL port
    regions: int = 12
    replicas: int = 3
    threads: int = 8  # as in tests/records/
    target: int | None = 3000  # ops/s; None or 0 means unlimited
    records: int = 20_000
    read_share: float = 0.5  # YCSB workload A
    mode: Literal["raw", "txn"] = "raw"
    connections: int = 4  # tikv.conncount; docs/facts/tikv.md 4.2 recommends 2-8 for a lab
    noise: float = 1.0  # 0: none, 1: as recorded
    strain: float = 0.0  # host CPU contention; 0: none, 1: as recorded on a busy host
    metrics: bool = True  # whether stores serve /metrics
    separator: str = "-"  # container names tikvlab-tikv0-1 (new Compose) or tikvlab_tikv0_1 (old)
    subnet: str = "172.23.0"  # first three octets of the container network (a /24)
    epoch: float = 1_795_180_000.0  # Unix time at which the simulation starts
    store_memory: int = GIB  # enough for a build without debug sections
    store_cores: float = 0.0  # Compose `cpus`; 0 is unlimited. If set, the engine rejects --cpu-quota (409)
    store_disk: int = 100 * GIB
    host_cores: int = 4
    host_memory: int = 24 * GIB
    balanced: bool = True  # if false, all leaders start on the first store, as with a single region
    bug: PlantedBug | None = None
    raft: RaftSettings = RaftSettings()  # initial settings of all stores
    pd: PdSettings = PdSettings()

    def __post_init__(self) -> None:
        if not 1 <= self.members <= 9:
            raise ValueError("members must be between 1 and 9")
        if not 1 <= self.stores <= 2000:
            raise ValueError("stores must be between 1 and 2000")
        if not 0 <= self.zones <= min(self.stores, len(ascii_lowercase)):
            raise ValueError("zones must be between 0 and the number of stores (at most 26)")
        if self.regions < 1:
            raise ValueError("regions must be at least 1")
        if not 1 <= self.replicas <= 7:
            raise ValueError("replicas must be between 1 and 7")
        if self.threads < 1:
            raise ValueError("threads must be at least 1")
        if self.target is not None and self.target < 0:
            raise ValueError("target must not be negative")
        if not 0 <= self.read_share <= 1:
            raise ValueError("read_share must be between 0 and 1")
        if self.noise < 0 or self.strain < 0:
            raise ValueError("noise and strain must not be negative")

    @property
    def hosts(self) -> int:
        """The default number of hosts. A cluster with TiDB has one per store, and no host spans two zones."""
        return min(self.stores, MAX_HOSTS_PER_ZONE * max(1, self.zones)) if self.tidb else 1

    def build_zone_label(self, number: int) -> dict[str, str]:
        """Return the zone label for the store or PD member with this number; empty without zones."""
        return {"zone": f"zone-{ascii_lowercase[number % self.zones]}"} if self.zones else {}


class SimKernel(SimTimeline):
    """The clock, random streams and change notifications shared by all parts of a world.

    Any state change that other parts depend on must happen inside `with kernel.change():`. Counters are first brought
    up to date at their old rates. After the change, the registered refreshers run in registration order.
    """

    def __init__(self, spec: ClusterSpec) -> None:
        super().__init__()
        self.spec = spec
        self.raft_settings = spec.raft  # shared by all stores; a demo may change them
        self.chance = RandomStreams(spec.seed)
        self.strain = CpuShortage(self.chance("strain"), spec.strain)
        self.version = 0  # incremented on every change, to invalidate cached values
        self.counter_updaters: list[Action] = []
        self.refreshers: list[Action] = []
        self._depth = 0
        self._is_settled = True  # false during a change and its refreshers
        self._caches: list[dict[Any, Any]] = []

    def cache_between_changes[T, *Ts](self, compute: Callable[[*Ts], T]) -> Callable[[*Ts], T]:
        """Return a function that reuses the results of `compute` until the next change.

        `compute` must not depend on the time or draw random numbers. Nothing is cached while a change is in progress.
        """
        results: dict[tuple[*Ts], T] = {}
        self._caches.append(results)

        def get_result(*arguments: *Ts) -> T:
            if not self._is_settled:
                return compute(*arguments)
            if (result := results.get(arguments)) is None:
                result = results[arguments] = compute(*arguments)
            return result

        return get_result

    def get_wall_time(self, at: float | None = None) -> float:
        """Convert a simulation time to Unix time. Defaults to the current time."""
        return self.spec.epoch + (self.now if at is None else at)

    def get_wall_time_ns(self, at: float | None = None) -> int:
        """Convert a simulation time to Unix nanoseconds, with microsecond precision."""
        return round(self.get_wall_time(at) * 1e6) * 1000

    @contextmanager
    def change(self) -> Iterator[None]:
        """Wrap a state change. When changes are nested, the refreshers run once, after the outermost one."""
        if self._depth == 0:
            self.update_counters()
        self._depth += 1
        was_settled = self._is_settled
        self._is_settled = False
        for results in self._caches:
            results.clear()
        try:
            yield
        finally:
            self._depth -= 1
            self.version += 1
            if self._depth == 0:
                for refresh in self.refreshers:
                    refresh()
            self._is_settled = was_settled

    def update_counters(self) -> None:
        """Bring all counters up to date at their current rates."""
        for settle in self.counter_updaters:
            settle()

    def note_change(self) -> None:
        """Run the refreshers for a change that was made outside of `change()`."""
        with self.change():
            pass

    def repeat(self, period: float, phase: float, action: Callable[[], None]) -> None:
        """Run `action` after `phase` seconds, and then every `period` seconds."""

        def run_again() -> None:
            self.call_later(period, run_again)
            action()

        self.call_later(phase, run_again)


def format_rfc3339(wall: float) -> str:
    """Format Unix seconds as Docker and PD do: RFC 3339 in UTC, with up to nine fractional digits."""
    return format_rfc3339_ns(round(wall * 1e6) * 1000)


@lru_cache(maxsize=1024)  # Start times and heartbeats appear in many responses.
def format_rfc3339_ns(wall_ns: int) -> str:
    """Format Unix nanoseconds as RFC 3339 in UTC, without trailing zeros."""
    seconds, rest = divmod(wall_ns, 1_000_000_000)
    text = datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S")
    fraction = f"{rest:09d}".rstrip("0")
    return f"{text}.{fraction}Z" if fraction else f"{text}Z"
