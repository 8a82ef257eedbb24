"""Replay what TiDB 8.5.3 reported while six real clients were healthy, blocked by a row lock, and denied UPDATE.

`real_drivers.json.gz` has the rows of the console's queries, polled every 2s, and the times of the successes in each
client's own log. Each client read a row and updated it in one transaction, four times per second, on four connections.

| App | Client | Settings |
| --- | --- | --- |
| hikari | HikariCP 7.1.0 | No autocommit, server-side prepared statements, database `Orders` |
| druid | Druid 1.2.27 | `SELECT 'x' FROM DUAL` on each borrow, reads by `id IN (?, ?)` |
| sqlalchemy | SQLAlchemy 2.1.11 | ORM session, `pool_pre_ping` |
| django | Django 6.1.4 | A new connection per request; shares its user with `sequelize` |
| go | `database/sql`, go-sql-driver 1.11.0 | A 5s deadline, after which it reconnects |
| sequelize | Sequelize 6.37.8 | Managed transactions |
"""

import asyncio
import gzip
import json
from itertools import pairwise
from pathlib import Path
from unittest.mock import Mock

import msgspec
import pytest

from console.model.cluster import Cluster
from console.model.observation import Observation
from console.model.sql.app_traffic import APPS_KIND
from console.model.sql.sql_evidence import SQL_MONITOR
from console.monitor.state import fold
from console.tidb.app_counter import AppCounter
from console.tidb.app_queries import CounterReader, read_profiles

RECORDED = json.loads(gzip.decompress(Path(__file__).with_name("real_drivers.json.gz").read_bytes()))


async def replay(polls: list[dict]) -> list[Cluster]:
    reader, counter, clusters = CounterReader(), AppCounter(), [Cluster()]
    for poll in polls:

        async def execute(query: str, *digests: str, poll: dict = poll) -> list:
            if "summary_history" in query:
                return poll["history"]
            return [(each, RECORDED["plans"][each]) for each in digests] or poll["rows"]

        session = Mock(execute=execute)
        counters = await reader.read(session)
        profiles = await read_profiles(session, [each.digest for each in counters.sessions])
        data = msgspec.json.decode(msgspec.json.encode(counter.count(poll["t"], [counters], profiles)))
        clusters.append(fold(clusters[-1], Observation(poll["t"], SQL_MONITOR, APPS_KIND, data)))
    return clusters[1:]


@pytest.fixture(scope="module")
def clusters() -> list[Cluster]:
    return asyncio.run(replay(RECORDED["polls"]))


def test_each_client_is_one_app(clusters: list[Cluster]) -> None:
    assert clusters[-1].apps.loads.keys() == RECORDED["successes"].keys()


@pytest.mark.parametrize("app", RECORDED["successes"])
def test_outages_match_the_log_of_the_client(clusters: list[Cluster], app: str) -> None:
    gaps = [(began, ended) for began, ended in pairwise(RECORDED["successes"][app]) if ended - began > 2]
    outages = clusters[-1].apps.loads[app].outages.earlier
    assert len(gaps) == len(outages) == 2
    for (began, ended), outage in zip(gaps, outages, strict=True):
        assert outage.ended - outage.began == pytest.approx(ended - began, abs=3)
        assert min(each.t for each in clusters if each.t > began and app in each.apps.list_down()) <= began + 15
    for cluster in clusters:
        assert app not in cluster.apps.list_down() or any(began < cluster.t < ended + 2 for began, ended in gaps)
