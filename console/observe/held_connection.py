"""Decides when a probe reuses its connection, and when it needs a new one."""

from __future__ import annotations

import math
import time
from typing import Any

from console.tikv.deadlines import Deadlines
from console.tikv.tls import NO_TLS, TlsAccess

from . import probe
from .clock import Clock

PROBE_WORK_S = 0.5  # a health check's deadline, without the time on the network
HANDSHAKE_WORK_S = 1.0
HANDSHAKE_ROUND_TRIPS = 2  # for TLS 1.2
MAX_HANDSHAKE_FACTOR = 4
MAX_AGE_S = 30.0  # a server that is out of file descriptors, or whose certificate has expired, fails only new clients
MAX_PATH_AGE_S = 3.0  # the kernel's minimum round-trip time cannot rise during a connection
SAME_PATH_MS = 1.5  # a response this close to the fastest one shows that the path has not become longer


class HeldConnection:
    """A persistent connection that carries only the probes of one address, so that they never wait behind a scrape.

    Only a new connection can tell a closed port from a paused process or a partition. One is opened immediately if the
    server closes the old one, and by the next probe after a timeout.

    Args:
        measures_path: Add `resent` and `path_ms` to the results, if the kernel provides them.
    """

    def __init__(
        self,
        server: str,
        path: str,
        clock: Clock,
        deadlines: Deadlines,
        tls: TlsAccess = NO_TLS,
        *,
        measures_path: bool = False,
    ) -> None:
        self._server = server
        self._path = path
        self._clock = clock
        self._deadlines = deadlines
        self._measures_path = measures_path
        self._connection = probe.Connection(tls, keep_alive=True)
        self._handshake_factor = 1  # doubles with each timeout, because an abandoned handshake wastes the server's CPU
        self._url = ""
        self._opened_at = -math.inf
        self._path_confirmed_at = -math.inf
        self._fastest_ms = math.inf
        self._reported_resent = 0

    @property
    def handshake_s(self) -> float:
        """The current deadline for a TLS handshake."""
        work_s = self._clock.to_real_seconds(self._handshake_factor * HANDSHAKE_WORK_S)
        return self._deadlines.compute(self._server, work_s, HANDSHAKE_ROUND_TRIPS)

    async def send_request(self, url: str) -> dict[str, Any]:
        """Probe a base URL, and return the result in recording format."""
        if self._is_reusable(url):
            response = await self._exchange()
            if probe.is_answered(response) or probe.is_timeout(response):
                return response

        self._reset(url)
        response = await self._exchange()
        if probe.is_timeout(response):
            self._handshake_factor = min(MAX_HANDSHAKE_FACTOR, 2 * self._handshake_factor)
        else:
            self._handshake_factor = 1
        return response

    def expire(self) -> None:
        """Make the next probe open a new connection. Unlike `close`, this does not fail a request in flight."""
        self._opened_at = -math.inf

    def close(self) -> None:
        self._connection.close()

    def _is_reusable(self, url: str) -> bool:
        now = time.monotonic()
        if self._measures_path and now - self._path_confirmed_at > MAX_PATH_AGE_S:
            return False
        return self._connection.is_open and url == self._url and now - self._opened_at <= MAX_AGE_S

    def _reset(self, url: str) -> None:
        self.close()
        self._url = url
        self._opened_at = self._path_confirmed_at = time.monotonic()
        self._fastest_ms = math.inf
        self._reported_resent = 0

    async def _exchange(self) -> dict[str, Any]:
        deadline_s = self._deadlines.compute(self._server, self._clock.to_real_seconds(PROBE_WORK_S))
        response = await self._connection.send_request(self._url, self._path, deadline_s, self.handshake_s)
        if not self._measures_path:
            return response
        if self._url.startswith("https://"):  # without TLS, reconnecting is cheap, and more precise
            self._confirm_path(response["rtt_ms"])
        return response | self._take_tcp_statistics()

    def _confirm_path(self, rtt_ms: float) -> None:
        self._fastest_ms = min(self._fastest_ms, rtt_ms)
        if rtt_ms <= self._fastest_ms + SAME_PATH_MS:
            self._path_confirmed_at = time.monotonic()

    def _take_tcp_statistics(self) -> dict[str, Any]:
        """Return the retransmissions since the last call, and the minimum round-trip time."""
        info = self._connection.tcp_info
        if info is None or info.path_ms is None:
            return {}
        resent = max(0, info.resent - self._reported_resent)
        self._reported_resent = info.resent
        return {"resent": resent, "path_ms": info.path_ms}
