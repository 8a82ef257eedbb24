"""A TCP relay on loopback that behaves like a long, lossy link that can be cut. It needs no root, and passes TLS."""

import asyncio
import contextlib
import random
import threading
from collections.abc import Iterator
from functools import partial

MIN_RETRANSMISSION_S = 0.2  # Linux waits this much longer than a round trip
MAX_CHUNKS_IN_FLIGHT = 64
TIMEOUT_S = 30.0


class SlowLink:
    """Delays data by half a round trip in each direction, and a new connection's first bytes by one more.

    `loss` is the fraction of chunks that arrive one retransmission timeout late.
    """

    def __init__(self, round_trip_s: float, loss: float) -> None:
        self.connection_count = 0
        self._round_trip_s = round_trip_s
        self._loss = loss
        self._rng = random.Random(1)
        self._listeners: list[asyncio.Server] = []
        self._is_cut = False
        self._clients: set[asyncio.StreamWriter] = set()

    @contextlib.contextmanager
    def run(self) -> Iterator[SlowLink]:
        with asyncio.Runner() as runner:
            self._loop = runner.get_loop()
            thread = threading.Thread(target=self._loop.run_forever)
            thread.start()
            try:
                yield self
            finally:
                self._loop.call_soon_threadsafe(self._loop.stop)
                thread.join(TIMEOUT_S)
                for listener in self._listeners:
                    listener.close()

    def forward(self, port: int) -> int:
        """Return a new port that leads to `port` over the link."""
        starting = asyncio.start_server(partial(self._relay, port), "127.0.0.1", 0)
        self._listeners.append(asyncio.run_coroutine_threadsafe(starting, self._loop).result(TIMEOUT_S))
        return self._listeners[-1].sockets[0].getsockname()[1]

    @contextlib.contextmanager
    def cut(self) -> Iterator[None]:
        """Drop every open connection, and each new one during the block."""
        self._is_cut = True
        try:
            asyncio.run_coroutine_threadsafe(self._drop_connections(), self._loop).result(TIMEOUT_S)
            yield
        finally:
            self._is_cut = False

    async def _drop_connections(self) -> None:
        for client in self._clients:
            client.transport.abort()

    async def _relay(self, port, from_client, to_client) -> None:
        self.connection_count += 1
        self._clients.add(to_client)
        with contextlib.suppress(OSError), contextlib.closing(to_client):
            if not self._is_cut:
                await asyncio.sleep(self._round_trip_s)
                from_server, to_server = await asyncio.open_connection("127.0.0.1", port)
                await asyncio.gather(self._copy(from_client, to_server), self._copy(from_server, to_client))
        self._clients.remove(to_client)

    async def _copy(self, reader, writer) -> None:
        chunks = asyncio.Queue(MAX_CHUNKS_IN_FLIGHT)
        receiving = asyncio.create_task(self._receive(reader, chunks))
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while chunk := await chunks.get():
                arrival, data = chunk
                await asyncio.sleep(arrival - self._loop.time())
                writer.write(data)
                await writer.drain()
        receiving.cancel()

    async def _receive(self, reader, chunks) -> None:
        with contextlib.suppress(OSError):
            while data := await reader.read(65536):
                delay_s = self._round_trip_s / 2
                if self._rng.random() < self._loss:
                    delay_s += self._round_trip_s + MIN_RETRANSMISSION_S
                await chunks.put((self._loop.time() + delay_s, data))
        await chunks.put(None)
