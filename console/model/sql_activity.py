"""Identifies which statements in TiDB's statement summary come from the app probe."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from enum import StrEnum
from typing import NamedTuple

from msgspec import Struct

MIN_PER_PROBE = 0.2  # minimum executions per probe; excludes periodic jobs that missed the pause
MAX_PAUSED_SHARE = 0.5  # maximum fraction of a statement's rate that may remain during the pause


class SqlDriver(StrEnum):
    """The client libraries for which advice names exact settings."""

    UNKNOWN = "unknown"
    GO = "go-sql-driver/mysql"
    CONNECTOR_J = "Connector/J"
    PYMYSQL = "PyMySQL"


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


class SqlActivity(Struct, frozen=True):
    """The number of times each SQL statement was executed in a period."""

    counts: Mapping[StatementGroup, int]
    seconds: float

    def sum_by(self, list_keys: Callable[[StatementGroup], Iterable[str]]) -> Counter[str]:
        """Return the execution counts, grouped by the keys that `list_keys` returns for each statement."""
        totals = Counter[str]()
        for group, count in self.counts.items():
            totals.update(dict.fromkeys(list_keys(group), count))
        return totals


class ProbeTables(Struct, frozen=True):
    """The tables that the probe uses, busiest first. There are none if it touches no table."""

    names: tuple[str, ...] = ()
    is_proven: bool = False  # traffic stopped when probes paused; if False, `names` is all tables in use


def find_probe_tables(probing: SqlActivity, paused: SqlActivity, probes: int) -> ProbeTables:
    """Find the tables that the probe uses, by comparing SQL activity with probes running and with probes paused.

    Args:
        probes: The number of probes that passed during `probing`.
    """

    def list_caused(list_keys: Callable[[StatementGroup], Iterable[str]]) -> set[str]:
        background = paused.sum_by(list_keys)
        return {
            key
            for key, count in probing.sum_by(list_keys).items()
            if count >= MIN_PER_PROBE * probes
            and background[key] / paused.seconds <= MAX_PAUSED_SHARE * count / probing.seconds
        }

    caused_digests = list_caused(lambda group: (group.digest,))
    caused_tables = list_caused(lambda group: group.tables)
    caused_tables.update(table for group in probing.counts if group.digest in caused_digests for table in group.tables)
    used_tables = [table for table, _ in probing.sum_by(lambda group: group.tables).most_common()]
    if caused_tables:
        return ProbeTables(tuple(table for table in used_tables if table in caused_tables), is_proven=True)
    if caused_digests:  # The probe runs statements, but only those like `SELECT 1`.
        return ProbeTables()
    return ProbeTables(tuple(used_tables))
