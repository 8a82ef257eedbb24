"""Models external load from additional go-ycsb containers, used by the overload and hot key faults.

Their latencies are not recorded. They consume cluster capacity and show up in store and region metrics.
"""

import re
from collections.abc import Iterable, Sequence

from msgspec import Struct

from console.model.clients.ycsb_keys import build_key
from console.sim.physics.store.raft import Raft

BASE_LATENCY_S = 0.95e-3  # baseline latency per operation, measured with 8 threads in tests/records/


class ForeignLoad(Struct, frozen=True):
    """The settings of one external load generator."""

    threads: int
    target: float  # ops/s; 0 means unlimited
    hot: bool  # all operations go to the region of record 0

    @property
    def demand(self) -> float:
        """The ops/s that this load would reach on an idle cluster."""
        free = self.threads / BASE_LATENCY_S
        return min(free, self.target) if self.target else free


def parse_foreign_load(argv: Sequence[str]) -> ForeignLoad | None:
    """Parse go-ycsb arguments, or return None if they are not a `run` command.

    Recognizes `--threads`, `--target` and the `threadcount`, `target` and `recordcount` properties.
    """
    if "run" not in argv:
        return None
    values = dict(re.findall(r"([\w.]+)=(\S+)", " ".join(argv)))
    for flag, name in (("--threads", "threadcount"), ("--target", "target")):
        if flag in argv[:-1]:
            values[name] = argv[list(argv).index(flag) + 1]

    def read_number(name: str, default: int) -> int:
        text = values.get(name, "")
        return int(text) if text.isdecimal() else default

    return ForeignLoad(
        max(1, read_number("threadcount", 1)), read_number("target", 0), read_number("recordcount", 1000) <= 1
    )


def find_hot_region(raft: Raft) -> int:
    """Return the ID of the region that contains record 0, or 0 if there is none."""
    key = build_key(0).encode()
    for region in raft.regions.values():
        if region.holds(key):
            return region.id
    return 0


class ForeignLoads:
    """All external load generators, keyed by container ID."""

    def __init__(self, raft: Raft) -> None:
        self.raft = raft
        self.by_container: dict[str, ForeignLoad] = {}

    @property
    def demand(self) -> float:
        """The total ops/s that these loads would reach on an idle cluster."""
        return sum(g.demand for g in self.by_container.values())

    def distribute_to_stores(self, ops: float) -> dict[int, float]:
        """Split the total external throughput `ops` across stores, and return ops/s by store ID."""
        demand = self.demand
        if demand <= 0 or ops <= 0:
            return {}
        served_ops: dict[int, float] = {}
        for load in self.by_container.values():
            part = ops * load.demand / demand
            for store, share in self._list_shares(load.hot):
                served_ops[store] = served_ops.get(store, 0.0) + part * share
        return served_ops

    def calculate_region_ops(self, region: int, ops: float) -> float:
        """Return the part of the total external throughput `ops` that goes to one region."""
        demand = self.demand
        if demand <= 0 or region not in self.raft.regions:
            return 0.0
        hot = find_hot_region(self.raft)
        total = 0.0
        for load in self.by_container.values():
            part = ops * load.demand / demand
            if not load.hot:
                total += part * self.raft.regions[region].weight
            elif region == hot:
                total += part
        return total

    def _list_shares(self, hot: bool) -> Iterable[tuple[int, float]]:
        if hot:
            region = self.raft.regions.get(find_hot_region(self.raft))
            return [(region.leader, 1.0)] if region is not None and region.leader else []
        return [(r.leader, r.weight) for r in self.raft.regions.values() if r.leader]
