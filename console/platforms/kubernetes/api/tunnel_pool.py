"""A pool of persistent tunnels to one pod port. Additional tunnels open only while the existing ones are busy.

Tunnels open in background tasks, and abandoned responses are drained. A canceled request therefore never wastes a
port-forward or leaves a handshake unfinished.
"""

import asyncio
import contextlib
import ssl
import time
from collections.abc import AsyncIterator, Coroutine
from typing import Any

from console.model.platform import PlatformError
from console.monitor.observe.probe import describe_tls_error
from console.tikv.tls import TlsAccess

from .client import KubeApi
from .pod_tunnel import HANDSHAKE_DEADLINE_S, PodTunnel

MAX_TUNNELS = 6  # the number of distinct concurrent requests to a PD member
SHARING_WAIT_S = 0.1  # how long to wait for a busy tunnel before opening another
ABANDONED_DEADLINE_S = 10.0  # for draining an abandoned response
MAX_ABANDONED_BYTES = 4_000_000  # for draining an abandoned response
RETRY_PAUSE_S = 1.0  # after a connection to a closed port
REFUSED_PAUSE_S = 10.0  # after a rejected certificate or port-forward
NO_POD_STATUSES = (400, 404)  # the pod has no node or no address yet, or does not exist
_NO_UPGRADE = "Upgrade request required"  # the 400 error behind a gateway that does not forward WebSockets


class TunnelPool:
    """The tunnels shared by all requests to one pod port.

    Each tunnel moves through these states:

    - Opening (`_is_opening`, one at a time). It becomes idle, or the error is recorded and opening pauses for a while.
    - Idle (`_idle`). It becomes busy when a request takes it, or is closed if its connection has ended by then.
    - Busy (`_busy`). It is lent to a request, or is draining the response that the request abandoned. It then becomes
      idle again, or is closed if it cannot be reused.

    A request that finds no idle tunnel waits, and checks again whenever an attempt to open one ends or a busy one is
    released. `_last_failure` determines what happens if it gets none:

    - None: there has been no failure since a tunnel last became idle. The request fails with a retryable error.
    - TimeoutError: the pod is unresponsive. The request keeps waiting, as it would on a direct connection.
    - Any other error: the request fails with that error.
    """

    def __init__(self, api: KubeApi, pod_path: str, port: int, tls: TlsAccess, url: str, health_path: str) -> None:
        self._api = api
        self._pod_path = pod_path
        self._port = port
        self._tls = tls
        self._url = url  # the key for the certificate names in `tls`
        self._health_path = health_path
        self._idle: list[PodTunnel] = []  # longest idle first
        self._busy: dict[PodTunnel, str] = {}  # maps each tunnel to its request
        self._is_opening = False
        self._last_failure: Exception | None = None
        self._paused_until = 0.0  # no tunnel is opened before this time; infinite once the pool is closed
        self._changed = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()

    @contextlib.asynccontextmanager
    async def lend_tunnel(self, request: str, timeout_s: float) -> AsyncIterator[PodTunnel]:
        """Yield a tunnel for one request. This waits indefinitely while the pod is unresponsive.

        Raises ConnectionError if the port is closed. Raises PlatformError if the request could not reach the pod,
        including when opening a tunnel takes longer than `timeout_s`, which says nothing about the pod's health.
        """
        tunnel = await self._take_tunnel(request, timeout_s)
        self._busy[tunnel] = request
        try:
            yield tunnel
        except ssl.SSLError as error:  # TLS 1.3 rejects a client certificate after the handshake
            failure = _convert_error(error)
            self._record_failure(failure)
            raise failure from error
        finally:
            if tunnel.has_unread_response:
                self._start_task(self._drain_and_release(tunnel))
            else:
                self._release(tunnel)

    async def _take_tunnel(self, request: str, timeout_s: float) -> PodTunnel:
        """Wait for an idle tunnel and remove it from the idle list, opening a new one if necessary."""
        waiting_since = time.monotonic()
        while True:
            if request in self._busy.values():
                # The same request is pending, so another tunnel would not help. The timeout restarts afterward.
                await self._wait_for_change(None)
                waiting_since = time.monotonic()
                continue

            tunnel = self._pop_ready_tunnel()
            if tunnel is not None:
                return tunnel

            waited_s = time.monotonic() - waiting_since
            if not self._busy or waited_s >= SHARING_WAIT_S:
                self._start_opening_if_allowed()
            if self._should_give_up(has_timed_out=waited_s >= timeout_s):
                failure = self._last_failure or PlatformError("the port-forward is being opened", retryable=True)
                raise failure.with_traceback(None)  # a recorded error is raised many times
            await self._wait_for_change(SHARING_WAIT_S)

    def _pop_ready_tunnel(self) -> PodTunnel | None:
        """Remove and return the next usable idle tunnel, closing any dead ones before it."""
        while self._idle:
            tunnel = self._idle.pop(0)  # round-robin, since gateways drop idle tunnels
            if tunnel.is_ready:
                return tunnel
            self._close_tunnel(tunnel)
        return None

    def _should_give_up(self, *, has_timed_out: bool) -> bool:
        is_pod_unresponsive = isinstance(self._last_failure, TimeoutError)
        if is_pod_unresponsive:
            return False
        may_get_tunnel = self._is_opening or bool(self._busy)
        return has_timed_out or not may_get_tunnel

    async def _wait_for_change(self, timeout_s: float | None) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._changed.wait()

    def _wake_waiters(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()  # later waiters wait for the next change

    def _start_opening_if_allowed(self) -> None:
        if self._is_opening or len(self._busy) >= MAX_TUNNELS:
            return
        if time.monotonic() < self._paused_until:
            return
        self._is_opening = True
        self._start_task(self._open_tunnel())

    async def _open_tunnel(self) -> None:
        try:
            tunnel = await self._tls.connect_by_name(self._url, self._connect)
            self._add_idle(tunnel)
        except (OSError, PlatformError) as error:
            self._record_failure(_convert_error(error))
        finally:
            self._is_opening = False
            self._wake_waiters()

    async def _connect(self, name: str) -> PodTunnel:
        tunnel = PodTunnel(self._api, self._pod_path, self._port, self._tls.context, name)
        try:
            async with asyncio.timeout(HANDSHAKE_DEADLINE_S):
                await tunnel.shake_hands(self._health_path)
        except BaseException as error:
            self._close_tunnel(tunnel)
            if isinstance(error, TimeoutError) and not tunnel.is_forwarded:
                timeout_message = f"the API server did not open a port-forward within {HANDSHAKE_DEADLINE_S:g}s"
                raise PlatformError(timeout_message, retryable=True) from error
            raise
        return tunnel

    def _add_idle(self, tunnel: PodTunnel) -> None:
        """Make a working tunnel available, which also clears the last failure."""
        self._idle.append(tunnel)
        self._last_failure = None

    def _record_failure(self, failure: Exception) -> None:
        """Keep an error for waiting requests, and pause the opening of tunnels."""
        is_refused = isinstance(failure, PlatformError) and not failure.retryable
        pause_s = REFUSED_PAUSE_S if is_refused else RETRY_PAUSE_S
        self._last_failure = failure
        self._paused_until = time.monotonic() + pause_s

    async def _drain_and_release(self, tunnel: PodTunnel) -> None:
        """Discard the rest of an abandoned response, so that the tunnel can be reused."""
        drained_bytes = 0
        try:
            async with asyncio.timeout(ABANDONED_DEADLINE_S):
                async for piece in tunnel.read_body():
                    drained_bytes += len(piece)
                    if drained_bytes > MAX_ABANDONED_BYTES:
                        break
        except TimeoutError as error:
            if not self._idle:  # no other tunnel shows that the pod is responsive
                self._last_failure = error
        except OSError, PlatformError:
            pass  # the next request opens a new tunnel and gets the error
        finally:
            self._release(tunnel)

    def _release(self, tunnel: PodTunnel) -> None:
        del self._busy[tunnel]
        if tunnel.is_ready:
            self._add_idle(tunnel)
        else:
            self._close_tunnel(tunnel)
        self._wake_waiters()

    def _close_tunnel(self, tunnel: PodTunnel) -> None:
        self._track_task(tunnel.close())

    def _start_task(self, work: Coroutine[Any, Any, None]) -> None:
        self._track_task(asyncio.create_task(work))

    def _track_task(self, task: asyncio.Task[None]) -> None:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def close(self) -> None:
        """Close all port-forwards, and wait until they are closed."""
        self._paused_until = float("inf")
        for task in self._tasks:
            if not task.cancelling():
                task.cancel()
        for tunnel in (*self._idle, *self._busy):
            self._close_tunnel(tunnel)
        while self._tasks:
            await asyncio.wait(self._tasks)


def _convert_error(error: Exception) -> Exception:
    """Convert an error to the form that callers expect. A missing pod is reported like a closed port."""
    if isinstance(error, ssl.SSLError):
        return PlatformError(describe_tls_error(error))
    if isinstance(error, PlatformError) and error.status in NO_POD_STATUSES and _NO_UPGRADE not in str(error):
        return ConnectionResetError(str(error))
    return error
