"""The election and lease settings of a cluster, which determine how long it takes to replace a lost leader."""

import math
from collections.abc import Mapping

from msgspec import Struct

from console.model.cluster import Cluster

# Store metric names, matching the labels of `tikv_config_raftstore` (docs/facts/tikv.md 2.2).
RAFT_FIGURES = (
    "raft_base_tick_interval",
    "raft_heartbeat_ticks",
    "raft_election_timeout_ticks",
    "raft_min_election_timeout_ticks",
    "raft_max_election_timeout_ticks",
    "raft_store_max_leader_lease",
)
PD_ELECTION_PART = "election"  # the key of `Cluster.config` with `{tick_s, election_s, lease_s}`
MEASUREMENT_ERROR_S = 2.0  # an outage is sampled once per second, at both ends
CLIENT_BACKOFF_S = 1.0  # time for a client to find the new leader (docs/facts/tikv.md 2.2)


class RaftSettings(Struct, frozen=True):
    """The Raft timing of one store. The defaults are TiKV's."""

    tick_s: float = 1.0
    heartbeat_ticks: int = 2
    election_ticks: int = 10
    min_election_ticks: int = 10
    max_election_ticks: int = 20
    lease_s: float = 9.0  # as reported; existing peers keep the old lease after an online change

    @property
    def max_lease_s(self) -> float:
        """The longest leader lease that the store can hold, even if the lease setting was changed at runtime.

        At startup, TiKV rejects a lease longer than the election timeout minus one tick. The timeout and the tick
        cannot be changed at runtime, so they give an upper bound for the lease that the store started with.
        """
        return max(self.lease_s, self.tick_s * (self.election_ticks - 1))

    @property
    def heartbeat_s(self) -> float:
        """The time between a leader's heartbeats."""
        return self.tick_s * self.heartbeat_ticks

    @property
    def min_election_s(self) -> float:
        """The shortest time that a follower waits after the last heartbeat before it starts an election."""
        return self.tick_s * self.min_election_ticks

    @property
    def max_election_s(self) -> float:
        """The longest election timeout. Each follower picks a random timeout up to this value."""
        return self.tick_s * self.max_election_ticks

    @property
    def min_outage_s(self) -> float:
        """The shortest measured outage that an election can explain.

        This is less than the election timeout, which starts at the last heartbeat before the failure.
        """
        return self.min_election_s - self.heartbeat_s - MEASUREMENT_ERROR_S

    @property
    def max_outage_s(self) -> float:
        """The longest measured outage that a single election can explain."""
        return self.max_election_s + CLIENT_BACKOFF_S + MEASUREMENT_ERROR_S


class PdSettings(Struct, frozen=True):
    """The election timing of PD. The defaults are those of PD 8.5."""

    tick_s: float = 0.5
    election_s: float = 3.0
    lease_s: float = 5.0

    @property
    def effective_lease_s(self) -> float:
        """The lease that etcd grants, which is at least 1.5 election intervals, rounded up to seconds."""
        election_ticks = round(1000 * self.election_s) // max(1, round(1000 * self.tick_s))
        min_lease_s = math.ceil(round(3 * election_ticks // 2 * self.tick_s, 3))
        return max(self.lease_s, min_lease_s)

    @property
    def min_failover_s(self) -> float:
        """The shortest time to replace a failed PD leader that was also the etcd leader.

        etcd elects a new leader after one to two election intervals, and that leader extends every lease by one more
        interval. A new PD leader is elected when the lease of the old PD leader expires.
        """
        return 2 * self.election_s + self.effective_lease_s

    @property
    def max_failover_s(self) -> float:
        """The longest failover time, assuming no split vote."""
        return 3 * self.election_s + self.effective_lease_s

    @property
    def min_outage_s(self) -> float:
        """The shortest measured TSO outage that a PD failover can explain."""
        return self.min_failover_s - MEASUREMENT_ERROR_S

    @property
    def max_outage_s(self) -> float:
        """The longest measured TSO outage that a single PD failover can explain."""
        return self.max_failover_s + CLIENT_BACKOFF_S + MEASUREMENT_ERROR_S


def read_raft_settings(cluster: Cluster) -> dict[str, RaftSettings]:
    """Return the settings of each store whose metrics report them."""
    settings = dict[str, RaftSettings]()
    for name, store in cluster.stores.items():
        values = {} if store.metrics is None else store.metrics.values
        tick_s, heartbeat, election, shortest, longest, lease_s = (values.get(each, 0.0) for each in RAFT_FIGURES)
        if min(tick_s, heartbeat, election, shortest, longest, lease_s) > 0:
            settings[name] = RaftSettings(tick_s, int(heartbeat), int(election), int(shortest), int(longest), lease_s)
    return settings


def find_deciding(settings: Mapping[str, RaftSettings]) -> RaftSettings | None:
    """Return the settings of the store whose election timeout expires first, or None if none were read.

    Multi-site clusters give remote stores more election ticks, so that the others time out first. If stores differ only
    in their tick interval, a rollout is in progress, and the longest interval is used.
    """
    return min(
        settings.values(),
        key=lambda each: (each.min_election_ticks, each.max_election_ticks, -each.tick_s),
        default=None,
    )


def find_slowest(settings: Mapping[str, RaftSettings]) -> RaftSettings | None:
    """Return the settings that determine the longest possible election after one store fails.

    Returns None if no settings were read.
    """
    deciding = find_deciding(settings)
    if deciding is None:
        return None
    # Remove only one store, because several may share the same settings object.
    remaining = dict(settings)
    for name, store_settings in settings.items():
        if store_settings is deciding:
            del remaining[name]
            break
    successor = find_deciding(remaining)
    return max(deciding, successor or deciding, key=lambda each: each.max_election_s)


def read_pd_settings(cluster: Cluster) -> PdSettings | None:
    """Return the settings of the PD leader, or None if they were not read."""
    part = cluster.config.get(PD_ELECTION_PART)
    if not isinstance(part, Mapping):
        return None
    values = [part.get(name) for name in PdSettings.__struct_fields__]
    seconds = [float(value) for value in values if isinstance(value, int | float) and value > 0]
    return PdSettings(*seconds) if len(seconds) == len(values) else None
