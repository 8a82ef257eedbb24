"""Test that a broken proxy gives an ApiError."""

import asyncio

import pytest

from console.util.http.web_api import ApiError, call_api


@pytest.mark.thorough
async def test_socks_proxy_that_hangs_up_is_an_api_error(monkeypatch):
    async def hang_up(reader, writer):
        await reader.readexactly(3)  # the SOCKS5 greeting
        writer.close()

    for name in ("http_proxy", "no_proxy"):  # Either could override `all_proxy`.
        monkeypatch.setenv(name, "")
    async with await asyncio.start_server(hang_up, "127.0.0.1", 0) as proxy:
        address = f"127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
        monkeypatch.setenv("all_proxy", f"socks5://{address}")
        with pytest.raises(ApiError, match=r"no response \(ProtocolError\)"):
            await asyncio.to_thread(call_api, "GET", f"http://{address}")
