"""Identifies which statements in TiDB's statement summary come from the app probe."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

from msgspec import Struct

MIN_PER_PROBE = 0.2  # minimum executions per probe; excludes periodic jobs that missed the pause
MAX_PAUSED_SHARE = 0.5  # maximum fraction of a statement's rate that may remain during the pause


class SqlDriver(StrEnum):
    """The SQL client libraries for which the console can recommend specific settings."""

    UNKNOWN = "unknown"
    GO = "go-sql-driver/mysql"
    CONNECTOR_J = "Connector/J"
    PYMYSQL = "PyMySQL"
    DJANGO = "Django"
    NODE = "Node.js mysql2"
    PHP = "PHP PDO"
    RUBY = "Ruby mysql2"


class SqlTable(NamedTuple):
    """One of the app's tables."""

    name: str  # `schema.table`, in lowercase
    quoted_name: str  # safe to use in a statement
    ids: tuple[int, ...]  # of the table and its partitions; each is the prefix of a key range


class StatementGroup(NamedTuple):
    """One row of TiDB's statement summary."""

    server: str  # its status address
    window: str  # the summary period
    digest: str
    tables: tuple[str, ...]  # only tables stored in TiKV


ListKeys = Callable[[StatementGroup], Iterable[str]]


class SqlActivity(Struct, frozen=True):
    """The number of times each SQL statement was executed in a period."""

    counts: Mapping[StatementGroup, int]
    seconds: float

    def sum_by(self, list_keys: ListKeys) -> Counter[str]:
        """Return the execution counts, grouped by the keys that `list_keys` returns for each statement."""
        totals = Counter[str]()
        for group, count in self.counts.items():
            totals.update(dict.fromkeys(list_keys(group), count))
        return totals

    def count_by_server(self, tables: Collection[str]) -> Counter[str]:
        """Return the number of statements on `tables` that each TiDB server ran."""

        def list_server(group: StatementGroup) -> list[str]:
            uses_tables = any(table in tables for table in group.tables)
            return [group.server] if uses_tables else []

        return self.sum_by(list_server)


def combine_activity(periods: Sequence[SqlActivity]) -> SqlActivity:
    """Add up the executions and durations of several periods."""
    counts = Counter[StatementGroup]()
    for period in periods:
        counts.update(period.counts)
    return SqlActivity(counts, sum(period.seconds for period in periods))


class ProbeTables(Struct, frozen=True):
    """The tables that the probe uses, busiest first. There are none if it touches no table."""

    names: tuple[str, ...] = ()
    is_proven: bool = False  # traffic stopped when probes paused; if False, other traffic hides the probe's


def find_probe_tables(probing_periods: Sequence[SqlActivity], paused: SqlActivity, probes: int) -> ProbeTables:
    """Find the tables that the app probe uses, by comparing SQL activity with probes running and with probes paused.

    Args:
        probing_periods: Consecutive periods with probes running. A statement must occur in all of them. This keeps an
            infrequent job, which may happen not to run during the pause, from being mistaken for the probe.
        probes: The number of probes that passed in those periods.
    """
    probing = combine_activity(probing_periods)

    def list_caused(list_keys: ListKeys) -> set[str]:
        background = paused.sum_by(list_keys)
        counts_by_period = [period.sum_by(list_keys) for period in probing_periods]
        caused = set()
        for key, count in probing.sum_by(list_keys).items():
            is_continuous = all(counts[key] for counts in counts_by_period)
            has_stopped = background[key] / paused.seconds <= MAX_PAUSED_SHARE * count / probing.seconds
            if is_continuous and has_stopped and count >= MIN_PER_PROBE * probes:
                caused.add(key)
        return caused

    caused_digests = list_caused(lambda group: (group.digest,))
    caused_tables = list_caused(lambda group: group.tables)
    for group in probing.counts:
        if group.digest in caused_digests:
            caused_tables.update(group.tables)

    table_counts = probing.sum_by(lambda group: group.tables).most_common()
    if caused_tables:
        return ProbeTables(tuple(table for table, _ in table_counts if table in caused_tables), is_proven=True)
    if caused_digests:  # The probe runs statements, but only those like `SELECT 1`.
        return ProbeTables()
    # Only a table with at least one statement per probe can hide the probe's statements.
    return ProbeTables(tuple(table for table, count in table_counts if count >= probes))


def find_probe_server(probing: SqlActivity, paused: SqlActivity, tables: Collection[str]) -> str:
    """Return the address of the TiDB server whose statement rate on `tables` drops most when the probes pause."""
    probing_counts = probing.count_by_server(tables)
    paused_counts = paused.count_by_server(tables)

    def measure_drop(server: str) -> float:
        return probing_counts[server] / probing.seconds - paused_counts[server] / paused.seconds

    return max(probing_counts, key=measure_drop)
