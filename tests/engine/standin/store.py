"""A mock TiKV store: `tikv-server --advertise-addr=NAME:PORT --pd-endpoints=... [--data-dir=/data]`.

The store exposes a request counter on its status port and sends heartbeats to every PD member. Its main port uses a
line protocol that supports `put KEY VALUE`, `get KEY` and `del KEY`, and echoes other lines. The region leader
replicates each write to the other stores and acknowledges it once a majority has stored it. Each record is a file in
the data directory.

If another store already has this address, the store exits, as a real store does when PD rejects it. With
STANDIN_BRIEF=N, the store exits with code 1 shortly after its Nth and every later start.
"""

from __future__ import annotations

import contextlib
import os
import re
import socket
import socketserver
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .wire import Answer, Held, background, flags, hosts, serve, until_told
else:  # in the image, this runs as a standalone script
    from wire import Answer, Held, background, flags, hosts, serve, until_told

TIKV_FLAGS = flags(sys.argv[1:])
STORE_ADDRESS = TIKV_FLAGS["--advertise-addr"]
STORE_NAME, STORE_PORT = STORE_ADDRESS.split(":")
STORE_ID = (
    int((re.findall(r"\d+", STORE_NAME) or ["0"])[-1]) + 1
)  # derived from the name, so that it does not depend on PD as real IDs do
RECORDS_FOLDER = Path(TIKV_FLAGS.get("--data-dir", "/data")) / "records"
BEAT_S, COPY_S = float(os.environ.get("BEAT_S", "1")), 1.0
STORE_LABELS = dict(w.partition("=")[::2] for w in TIKV_FLAGS.get("--labels", "").split(",") if w)
STORE_LABELS |= re.findall(r'server\.labels\."(.+)" = "(.*)"', os.environ.get("CHAOS_CONSOLE_TIKV_TOML", ""))
RAFT_SETTINGS: dict[str, object] = {"raft-log-gc-count-limit": 196_608}
START_TIME = int(time.time())
BRIEF_S, STUBBORN = 0.6, "STANDIN_STUBBORN" in os.environ
LOCK, ANSWER_COUNT = threading.Lock(), [0]
STORE_ADDRESSES: set[str] = set()  # all store addresses reported by PD, including this one


def _find_file(key: str) -> Path:
    return RECORDS_FOLDER / re.sub(r"[^\w.-]", "_", key)


def _write_value(key: str, value: str) -> str:
    RECORDS_FOLDER.mkdir(exist_ok=True)
    _find_file(key).write_text(value)
    return "ok"


def _read_value(key: str) -> str:
    return f"value {_find_file(key).read_text()}" if _find_file(key).exists() else "none"


def _delete_value(key: str) -> str:
    _find_file(key).unlink(missing_ok=True)
    return "ok"


def _ask_peers(line: str) -> list[str]:
    """Send a command to the other stores and return the responses of those that are reachable."""
    answers = []
    for peer in sorted(STORE_ADDRESSES - {STORE_ADDRESS}):
        with (
            contextlib.suppress(OSError),
            socket.create_connection((peer.split(":")[0], int(STORE_PORT)), COPY_S) as other,
        ):
            other.sendall(f"{line}\n".encode())
            answers.append(other.makefile().readline().strip())
    return answers


def _require_majority(mine: str, line: str) -> str:
    agreed = [mine, *_ask_peers(line)].count("ok")
    return "ok" if agreed * 2 > max(len(STORE_ADDRESSES), 1) else "failed no majority of the stores has it"


def _read_newest(key: str) -> str:
    """Return the local value, or a peer's value if this store missed the write or lost its data."""
    mine = _read_value(key)
    return mine if mine != "none" else next((a for a in _ask_peers(f"held {key}") if a.startswith("value ")), mine)


def _answer_line(line: str) -> str:
    word, _, rest = line.partition(" ")
    key, _, value = rest.partition(" ")
    if word == "put":
        return _require_majority(_write_value(key, value), f"hold {key} {value}")
    if word == "del":
        return _require_majority(_delete_value(key), f"drop {key}")
    known: dict[str, Callable[[str], str]] = {
        "get": _read_newest,
        "held": _read_value,
        "drop": _delete_value,
        "hold": lambda k: _write_value(k, value),
    }
    return known[word](key) if word in known else line


class _Lines(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        for raw in self.rfile:
            try:
                said = _answer_line(raw.decode().rstrip("\n"))
            except OSError as error:  # the disk is full
                said = f"failed {error.strerror}"
            self.wfile.write(f"{said}\n".encode())
            with LOCK:
                ANSWER_COUNT[0] += 1


class _Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 64

    def handle_error(self, request: object, client_address: object) -> None:
        """Ignore client disconnects."""


def _answer_config(method: str, changes: Any) -> Answer:
    if method == "POST":
        RAFT_SETTINGS.update({name.removeprefix("raftstore."): value for name, value in changes.items()})
    return 200, {"raftstore": RAFT_SETTINGS}


def _answer_status(method: str, path: str, body: Any) -> Answer:
    if path.startswith("/config"):
        return _answer_config(method, body)
    if path == "/metrics":
        counted = f'tikv_grpc_msg_duration_seconds_count{{type="raw_get"}} {ANSWER_COUNT[0]}'
        return 200, f"process_start_time_seconds {START_TIME}\n{counted}\n"
    return (200, {}) if path == "/status" else (404, "not found")


def _send_beat(pd: Held) -> None:
    reported = {"id": STORE_ID, "address": STORE_ADDRESS, "start": START_TIME, "labels": STORE_LABELS}
    STORE_ADDRESSES.update(pd.ask("/standin/beat", reported))


def _is_address_taken() -> bool:
    """Return whether the store's hostname resolves to another container."""
    with contextlib.suppress(OSError):
        return not {*socket.gethostbyname_ex(STORE_NAME)[2]} & {*socket.gethostbyname_ex(socket.gethostname())[2]}
    return False


def _count_start() -> int:
    count = Path("/starts")  # in the container's writable layer, so it survives restarts but not recreation
    count.write_text(f"{count.read_text() if count.exists() else ''}|")
    return len(count.read_text())


if __name__ == "__main__":
    if _is_address_taken():
        print(f'[FATAL] ["failed to start node: duplicated store address: {STORE_ADDRESS}"]', flush=True)
        sys.exit(1)
    if _count_start() >= int(os.environ.get("STANDIN_BRIEF", "1000")):
        threading.Timer(BRIEF_S, lambda: os._exit(1)).start()
    for name in hosts(TIKV_FLAGS["--pd-endpoints"]):
        background(partial(_send_beat, Held(name, 1.0)), BEAT_S)
    threading.Thread(target=_Server(("0.0.0.0", int(STORE_PORT)), _Lines).serve_forever, daemon=True).start()
    serve(20180, lambda method, path, _headers, body: _answer_status(method, path, body))
    until_told(STUBBORN)
