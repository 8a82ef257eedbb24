"""Recommends election and lease settings that shorten a failover, and that TiKV and PD accept as they are."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from console.util.formatting import join_words

from .cluster import Cluster
from .election_settings import PdSettings, RaftSettings, find_slowest, read_pd_settings, read_raft_settings

TARGET_ELECTION_MS = 2000
MIN_TICK_MS = 100  # every awake region is ticked, so a shorter interval costs too much CPU
MIN_SPEEDUP = 1.5  # a smaller gain does not justify a rolling restart
TARGET_PD_ELECTION_MS = 1000
TARGET_PD_LEASE_S = 2  # etcd's minimum lease is 1.5 election intervals, rounded up to seconds
PD_TICKS_PER_ELECTION = 10  # etcd requires at least 5
TICK_KEY = "raftstore.raft-base-tick-interval"
LEASE_KEY = "raftstore.raft-store-max-leader-lease"
STALE_READ_WARNING = (
    "No store's lease may outlast another store's election timeout, or it can serve stale reads (`finding-stale-read`)."
)
SHORTER_ROLLOUT = (
    "Roll out the shorter lease to all stores first, then the shorter election timeout. Reverse the order to roll back."
)
LONGER_ROLLOUT = (
    "Roll out the longer election timeout to all stores first, then the longer lease. Reverse the order to roll back."
)
PD_ROLLOUT = "Restart one PD member at a time, with all keys changed together."


class ElectionSettings(Struct, frozen=True):
    """The settings that were read from a cluster."""

    stores: Mapping[str, RaftSettings] = {}
    pd: PdSettings | None = None

    @classmethod
    def read(cls, cluster: Cluster) -> ElectionSettings:
        """Return the settings that the cluster has reported so far."""
        return cls(read_raft_settings(cluster), read_pd_settings(cluster))

    @property
    def slowest_store(self) -> RaftSettings | None:
        """The settings of the store with the longest election timeout."""
        return find_slowest(self.stores)

    @property
    def has_lease_conflict(self) -> bool:
        """Whether one store can still serve reads under its lease after the others have elected a new leader."""
        longest_lease_s = max((each.lease_s for each in self.stores.values()), default=0.0)
        return any(longest_lease_s >= each.min_election_s for each in self.stores.values())


class Recommendation(Struct, frozen=True):
    """A complete set of settings, with its expected effect."""

    settings: tuple[str, ...]  # as `--set` takes them
    effect: str  # a clause in the imperative
    trade_off: str
    rollout: str

    def describe(self) -> str:
        """Return it as one paragraph, without the final period."""
        rollout = self.rollout.removesuffix(".")
        return f"{self.effect}: set {join_words(self.settings)}. Trade-off: {self.trade_off}. {rollout}"


def recommend_for_stores(settings: ElectionSettings) -> Recommendation | None:
    """Return settings that shorten Raft elections; None if they are short already, or were not read.

    Only the tick interval changes, because TiKV requires the same number of election ticks on all stores. It refuses
    a lease longer than the election timeout minus one tick, so the lease shrinks too.
    """
    slowest = settings.slowest_store
    if slowest is None:
        return None
    tick_ms = max(MIN_TICK_MS, TARGET_ELECTION_MS // slowest.min_election_ticks)
    if _to_ms(slowest.tick_s) < MIN_SPEEDUP * tick_ms:
        return None
    stores = settings.stores.values()
    lease_ms = min(min(_to_ms(each.lease_s), (each.election_ticks - 1) * tick_ms) for each in stores)
    shortest_s = tick_ms * slowest.min_election_ticks / 1000
    before = format_range(slowest.min_election_s, slowest.max_election_s)
    after = format_range(shortest_s, tick_ms * slowest.max_election_ticks / 1000)
    return Recommendation(
        settings=(f"{TICK_KEY}={tick_ms}ms", f"{LEASE_KEY}={lease_ms}ms"),
        effect=f"shorten Raft elections from {before} to {after}",
        trade_off=f"a pause of about {shortest_s:g}s can cause an election, and more frequent ticks use more CPU",
        rollout=f"{SHORTER_ROLLOUT} {STALE_READ_WARNING}",
    )


def recommend_for_pd(settings: ElectionSettings) -> Recommendation | None:
    """Return settings that shorten a PD failover; None if it is short already, or they were not read."""
    current = settings.pd
    if current is None:
        return None
    election_ms = min(_to_ms(current.election_s), TARGET_PD_ELECTION_MS)
    tick_ms = min(_to_ms(current.tick_s), max(1, election_ms // PD_TICKS_PER_ELECTION))
    tuned = PdSettings(tick_ms / 1000, election_ms / 1000, min(current.lease_s, TARGET_PD_LEASE_S))
    if current.min_failover_s < MIN_SPEEDUP * tuned.min_failover_s:
        return None
    before = format_range(current.min_failover_s, current.max_failover_s)
    after = format_range(tuned.min_failover_s, tuned.max_failover_s)
    return Recommendation(
        settings=(
            f"pd:election-interval={election_ms}ms",
            f"pd:tick-interval={tick_ms}ms",
            f"pd:lease={tuned.lease_s:g}",
        ),
        effect=f"shorten PD failover from {before} to {after}",
        trade_off=f"a pause or disk stall of about {tuned.election_s:g}s can replace the PD leader",
        rollout=PD_ROLLOUT,
    )


def describe_rollout(before: ElectionSettings, after: ElectionSettings) -> list[str]:
    """Return how to change a running cluster from one set of settings to the other; empty if they are the same."""
    sentences = list[str]()
    old = before.slowest_store
    new = after.slowest_store
    if old is not None and new is not None and (old.min_election_s, old.lease_s) != (new.min_election_s, new.lease_s):
        sentences += [LONGER_ROLLOUT if new.lease_s > old.lease_s else SHORTER_ROLLOUT, STALE_READ_WARNING]
    return [*sentences, PD_ROLLOUT] if before.pd != after.pd else sentences


def format_range(shortest_s: float, longest_s: float) -> str:
    """Return a range such as `10–20s`."""
    return f"{shortest_s:g}–{longest_s:g}s"


def _to_ms(seconds: float) -> int:
    return round(1000 * seconds)
