"""Manages the keys of a check or workload: client connections, key ranges, leader placement and cleanup."""

import asyncio
import contextlib
import ssl
from collections.abc import Callable, Sequence
from typing import Any

from console.faults.lab import Lab, read_loop_time
from console.faults.scratch.record import use_lab
from console.faults.server_endpoint import open_store_endpoint
from console.model.consistency import OperationOutcome, StoreRoles, format_database
from console.model.fault_types import BACKGROUND_KINDS
from console.model.platform import PlatformError
from console.storage import Database, StorageError
from console.storage.check_keys import add_keys, forget_keys
from console.storage.journal import Journal
from console.tikv.address import STORE_PORT
from console.tikv.cluster_identity import ClusterIdentity, ClusterReplacedError
from console.tikv.grpc_channel import Endpoint
from console.tikv.raw_client import RawClient
from console.tikv.region_route import RegionRoute

from . import keys
from .config import REMOVE_TIMEOUT_S, CheckConfig
from .key_placement import KeyPlacement, read_key_placement
from .sql_client import SqlClient, SqlProfile
from .workloads.base import Workload

LIST_PERIOD_S = 1.0  # how long the platform's instance list is cached
REACH_TIMEOUT_S = 10.0
SPREAD_TIMEOUT_S = 10.0
SPREAD_STEP_S = 0.5  # interval between leader transfers during setup
SQL_SPREAD_STEP_S = 1.0  # any faster, and TiDB's metrics would look like steady user traffic
SPREAD_PERIOD_S = 2.0  # interval between leader checks during the run
RULES_PERIOD_S = 6.0  # how long placement rules are cached, because there can be thousands


class KeySpace:
    """The raw keys, or the TiDB database, of one check or workload.

    Call `claim` to journal the keys, `create` to set up the ranges, send requests through `client`, and finally call
    `remove`. After a retryable error, `claim` and `create` can be called again. Pass `raw_client` to override the
    default RawKV client.
    """

    def __init__(
        self,
        config: CheckConfig,
        lab: Lab,
        db: Database,
        raw_client: RawClient | None = None,
        sql_profile: SqlProfile | None = None,
    ) -> None:
        self._config = config
        self._lab = lab
        self._db = db
        self.cluster = ClusterIdentity(lab.pd, config.cluster_id)
        self._raw_client = raw_client or self.create_raw_client()
        self._raw_client.bind(self.cluster)
        self.sql: SqlClient | None = None
        if config.through_sql:
            profile = sql_profile or SqlProfile()
            self.sql = SqlClient(lab, config.run, config.settings.sql, self.cluster, profile, config.seed)
        self.client = self.sql or self._raw_client
        self.uncovered: tuple[str, ...] = ()  # see `CheckState`
        self.roles = StoreRoles()
        self._rows: dict[int, dict[str, Any]] = {}  # store rows by ID, cached for PD outages
        self._sql_leaders: dict[int, int] = {}  # leader store ID by region ID
        self._is_lab_ending = False  # the scratch lab is being destroyed, along with the keys

    def create_raw_client(self) -> RawClient:
        """Create a RawKV client with its own connections. Raises TlsError."""
        return RawClient(self._lab.pd, self._find_endpoint, self._lab.load_tls(self._config.settings))

    def list_stores(self) -> set[str]:
        """Return the TiKV stores."""
        return {row["component"] for row in self._rows.values()}

    def list_sql_leaders(self) -> set[str]:
        """Return the stores that TiDB last reported as leaders of the tables."""
        return {self._rows[store]["component"] for store in self._sql_leaders.values() if store in self._rows}

    async def claim(self) -> None:
        """Verify that the cluster is reachable, then journal the keys. Raises PlatformError or StorageError."""
        config = self._config
        await self.cluster.prove()
        if self.sql:
            await self.sql.check_reach()
        else:
            await self._check_reach()
        # Zero ranges is how the journal marks a run that uses a SQL database.
        raw_parts = 0 if self.sql else config.parts
        await add_keys(self._db, config.lab, config.run, raw_parts, config.cluster_id)

    def hold_lab(self, stop: Callable[[], None]) -> contextlib.AbstractAsyncContextManager[None]:
        """Return a context manager that prevents a scratch lab from being rebuilt or removed while it is in use.

        `stop` is called if a rebuild or removal is requested in the meantime.
        """

        def stop_for_teardown() -> None:
            self._is_lab_ending = True
            stop()

        return use_lab(self._config.project, stop_for_teardown)

    async def create(self, workloads: Sequence[Workload] = ()) -> None:
        """Split the key ranges, and spread them over the stores as far as PD allows. Raises PlatformError."""
        starts = [keys.format_range_start(part, is_encoded=not self.sql) for part in range(self._config.parts)]
        if self.sql:
            await self.sql.create_tables(starts[1:], workloads)
        else:
            await keys.split_ranges(self._lab.pd, self.cluster, self._config.parts)
            for start in starts:
                await self._raw_client.read_region(start)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SPREAD_TIMEOUT_S):
                while await self._spread_once():  # noqa: ASYNC110 - PD can only be polled
                    await asyncio.sleep(SQL_SPREAD_STEP_S if self.sql else SPREAD_STEP_S)

    async def keep_spreading(self) -> None:
        """Keep transferring leaders until canceled, so that every store that can lead has some of the keys.

        This is needed because PD moves leaders itself, and assigns none to a store that has just restarted. Transfers
        pause while a fault is active, so that they do not counteract it. They continue during background faults, so
        that other faults injected at the same time still affect operations.
        """
        journal = Journal(self._db, self._config.lab)
        while True:
            await asyncio.sleep(SPREAD_PERIOD_S)
            with contextlib.suppress(TimeoutError, PlatformError, StorageError):
                async with asyncio.timeout(SPREAD_TIMEOUT_S):
                    injections = await journal.list_live()
                    faults = [injection for injection in injections if injection.kind not in BACKGROUND_KINDS]
                    if any(not injection.state.undone for injection in faults):
                        self.uncovered = ()  # Missing leaders are caused by the fault, and could reveal a hidden one.
                    else:
                        await self._spread_once()

    async def remove(self) -> None:
        """Remove the keys, then their journal entry. Raises KeysRemainError or StorageError."""
        config = self._config
        if self._is_lab_ending:
            await forget_keys(self._db, config.lab, config.run)
            return
        try:
            self.cluster.raise_if_replaced()
            async with self.cluster.cancel_on_replacement():
                await self._delete_keys()
        except ClusterReplacedError as error:
            if self.cluster.is_gone:
                await forget_keys(self._db, config.lab, config.run)
            raise KeysRemainError(str(error)) from error
        await forget_keys(self._db, config.lab, config.run)

    async def _delete_keys(self) -> None:
        config = self._config
        try:
            if self.sql:
                await self.sql.drop_database(REMOVE_TIMEOUT_S)
            else:
                await keys.remove_keys(
                    self._raw_client, config.run, config.parts, REMOVE_TIMEOUT_S, is_leftover=config.is_cleanup_only
                )
        except keys.RemovalError as error:
            if config.simulated_at:
                return
            if self.sql:
                database = format_database(config.run)
                message = f"its database {database} may remain ({error}); `chaos-console revert` removes it"
            else:
                message = f"its keys may remain ({error}); `chaos-console revert` removes them"
            raise KeysRemainError(message) from error

    async def _find_endpoint(self, store: int) -> Endpoint:
        if store not in self._rows:
            await self._list_serving()  # refreshes `_rows`
        row = self._rows.get(store)
        instances = await self._lab.request_once("endpoints", self._lab.list_reachable, LIST_PERIOD_S)
        if row is None:
            raise PlatformError(f"no container found for store {store}")
        for instance in instances:
            if instance.service == row["component"]:
                return await open_store_endpoint(self._lab, instance, row["addr"])
        added_instance = await self._lab.find_added_store(row["addr"])
        if added_instance is None:
            raise PlatformError(f"no container found for store {row['addr']}")
        return await open_store_endpoint(self._lab, added_instance, row["addr"])

    async def _list_serving(self) -> list[int]:
        """Return the IDs of the running TiKV stores."""
        instances = await self._lab.request_once("endpoints", self._lab.list_reachable, LIST_PERIOD_S)
        running = {instance.service for instance in instances if instance.running and not instance.paused}
        all_rows = await self._lab.pd_queries.list_stores()
        # `engine` is empty for a plain TiKV store.
        rows = [row for row in all_rows if row["state"] != "Tombstone" and not row["engine"]]
        self._rows |= {row["id"]: row for row in rows}
        return sorted(row["id"] for row in rows if row["state"] == "Up" and row["component"] in running)

    def _suggest_remedy(self, error: PlatformError) -> str:
        if isinstance(error.__cause__, ssl.SSLError):
            return "; see [tls] in the config file"
        return "" if self._lab.forwards_ports else f"; publish its port {STORE_PORT}"

    async def _check_reach(self) -> None:
        """Raise PlatformError unless every store is reachable and a raw read succeeds."""
        for store in await self._list_serving():
            try:
                await self._raw_client.connect(store)
            except PlatformError as error:
                is_misconfigured = isinstance(error.__cause__, ssl.SSLError | ConnectionRefusedError)
                message = f"a store is unreachable: {error}{self._suggest_remedy(error)}"
                raise PlatformError(message, retryable=error.retryable and not is_misconfigured) from error
        deadline = read_loop_time() + REACH_TIMEOUT_S
        while True:
            result = await self._raw_client.get(keys.format_range_start(0))
            if result.outcome is OperationOutcome.DONE:
                return
            if read_loop_time() > deadline:
                raise PlatformError(f"the stores do not serve API V1 raw reads ({result.error})")
            await asyncio.sleep(keys.RETRY_S)

    async def _spread_once(self) -> bool:
        """Update `uncovered` and `roles`, and ask PD for one round of moves. Return whether another round is needed."""
        stores = await self._list_serving()
        regions: list[RegionRoute] = []
        if self.sql:
            self._sql_leaders = await self.sql.map_leaders() or self._sql_leaders
            leaders = set(self._sql_leaders.values())
        else:
            regions = await keys.list_range_regions(self._lab.pd, self._config.parts)
            leaders = {region.leader for region in regions}
        if not leaders:  # The leaders are unknown, so keep the previous result.
            return False
        idle = [self._rows[store]["component"] for store in stores if store not in leaders]
        if not idle:
            self._record_roles(StoreRoles(), idle)
            return False

        try:
            placement = await self._lab.request_once("key placement", self._read_placement, RULES_PERIOD_S)
            regions = regions or await self._list_table_regions()
        except PlatformError as error:
            self._record_roles(StoreRoles(doubt=str(error)), idle)
            return True
        self._record_roles(placement.find_roles(regions, stores), idle)
        if not self.uncovered:
            return False
        if not self.sql:
            await keys.split_ranges(self._lab.pd, self.cluster, self._config.parts)  # PD may have merged them.
            regions = await keys.list_range_regions(self._lab.pd, self._config.parts)
        await keys.spread_leaders(self.cluster, placement.plan_operators(regions, stores))
        return True

    async def _read_placement(self) -> KeyPlacement:
        return await read_key_placement(self._lab)

    async def _list_table_regions(self) -> list[RegionRoute]:
        regions = await keys.list_regions_by_id(self._lab.pd, list(self._sql_leaders))
        if not regions:
            raise PlatformError("failed to read the regions of the checked tables from PD")
        return regions

    def _record_roles(self, roles: StoreRoles, idle_stores: Sequence[str]) -> None:
        self.roles = roles
        self.uncovered = tuple(name for name in idle_stores if name not in (*roles.followers, *roles.nonvoters))


class KeysRemainError(PlatformError):
    """The keys could not be removed. The message says how to remove them, or that the cluster was replaced."""
