"""Acts as a mock `pd-server`, `tikv-server` or `tiup-playground`, depending on the name it is run under.

The servers accept the real command-line options. `GET /links/ADDRESS` reports whether the server can reach that address
over a persistent connection and over a new one. PD's responses come from `cluster.json` in the same directory as this
script. Like the real servers, PD refuses new connections during shutdown, and a store keeps running if its status port
is already in use.
"""

import base64
import contextlib
import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

PROGRAM, FOLDER = Path(sys.argv[0]).name, Path(sys.argv[0]).parent
FLAGS = dict(word.partition("=")[::2] for word in sys.argv[1:])
TIMEOUT_S = 1.0
kept = {}
listeners = []
etcd_rows = {}
silent = set()  # open connections that have not sent any data


def ask(connection):
    try:
        connection.request("GET", "/status")
        connection.getresponse().read()
    except (OSError, http.client.HTTPException):
        return False
    return True


def probe_link(address):
    new = http.client.HTTPConnection(address, timeout=TIMEOUT_S)
    old = kept.setdefault(address, http.client.HTTPConnection(address, timeout=TIMEOUT_S))
    answers = [ask(old), ask(new)]
    new.close()
    if not answers[0]:
        kept.pop(address).close()
    return answers


def describe_store(number, address, state):
    """Build a PD store entry. A `New` store has not sent a heartbeat yet, so PD reports it as Down."""
    heard = {"state_name": "Down"} if state == "New" else {"state_name": state, "last_heartbeat": time.time_ns()}
    return {"store": {"id": number, "address": address, **heard}, "status": {}}


def list_stores(cluster, path):
    """List the stores for a request. Like PD, return Tombstone stores only when they are explicitly requested."""
    stores = [describe_store(n, *store) for n, store in enumerate(cluster["stores"], 1)]
    return [row for row in stores if (row["store"]["state_name"] == "Tombstone") == path.endswith("?state=2")]


def answer(path):
    if path == "/grow":
        return len(b"x" * (256 << 20))
    if path == "/sync":
        with open(FLAGS["--log-file"], "a") as log:
            os.fsync(log)
        return {}
    if path.startswith("/links/"):
        return probe_link(path.removeprefix("/links/"))
    cluster = json.loads((FOLDER / "cluster.json").read_text())
    member = {"name": cluster["name"], "member_id": 1, "client_urls": [f"http://{cluster['pd']}"]}
    stores = list_stores(cluster, path)
    return {
        "/members": {"header": {"cluster_id": cluster["id"]}, "members": [member], "leader": member},
        "/leader": member,
        "/health": [{**member, "health": True}],
        "/stores": {"count": len(stores), "stores": stores},
        **{f"/regions/check/{kind}-peer": {"count": 0, "regions": []} for kind in ("miss", "down", "pending")},
        "/config/replicate": {"max-replicas": 3, "enable-placement-rules": "true"},
        "/config/rules": [{"group_id": "pd", "id": "default", "role": "voter", "count": 3}],
        "/ping": {},
        "/status": {},
    }.get(path.removeprefix("/pd/api/v1").partition("?")[0])


def answer_etcd(operation, request):
    start = base64.b64decode(request["key"])
    end = base64.b64decode(request.get("range_end", "")) or start + b"\0"
    rows = {key: row for key, row in etcd_rows.copy().items() if start <= key < end}
    if operation == "put":
        etcd_rows[start] = {"create_revision": str(time.time_ns()), **rows.get(start, {}), **request}
    elif operation == "deleterange":
        etcd_rows.pop(start, None)
    return {"header": {}, "kvs": list(rows.values())}


class Handler(BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1

    def handle(self):
        silent.add(self)
        try:
            self.rfile.peek(1)
        finally:
            silent.discard(self)
        super().handle()

    def do_GET(self):
        self.send_json(answer(self.path))

    def do_POST(self):
        if not self.path.startswith("/v3/kv/"):
            self.send_error(501)
            return
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_json(answer_etcd(self.path.removeprefix("/v3/kv/"), request))

    def send_json(self, found):
        body = json.dumps(found).encode()
        self.send_response(404 if found is None else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_DELETE(self):
        write_log(f"DELETE {self.path}")
        self.do_GET()

    def log_message(self, *_):
        pass


def write_log(line):
    with open(FLAGS["--log-file"], "a") as log:
        log.write(f"{line}\n")


def stop(*_):
    """Shut down gracefully. Like the real PD, the mock waits for open connections that have sent no data."""
    write_log("receive signal 15, stopping server...")
    for listener in listeners:
        with contextlib.suppress(OSError):
            listener.socket.shutdown(socket.SHUT_RDWR)
    while PROGRAM == "pd-server" and silent:
        time.sleep(0.01)
    os._exit(0)


def listen(address):
    host, _, port = address.removeprefix("http://").partition(":")
    listeners.append(ThreadingHTTPServer((host, int(port)), Handler))
    threading.Thread(target=listeners[-1].serve_forever).start()


def serve():
    write_log("Welcome to the stand-in")
    if "STANDIN_ADDR" in os.environ:  # simulates an address from a deleted config file
        FLAGS["--addr"] = os.environ["STANDIN_ADDR"]
    signal.signal(signal.SIGTERM, stop)
    for flag in FLAGS.keys() & {"--addr", "--client-urls"}:
        listen(FLAGS[flag])
    if "--status-addr" in FLAGS:
        with contextlib.suppress(OSError):
            listen(FLAGS["--status-addr"])
    threading.Event().wait()


def run_playground():
    """Start the servers and run until they all exit. SIGTERM kills them."""
    children = [subprocess.Popen(command, cwd=folder) for folder, command in json.loads(sys.argv[1])]
    signal.signal(signal.SIGTERM, lambda *_: [child.kill() for child in children])
    for thread in [threading.Thread(target=child.wait) for child in children]:
        thread.start()


if __name__ == "__main__":
    serve() if PROGRAM.endswith("-server") else run_playground()
