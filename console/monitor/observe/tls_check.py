"""Detects ports that fail plain HTTP requests because they require TLS, by periodically trying a handshake.

A TLS server can reject a plain request with an alert, a closed connection or silence, most of which look like a dead
process. Only ports that have never responded are checked.
"""

import asyncio
import ssl
import time
from typing import Any

from console.tikv.tls import SPEAKS_TLS, TLS_ADVICE

from .probe import parse_address

DEADLINE_S = 1.0
RETRY_S = 30.0
_SUSPICIOUS_ERRORS = ("RemoteProtocolError", "ReadError", "ReadTimeout")


class TlsCheck:
    """Checks whether one port requires TLS. Pass every response from that port to `explain`."""

    def __init__(self) -> None:
        self._answered = False
        self._tried = -RETRY_S
        self._speaks = False

    async def explain(self, url: str, response: dict[str, Any]) -> dict[str, Any]:
        """Return a TLS-required error if that explains a failed response. Otherwise, return it unchanged."""
        if "status" in response:
            self._answered = True
        if self._answered or not url.startswith("http://") or response.get("error") not in _SUSPICIOUS_ERRORS:
            return response
        now = time.monotonic()
        if now - self._tried >= RETRY_S:
            self._tried = now
            self._speaks = await is_tls_port(url)
        timing = {k: v for k, v in response.items() if k == "rtt_ms"}
        return {"error": SPEAKS_TLS, "msg": TLS_ADVICE, **timing} if self._speaks else response


async def is_tls_port(url: str) -> bool:
    """Return whether the port answers a TLS handshake, without verifying its certificate. Sends no request."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    host, port = parse_address(url)
    try:
        async with asyncio.timeout(DEADLINE_S):
            _, writer = await asyncio.open_connection(host, port, ssl=context)
    except ssl.SSLError as error:
        # An error such as a missing client certificate still shows that the server uses TLS.
        return "WRONG_VERSION" not in str(error) and "UNEXPECTED_EOF" not in str(error)
    except OSError, TimeoutError:
        return False
    writer.transport.abort()
    return True
