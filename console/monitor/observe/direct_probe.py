"""Probes one server: requests to its published port and its container address, and an idle connection.

The published port is served by a proxy that accepts connections even if the process is gone. Through it, a paused
process looks like packet loss, and a killed one looks like a network disconnect. An idle connection distinguishes them,
because it closes within about 30ms of a kill but stays silent on a disconnect.
"""

from collections.abc import Callable
from typing import Any

from console.model.observation import Observation
from console.tikv.tls import NO_TLS, TlsAccess

from . import probe
from .clock import Clock
from .held_connection import HeldConnection
from .pace import FIXED_PACE, Pace, Poll
from .supervised_source import Emit

REOPEN_DELAY_S = 0.5
DIRECT_OFFSET_S = 0.5  # offset from the once-per-second probe of the published port
MIN_TIMEOUTS = 3  # consecutive timeouts before a closed connection counts as a failure
UrlLookup = Callable[[], str | None]


class DirectProbe:
    """Holds the probe connections to one process. Call `close` when it is no longer probed.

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
        self._direct_connection = HeldConnection(name, path, clock, pace.deadlines, tls, samples_path=True)
        self._published_connection = HeldConnection(name, path, clock, pace.deadlines, tls)
        self._pace = pace
        self.is_responding = False  # whether the last direct request got a response

    def close(self) -> None:
        self._direct_connection.close()
        self._published_connection.close()

    async def request_published(self, url: str) -> dict[str, Any]:
        """Send one request to the published port, and return the result in recording format."""
        response = await self._published_connection.send_request(url)
        self._pace.note_response(self._name, response)
        return response

    async def request_directly(self) -> None:
        """Send one request to the container address.

        Failures are not emitted until the address has responded at least once. It is reachable only from the Linux host
        that runs the engine, so on any other host a failure says nothing about the process.
        """
        url = self._get_direct_url()
        if url is None:
            return
        response = await self._direct_connection.send_request(url)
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
        poll = Poll.PUBLISHED_PORT if self.is_responding else Poll.ONLY_PORT
        return self._pace.get_period(poll, self._name, share=share)

    def get_direct_period(self) -> float:
        """Return the seconds between direct requests."""
        return self._pace.get_period(Poll.OWN_ADDRESS, self._name, share=self._pace.get_share(self._name))

    async def watch_idle_connection(self) -> None:
        """Hold an idle connection until canceled, and report when it closes.

        Servers also close idle connections in normal operation, so a close is reported only if a new request fails. The
        failure lasts until a request succeeds.
        """
        is_failure_reported = False
        while True:
            url = self._get_published_url()
            if url is None or self._name in self._pace.unhealthy:  # the regular probes are already reconnecting
                await self._clock.sleep(REOPEN_DELAY_S)
                continue
            try:
                connection = await probe.open_idle(url, self._path, self._published_connection.handshake_s, self._tls)
            except OSError, TimeoutError:  # includes TLS handshake failures
                await self._clock.sleep(REOPEN_DELAY_S)
                continue
            if is_failure_reported and await self._report_if_recovered(url):
                is_failure_reported = False

            await probe.wait_until_closed(connection)
            response = await self._repeat_request(url)
            if not probe.is_answered(response) and not is_failure_reported:
                is_failure_reported = True
                self._published_connection.expire()
                self._pace.suspect(self._name)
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
        response = await probe.get(url, self._path, self._published_connection.handshake_s, self._tls)
        if probe.is_answered(response):
            self._emit(Observation(self._clock.now(), self._name, "tcp", response))
        return probe.is_answered(response)

    async def _repeat_request(self, url: str) -> dict[str, Any]:
        """Send a new request, retrying timeouts because a slow response on a busy host is not a failure."""
        response: dict[str, Any] = {}
        for _ in range(MIN_TIMEOUTS):
            response = await probe.get(url, self._path, self._published_connection.handshake_s, self._tls)
            if not probe.is_timeout(response):
                break
        return response
