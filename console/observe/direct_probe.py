"""Probes that supplement the published port: direct requests to the container address, and an idle connection.

The published port is served by a proxy that accepts connections even if the process is gone. Through it, a paused
process looks like packet loss, and a killed one looks like a network disconnect. An idle connection distinguishes them,
because it closes within about 30ms of a kill but stays silent on a disconnect.
"""

from __future__ import annotations

import contextlib
import socket
import struct
import time
from collections.abc import Callable
from ipaddress import ip_address
from typing import Any

from msgspec import Struct

from console.model.observation import Observation
from console.tikv.tls import NO_TLS, TlsAccess

from . import probe
from .clock import Clock
from .pace import FIXED_PACE, Pace, Poll
from .supervised_source import Emit

# The kernel tracks each TCP connection's round-trip time and retransmissions. Neither depends on the remote process,
# because the remote kernel sends the ACKs. A healthy bridge has no retransmissions, even on a busy host
# (docs/facts/diagnosis.md 3.6).

# Byte offsets into struct tcp_info (linux/tcp.h). The layout of its leading fields is stable.
_RESENT_OFFSET = 100
_MIN_RTT_OFFSET = 148
_STRUCT_BYTES = 152


class TcpInfo(Struct, frozen=True):
    """The kernel's statistics for one TCP connection."""

    resent: int = 0  # total retransmitted segments
    path_ms: float | None = None  # minimum round-trip time of the network path


def read_tcp_info(sock: Any) -> TcpInfo | None:
    """Return the TCP statistics of a connected socket.

    Returns None on systems other than Linux, and for loopback connections, which do not measure the remote network.
    """
    option = getattr(socket, "TCP_INFO", None)
    if sock is None or option is None:
        return None
    with contextlib.suppress(OSError, ValueError):
        if ip_address(sock.getpeername()[0]).is_loopback:
            return None
        raw = sock.getsockopt(socket.IPPROTO_TCP, option, _STRUCT_BYTES)
        if len(raw) < _STRUCT_BYTES:
            return None
        (resent,) = struct.unpack_from("=I", raw, _RESENT_OFFSET)
        (min_rtt_us,) = struct.unpack_from("=I", raw, _MIN_RTT_OFFSET)
        return TcpInfo(resent, round(min_rtt_us / 1000, 3) if min_rtt_us < 0xFFFFFFFF else None)
    return None


DEADLINE_S = 0.5
REOPEN_DELAY_S = 0.5
DIRECT_OFFSET_S = 0.5  # offset from the once-per-second probe of the published port
MIN_TIMEOUTS = 3  # consecutive timeouts before a closed connection counts as a failure
MAX_CONNECTION_AGE_S = 3.0  # reconnect this often to keep the minimum round-trip time current
UrlLookup = Callable[[], str | None]


class DirectProbe:
    """Probes one process at its container address, and holds an idle connection to its published port.

    Args:
        path: The URL path to request.
        get_published_url: Returns the current URL of the published port.
        get_direct_url: Returns the current URL at the container address, which is also called the direct address.
    """

    def __init__(
        self,
        name: str,
        path: str,
        get_published_url: UrlLookup,
        get_direct_url: UrlLookup,
        clock: Clock,
        emit: Emit,
        tls: TlsAccess = NO_TLS,
        pace: Pace = FIXED_PACE,
    ) -> None:
        self._name = name
        self._path = path
        self._get_published_url = get_published_url
        self._get_direct_url = get_direct_url
        self._clock = clock
        self._emit = emit
        self._tls = tls
        self._has_ever_responded = False
        self._direct_connection = HeldConnection(path, tls)
        self._pace = pace
        self.is_responding = False  # whether the last direct request got a response

    async def request_directly(self) -> None:
        """Send one request to the container address.

        Failures are not emitted until the address has responded at least once. It is reachable only from the Linux host
        that runs the engine, so on any other host a failure says nothing about the process.
        """
        url = self._get_direct_url()
        if url is None:
            return
        response = await self._direct_connection.send_request(url, self._clock.to_real_seconds(DEADLINE_S))
        self.is_responding = probe.is_answered(response)
        self._has_ever_responded = self._has_ever_responded or self.is_responding
        if self._has_ever_responded:
            self._pace.note_response(self._name, response)
            self._emit(Observation(self._clock.now(), self._name, "direct", response))

    def get_port_period(self, share: float = 1.0) -> float:
        """Return the seconds until the next request to the published port.

        Args:
            share: The stretch factor from `Pace.get_share`.
        """
        return self._pace.get_period(Poll.PUBLISHED_PORT if self.is_responding else Poll.ONLY_PORT, share=share)

    def get_direct_period(self) -> float:
        """Return the seconds between direct requests."""
        return self._pace.get_period(Poll.OWN_ADDRESS, share=self._pace.get_share(self._name))

    async def watch_idle_connection(self) -> None:
        """Hold an idle connection until canceled, and report when it closes.

        Servers also close idle connections in normal operation, so a close is reported only if a new request fails. The
        failure lasts until a request succeeds.
        """
        is_failure_reported = False
        while True:
            url = self._get_published_url()
            if url is None:
                await self._clock.sleep(REOPEN_DELAY_S)
                continue
            try:
                connection = await probe.open_idle(url, self._path, self._clock.to_real_seconds(DEADLINE_S), self._tls)
            except (OSError, TimeoutError):  # includes TLS handshake failures
                await self._clock.sleep(REOPEN_DELAY_S)
                continue
            if is_failure_reported and await self._report_if_recovered(url):
                is_failure_reported = False

            await probe.wait_until_closed(connection)
            response = await self._repeat_request(url)
            if not probe.is_answered(response) and not is_failure_reported:
                is_failure_reported = True
                failure = {
                    "error": "RemoteProtocolError",
                    "msg": "idle connection closed",
                    "rtt_ms": response["rtt_ms"],
                }
                self._emit(Observation(self._clock.now(), self._name, "tcp", failure))
            await self._clock.sleep(REOPEN_DELAY_S)

    async def _report_if_recovered(self, url: str) -> bool:
        """Return whether the process responds to a request, and emit the response if it does.

        A successful connection is not enough, because the engine's proxy accepts connections even if the process is
        dead.
        """
        response = await probe.get(url, self._path, self._clock.to_real_seconds(DEADLINE_S), self._tls)
        if probe.is_answered(response):
            self._emit(Observation(self._clock.now(), self._name, "tcp", response))
        return probe.is_answered(response)

    async def _repeat_request(self, url: str) -> dict[str, Any]:
        """Send a new request, retrying timeouts because a slow response on a busy host is not a failure."""
        response: dict[str, Any] = {}
        for _ in range(MIN_TIMEOUTS):
            response = await probe.get(url, self._path, self._clock.to_real_seconds(DEADLINE_S), self._tls)
            if response.get("error") not in ("ReadTimeout", "ConnectTimeout"):
                break
        return response


class HeldConnection:
    """A persistent connection to one process.

    Reusing a connection is cheaper and lets the kernel count retransmissions. If a request fails, it is retried on a
    new connection to find out which phase fails.
    """

    def __init__(self, path: str, tls: TlsAccess = NO_TLS) -> None:
        self._path = path
        self._tls = tls
        self._url = ""
        self._connection: probe.Connection | None = None
        self._opened_at = 0.0
        self._reported_resent = 0  # retransmissions already reported

    async def send_request(self, url: str, deadline_s: float) -> dict[str, Any]:
        """Send a request like `probe.get`, adding `resent` and `path_ms` if TCP statistics are available."""
        began = time.perf_counter()
        if url != self._url or time.monotonic() - self._opened_at > MAX_CONNECTION_AGE_S:
            self._close_connection()
        self._url = url
        resent = 0
        if self._connection is not None:
            response = await self._connection.send_request(url, self._path, deadline_s)
            resent, min_rtt_ms = self._read_tcp_statistics()
            if probe.is_answered(response):
                return {**response, **_format_tcp_statistics(resent, min_rtt_ms)}
            self._close_connection()
        self._connection = probe.Connection(self._tls, keep_alive=True)
        self._opened_at = time.monotonic()
        self._reported_resent = 0
        response = await self._connection.send_request(url, self._path, deadline_s)
        resent_on_retry, min_rtt_ms = self._read_tcp_statistics()
        if not probe.is_answered(response):
            self._close_connection()
        response["rtt_ms"] = round((time.perf_counter() - began) * 1000, 2)
        return {**response, **_format_tcp_statistics(resent + resent_on_retry, min_rtt_ms)}

    def _read_tcp_statistics(self) -> tuple[int, float | None]:
        """Return the retransmissions since the last call, and the minimum round-trip time."""
        info = read_tcp_info(self._connection.socket) if self._connection is not None else None
        if info is None:
            return 0, None
        new_resent = max(0, info.resent - self._reported_resent)
        self._reported_resent = info.resent
        return new_resent, info.path_ms

    def _close_connection(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None


def _format_tcp_statistics(resent: int, min_rtt_ms: float | None) -> dict[str, Any]:
    return {} if min_rtt_ms is None else {"resent": resent, "path_ms": min_rtt_ms}
