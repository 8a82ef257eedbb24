"""A RawKV load tool and app for `test_client_use.py`: `python -m MODULE MODE PD_URL STORE_ID=PORT...`.

tool    reads keys, and prints sysbench's reports
PORT    serves HTTP: `/data` reads a key, `/static` does not, and a background job reads all the time
"""

import asyncio
import itertools
import sys
from collections.abc import Awaitable, Callable

from console.tikv.grpc_channel import Endpoint
from console.tikv.pd_client import PdClient, use_fixed_members
from console.tikv.raw_client import RawClient

REPORT = "[ {}s ] thds: 1 tps: {}.00 qps: 0.00 err/s: 0.00 reconn/s: 0.00"
READS_PER_S = 20
Read = Callable[[], Awaitable[object]]


async def run_load(read: Read, report: Callable[[str], object]) -> None:
    for second in itertools.count(1):
        await asyncio.gather(asyncio.sleep(1), *(read() for _ in range(READS_PER_S)))
        report(REPORT.format(second, READS_PER_S))


async def serve(read: Read, port: int) -> None:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if b" /data " in await reader.readuntil(b"\r\n\r\n"):
            await asyncio.gather(*(read() for _ in range(5)))
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1", port):
        while True:
            await asyncio.gather(asyncio.sleep(0.25), read())


async def main(mode: str, pd_url: str, *stores: str) -> None:
    ports = dict(map(int, each.split("=")) for each in stores)

    async def find_endpoint(store: int) -> Endpoint:
        return Endpoint(str(store), "127.0.0.1", ports[store], ())

    client = RawClient(PdClient(use_fixed_members({"pd": pd_url})), find_endpoint)
    if mode == "tool":
        await run_load(lambda: client.get(b"key"), lambda line: sys.stdout.write(f"{line}\n"))
    else:
        await serve(lambda: client.get(b"key"), int(mode))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
