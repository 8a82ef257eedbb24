"""A pool of persistent tunnels to one pod port. Additional tunnels open only while the existing ones are busy.

Tunnels open in background tasks, and abandoned responses are drained. A canceled request therefore never wastes a
port-forward or leaves a handshake unfinished.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import time
from collections.abc import AsyncIterator, Coroutine
from typing import Any

from console.model.platform import PlatformError
from console.observe.probe import describe_tls_error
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
    """The tunnels shared by all requests to one pod port."""

    def __init__(self, api: KubeApi, pod_path: str, port: int, tls: TlsAccess, url: str) -> None:
        self._api = api
        self._pod_path = pod_path
        self._port = port
        self._tls = tls
        self._url = url  # the key for the certificate names in `tls`
        self._free: list[PodTunnel] = []
        self._busy: dict[PodTunnel, str] = {}  # maps each tunnel to its request
        self._is_opening = False
        self._failure: Exception | None = None  # cleared on success; TimeoutError if the pod is unresponsive
        self._paused_until = 0.0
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
            raise self._note_failure(error) from error
        finally:
            if tunnel.is_answering:
                self._start_task(self._finish_answer(tunnel))
            else:
                self._release(tunnel)

    async def _take_tunnel(self, request: str, timeout_s: float) -> PodTunnel:
        began = time.monotonic()
        while True:
            if request in self._busy.values():  # the same request is pending, so another tunnel would not help
                await self._wait_for_change(None)
                began = time.monotonic()
                continue
            while self._free:
                if (tunnel := self._free.pop(0)).is_ready:  # round-robin, since gateways drop idle tunnels
                    return tunnel
                self._close_tunnel(tunnel)
            waited_s = time.monotonic() - began
            if not self._busy or waited_s >= SHARING_WAIT_S:
                self._begin_opening()
            is_over = waited_s >= timeout_s or not (self._is_opening or self._busy)
            if is_over and not isinstance(self._failure, TimeoutError):
                opening_error = PlatformError("the port-forward is being opened", retryable=True)
                raise (self._failure or opening_error).with_traceback(None)
            await self._wait_for_change(SHARING_WAIT_S)

    async def _wait_for_change(self, timeout_s: float | None) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._changed.wait()

    def _announce_change(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    def _begin_opening(self) -> None:
        if not self._is_opening and len(self._busy) < MAX_TUNNELS and time.monotonic() >= self._paused_until:
            self._is_opening = True
            self._start_task(self._open_tunnel())

    async def _open_tunnel(self) -> None:
        try:
            self._free.append(await self._tls.connect_by_name(self._url, self._connect))
            self._failure = None
        except (OSError, PlatformError) as error:
            self._note_failure(error)
        finally:
            self._is_opening = False
            self._announce_change()

    async def _connect(self, name: str) -> PodTunnel:
        assert self._tls.context is not None
        tunnel = PodTunnel(self._api, self._pod_path, self._port, self._tls.context, name)
        try:
            async with asyncio.timeout(HANDSHAKE_DEADLINE_S):
                await tunnel.shake_hands()
        except BaseException as error:
            self._close_tunnel(tunnel)
            if isinstance(error, TimeoutError) and not tunnel.is_forwarded:
                timeout_message = f"the API server did not open a port-forward within {HANDSHAKE_DEADLINE_S:g}s"
                raise PlatformError(timeout_message, retryable=True) from error
            raise
        return tunnel

    def _note_failure(self, error: Exception) -> Exception:
        """Convert an error to the form that callers expect, cache it for the retry pause, and return it."""
        if isinstance(error, ssl.SSLError):
            error = PlatformError(describe_tls_error(error))
        elif isinstance(error, PlatformError) and error.status in NO_POD_STATUSES and _NO_UPGRADE not in str(error):
            error = ConnectionResetError(str(error))
        is_refused = isinstance(error, PlatformError) and not error.retryable
        self._failure = error
        self._paused_until = time.monotonic() + (REFUSED_PAUSE_S if is_refused else RETRY_PAUSE_S)
        return error

    async def _finish_answer(self, tunnel: PodTunnel) -> None:
        size = 0
        try:
            async with asyncio.timeout(ABANDONED_DEADLINE_S):
                async for piece in tunnel.read_body():
                    if (size := size + len(piece)) > MAX_ABANDONED_BYTES:
                        break
        except TimeoutError as error:
            self._failure = self._failure if self._free else error
        except (OSError, PlatformError):
            pass  # the next request opens a new tunnel and gets the error
        finally:
            self._release(tunnel)

    def _release(self, tunnel: PodTunnel) -> None:
        del self._busy[tunnel]
        if tunnel.is_ready:
            self._free.append(tunnel)
            self._failure = None
        else:
            self._close_tunnel(tunnel)
        self._announce_change()

    def _close_tunnel(self, tunnel: PodTunnel) -> None:
        self._keep_task(tunnel.close())

    def _start_task(self, work: Coroutine[Any, Any, None]) -> None:
        self._keep_task(asyncio.create_task(work))

    def _keep_task(self, task: asyncio.Task[None]) -> None:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def close(self) -> None:
        """Close all port-forwards, and wait until they are closed."""
        self._paused_until = float("inf")
        for task in self._tasks:
            if not task.cancelling():
                task.cancel()
        for tunnel in (*self._free, *self._busy):
            self._close_tunnel(tunnel)
        while self._tasks:
            await asyncio.wait(self._tasks)
