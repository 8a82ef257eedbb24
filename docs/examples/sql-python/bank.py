"""A bank on SQLAlchemy and PyMySQL, with the pool's default settings. Usage: bank.py URL."""

import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from sqlalchemy import create_engine
from sqlalchemy.exc import SQLAlchemyError

ACCOUNTS = 16
MOVE = "INSERT INTO accounts VALUES (%s, %s) ON DUPLICATE KEY UPDATE balance = balance + VALUES(balance)"
DUMP = """SELECT CONCAT('bank/account/', id, ' ', balance) FROM accounts
    UNION ALL SELECT CONCAT('bank/ledger/', id, ' ', id, ',', payer, ',', payee) FROM ledger"""
engine = create_engine(sys.argv[1])


def book(transfer: int) -> str:
    began = time.time()
    payer = transfer % (ACCOUNTS - 1)  # Locking the lower account first prevents deadlocks.
    with engine.begin() as connection:
        connection.exec_driver_sql(MOVE, (payer, -1))
        connection.exec_driver_sql(MOVE, (payer + 1, 1))
        connection.exec_driver_sql("INSERT INTO ledger VALUES (%s, %s, %s)", (transfer, payer, payer + 1))
    sys.stderr.write(f"booked {transfer} at {time.time():.3f} after {time.time() - began:.1f}s\n")
    return "ok"


def dump() -> str:
    with engine.connect() as connection:
        return "".join(f"{line}\n" for line in connection.exec_driver_sql(DUMP).scalars())


class Bank(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.answer(lambda: book(int(self.rfile.read(int(self.headers["Content-Length"])))))

    def do_GET(self) -> None:
        self.answer(dump)

    def answer(self, work) -> None:
        began = time.time()
        try:
            status, text = 200, work()
        except SQLAlchemyError as error:
            status, text = 500, str(error).partition("\n")[0]
            sys.stderr.write(f"failed after {time.time() - began:.1f}s: {text}\n")
        self.send_response_only(status)  # send_response would log each request
        self.end_headers()
        self.wfile.write(text.encode())


with engine.begin() as setup:
    setup.exec_driver_sql("CREATE TABLE IF NOT EXISTS accounts (id BIGINT PRIMARY KEY, balance BIGINT)")
    setup.exec_driver_sql("CREATE TABLE IF NOT EXISTS ledger (id BIGINT PRIMARY KEY, payer BIGINT, payee BIGINT)")
ThreadingHTTPServer(("127.0.0.1", 8080), Bank).serve_forever()
