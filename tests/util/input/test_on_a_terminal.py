"""Test the console on a real terminal against a hostile PD.

The console must keep running, use bounded memory, and never pass escape sequences from PD to the terminal.
"""

import gzip
import json
import re
import threading
from collections.abc import Iterator
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.ui.terminal.pty_app import Terminal

# It writes to the clipboard, sets a color, clears the screen, reverses the text, and starts blinking.
HOSTILE_NAME = "tikv0\x1b]52;c;RVZJTA==\x07\x1b[31mEVIL\x1b[2J\u202e\x9b5m"
HOSTILE_STORE = {
    "store": {
        "id": 1,
        "address": f"{HOSTILE_NAME}:20160",
        "state_name": HOSTILE_NAME,
        "version": HOSTILE_NAME,
        "last_heartbeat": 10**18,
    },
    "status": {"capacity": HOSTILE_NAME, "available": HOSTILE_NAME, "leader_count": 1.5, "region_count": -1},
}
HOSTILE_ANSWERS = {
    "stores": {"stores": [HOSTILE_STORE, {"store": {"id": 2, "address": HOSTILE_NAME * 50}, "status": {}}]},
    "members": {
        "members": [{"name": HOSTILE_NAME, "client_urls": [f"http://{HOSTILE_NAME}"]}],
        "leader": {"name": HOSTILE_NAME},
    },
    "health": [{"name": HOSTILE_NAME, "health": False}],
    "schedulers": [HOSTILE_NAME] * 50,
}
# Those five sequences as they would reach the terminal, in UTF-8.
TERMINAL_SEQUENCES = (b"\x1b]52", b"\x1b[31mEVIL", b"\x1b[2J\xe2", b"\xe2\x80\xae", b"\xc2\x9b")

TIMEOUT_S = 90.0  # On a busy machine, each bomb takes seconds to send and reject.
BOMBS_SENT = threading.Semaphore(0)  # released each time the gzip bomb has been sent completely


@cache
def build_bombs() -> dict[str, bytes]:
    """Return responses by endpoint that are small on the wire but huge when decoded."""
    packed = gzip.compress(b" " * 150_000_000, 1)
    return {"status": packed, "schedule": b"[" * 5_000_000, "leader": b"[" + b"{}," * 2_000_000}


class HostilePd(BaseHTTPRequestHandler):
    """A mock PD that selects its response by the last path segment."""

    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        """Answer with names that hold escape sequences, or with a bomb."""
        endpoint = self.path.rpartition("/")[2]
        body = build_bombs().get(endpoint) or json.dumps(HOSTILE_ANSWERS.get(endpoint, {"count": 2**63})).encode()
        self.send_response(200)
        if endpoint == "status":
            self.send_header("Content-Encoding", "gzip")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
        if endpoint == "status":
            BOMBS_SENT.release()

    do_POST = do_GET

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the base class uses this name
        """Log nothing."""


class QuietServer(ThreadingHTTPServer):
    """A server whose clients may disconnect in the middle of an answer."""

    daemon_threads = True

    def handle_error(self, request: object, client_address: object) -> None:
        """Ignore the error: the clients are meant to disconnect."""


@pytest.fixture
def pd() -> Iterator[str]:
    build_bombs()
    server = QuietServer(("127.0.0.1", 0), HostilePd)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{server.server_port}"
    server.shutdown()
    server.server_close()


class ConsoleTerminal(Terminal):
    program = ("-m", "console")


@pytest.mark.thorough
def test_external_text_sends_no_terminal_escapes(pd: str) -> None:
    with ConsoleTerminal("--pd", pd) as terminal:
        terminal.read_until("EVIL", TIMEOUT_S)
        terminal.read_until("unavailable", TIMEOUT_S)
        for _ in range(3):  # A repeated request proves that the console has processed the previous bomb.
            assert BOMBS_SENT.acquire(timeout=TIMEOUT_S)

        status = Path(f"/proc/{terminal.process.pid}/status")
        peak_rss_kb = int(re.findall(r"VmHWM:\s+(\d+)", status.read_text())[0]) if status.exists() else 0
        terminal.send(b"q")
        assert terminal.wait() == 0
        assert terminal.restored
    assert not [sequence for sequence in TERMINAL_SEQUENCES if sequence in terminal.output]
    assert peak_rss_kb < 150_000, f"{peak_rss_kb} kB"  # less than one decompressed gzip bomb
