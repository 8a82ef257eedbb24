"""A real TCP port that mirrors the state of a simulated process: open, refused, reset, frozen or black-holed.

When frozen, the kernel accepts connections but nothing reads them, as with a stopped process. Those requests are served
after the unpause. When black-holed, the accept queue is kept full so that Linux drops SYNs, and new connections time
out as with a DROP rule. Other systems treat this state as frozen.

On Linux, a refused port stays reserved. On macOS it does not, because connections to a reserved port would hang.
"""

import asyncio
import contextlib
import socket
import ssl
import sys
import weakref
from collections.abc import Callable
from enum import StrEnum

from console.util.http.signed_request import is_foreign_user

MAX_BACKLOG = 1024
MAX_CONNECTIONS = 512
ENDLESS_S = 86_400.0
CAN_DROP_SYNS = sys.platform == "linux"
CAN_RESERVE_PORTS = sys.platform == "linux"


class PortState(StrEnum):
    """How a port responds to connections."""

    OPEN = "open"
    REFUSED = "refused"
    FROZEN = "frozen"
    RESET = "reset"  # accepted and closed immediately, like Docker's proxy without a backend
    HOLE = "hole"  # black-holed: new connections time out


class PortListener:
    """A TCP listener with a switchable `PortState`. `factory` creates the protocol for each accepted connection.

    Args:
        tls: The TLS context, if the port uses TLS.
        is_serial: Run one TLS handshake at a time with no timeout, as TiKV's status port does.
    """

    def __init__(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str,
        port: int = 0,
        tls: ssl.SSLContext | None = None,
        *,
        is_serial: bool = False,
    ) -> None:
        self._factory = factory
        self._tls = tls
        self._handshakes = asyncio.Semaphore(1 if is_serial else MAX_CONNECTIONS)
        self._loop = asyncio.get_running_loop()
        self._reserving_socket = _create_socket()  # never listens; it keeps the port number while the port is refused
        self._reserving_socket.bind((host, port))
        self.host = host
        self.port = int(self._reserving_socket.getsockname()[1])
        if not CAN_RESERVE_PORTS:
            self._reserving_socket.close()
        self.state = PortState.REFUSED
        self._listening_socket: socket.socket | None = None
        self._transports: set[asyncio.Transport] = set()
        self._used_transports: weakref.WeakSet[asyncio.BaseTransport] = weakref.WeakSet()
        self._fillers: list[socket.socket] = []  # the dummy connections of `_fill_queue`
        self._tasks: set[asyncio.Task[None]] = set()
        self._state_changed = asyncio.Event()
        self._close_timer: asyncio.TimerHandle | None = None

    # -- state -----------------------------------------------------------------------------------------------------

    def set_state(self, state: PortState, linger_s: float = 0.0) -> None:
        """Change the state. For REFUSED and RESET, open connections are closed after `linger_s` real seconds."""
        if state is self.state:
            return
        self.state = state
        self._empty_queue()
        if self._close_timer:
            self._close_timer.cancel()
            self._close_timer = None
        if state is PortState.REFUSED:
            self._stop_listening()
        else:
            self._start_listening()
        self._set_accepting(state in (PortState.OPEN, PortState.RESET))
        if state is PortState.HOLE:
            self._fill_queue()
        if state in (PortState.REFUSED, PortState.RESET):
            self._close_timer = self._loop.call_later(linger_s, self._close_transports)
        for transport in self._list_transports():
            if state is PortState.OPEN:
                transport.resume_reading()
            else:
                transport.pause_reading()

        # Wake the current waiters. Later ones wait on a new event for the next change.
        self._state_changed.set()
        self._state_changed = asyncio.Event()

    async def wait_until_open(self, transport: asyncio.BaseTransport | None) -> None:
        """Wait until the port is open. Raises `ConnectionResetError` if the connection closes first."""
        while self.state is not PortState.OPEN:
            if transport is None or transport.is_closing():
                raise ConnectionResetError("hung up")
            change_event = self._state_changed
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0.5):
                    await change_event.wait()
        if transport is None or transport.is_closing():
            raise ConnectionResetError("hung up")

    async def wait_for_opening(self) -> None:
        """Wait until the port is open. Use this only in tasks that are canceled when their connection closes."""
        while self.state is not PortState.OPEN:
            await self._state_changed.wait()

    def close(self) -> None:
        """Release the port and close every connection."""
        self.set_state(PortState.REFUSED)
        self._close_transports()
        for task in self._tasks:
            task.cancel()
        self._reserving_socket.close()

    def note_request(self, transport: asyncio.BaseTransport | None) -> None:
        """Record that a connection has sent a request."""
        if transport is not None:
            self._used_transports.add(transport)

    def has_silent_connection(self) -> bool:
        """Return whether any open connection has not sent a request yet."""
        return any(transport not in self._used_transports for transport in self._list_transports())

    # -- listening ---------------------------------------------------------------------------------------------------

    def _start_listening(self) -> None:
        if self._listening_socket is None:
            listener = _create_socket()
            listener.bind((self.host, self.port))
            listener.listen(MAX_BACKLOG)
            self._listening_socket = listener
        else:
            self._listening_socket.listen(MAX_BACKLOG)

    def _stop_listening(self) -> None:
        if self._listening_socket is not None:
            self._loop.remove_reader(self._listening_socket.fileno())
            self._listening_socket.close()
            self._listening_socket = None

    def _set_accepting(self, on: bool) -> None:
        if self._listening_socket is None:
            return
        if on:
            self._loop.add_reader(self._listening_socket.fileno(), self._on_accept)
        else:
            self._loop.remove_reader(self._listening_socket.fileno())

    def _on_accept(self) -> None:
        for _ in range(64):
            if self._listening_socket is None:
                return
            try:
                conn, _peer = self._listening_socket.accept()
            except BlockingIOError, InterruptedError, ConnectionAbortedError:
                return
            except OSError:  # out of file descriptors: the client gets no response, as with a real server
                return
            conn.setblocking(False)  # noqa: FBT003 - positional-only
            if self.state is PortState.RESET or len(self._list_transports()) >= MAX_CONNECTIONS:
                conn.close()
                continue
            task = self._loop.create_task(self._accept_connection(conn))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _accept_connection(self, conn: socket.socket) -> None:
        if is_foreign_user(conn):
            conn.close()
            return
        try:
            async with self._handshakes if self._tls else contextlib.nullcontext():
                transport, _ = await self._loop.connect_accepted_socket(
                    self._factory, conn, ssl=self._tls, ssl_handshake_timeout=ENDLESS_S if self._tls else None
                )
        except OSError:
            conn.close()
            return
        held_transport = transport
        self._transports.add(held_transport)
        if self.state in (PortState.REFUSED, PortState.RESET):
            held_transport.close()
        elif self.state is not PortState.OPEN:
            held_transport.pause_reading()

    def _list_transports(self) -> list[asyncio.Transport]:
        self._transports = {t for t in self._transports if not t.is_closing()}
        return list(self._transports)

    def _close_transports(self) -> None:
        for transport in self._list_transports():
            transport.close()

    # -- dropping SYNs -----------------------------------------------------------------------------------------------

    def _fill_queue(self) -> None:
        """Fill the accept queue with dummy connections, so that the kernel drops further SYNs."""
        if self._listening_socket is None or not CAN_DROP_SYNS:
            return
        self._listening_socket.listen(0)
        for _ in range(2):
            filler = socket.socket()
            filler.setblocking(False)  # noqa: FBT003 - positional-only
            with contextlib.suppress(OSError):
                filler.connect((self.host, self.port))
            self._fillers.append(filler)

    def _empty_queue(self) -> None:
        """Remove the dummy connections from the accept queue, and serve any real ones that were waiting."""
        if not self._fillers:
            return
        filler_addresses = set()
        for filler in self._fillers:
            with contextlib.suppress(OSError):
                filler_addresses.add(filler.getsockname())
        if self._listening_socket is not None:
            self._listening_socket.listen(MAX_BACKLOG)
            waiting_sockets = []
            while True:
                try:
                    conn, peer = self._listening_socket.accept()
                except OSError:
                    break
                if peer in filler_addresses:
                    conn.close()
                else:
                    waiting_sockets.append(conn)
            for conn in waiting_sockets:
                conn.setblocking(False)  # noqa: FBT003 - positional-only
                task = self._loop.create_task(self._accept_connection(conn))
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)
        for filler in self._fillers:
            filler.close()
        self._fillers.clear()


def _create_socket() -> socket.socket:
    server_socket = socket.socket()
    server_socket.setblocking(False)  # noqa: FBT003 - positional-only
    # SO_REUSEPORT lets the reserving socket and the listening socket bind the same port.
    server_socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
    return server_socket
