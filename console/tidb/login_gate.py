"""Keeps connection pools from locking an account. TiDB adds up the failed logins on all of its servers."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import aiomysql

from console.model.sql.error_codes import LOGIN_CODES

from .sql_errors import classify_error


class LoginGate:
    """Allows one login at a time until the credentials are accepted, and none after they are rejected.

    Pools that use the same credentials share one gate.
    """

    def __init__(self) -> None:
        self._first_login_lock = asyncio.Lock()
        self._was_accepted = False
        self._rejection: tuple[object, ...] = ()  # the arguments of the error

    def raise_if_rejected(self) -> None:
        if self._rejection:
            raise aiomysql.OperationalError(*self._rejection)

    async def log_in(self, connect: Callable[[], Awaitable[Any]]) -> Any:
        """Return the connection that `connect` opens, or raise the error of an earlier rejection."""
        async with self._first_login_lock:
            if not self._was_accepted:
                return await self._attempt(connect)
        return await self._attempt(connect)

    async def _attempt(self, connect: Callable[[], Awaitable[Any]]) -> Any:
        self.raise_if_rejected()
        try:
            connection = await connect()
        except aiomysql.Error as error:
            if classify_error(error) in LOGIN_CODES:
                self._rejection = error.args
            raise
        self._was_accepted = True
        return connection
