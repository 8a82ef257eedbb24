# A shop on TiKV's Python client, with the library's defaults. GET /order is one transaction.
# Requires Python 3.11; requirements.txt has the install commands.
# Run: PD_ENDPOINTS=127.0.0.1:2379 PORT=8080 .venv/bin/python shop.py
import asyncio
import os
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tikv_client.asynchronous import TransactionClient  # the blocking one wraps this, and needs a loop in each thread

client = asyncio.run(TransactionClient.connect(os.environ["PD_ENDPOINTS"].split(",")))


async def order() -> None:
    txn = await client.begin()
    await txn.put(f"shop/python/order/{time.time_ns()}".encode(), b"one book")
    await txn.commit()
    sys.stdout.write(f"order {time.time():.3f}\n")  # one write, so that the lines of two threads do not mix
    sys.stdout.flush()


class Shop(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.path != "/order":
            self.answer(404, "not found")
            return
        try:
            asyncio.run(order())
        except Exception as error:  # noqa: BLE001 (the library raises plain Exception)
            self.answer(500, str(error))
        else:
            self.answer(200, "ok")

    def answer(self, status: int, text: str) -> None:
        self.send_response_only(status)  # send_response would log each request
        self.end_headers()
        self.wfile.write(text.encode())


ThreadingHTTPServer(("127.0.0.1", int(os.environ.get("PORT", "8080"))), Shop).serve_forever()
