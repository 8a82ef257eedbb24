"""Recommends valid TiKV and PD election and lease settings that shorten failover."""

from collections.abc import Mapping

from msgspec import Struct

from console.model.cluster import Cluster
from console.util.formatting import join_words
from console.util.structs import replace

from .election_settings import (
    PdSettings,
    RaftSettings,
    find_deciding,
    find_slowest,
    read_pd_settings,
    read_raft_settings,
)

TARGET_ELECTION_MS = 2000
MIN_TICK_MS = 100  # every awake region is ticked, so a shorter interval costs too much CPU
MIN_SPEEDUP = 1.5  # a smaller gain does not justify a rolling restart
TARGET_PD_ELECTION_MS = 1000
TARGET_PD_LEASE_S = 2  # etcd's minimum lease is 1.5 election intervals, rounded up to seconds
PD_TICKS_PER_ELECTION = 10  # etcd requires at least 5
TICK_KEY = "raftstore.raft-base-tick-interval"
LEASE_KEY = "raftstore.raft-store-max-leader-lease"
HEARTBEATS_PER_ELECTION = 2  # during a rollout, an unchanged leader must send this many within a new election timeout
MAX_STEP_RATIO = 0.9  # maximum ratio between the tick intervals of consecutive rollout steps
STALE_READ_WARNING = (
    "No store's lease may outlast another store's election timeout, or it can serve stale reads (`finding-stale-read`)."
)
RESTART_WARNING = (
    "Changing the lease requires a restart: TiKV accepts and reports an online change (SET CONFIG), but existing "
    "regions keep the old lease (`finding-online-lease`)."
)
ORDER_WARNING = "Another order, or SET CONFIG, allows stale reads. Reverse the order to roll back."
PD_ROLLOUT = "Restart one PD member at a time, with all keys changed together."


class ElectionSettings(Struct, frozen=True):
    stores: Mapping[str, RaftSettings] = {}
    pd: PdSettings | None = None

    @classmethod
    def read(cls, cluster: Cluster) -> ElectionSettings:
        """Return the settings that the cluster has reported so far."""
        return cls(read_raft_settings(cluster), read_pd_settings(cluster))

    @property
    def slowest_store(self) -> RaftSettings | None:
        """The settings that determine the longest possible election after one store fails."""
        return find_slowest(self.stores)

    @property
    def has_lease_conflict(self) -> bool:
        """Whether a reported lease outlasts an election timeout, so that a deposed leader can still serve reads.

        False proves safety only for stores that were started with these settings; see `may_have_lease_conflict`.
        """
        return any(self._outlasts_election(each.lease_s) for each in self.stores.values())

    @property
    def may_have_lease_conflict(self) -> bool:
        """Whether there is a lease conflict, or would be one if a reported lease was changed online."""
        return any(self._outlasts_election(each.max_lease_s) for each in self.stores.values())

    def _outlasts_election(self, lease_s: float) -> bool:
        return any(lease_s >= each.min_election_s for each in self.stores.values())


class Recommendation(Struct, frozen=True):
    """A complete set of settings, with its expected effect."""

    settings: tuple[str, ...]  # in `--set` syntax
    effect: str  # an imperative clause
    trade_off: str
    rollout: str

    def describe(self) -> str:
        """Return the recommendation as one paragraph, without the final period."""
        rollout = self.rollout.removesuffix(".")
        return f"{self.effect}: set {join_words(self.settings)}. Trade-off: {self.trade_off}. {rollout}"


def recommend_for_stores(settings: ElectionSettings) -> Recommendation | None:
    """Return settings that shorten Raft elections; None if they are short already, or were not read.

    Only the tick interval changes, because TiKV requires the same number of election ticks on all stores. It refuses
    a lease longer than the election timeout minus one tick, so the lease shrinks too.
    """
    current = find_deciding(settings.stores)
    if current is None:
        return None
    tick_ms = max(MIN_TICK_MS, TARGET_ELECTION_MS // current.min_election_ticks)
    if _to_ms(current.tick_s) < MIN_SPEEDUP * tick_ms:
        return None
    stores = settings.stores.values()
    lease_ms = min(min(_to_ms(each.lease_s), (each.election_ticks - 1) * tick_ms) for each in stores)
    tuned = replace(current, tick_s=tick_ms / 1000, lease_s=lease_ms / 1000)
    before = format_range(current.min_election_s, current.max_election_s)
    after = format_range(tuned.min_election_s, tuned.max_election_s)
    pause = f"{tuned.min_election_s:g}s"
    return Recommendation(
        settings=(f"{TICK_KEY}={tick_ms}ms", f"{LEASE_KEY}={lease_ms}ms"),
        effect=f"shorten Raft elections from {before} to {after}",
        trade_off=f"a pause of about {pause} can cause an election, and more frequent ticks use more CPU",
        rollout=" ".join(_describe_store_rollout(current, tuned)),
    )


def advise_on_leases(settings: ElectionSettings) -> list[str]:
    """Return advice if the stores' leases allow stale reads, or might after an online change."""
    if settings.has_lease_conflict:
        problem = "shorten the longest leader lease"
    elif settings.may_have_lease_conflict:
        problem = "election timeouts differ between stores, so check that each store was started with its lease"
    else:
        return []
    return [f"{problem}. {STALE_READ_WARNING} {RESTART_WARNING.removesuffix('.')}"]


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
    """Return the steps for changing a running cluster from `before` to `after`, in order. Empty if they are equal."""
    steps = list[str]()
    if set(before.stores.values()) != set(after.stores.values()):
        old = find_deciding(before.stores)
        new = _find_earliest_election(after)
        if old is not None and new is not None:
            steps += _list_store_steps(old, new)
    if before.pd != after.pd:
        steps.append(PD_ROLLOUT)
    return steps


def _find_earliest_election(settings: ElectionSettings) -> RaftSettings | None:
    return min(settings.stores.values(), key=lambda each: each.min_election_s, default=None)


def _list_store_steps(old: RaftSettings, new: RaftSettings) -> list[str]:
    """Return the rolling restarts in an order that never lets a lease outlast another store's election timeout."""
    changes = [f"the tick interval at {tick_ms}ms" for tick_ms in list_intermediate_ticks(old, new)]
    if replace(old, tick_s=new.tick_s, lease_s=new.lease_s) != new:
        changes.append("all new settings except the lease")
    elif old.tick_s != new.tick_s:
        changes.append(f"the tick interval at {_to_ms(new.tick_s)}ms")
    lease = f"the lease at {_to_ms(new.lease_s)}ms"
    changes = [*changes, lease] if new.min_election_s > old.min_election_s else [lease, *changes]
    return [f"Do a rolling restart with {change}." for change in changes]


def _describe_store_rollout(old: RaftSettings, new: RaftSettings) -> list[str]:
    return [*_list_store_steps(old, new), ORDER_WARNING, RESTART_WARNING, STALE_READ_WARNING]


def list_intermediate_ticks(old: RaftSettings, new: RaftSettings) -> list[int]:
    """Return the tick intervals in milliseconds that a rollout must pass through to avoid elections, in order.

    During a step, stores with the longer and the shorter tick run side by side. The shorter election timeout must still
    span `HEARTBEATS_PER_ELECTION` heartbeats at the longer tick, which gives the smallest safe ratio between the two.
    """
    slow, fast = sorted((old, new), key=lambda each: each.tick_s, reverse=True)
    min_ratio = HEARTBEATS_PER_ELECTION * slow.heartbeat_ticks / fast.min_election_ticks
    if min_ratio >= MAX_STEP_RATIO:
        return []  # heartbeats are so rare that no practical number of steps helps

    # Shrink the tick, by at most half per step, until the shortest one is within the safe ratio.
    steps = list[int]()
    tick_ms = _to_ms(slow.tick_s)
    while _to_ms(fast.tick_s) < round(min_ratio * tick_ms):
        tick_ms = round(max(0.5, min_ratio) * tick_ms)
        if tick_ms > _to_ms(fast.tick_s):
            steps.append(tick_ms)
    return steps if slow is old else steps[::-1]


def format_range(shortest_s: float, longest_s: float) -> str:
    """Return a range such as `10–20s`."""
    return f"{shortest_s:g}–{longest_s:g}s"


def _to_ms(seconds: float) -> int:
    return round(1000 * seconds)
