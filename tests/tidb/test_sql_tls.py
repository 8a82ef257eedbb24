"""SQL connections never fall back from TLS to plaintext."""

import asyncio
import struct
from random import Random
from unittest.mock import Mock

import aiomysql
import certifi
import pytest
from pymysql.constants import CLIENT

from console.settings import SqlSettings
from console.tidb.sql_errors import TLS_FAILED_CODE, classify_error
from console.tidb.sql_pool import SqlPool

USER = "checker"
SSL_REQUEST_BYTES = 36  # A plaintext login starts with a prefix of the same size, followed by the user name.
TLS_HANDSHAKE_RECORD = b"\x16\x03"


def build_greeting(*, offers_tls: bool) -> bytes:
    """Build a MySQL handshake packet: protocol 10, version, connection ID, salt and capability flags."""
    capabilities = CLIENT.PROTOCOL_41 | CLIENT.SECURE_CONNECTION | (CLIENT.SSL if offers_tls else 0)
    body = b"\x0a8.0.11-TiDB\0" + struct.pack("<I8sxH16x13s", 1, b"saltsalt", capabilities, b"saltsaltsalt")
    return struct.pack("<I", len(body)) + body


async def capture_login(settings: SqlSettings, *, offers_tls: bool) -> tuple[bytes, str]:
    """Connect to a server that hangs up during the login. Return the bytes it received and the client's error code."""
    received = asyncio.Future[bytes]()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(build_greeting(offers_tls=offers_tls))
        try:
            received.set_result(await reader.readexactly(SSL_REQUEST_BYTES + len(USER)))
        except asyncio.IncompleteReadError as error:
            received.set_result(error.partial)
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        settings.address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        pool = SqlPool(Mock(connect_simulated_sql=None), settings, size=1, random=Random(0))
        with pytest.raises(aiomysql.Error) as raised, pool.borrow() as session:
            await pool.connect(session)
        return await received, classify_error(raised.value)


@pytest.mark.parametrize(
    "settings", [SqlSettings(USER, tls=True), SqlSettings(USER, ca=certifi.where())], ids=["tls", "a CA implies TLS"]
)
async def test_server_without_tls_receives_nothing(settings: SqlSettings) -> None:
    assert await capture_login(settings, offers_tls=False) == (b"", TLS_FAILED_CODE)


async def test_tls_handshake_precedes_login() -> None:
    received, _ = await capture_login(SqlSettings(USER, tls=True), offers_tls=True)
    assert received[SSL_REQUEST_BYTES:].startswith(TLS_HANDSHAKE_RECORD)


async def test_login_is_plaintext_by_default() -> None:
    received, _ = await capture_login(SqlSettings(USER), offers_tls=False)
    assert received.endswith(USER.encode())
