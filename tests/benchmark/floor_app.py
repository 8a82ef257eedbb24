"""The floor of a console at rest: a bare app that sends as many requests, and neither evaluates nor draws them."""

from __future__ import annotations

import asyncio
import itertools
import sys
from urllib.parse import urlsplit

from .bare_app import Bare

REQUESTS_PER_S = 14


class Floor(Bare):
    """Sends its requests to the status ports that the command line names."""

    def on_mount(self) -> None:
        self.run_worker(self._poll())

    async def _poll(self) -> None:
        addresses = [urlsplit(url) for url in sys.argv[1:]]
        streams = [await asyncio.open_connection(address.hostname, address.port) for address in addresses]
        while True:
            for reader, writer in itertools.islice(itertools.cycle(streams), REQUESTS_PER_S):
                writer.write(b"GET /status HTTP/1.1\r\nHost: store\r\n\r\n")
                await reader.readuntil(b"\r\n\r\n")
            await asyncio.sleep(1)


if __name__ == "__main__":
    Floor().run()
