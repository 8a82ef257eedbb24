"""A proxy for the engine socket that simulates engine outages and delays requests until the client gives up."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from pathlib import Path


class EngineProxy:
    """A Unix socket proxy. `shut` drops all connections, as an engine restart does."""

    def __init__(self, engine: str, folder: Path) -> None:
        self._engine, self._place = engine.removeprefix("unix://"), folder / "door.sock"
        self._server: asyncio.Server | None = None
        self._open: set[asyncio.StreamWriter] = set()
        self._word = b""
        self._go_on = asyncio.Event()
        self.holds = asyncio.Event()  # set once a request has been blocked

    def hold(self, word: str) -> None:
        """Block every request that contains `word` until `let_go` is called."""
        self._word = word.encode()

    def let_go(self) -> None:
        """Forward the blocked requests and stop blocking new ones."""
        self._word = b""
        self._go_on.set()

    @property
    def url(self) -> str:
        """The URL of the proxy socket."""
        return f"unix://{self._place}"

    async def open(self) -> None:
        """Start accepting connections."""
        self._server = await asyncio.start_unix_server(self._relay, self._place)

    async def shut(self) -> None:
        """Stop accepting connections and abort the open ones."""
        if self._server is not None:
            self._server.close()
            self._server = None
        for writer in list(self._open):
            writer.transport.abort()
        self._place.unlink(missing_ok=True)
        await asyncio.sleep(0)

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        behind, further = await asyncio.open_unix_connection(self._engine)
        self._open |= {writer, further}
        try:
            await asyncio.gather(_copy_stream(reader, further, self._wait_if_held), _copy_stream(behind, writer))
        finally:
            self._open -= {writer, further}
            for end in (writer, further):
                end.close()

    async def _wait_if_held(self, request: bytes) -> None:
        if self._word and self._word in request:
            self.holds.set()
            await self._go_on.wait()


async def _copy_stream(
    source: asyncio.StreamReader, sink: asyncio.StreamWriter, passes: Callable[[bytes], Awaitable[None]] | None = None
) -> None:
    with contextlib.suppress(OSError):
        while data := await source.read(65536):
            if passes is not None:
                await passes(data)
            sink.write(data)
            await sink.drain()
        if sink.can_write_eof():
            sink.write_eof()
