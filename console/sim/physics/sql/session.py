"""Models what a TiDB session waits for: timestamps from PD, region leaders, and the row locks of other sessions."""

import contextlib
import math
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from console.sim.physics.network.fabric import ConnectionState, draw_wire_delay
from console.sim.physics.pd.cluster import PdCluster
from console.sim.physics.pd.member import CLIENT_PORT
from console.sim.physics.store.numbers import STORE_PORT
from console.sim.physics.store.raw_data import AWAKE_S, SERVICE_S, RawData
from console.sim.physics.store.region import Region

from .connection import POLL_S, SqlConnection
from .errors import ErrorCode, SqlError
from .server import TidbServer
from .summary import build_summary_key
from .tables import Catalog

MAX_BACKOFF_S = 40.0  # how long TiDB retries a region or PD, at the default `tidb_backoff_weight`
KEEPALIVE_S = 13.0  # `grpc-keepalive-time` plus its timeout, after which TiDB gives up on a silent store
LOCK_WAIT_TIMEOUT_S = 50.0  # the default `innodb_lock_wait_timeout`
STALENESS_S = 1.0


class Login(NamedTuple):
    user: str
    database: str = ""  # the session's default database


CONSOLE_LOGIN = Login("root")
APP_LOGIN = Login("shop", "shop")


@dataclass
class SharedState:
    """What the sessions of all TiDB servers share."""

    pd: PdCluster
    data: RawData
    catalog: Catalog
    servers: dict[str, TidbServer] = field(default_factory=dict)
    sessions: list[TidbSession] = field(default_factory=list)  # may include closed ones
    users_without_write_privilege: set[str] = field(default_factory=set)
    users_with_wrong_password: set[str] = field(default_factory=set)
    locks: dict[bytes, TidbSession] = field(default_factory=dict)
    lock_waits: dict[TidbSession, bytes] = field(default_factory=dict)  # the key that each session waits for
    last_session_id: int = 0
    is_read_only: bool = False
    is_at_connection_limit: bool = False
    quota_per_s: float = math.inf  # row statements that the resource group allows
    quota_used_until: float = 0.0


class TidbSession:
    """The server side of one connection. Its coroutines raise SqlError.

    Transactions are pessimistic. Writes are buffered, and applied in one step once all their regions can commit.
    """

    def __init__(self, shared: SharedState, connection: SqlConnection, login: Login) -> None:
        shared.last_session_id += 1
        self.id = shared.last_session_id
        self.shared = shared
        self.connection = connection
        self.login = login
        self.digest = ""  # of the running statement
        self.state_since = shared.pd.kernel.now  # when it became busy or idle
        self.lock_wait_timeout_s = LOCK_WAIT_TIMEOUT_S
        self.is_autocommit = True
        self.began_at: float | None = None  # of the open transaction
        self.latency_s = 0.0  # network and disk time of the current statement, which the caller waits for at its end
        self._server = connection.server
        self._kernel = shared.pd.kernel
        self._raft = shared.pd.raft
        self._rng = self._kernel.chance("sql")
        self._locked_keys: list[bytes] = []
        self._writes: dict[bytes, bytes] = {}

    @contextlib.contextmanager
    def track_statement(self, text: str, table_name: str) -> Iterator[None]:
        """Show a statement in the process list during a block, and then count it in the statement summary."""
        summary = self._server.counters.by_user
        key = build_summary_key(self.login.user, self.login.database or table_name.partition(".")[0], text)
        began = self._kernel.get_wall_time()
        self.digest = key.digest
        self.state_since = self._kernel.now
        has_run = has_failed = True
        try:
            yield
            has_failed = False
        except SqlError as error:
            has_run = not error.code.precedes_execution
            raise
        finally:
            self.digest = ""
            self.state_since = self._kernel.now
            if has_run:
                summary.add_statement(key, began, self._kernel.get_wall_time(), has_failed=has_failed)

    async def begin(self) -> None:
        await self.fetch_timestamp()
        self.began_at = self._kernel.now

    async def read(self, key: bytes, *, is_stale: bool = False) -> bytes | None:
        region = self._raft.find_region(key)
        await self._request_region(region, is_write=False)
        if is_stale:
            return self.shared.data.read_as_of(region, key, self._kernel.now - STALENESS_S)
        return self._writes.get(key, self.shared.data.committed.get(key))

    async def scan(self, start: bytes, end: bytes) -> dict[bytes, bytes]:
        await self.fetch_timestamp()
        catalog = self.shared.catalog
        for region in catalog.list_regions(start, end):
            await self._request_region(region, is_write=False)
        return {key: self.shared.data.committed[key] for key in catalog.list_keys(start, end)}

    async def lock(self, key: bytes) -> None:
        """Lock a row until the transaction ends."""
        if self.shared.is_read_only:
            raise SqlError(ErrorCode.READ_ONLY)
        await self.fetch_timestamp()
        await self._request_region(self._raft.find_region(key), is_write=True)

        def is_unlocked() -> bool:
            is_blocked = self.find_blocker(key) is not None
            if is_blocked:
                self._server.counters.lock_wait_s += POLL_S
            return not is_blocked

        self.shared.lock_waits[self] = key
        try:
            await self.connection.wait_until(is_unlocked, self.lock_wait_timeout_s, ErrorCode.LOCK_WAIT_TIMEOUT)
        finally:
            del self.shared.lock_waits[self]
        self.shared.locks[key] = self
        self._locked_keys.append(key)

    def find_blocker(self, key: bytes) -> TidbSession | None:
        """Return the other session that holds a row's lock."""
        holder = self.shared.locks.get(key, self)
        return holder if holder is not self and holder.connection.keeps_locks else None

    async def write(self, key: bytes, value: bytes) -> None:
        """Write a row, and commit it unless a transaction is open."""
        if key not in self._locked_keys:
            await self.lock(key)
        self._writes[key] = value
        if self.began_at is None:
            await self.commit()

    async def commit(self) -> None:
        try:
            for key in self._writes:
                await self._request_region(self._raft.find_region(key), is_write=True)
            await self.fetch_timestamp()
            if any(self.shared.locks.get(key) is not self for key in self._locked_keys):  # A lock has expired.
                raise SqlError(ErrorCode.WRITE_CONFLICT)
            for key, value in self._writes.items():
                self.shared.data.commit(self._raft.find_region(key), key, value)
        finally:
            self.end_transaction()

    def end_transaction(self) -> None:
        """Release the locks, and discard the writes that have not been committed."""
        for key in self._locked_keys:
            if self.shared.locks.get(key) is self:
                del self.shared.locks[key]
        self._locked_keys = []
        self._writes = {}
        self.began_at = None

    async def wait_for_quota(self) -> None:
        shared = self.shared
        now = self._kernel.now
        granted_at = shared.quota_used_until = max(now, shared.quota_used_until + 1 / shared.quota_per_s)
        await self.connection.wait_until(lambda: self._kernel.now >= granted_at)
        self._server.counters.throttled_s += granted_at - now

    async def fetch_timestamp(self) -> None:
        pd = self.shared.pd
        container = self._server.container
        await self.connection.wait_until(
            lambda: pd.find_leader_for(container) is not None, MAX_BACKOFF_S, ErrorCode.PD_TIMEOUT
        )
        leader = pd.serving_leader
        assert leader is not None
        pd.timestamps.allocate(leader)
        self.latency_s += draw_wire_delay(pd.fabric.find_path(container, leader.container, CLIENT_PORT), self._rng)

    async def _request_region(self, region: Region, *, is_write: bool) -> None:
        region.awake_until = self._kernel.now + AWAKE_S
        first_leader = region.leader

        def is_served() -> bool:
            hanging_since = self._server.hanging_since.get(first_leader)
            is_hung = hanging_since is not None and self._kernel.now < hanging_since + KEEPALIVE_S
            return not is_hung and self._can_serve(region)

        await self.connection.wait_until(is_served, MAX_BACKOFF_S, ErrorCode.REGION_UNAVAILABLE)
        store = self._raft.stores[region.leader]
        if is_write and store.disk.full:
            raise SqlError(ErrorCode.DISK_FULL)
        self._server.counters.store_requests[store.id] += 1
        (store.counters.put if is_write else store.counters.get).add(1, SERVICE_S)
        path = self.shared.pd.fabric.find_path(self._server.container, store.container, STORE_PORT)
        self.latency_s += draw_wire_delay(path, self._rng)
        if is_write and region.healthy:
            self.latency_s += self.shared.data.estimate_commit_delay(region)

    def _can_serve(self, region: Region) -> bool:
        """Return whether the leader is reachable, and a majority can persist its log.

        The majority need not include the leader. On TiKV 8.5, one hung disk did not interrupt SQL clients.
        """
        if not region.leader or self._server.check_store(region.leader) is not ConnectionState.OK:
            return False
        return region.healthy or self._raft.count_copies(region, region.leader) >= region.majority
