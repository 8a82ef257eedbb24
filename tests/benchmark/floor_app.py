"""A lower bound for idle CPU usage: a bare app that polls at the console's rate and ignores the responses."""

import asyncio
import itertools
import sys
from urllib.parse import urlsplit

from .bare_app import Bare

REQUESTS_PER_S = 14


class Floor(Bare):
    """Polls the status URLs given on the command line."""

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
