"""Holds one connection to each TiDB server, because a server reports only its own errors."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import reduce

from .app_queries import CounterReader, ServerCounters, StatementProfile, read_profiles
from .sql_pool import SqlSession

ENDPOINT_LOGINS_PER_SERVER = 2
OpenSession = Callable[[str | None], Awaitable[SqlSession | None]]


class ServerSessions:
    """Connects to each server directly, and through the endpoint to those that it cannot reach.

    A direct connection is known by the name that the cluster gives its server. One through the endpoint is known only
    by what the server says about itself, which two servers can share.

    Args:
        open_session: Logs in at the named server, or at the endpoint for None. It returns None if it cannot,
            and its errors reach the caller of `connect`.
    """

    def __init__(self, open_session: OpenSession) -> None:
        self._open_session = open_session
        self._reader = CounterReader()
        self._direct: dict[str, SqlSession] = {}  # by server name
        self._proxied: list[SqlSession] = []

    def __len__(self) -> int:
        return len(self._direct) + len(self._proxied)

    async def connect(self, servers: Collection[str]) -> None:
        """Open the missing connections. The proxy chooses the server, so some may remain missing."""
        for name in servers:
            if name not in self._direct and (session := await self._open_session(name)):
                self._direct[name] = session
        if len(self._direct) == len(servers):
            self._close(self._proxied)
            return
        for _ in range(ENDPOINT_LOGINS_PER_SERVER * len(servers)):
            if (session := await self._open_session(None)) is None:
                break
            self._proxied.append(session)  # Duplicates stay open, so that a proxy prefers the other servers.
            if len(await self._read_by_server()) >= len(servers):
                break
        await self.poll()

    def keep(self, servers: Collection[str]) -> None:
        """Close the direct connections to all other servers."""
        self._close([session for name, session in self._direct.items() if name not in servers])

    async def poll(self) -> list[ServerCounters]:
        """Return the counters of each server that responds. Failed and duplicate connections are closed."""
        responses = await self._read_by_server()
        kept = {id(session) for session, _ in responses}
        self._close([session for session in self._list_sessions() if id(session) not in kept])
        return [counters for _, counters in responses]

    async def read_profiles(self, digests: Sequence[str]) -> dict[str, StatementProfile]:
        """Return the profiles of these statements, combined from all servers that respond."""

        async def read(session: SqlSession) -> Mapping[str, StatementProfile]:
            with contextlib.suppress(Exception):  # The driver can raise any exception on malformed input.
                return await read_profiles(session, digests)
            self._close([session])
            return {}

        responses = await asyncio.gather(*map(read, self._list_sessions()))
        profiles = {digest: [each[digest] for each in responses if digest in each] for digest in digests}
        return {digest: reduce(StatementProfile.combine, parts) for digest, parts in profiles.items() if parts}

    async def quit(self) -> None:
        """Log out, so that the servers do not log aborted connections."""
        for session in self._list_sessions():
            with contextlib.suppress(Exception):
                await session.connection.ensure_closed()
        self._close(self._list_sessions())

    async def _read_by_server(self) -> list[tuple[SqlSession, ServerCounters]]:
        sessions = [*self._direct.items(), *(("", session) for session in self._proxied)]
        results = await asyncio.gather(*(self._reader.read(each) for _, each in sessions), return_exceptions=True)
        responses = []
        seen = set[str]()
        for (name, session), result in zip(sessions, results, strict=True):
            if not isinstance(result, ServerCounters):
                self._close([session])
            elif name or result.server not in seen:
                seen.add(result.server)
                responses.append((session, replace(result, server=f"{name} {result.server}")))
        return responses

    def _list_sessions(self) -> list[SqlSession]:
        return [*self._direct.values(), *self._proxied]

    def _close(self, sessions: Collection[SqlSession]) -> None:
        for session in sessions:
            session.close()
        self._direct = {name: session for name, session in self._direct.items() if session.connection is not None}
        self._proxied = [session for session in self._proxied if session.connection is not None]
