# A bank on the TiKV Python client. See ../README.md. Requires Python 3.11; requirements.txt has the install commands.
import asyncio
import os
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tikv_client.asynchronous import TransactionClient  # the blocking one wraps this, and needs a loop in each thread

ACCOUNTS = 16
ATTEMPTS = 4
ATTEMPT_TIMEOUT_S = 5

client = asyncio.run(TransactionClient.connect(os.environ["PD_ENDPOINTS"].split(",")))


async def book(transfer: int) -> None:
    payer = transfer % ACCOUNTS
    payee = (payer + 1 + transfer % (ACCOUNTS - 1)) % ACCOUNTS
    ledger_key = f"bank/ledger/{transfer}".encode()
    txn = await client.begin()  # The library panics if a failed attempt drops this, which ends the retries.
    # An earlier attempt may have committed although it failed. Its ledger row makes the retry idempotent.
    if await txn.get(ledger_key) is None:
        for account, amount in ((payer, -1), (payee, 1)):
            key = f"bank/account/{account}".encode()
            await txn.put(key, str(int(await txn.get(key) or 0) + amount).encode())
        await txn.put(ledger_key, f"{transfer},{payer},{payee}".encode())
    await txn.commit()


async def book_with_retries(transfer: int) -> str:
    for attempts_left in reversed(range(ATTEMPTS)):
        try:
            async with asyncio.timeout(ATTEMPT_TIMEOUT_S):
                await book(transfer)
            break
        except Exception:
            if not attempts_left:
                raise
            await asyncio.sleep(0.1)
    sys.stdout.write(f"booked {transfer} at {time.time():.3f}\n")  # one write, so that threads do not mix lines
    return "ok"


async def dump() -> str:
    snapshot = client.snapshot(await client.current_timestamp(), pessimistic=False)
    rows = await snapshot.scan(b"bank/", b"bank0", 100_000)
    return "".join(f"{key.decode()} {value.decode()}\n" for key, value in rows)


class Bank(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.answer(book_with_retries(int(self.rfile.read(int(self.headers["Content-Length"])))))

    def do_GET(self) -> None:
        self.answer(dump())

    def answer(self, work) -> None:
        try:
            status, text = 200, asyncio.run(work)
        except Exception as error:  # noqa: BLE001 (the library raises plain Exception)
            status, text = 500, repr(error)
        self.send_response_only(status)  # send_response would log each request
        self.end_headers()
        self.wfile.write(text.encode())


ThreadingHTTPServer(("127.0.0.1", int(os.environ.get("PORT", "8080"))), Bank).serve_forever()
