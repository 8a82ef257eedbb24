"""Test that every TiDB server is polled exactly once, with few logins, whichever way it can be reached."""

from itertools import cycle
from unittest.mock import AsyncMock, Mock

import pytest

from console.tidb.server_sessions import ServerSessions
from console.tidb.sql_pool import SqlSession

SERVERS = ["a", "b", "c"]


class Network:
    def __init__(self, reachable: str, proxy_order: str, *, has_equal_ids: bool = False) -> None:
        self._has_equal_ids = has_equal_ids
        self.opened: list[SqlSession] = []
        self._reachable = reachable
        self._proxy_order = cycle(proxy_order)

    async def open_session(self, server: str | None) -> SqlSession | None:
        if server is not None and server not in self._reachable:
            return None
        name = server or next(self._proxy_order)
        # The host names are equal, as in security enhanced mode.
        row = ("server", "localhost", "4000", str(self._build_connection_id(name)), 1, 0, 0, 0, 0, 0)
        cursor = AsyncMock(fetchall=AsyncMock(return_value=[row]))
        self.opened.append(SqlSession(name, Mock(cursor=AsyncMock(return_value=cursor), ensure_closed=AsyncMock())))
        return self.opened[-1]

    def _build_connection_id(self, server: str) -> int:
        server_id = 0 if self._has_equal_ids else ord(server)
        number = len(self.opened)
        return server_id << 41 | number << 1 | 1 if number % 2 else server_id << 21 | number << 1

    def list_open(self) -> list[str]:
        return sorted(session.host for session in self.opened if session.connection is not None)


@pytest.mark.parametrize(
    ("reachable", "proxy_order", "polled", "logins"),
    [("abc", "a", "abc", 3), ("", "aabac", "abc", 5), ("a", "abc", "abc", 4), ("", "ab", "ab", 6)],
)
async def test_each_server_keeps_one_connection(reachable: str, proxy_order: str, polled: str, logins: int) -> None:
    network = Network(reachable, proxy_order)
    sessions = ServerSessions(network.open_session)
    await sessions.connect(SERVERS)

    assert len({each.server for each in await sessions.poll()}) == len(polled)
    assert (network.list_open(), len(network.opened)) == (list(polled), logins)
    await sessions.quit()
    assert network.list_open() == []


async def test_failed_connection_is_closed_and_only_it_is_opened_again() -> None:
    network = Network("abc", "a")
    sessions = ServerSessions(network.open_session)
    await sessions.connect(SERVERS)
    network.opened[1].connection.cursor.side_effect = ConnectionResetError

    assert len(await sessions.poll()) == len(sessions) == 2
    await sessions.connect(SERVERS)
    assert (network.list_open(), len(network.opened)) == (SERVERS, 4)


async def test_direct_connections_are_distinct_even_if_the_servers_describe_themselves_alike() -> None:
    sessions = ServerSessions(Network("abc", "a", has_equal_ids=True).open_session)
    await sessions.connect(SERVERS)
    assert len({each.server for each in await sessions.poll()}) == 3
