"""The state of a simulated region."""

from console.sim.physics.kernel.event_queue import SimTimer


class Region:
    """A key range with its peers, its actual leader and the leader that PD knows about."""

    __slots__ = (
        "awake_until",
        "conf_ver",
        "election",
        "end",
        "healthy",
        "id",
        "keys",
        "leader",
        "lost_at",
        "peers",
        "pending",
        "reported_leader",
        "reported_pending",
        "size",
        "start",
        "term",
        "version",
        "weight",
    )

    def __init__(self, id: int, start: bytes, end: bytes, peers: dict[int, int]) -> None:  # noqa: A002 - PD's word
        self.id = id
        self.start = start
        self.end = end
        self.peers = peers  # store ID -> peer ID
        self.leader = 0  # store ID, or 0 if there is no leader
        self.reported_leader = 0  # store ID of the leader last reported to PD, or 0
        self.term = 6
        self.conf_ver = 2 * len(peers) - 1
        self.version = 1
        self.weight = 0.0  # fraction of the workload's operations
        self.awake_until = 0.0  # extended by raw requests, which are not part of the workload
        self.size = 20  # approximate size in MiB
        self.keys = 10_000
        self.healthy = True  # whether its leader can commit
        self.lost_at = 0.0
        self.election: SimTimer | None = None
        self.pending: set[int] = set()
        self.reported_pending: frozenset[int] = frozenset()

    def holds(self, key: bytes) -> bool:
        """Return whether the key is in the region's range."""
        return self.start <= key and (not self.end or key < self.end)

    def is_awake(self, now: float) -> bool:
        """Return whether the region has traffic that prevents hibernation."""
        return self.weight > 0 or now < self.awake_until

    @property
    def majority(self) -> int:
        """The number of peers needed to commit."""
        return len(self.peers) // 2 + 1
