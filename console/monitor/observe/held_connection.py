"""Decides when a probe reuses its connection, and when it needs a new one.

Only a new connection can tell a closed port from a paused process or a partition, so a probe reconnects after a
failure, and after `MAX_AGE_S`. Metrics and PD's API use other connections.
"""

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
MAX_PATH_AGE_S = 3.0  # for frequent samples of the round-trip time, which show queueing
PATH_CHANGE_RATIO = 2.0
MIN_PATH_CHANGE_MS = 10.0  # a smaller change is measured within `MAX_AGE_S`
MIN_SLOW_RESPONSES = 8  # in a row; a busy server still responds quickly now and then


class HeldConnection:
    """A persistent connection that carries only the probes of one address, so that they never wait behind a scrape.

    Only a new connection can tell a closed port from a paused process or a partition. One is opened immediately if the
    server closes the old one, and by the next probe after a timeout.

    Results include the kernel's `resent` and `path_ms`. The latter is a minimum, which cannot rise, and only the TCP
    handshake measures it without the server's working time. A path that seems to have changed therefore also gets a new
    connection.

    Args:
        samples_path: Reconnect every few seconds, unless that needs a TLS handshake.
    """

    def __init__(
        self,
        server: str,
        path: str,
        clock: Clock,
        deadlines: Deadlines,
        tls: TlsAccess = NO_TLS,
        *,
        samples_path: bool = False,
    ) -> None:
        self._server = server
        self._path = path
        self._clock = clock
        self._deadlines = deadlines
        self._samples_path = samples_path
        self._connection = probe.Connection(tls, keep_alive=True)
        self._handshake_factor = 1  # doubles with each timeout, because an abandoned handshake wastes the server's CPU
        self._url = ""
        self._opened_at = -math.inf
        self._fastest_ms = math.inf
        self._slow_count = 0
        self._first_path_ms = 0.0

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
        max_age_s = MAX_PATH_AGE_S if self._samples_path and url.startswith("http://") else MAX_AGE_S
        return self._connection.is_open and url == self._url and time.monotonic() - self._opened_at <= max_age_s

    def _reset(self, url: str) -> None:
        self.close()
        self._url = url
        self._opened_at = time.monotonic()
        self._fastest_ms = math.inf
        self._slow_count = 0
        self._first_path_ms = 0.0

    async def _exchange(self) -> dict[str, Any]:
        deadline_s = self._deadlines.compute(self._server, self._clock.to_real_seconds(PROBE_WORK_S))
        response = await self._connection.send_request(self._url, self._path, deadline_s, self.handshake_s)
        info = self._connection.tcp_info
        if info is None or info.path_ms is None:
            return response
        self._expire_if_path_changed(response["rtt_ms"], info.path_ms)
        response |= {"resent": info.resent, "path_ms": info.path_ms}
        return response | {"loopback": True} if info.is_loopback else response

    def _expire_if_path_changed(self, rtt_ms: float, path_ms: float) -> None:
        self._fastest_ms = min(self._fastest_ms, rtt_ms)
        self._first_path_ms = self._first_path_ms or path_ms
        self._slow_count = self._slow_count + 1 if _is_much_longer(rtt_ms, self._fastest_ms) else 0
        if self._slow_count >= MIN_SLOW_RESPONSES or _is_much_longer(self._first_path_ms, path_ms):
            self.expire()


def _is_much_longer(ms: float, other_ms: float) -> bool:
    return ms > max(PATH_CHANGE_RATIO * other_ms, other_ms + MIN_PATH_CHANGE_MS)
