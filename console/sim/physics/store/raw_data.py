"""Models RawKV data: committed values, follower lag and planted consistency bugs.

There is one copy of the data, `committed`. A replica is modeled only by how it differs from that copy. Code that tests
`self.bug` runs only if the cluster spec plants that bug.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Mapping
from enum import StrEnum
from typing import NamedTuple

from msgspec import Struct, field

from console.sim.physics.kernel.kernel import PlantedBug, SimKernel

from .raft import Raft
from .region import Region

AWAKE_S = 20.0  # idle time before a region hibernates
RETRY_S = 0.25  # interval between commit attempts
SERVICE_S = 0.0002  # request processing time in a healthy store
LATE_COPY_S = 1.0  # lost-write bug: delay from acknowledgment to replication
DOUBLED_SHARE = 0.05  # double-swap bug: fraction of swaps applied twice


class RegionError(StrEnum):
    """The fields of `errorpb.Error` that a simulated store sets."""

    NOT_LEADER = "not_leader"
    REGION_NOT_FOUND = "region_not_found"
    KEY_NOT_IN_REGION = "key_not_in_region"
    EPOCH_NOT_MATCH = "epoch_not_match"
    STALE_COMMAND = "stale_command"
    STORE_NOT_MATCH = "store_not_match"
    DISK_FULL = "disk_full"


class Swap(Struct, frozen=True):
    """The condition of a compare-and-swap."""

    expected_value: bytes | None  # None if the key must not exist


class RawRequest(Struct, frozen=True):
    """A RawKV request: a read of the range [`start`, `end`), or a write of `changes`, where None deletes a key."""

    region: int
    version: int
    store: int  # the store ID that the client expects to reach
    start: bytes
    end: bytes = b""
    changes: Mapping[bytes, bytes | None] | None = None
    swap: Swap | None = None  # if set, the changes apply only if the value at `start` is the expected one
    is_stale: bool = False  # any replica may respond with the data that it has
    is_replica_read: bool = False  # a follower may respond once it has caught up with the leader
    is_load: bool = True  # false for checksums and probes that are not counted as client requests


class RawResponse(Struct, frozen=True):
    error: RegionError | None = None
    found: dict[bytes, bytes] = field(default_factory=dict)  # the pairs read, or a swap's previous value
    leader: tuple[int, int] | None = None  # (store ID, peer ID), if known


class _Write(NamedTuple):
    """A committed write, with the value that it replaced."""

    at: float
    key: bytes
    old_value: bytes | None


class RawData:
    """Serves RawKV requests. It schedules no events and draws no random numbers until the first request."""

    def __init__(self, kernel: SimKernel, raft: Raft) -> None:
        self.kernel = kernel
        self.raft = raft
        self.bug = kernel.spec.bug
        self.committed: dict[bytes, bytes] = {}
        # Stale values held by each lagging store.
        self._outdated_values: dict[int, dict[bytes, bytes | None]] = defaultdict(dict)
        self._newest_writes: dict[int, _Write] = {}  # by region
        # State of the planted bugs:
        self._deposed_leaders: dict[int, int] = {}  # DEPOSED_READ: region -> former leader, unaware of the election
        self._unreplicated_writes: dict[int, deque[_Write]] = defaultdict(deque)  # LOST_WRITE: by region
        self._lost_keys: dict[int, set[bytes]] = defaultdict(set)  # LOST_ROW: by store
        raft.on_leader.append(self._handle_new_leader)

    def serve(self, store: int, request: RawRequest, reply: Callable[[RawResponse], None]) -> None:
        """Serve a request that has reached a store.

        `reply` is called at most once, possibly later. A proposed write proceeds even if the client has stopped
        waiting.
        """
        counters = self.raft.stores[store].counters
        if request.is_load:
            counter = counters.get if request.changes is None else counters.put
            counter.add(1, SERVICE_S)

        error = self._check_route(store, request)
        if error is not None:
            reply(RawResponse(error))
            return

        region = self.raft.regions[request.region]
        region.awake_until = self.kernel.now + AWAKE_S
        if request.changes is None:
            response = self._serve_read_locally(region, store, request)
        else:
            response = self._serve_write_locally(region, store, request)

        if response is None:
            self._propose(region, request, reply)
        else:
            reply(response)

    def _serve_read_locally(self, region: Region, store: int, request: RawRequest) -> RawResponse | None:
        """Return the response to a read, or None if it has to go through Raft."""
        if request.is_stale:
            return self._read_own_data(region, store, request)
        if self.bug is PlantedBug.DEPOSED_READ and self._deposed_leaders.get(region.id) == store:
            if not self._can_reach_leader(region, store):
                return self._read_own_data(region, store, request)
            self._catch_up(region, store)

        if region.leader != store:
            if request.is_replica_read:
                return self._read_as_follower(region, store, request)
            return self._build_not_leader_response(region, store)
        # A leader that lost quorum keeps serving reads until its lease expires.
        if region.healthy or self.kernel.now < region.lost_at + self.kernel.raft_settings.lease_s:
            return self._apply(region, request)
        return None

    def _serve_write_locally(self, region: Region, store: int, request: RawRequest) -> RawResponse | None:
        """Return the response to a write, or None if it has to go through Raft."""
        if region.leader != store:
            return self._build_not_leader_response(region, store)
        adds_data = request.changes is not None and any(request.changes.values())
        if adds_data and self.raft.stores[store].disk.full:
            return RawResponse(RegionError.DISK_FULL)
        if self.bug is PlantedBug.LOST_WRITE:  # acknowledged before it is replicated
            return self._apply(region, request)
        return None

    def _build_not_leader_response(self, region: Region, store: int) -> RawResponse:
        if region.leader and self.raft.is_linked(store, region.leader):
            return RawResponse(RegionError.NOT_LEADER, leader=(region.leader, region.peers[region.leader]))
        return RawResponse(RegionError.NOT_LEADER)

    def _check_route(self, store: int, request: RawRequest) -> RegionError | None:
        region = self.raft.regions.get(request.region)
        if request.store != store:
            return RegionError.STORE_NOT_MATCH
        if region is None or store not in region.peers:
            return RegionError.REGION_NOT_FOUND
        if request.version != region.version:
            return RegionError.EPOCH_NOT_MATCH
        keys = request.changes or [request.start]
        if not all(region.holds(key) for key in keys):
            return RegionError.KEY_NOT_IN_REGION
        return None

    def _propose(self, region: Region, request: RawRequest, reply: Callable[[RawResponse], None]) -> None:
        """Propose a request and commit it once the leader has quorum.

        If the leader is replaced first, the client cannot know the outcome. The new leader applies the entry only if
        the followers had already received it.
        """
        store = region.leader
        term = region.term
        has_reached_followers = region.healthy

        def try_commit() -> None:
            if region.id not in self.raft.regions or region.version != request.version:
                reply(RawResponse(RegionError.EPOCH_NOT_MATCH))
            elif (region.leader, region.term) != (store, term):
                if has_reached_followers:
                    self._apply(region, request)
                reply(RawResponse(RegionError.STALE_COMMAND))
            elif region.healthy and not self.raft.stores[store].disk.hung:
                reply(self._apply(region, request))
            else:
                self.kernel.call_later(RETRY_S, try_commit)

        self.kernel.call_later(self.estimate_commit_delay(region), try_commit)

    def estimate_commit_delay(self, region: Region) -> float:
        """Return the seconds until the leader and the fastest majority have persisted an entry."""
        raft = self.raft
        leader = region.leader
        delays = []
        for store in region.peers:
            if raft.is_linked(leader, store):
                wire_s = 0.0 if store == leader else raft.get_wire_delay(leader, store)
                delays.append(raft.stores[store].disk.sync_s + wire_s)
        delays.sort()
        return max([raft.stores[leader].disk.sync_s, *delays[: region.majority]])

    def _apply(self, region: Region, request: RawRequest) -> RawResponse:
        if request.changes is None:
            return self._read_committed(region, region.leader, request)
        current_value = self.committed.get(request.start)
        if request.swap is None or request.swap.expected_value == current_value:
            for key, value in request.changes.items():
                self.commit(region, key, value)
            may_double = request.swap is not None and self.bug is PlantedBug.DOUBLE_SWAP
            if may_double and self.kernel.chance("raw").random() < DOUBLED_SHARE:
                return self._apply(region, request)  # the client receives the second response
        return RawResponse(found={} if current_value is None else {request.start: current_value})

    def read_as_of(self, region: Region, key: bytes, at: float) -> bytes | None:
        """Return a recent value of a key. Only the region's newest write can be hidden."""
        write = self._newest_writes.get(region.id)
        if write is not None and write.key == key and write.at > at:
            return write.old_value
        return self.committed.get(key)

    def commit(self, region: Region, key: bytes, value: bytes | None) -> None:
        """Apply a write that has reached a majority. None deletes the key."""
        old_value = self.committed.get(key)
        for store in region.peers:
            if self._can_reach_leader(region, store):
                self._catch_up(region, store)
            else:
                self._outdated_values[store].setdefault(key, old_value)

        write = _Write(self.kernel.now, key, old_value)
        self._newest_writes[region.id] = write
        if self.bug is PlantedBug.LOST_WRITE:
            self._replicate_late(region, write)
        self._set_value(key, value)

    def set_back(self, region: Region, earlier_values: Mapping[bytes, bytes]) -> None:
        """Roll a region back to `earlier_values`, an earlier copy of `committed`."""
        for key in {*self.committed, *earlier_values}:
            if region.holds(key):
                self._set_value(key, earlier_values.get(key))

    def _set_value(self, key: bytes, value: bytes | None) -> None:
        for lost_keys in self._lost_keys.values():
            lost_keys.discard(key)
        if value is None:
            self.committed.pop(key, None)
        else:
            self.committed[key] = value

    # -- replicas --------------------------------------------------------------------------------------------------

    def _can_reach_leader(self, region: Region, store: int) -> bool:
        return bool(region.leader) and self.raft.is_linked(region.leader, store)

    def _catch_up(self, region: Region, store: int) -> None:
        """Bring a store's replica of the region up to date. The store must be able to reach the leader.

        If the store is a former leader that missed the election, it also stops acting as the leader.
        """
        missed_keys = [key for key in self._outdated_values[store] if region.holds(key)]
        for key in missed_keys:
            del self._outdated_values[store][key]
        if missed_keys and self.bug is PlantedBug.LOST_ROW:
            self._lose_oldest_key(region, store)
        if self._deposed_leaders.get(region.id) == store:
            del self._deposed_leaders[region.id]

    def _read_as_follower(self, region: Region, store: int, request: RawRequest) -> RawResponse:
        if self.bug is PlantedBug.STALE_FOLLOWER and request.is_load:
            return self._read_own_data(region, store, request)
        if not region.healthy or not self._can_reach_leader(region, store):
            return RawResponse(RegionError.NOT_LEADER)
        self._catch_up(region, store)
        return self._read_committed(region, store, request)

    def _read_committed(self, region: Region, store: int, request: RawRequest) -> RawResponse:
        """Read the latest values, except for the keys that the store has lost."""
        overrides: dict[bytes, bytes | None] = dict.fromkeys(self._lost_keys[store])
        return RawResponse(found=_select_range(self.committed, region, request, overrides))

    def _read_own_data(self, region: Region, store: int, request: RawRequest) -> RawResponse:
        """Read from the local replica. A follower sees the latest write only after the next write or heartbeat."""
        outdated_values = self._outdated_values[store]
        if self._can_reach_leader(region, store):
            self._catch_up(region, store)
            write = self._newest_writes.get(region.id)
            if store != region.leader and write is not None:
                is_before_heartbeat = self.kernel.now < write.at + self.kernel.raft_settings.heartbeat_s
                outdated_values = {write.key: write.old_value} if is_before_heartbeat else {}
        return RawResponse(found=_select_range(self.committed, region, request, outdated_values))

    # -- planted bugs ----------------------------------------------------------------------------------------------

    def _lose_oldest_key(self, region: Region, store: int) -> None:
        region_keys = [key for key in self.committed if region.holds(key)]
        if region_keys:
            self._lost_keys[store].add(region_keys[0])

    def _replicate_late(self, region: Region, write: _Write) -> None:
        """Simulate late replication for the planted `LOST_WRITE` bug.

        The write is tracked as existing only on the leader. While the region is healthy, writes older than
        `LATE_COPY_S` count as replicated and are no longer tracked.
        """
        unreplicated = self._unreplicated_writes[region.id]
        unreplicated.append(write)
        while region.healthy and unreplicated[0].at < self.kernel.now - LATE_COPY_S:
            unreplicated.popleft()

    def _handle_new_leader(self, region: Region, old_leader: int) -> None:
        """Apply the effects of a planted bug when a region elects a leader that the old leader cannot reach.

        The old leader is recorded as unaware of the election, and the writes that it had not replicated are rolled
        back.
        """
        unreplicated = self._unreplicated_writes.pop(region.id, ())
        if self.bug is None or not old_leader or self.raft.is_linked(old_leader, region.leader):
            return
        self._deposed_leaders[region.id] = old_leader
        for write in reversed(unreplicated):
            if write.at >= region.lost_at - LATE_COPY_S:
                self._set_value(write.key, write.old_value)


def _select_range(
    committed_values: Mapping[bytes, bytes],
    region: Region,
    request: RawRequest,
    overrides: Mapping[bytes, bytes | None],
) -> dict[bytes, bytes]:
    """Return the requested key-value pairs in key order. `overrides` replace committed values, and None hides a key."""
    start = request.start
    end = request.end
    is_single_key = end == start + b"\0"
    known_keys = [start] if is_single_key else {*committed_values, *overrides}

    keys = [key for key in known_keys if start <= key and region.holds(key)]
    if end:
        keys = [key for key in keys if key < end]

    pairs = {}
    for key in sorted(keys):
        value = overrides.get(key, committed_values.get(key))
        if value is not None:
            pairs[key] = value
    return pairs
