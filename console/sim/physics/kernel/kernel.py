"""The specification of a simulated cluster, and the kernel that all its parts share: time, chance and changes."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from enum import StrEnum
from string import ascii_lowercase
from typing import Literal

from msgspec import Struct

from console.model.election_settings import PdSettings, RaftSettings

from .event_queue import Action, SimTimeline, SimTimer
from .noise import CpuShortage, RandomStreams

MIB = 1 << 20
REGIONS_A_STORE = 4
GIB = 1 << 30


class PlantedBug(StrEnum):
    """A defect of the simulated cluster, for the consistency check or an experiment to find."""

    LOST_WRITE = "lost-write"  # a leader acknowledges a write before its followers have it
    DEPOSED_READ = "deposed-read"  # a leader that was cut off goes on answering reads after the election
    DOUBLE_SWAP = "double-swap"  # some swaps are applied twice
    SNAPSHOT_PANIC = "snapshot-panic"  # a store panics when another has returned and needs a snapshot from it
    LOST_ROW = "lost-row"  # a follower that catches up after an absence loses an old key
    STALE_FOLLOWER = "stale-follower"  # a follower answers a replica read without asking its leader
    TIMESTAMP_FALLBACK = "timestamp-fallback"  # a new leader of PD begins below the timestamps of the one before
    LEADERS_STAY_AWAY = "leaders-stay-away"  # PD gives no leaders back to a store that has lost its own


class ClusterSpec(Struct, frozen=True):
    """The cluster to build. Raises ValueError for a cluster that cannot exist.

    The defaults are those of the product's Compose file (3 PD, 3 TiKV, one go-ycsb). Regions are split beforehand, so
    that every store leads its share, and the target is well under capacity, so that steady state is calm
    (docs/facts/tikv.md 4.5, 7.6).
    """

    seed: int = 1
    project: str = "tikvlab"
    members: int = 3
    stores: int = 3
    zones: int = 0  # stores and PD members are assigned round-robin; 0 disables zone labels
    regions: int = 12
    replicas: int = 3
    threads: int = 8  # as in tests/records/
    target: int | None = 3000  # operations/s; None or 0: as fast as possible
    records: int = 20_000
    read_share: float = 0.5  # workload A
    mode: Literal["raw", "txn"] = "raw"
    connections: int = 4  # tikv.conncount; docs/facts/tikv.md 4.2 asks for 2-8 in a lab
    noise: float = 1.0  # 0: none, 1: as recorded
    strain: float = 0.0  # how short of CPU time the simulated host is; 1: as recorded on a busy one
    metrics: bool = True  # whether stores serve /metrics
    separator: str = "-"  # container names tikvlab-tikv0-1 (new Compose) or tikvlab_tikv0_1 (old)
    subnet: str = "172.23.0"  # first three numbers of the container network, a /24
    epoch: float = 1_795_180_000.0  # Unix time at which the world begins
    store_memory: int = GIB  # enough for a build without debug sections
    store_cores: float = 0.0  # Compose `cpus`; 0: no limit. Where it is set the engine refuses --cpu-quota (409)
    store_disk: int = 100 * GIB
    host_cores: int = 4
    host_memory: int = 24 * GIB
    balanced: bool = True  # False: every leader starts on the first store, as with one unsplit region
    bug: PlantedBug | None = None
    raft: RaftSettings = RaftSettings()  # with which the stores start
    pd: PdSettings = PdSettings()

    def __post_init__(self) -> None:
        """Refuse impossible sizes, and name the field."""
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

    def build_zone_label(self, number: int) -> dict[str, str]:
        """Return the zone label for the store or PD member with this number; empty without zones."""
        return {"zone": f"zone-{ascii_lowercase[number % self.zones]}"} if self.zones else {}


class SimKernel:
    """The time and the changes of one world, shared by all its parts.

    Everything that changes something on which others depend does so inside `change()`. Before the change, counters are
    updated with the old rates; after it, every part refreshes itself, in the order of registration.
    """

    def __init__(self, spec: ClusterSpec) -> None:
        self.spec = spec
        self.raft_settings = spec.raft  # of all stores; a demo may change them
        self.timeline = SimTimeline()
        self.chance = RandomStreams(spec.seed)
        self.strain = CpuShortage(self.chance("strain"), spec.strain)
        self.version = 0  # grows with every change: values derived from the world are valid for one version
        self.counter_updaters: list[Action] = []
        self.refreshers: list[Action] = []
        self._depth = 0

    @property
    def now(self) -> float:
        """Seconds since the world began."""
        return self.timeline.now

    def call_later(self, delay: float, action: Action) -> SimTimer:
        """Run `action` in `delay` seconds."""
        return self.timeline.call_later(delay, action)

    def get_wall_time(self, at: float | None = None) -> float:
        """Return the Unix time of a moment of the world; the default is the present one."""
        return self.spec.epoch + (self.now if at is None else at)

    def get_wall_time_ns(self, at: float | None = None) -> int:
        """Return the same in whole nanoseconds."""
        return round(self.get_wall_time(at) * 1e6) * 1000

    @contextmanager
    def change(self) -> Iterator[None]:
        """Wrap a change of the world. Nested changes are taken in together, at the end of the outermost one."""
        if self._depth == 0:
            self.update_counters()
        self._depth += 1
        try:
            yield
        finally:
            self._depth -= 1
            self.version += 1
            if self._depth == 0:
                for refresh in self.refreshers:
                    refresh()

    def update_counters(self) -> None:
        """Update every counter to the present time, at its present rate."""
        for settle in self.counter_updaters:
            settle()

    def note_change(self) -> None:
        """Report a change that the caller has already made."""
        with self.change():
            pass

    def repeat(self, period: float, phase: float, action: Callable[[], None]) -> None:
        """Run `action` at `phase`, `phase` + `period` and so on, without end."""

        def run_again() -> None:
            self.call_later(period, run_again)
            action()

        self.call_later(phase, run_again)


def format_rfc3339(wall: float) -> str:
    """Format Unix seconds as the engine and PD do: UTC, nine digits without trailing zeros, `Z`."""
    return format_rfc3339_ns(round(wall * 1e6) * 1000)


def format_rfc3339_ns(wall_ns: int) -> str:
    """Format whole nanoseconds in the same way."""
    seconds, rest = divmod(wall_ns, 1_000_000_000)
    text = datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S")
    fraction = f"{rest:09d}".rstrip("0")
    return f"{text}.{fraction}Z" if fraction else f"{text}Z"
