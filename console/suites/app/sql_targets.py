"""Finds a SQL app's tables, and the TiDB server and store to target so that a fault affects the app."""

import contextlib
from collections.abc import Collection, Sequence
from functools import partial

from console.experiments.runs.harness import RunHarness
from console.model.application import Period
from console.model.platform import PlatformError
from console.monitor.impact.probe_errors import count_probes
from console.suites.server_requests import measure_request_rates
from console.tidb import sql_catalog, sql_drivers
from console.tidb.sql_activity import SqlActivity, SqlDriver, SqlTable, find_probe_server, find_probe_tables
from console.tikv.address import find_component_at
from console.tikv.key_encoding import KeyRange, encode_table_range
from console.tikv.region_route import list_regions_in
from console.util.formatting import join_words
lazy from console.tidb.sql_probe import SqlProbe

PROBING_PERIODS = 3
PROBING_PERIOD_S = 3.3
PAUSED_S = 5.0  # how long statements are counted with the probes paused, for comparison
AIMING_S = 3.0  # how long traffic is measured to choose a fault's target
MAX_AIMING_ATTEMPTS = 10  # locks of a server that an earlier fault killed can block the app for 20s
MAX_NAMED_TABLES = 5


class SqlTargets:
    """Discovers the tables and servers that a SQL app uses.

    Call `identify_tables` first. Methods raise PlatformError.
    """

    def __init__(self, harness: RunHarness, probe: SqlProbe) -> None:
        self._harness = harness
        self._probe = probe
        self.tables: Sequence[SqlTable] = ()
        self.are_tables_proven = False  # See `ProbeTables`.
        self.has_seen_statements = False
        self.driver = SqlDriver.UNKNOWN

    @property
    def key_ranges(self) -> list[KeyRange]:
        ranges: list[KeyRange] = []
        for table in self.tables:
            ranges.extend(encode_table_range(table_id) for table_id in table.ids)
        return ranges

    def describe(self) -> str:
        if not self.tables:
            remedy = "use a probe that reads or writes a table"
            if not self.has_seen_statements:
                remedy += (
                    ". TiDB shows no statements at all: grant PROCESS to the user under [sql] if the app logs in as "
                    "another, or put {pd} in the command of a KV app"
                )
            return f"the probe touches no table, so it can pass while the data is unavailable; {remedy}"
        names = [table.name for table in self.tables[:MAX_NAMED_TABLES]]
        if len(self.tables) > MAX_NAMED_TABLES:
            names.append(f"{len(self.tables) - MAX_NAMED_TABLES} more")
        subject = "the probe uses" if self.are_tables_proven else "the probe and other clients use"
        return f"{subject} {join_words(names)}"

    async def identify_tables(self) -> None:
        """Identify the app's tables by comparing SQL statements while the probes run and while they are paused.

        This also serves as the warm-up in which the probes write data.
        """
        session = self._harness.session
        began = session.now()
        probing = [await self._measure_activity(PROBING_PERIOD_S) for _ in range(PROBING_PERIODS)]
        assert session.cluster.application is not None
        elapsed = Period(began, session.now())
        probe_rate = count_probes(session.cluster.application, elapsed).passed / elapsed.seconds
        probe_count = round(probe_rate * sum(period.seconds for period in probing))
        async with session.application.pause_probes():
            paused = await self._measure_activity(PAUSED_S)
        probe_tables = find_probe_tables(probing, paused, probe_count)
        self.tables = await self._probe.query(lambda sql: sql_catalog.find_tables(sql, probe_tables.names))
        self.are_tables_proven = probe_tables.is_proven and bool(self.tables)
        self.has_seen_statements = any(period.counts for period in probing)
        self._probe.table = self.tables[0].quoted_name if self.tables else ""
        self.driver = await self._identify_driver()

    async def _measure_activity(self, seconds: float) -> SqlActivity:
        clock = self._harness.clock
        before = await self._probe.query(sql_catalog.count_statements)
        began = clock.now()
        await clock.sleep(seconds)
        after = await self._probe.query(sql_catalog.count_statements)
        return SqlActivity(after - before, clock.now() - began)

    async def _identify_driver(self) -> SqlDriver:
        """Return the SQL driver if all clients use the same one. This is used only to make advice more specific."""
        schemas = {table.name.partition(".")[0] for table in self.tables}
        drivers = set[SqlDriver]()
        for server in await self._probe.list_servers():
            with contextlib.suppress(PlatformError):
                async with self._probe.inspect(server) as connection:
                    drivers |= await sql_drivers.list_drivers(connection, schemas, self._harness.clock.sleep)
        return drivers.pop() if len(drivers) == 1 else SqlDriver.UNKNOWN

    async def find_server(self) -> str:
        """Return the TiDB server that runs most of the probe's statements, and so holds its connections."""
        names = {table.name for table in self.tables}
        probing = await self._wait_for_statements(names)
        addresses = list(probing.count_by_server(names))
        address = addresses[0]
        if len(addresses) > 1:  # The busier server may only run a background job.
            async with self._harness.session.application.pause_probes():
                paused = await self._measure_activity(AIMING_S)
            address = find_probe_server(probing, paused, names)
            await self._harness.clock.sleep(AIMING_S)  # The fault must find the probes running again.
        server = find_component_at(address, await self._probe.list_servers())
        if server is None:
            raise PlatformError(f"the app uses the TiDB server at {address}, which the console does not manage")
        return server

    async def _wait_for_statements(self, tables: Collection[str]) -> SqlActivity:
        for _ in range(MAX_AIMING_ATTEMPTS):
            activity = await self._measure_activity(AIMING_S)
            if activity.count_by_server(tables):
                return activity
        waited_s = MAX_AIMING_ATTEMPTS * AIMING_S
        raise PlatformError(f"no TiDB server ran a statement on the app's tables for {waited_s:g}s")

    async def find_store(self) -> str:
        """Return the store with the most client requests, among those that lead a region of the app's tables.

        The counts come from TiDB. The stores' counters include TiDB's system table polling, which can outweigh a small
        app.
        """
        lab = self._harness.actor.lab
        leaders = set()
        for key_range in self.key_ranges:
            for region in await lab.wait_for("PD").retry(partial(list_regions_in, lab.pd, key_range)):
                leaders.add(region.leader)

        with self._probe.suspend_reads():
            rates = await measure_request_rates(self._harness, AIMING_S)
        stores = self._harness.session.cluster.stores.values()
        counts = {store.name: rates.get(store.name, 0.0) for store in stores if store.pd and store.pd.id in leaders}
        if not counts:
            raise PlatformError("PD reports no leader for the regions of the app's tables")
        return max(sorted(counts), key=lambda name: counts[name])
