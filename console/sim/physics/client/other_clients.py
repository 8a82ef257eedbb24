"""Foreign load: further go-ycsb containers beside the cluster's own, for overload and hot keys.

Their own results are not recorded. They take capacity from the cluster and show in the figures of stores and regions.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from msgspec import Struct

from console.model.ycsb_keys import build_key
from console.sim.physics.store.raft import Raft

BASE_LATENCY_S = 0.95e-3  # duration of an operation of one thread at usual speed, tests/records/ at 8 threads


class ForeignLoad(Struct, frozen=True):
    """One foreign load."""

    threads: int
    target: float  # 0 for as fast as possible
    hot: bool  # all operations go to the region of record 0

    @property
    def demand(self) -> float:
        """Operations/s that the load would do on an otherwise unused cluster."""
        free = self.threads / BASE_LATENCY_S
        return min(free, self.target) if self.target else free


def parse_foreign_load(argv: Sequence[str]) -> ForeignLoad | None:
    """Read a foreign load from go-ycsb's arguments.

    They are `-p threadcount=64 -p target=0 -p recordcount=1`, `--threads` and `--target`.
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
    """Return the region of record 0, or 0 if there is none."""
    key = build_key(0).encode()
    return next((r.id for r in raft.regions.values() if r.holds(key)), 0)


class ForeignLoads:
    """All foreign loads, by container id."""

    def __init__(self, raft: Raft) -> None:
        self.raft = raft
        self.by_container: dict[str, ForeignLoad] = {}

    @property
    def demand(self) -> float:
        """Operations/s that all of them would do."""
        return sum(g.demand for g in self.by_container.values())

    def distribute_to_stores(self, ops: float) -> dict[int, float]:
        """Distribute the operations/s that all of them get done, by store."""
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
        """Return the operations/s on one region."""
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
