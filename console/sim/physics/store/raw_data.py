"""Models RawKV data: committed values, follower lag and planted consistency bugs."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Mapping
from enum import StrEnum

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


class RawRequest(Struct, frozen=True):
    """A RawKV request: a read of the range [`start`, `end`), or a write of `changes`, where None deletes a key."""

    region: int
    version: int
    store: int  # the store ID that the client expects to reach
    start: bytes
    end: bytes = b""
    changes: Mapping[bytes, bytes | None] | None = None
    expected: tuple[bytes | None, ...] = ()  # for compare-and-swap, a 1-tuple with the expected value at `start`
    is_stale: bool = False
    is_replica_read: bool = False  # a follower may respond once it has caught up with the leader
    is_load: bool = True  # false for checksums and probes that are not counted as client requests


class RawResponse(Struct, frozen=True):
    """A store's response to a raw request."""

    error: RegionError | None = None
    found: dict[bytes, bytes] = field(default_factory=dict)  # the pairs read, or a swap's previous value
    leader: tuple[int, int] | None = None  # (store ID, peer ID), if known


class RawData:
    """Serves RawKV requests. It schedules no events and draws no random numbers until the first request."""

    def __init__(self, kernel: SimKernel, raft: Raft) -> None:
        self.kernel = kernel
        self.raft = raft
        self.bug = kernel.spec.bug
        self.committed: dict[bytes, bytes] = {}
        # Stale values held by each lagging store.
        self._outdated_values: dict[int, dict[bytes, bytes | None]] = defaultdict(dict)
        self._newest_writes: dict[int, tuple[float, bytes, bytes | None]] = {}  # by region: time, key, old value
        self._deposed_leaders: dict[int, int] = {}  # region -> former leader that is unaware of the election
        # (time, key, old value) entries by region.
        self._unreplicated_writes: dict[int, deque[tuple[float, bytes, bytes | None]]] = defaultdict(deque)
        self._lost_keys: dict[int, dict[bytes, bytes | None]] = defaultdict(dict)  # missing keys by store
        raft.on_leader.append(self._handle_new_leader)

    def serve(self, store: int, request: RawRequest, reply: Callable[[RawResponse], None]) -> None:
        """Serve a request that has reached a store.

        `reply` is called at most once, possibly later. A proposed write proceeds even if the client has stopped
        waiting.
        """
        counters = self.raft.stores[store].counters
        if request.is_load:
            (counters.get if request.changes is None else counters.put).add(1, SERVICE_S)
        if (error := self._check_route(store, request)) is not None:
            return reply(RawResponse(error))
        region = self.raft.regions[request.region]
        region.awake_until = self.kernel.now + AWAKE_S
        if request.changes is None and (request.is_stale or self._reads_as_deposed(region, store)):
            return reply(self._read_own_data(region, store, request))
        if request.changes is None and request.is_replica_read and region.leader != store:
            return reply(self._read_as_follower(region, store, request))
        if region.leader != store:
            is_known = bool(region.leader) and self.raft.is_linked(store, region.leader)
            leader = (region.leader, region.peers[region.leader]) if is_known else None
            return reply(RawResponse(RegionError.NOT_LEADER, leader=leader))
        # A leader that lost quorum keeps serving reads until its lease expires.
        if request.changes is None and (
            region.healthy or self.kernel.now < region.lost_at + self.kernel.raft_settings.lease_s
        ):
            return reply(self._apply(region, request))
        if request.changes and any(request.changes.values()) and self.raft.stores[store].disk.full:
            return reply(RawResponse(RegionError.DISK_FULL))
        if request.changes is not None and self.bug is PlantedBug.LOST_WRITE:
            return reply(self._apply(region, request))
        return self._propose(region, request, reply)

    def _check_route(self, store: int, request: RawRequest) -> RegionError | None:
        region = self.raft.regions.get(request.region)
        if request.store != store:
            return RegionError.STORE_NOT_MATCH
        if region is None or store not in region.peers:
            return RegionError.REGION_NOT_FOUND
        if request.version != region.version:
            return RegionError.EPOCH_NOT_MATCH
        return None if all(map(region.holds, request.changes or [request.start])) else RegionError.KEY_NOT_IN_REGION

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

        self.kernel.call_later(self._estimate_commit_delay(region), try_commit)

    def _estimate_commit_delay(self, region: Region) -> float:
        """Return the seconds until the leader and the fastest majority have persisted an entry."""
        raft = self.raft
        leader = region.leader
        delays = sorted(
            raft.stores[store].disk.sync_s + (raft.get_wire_delay(leader, store) if store != leader else 0.0)
            for store in region.peers
            if raft.is_linked(leader, store)
        )
        return max([raft.stores[leader].disk.sync_s, *delays[: region.majority]])

    def _apply(self, region: Region, request: RawRequest) -> RawResponse:
        if request.changes is None:
            return RawResponse(found=_select_range(self.committed, region, request, self._lost_keys[region.leader]))
        current_value = self.committed.get(request.start)
        if request.expected in ((), (current_value,)):
            for key, value in request.changes.items():
                self._commit(region, key, value)
            is_doubled = request.expected and self.bug is PlantedBug.DOUBLE_SWAP
            if is_doubled and self.kernel.chance("raw").random() < DOUBLED_SHARE:
                return self._apply(region, request)  # the client receives the second response
        return RawResponse(found={} if current_value is None else {request.start: current_value})

    def _commit(self, region: Region, key: bytes, value: bytes | None) -> None:
        old = self.committed.get(key)
        for store in region.peers:
            if not self._catch_up(region, store):
                self._outdated_values[store].setdefault(key, old)
        self._newest_writes[region.id] = self.kernel.now, key, old
        if self.bug is PlantedBug.LOST_WRITE:
            uncopied_keys = self._unreplicated_writes[region.id]
            uncopied_keys.append(self._newest_writes[region.id])
            while region.healthy and uncopied_keys[0][0] < self.kernel.now - LATE_COPY_S:
                uncopied_keys.popleft()
        self._set_value(key, value)

    def set_back(self, region: Region, earlier_values: Mapping[bytes, bytes]) -> None:
        """Roll a region back to `earlier_values`, an earlier copy of `committed`."""
        for key in [key for key in {*self.committed, *earlier_values} if region.holds(key)]:
            self._set_value(key, earlier_values.get(key))

    def _set_value(self, key: bytes, value: bytes | None) -> None:
        for lost_keys in self._lost_keys.values():
            lost_keys.pop(key, None)
        if value is None:
            self.committed.pop(key, None)
        else:
            self.committed[key] = value

    def _catch_up(self, region: Region, store: int) -> bool:
        """Bring a store's replica up to date, or return False if it cannot reach the leader."""
        if not region.leader or not self.raft.is_linked(region.leader, store):
            return False
        missed_keys = [key for key in self._outdated_values[store] if region.holds(key)]
        for key in missed_keys:
            del self._outdated_values[store][key]
        if (
            missed_keys
            and self.bug is PlantedBug.LOST_ROW
            and (region_keys := list(filter(region.holds, self.committed)))
        ):
            self._lost_keys[store][region_keys[0]] = None
        if self._deposed_leaders.get(region.id) == store:
            del self._deposed_leaders[region.id]
        return True

    def _read_as_follower(self, region: Region, store: int, request: RawRequest) -> RawResponse:
        if self.bug is PlantedBug.STALE_FOLLOWER and request.is_load:
            return self._read_own_data(region, store, request)
        if not region.healthy or not self._catch_up(region, store):
            return RawResponse(RegionError.NOT_LEADER)
        return RawResponse(found=_select_range(self.committed, region, request, self._lost_keys[store]))

    def _read_own_data(self, region: Region, store: int, request: RawRequest) -> RawResponse:
        """Read from the local replica. A follower sees the latest write only after the next write or heartbeat."""
        outdated_values = self._outdated_values[store]
        if self._catch_up(region, store) and store != region.leader and region.id in self._newest_writes:
            at, key, old = self._newest_writes[region.id]
            outdated_values = {key: old} if self.kernel.now < at + self.kernel.raft_settings.heartbeat_s else {}
        return RawResponse(found=_select_range(self.committed, region, request, outdated_values))

    def _reads_as_deposed(self, region: Region, store: int) -> bool:
        is_deposed = self.bug is PlantedBug.DEPOSED_READ and self._deposed_leaders.get(region.id) == store
        return is_deposed and not self._catch_up(region, store)

    def _handle_new_leader(self, region: Region, old_leader: int) -> None:
        uncopied_keys = self._unreplicated_writes.pop(region.id, ())
        if self.bug is None or not old_leader or self.raft.is_linked(old_leader, region.leader):
            return
        self._deposed_leaders[region.id] = old_leader
        for written_at, key, value in reversed(uncopied_keys):
            if written_at >= region.lost_at - LATE_COPY_S:
                self._set_value(key, value)


def _select_range(
    committed_values: Mapping[bytes, bytes],
    region: Region,
    request: RawRequest,
    outdated_values: Mapping[bytes, bytes | None] | None = None,
) -> dict[bytes, bytes]:
    """Return the requested key-value pairs in key order. `outdated_values` override the committed values."""
    start = request.start
    end = request.end
    outdated_values = outdated_values or {}
    known_keys = [start] if end == start + b"\0" else {*committed_values, *outdated_values}
    keys = sorted(key for key in known_keys if start <= key and (not end or key < end) and region.holds(key))
    return {key: value for key in keys if (value := outdated_values.get(key, committed_values.get(key))) is not None}
