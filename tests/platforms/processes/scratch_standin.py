"""Mock servers for scratch labs, built on `standin.py`. They persist their state in their data directories.

A store reports its `raftstore` settings. It exits at startup if its Raft log has been modified or its config sets
`refuse`. `GET /write/NAME` creates a file to simulate a client write. The mock TiDB sends only the start of a MySQL
greeting, followed by its name.
"""

import contextlib
import json
import os
import socket
import sys
import tomllib
from pathlib import Path

import standin

DATA = Path(standin.FLAGS.get("--data-dir") or standin.FLAGS.get("--temp-dir", "."))
REGIONS_FILE = DATA.parent / "pd0" / "regions.json"
RAFT_LOG = bytes(range(256)) * 100
STORE_KEYS = {"raftstore"}
UNLISTED_KEYS = {"log-level", "memory-usage-limit", "storage", "rocksdb", "raftdb"}  # valid, but not in /config


def read_config():
    return tomllib.loads(Path(standin.FLAGS["--config"]).read_text())


def list_stores():
    addresses = [path.read_text() for path in sorted(DATA.parent.glob("tikv?/address"))]
    return [standin.describe_store(number, address, "Up") for number, address in enumerate(addresses, 1)]


def read_leaders():
    """Map each region's start key to its leader store ID."""
    return json.loads(REGIONS_FILE.read_text()) if REGIONS_FILE.exists() else {"": 1}


def list_regions():
    peers = [{"id": row["store"]["id"], "store_id": row["store"]["id"]} for row in list_stores()]
    leaders = enumerate(read_leaders().items(), 1)
    return [{"id": n, "start_key": key, "peers": peers, "leader": {"store_id": store}} for n, (key, store) in leaders]


def answer(path):
    path = path.removeprefix("/pd/api/v1")
    if path.startswith("/write/"):
        return (DATA / path.removeprefix("/write/")).write_text("written")
    if path.startswith("/config?"):
        return {key: value for key, value in read_config().items() if key in STORE_KEYS}
    urls = [f"http://{path.read_text()}" for path in sorted(DATA.parent.glob("pd?/address"))]
    members = [{"name": f"pd{n}", "member_id": n + 1, "client_urls": [url]} for n, url in enumerate(urls)]
    stores = [] if path.endswith("state=2") else list_stores()
    return {
        "/members": {"header": {"cluster_id": DATA.parent.stat().st_ino}, "members": members, "leader": members[0]},
        "/leader": members[0],
        "/health": [{**member, "health": True} for member in members],
        "/stores": {"count": len(stores), "stores": stores},
        "/regions": {"regions": list_regions()},
        **{f"/regions/check/{kind}-peer": {"count": 0, "regions": []} for kind in ("miss", "down", "pending")},
        "/config": read_config(),
        "/config/replicate": {"max-replicas": 3, "enable-placement-rules": "false"},
        "/ping": {},
        "/status": {},
    }.get(path.partition("?")[0])


def take_order(handler):
    order = json.loads(handler.rfile.read(int(handler.headers["Content-Length"])))
    leaders = read_leaders()
    leaders |= dict.fromkeys(order.get("split_keys", ()), 1)
    if order.get("name") == "transfer-leader":
        leaders[list(leaders)[order["region_id"] - 1]] = order["to_store_id"]
    draft = REGIONS_FILE.with_suffix(f".{DATA.name}")
    draft.write_text(json.dumps(leaders))
    draft.replace(REGIONS_FILE)
    handler.do_GET()


def open_store():
    log = DATA / "raft-engine" / "0000000000000001.raftlog"
    if not log.exists():
        log.parent.mkdir()
        log.write_bytes(RAFT_LOG)
        (DATA / "snap").mkdir()
    if reason := read_config().get("refuse"):
        sys.exit(f"invalid configuration: {reason}")
    if read_config().get("killed"):
        os.kill(os.getpid(), 9)
    if log.read_bytes() != RAFT_LOG:
        standin.write_log('[2026/01/01 00:00:00.000 +00:00] [FATAL] [lib.rs:1] ["the log is damaged"]')
        sys.exit(1)


def serve_sql():
    if reason := read_config().get("refuse"):
        sys.exit(f"invalid config {reason}")
    known_keys = {key: value for key, value in read_config().items() if key in ("labels", "token-limit")}
    standin.answer = lambda path: known_keys if path.startswith("/config") else {"version": "8.0.11-TiDB-v8.5.4"}
    standin.listen(f"{standin.FLAGS['--status-host']}:{standin.FLAGS['--status']}")
    listener = socket.create_server((standin.FLAGS["--host"], int(standin.FLAGS["-P"])))
    while True:
        with listener.accept()[0] as connection, contextlib.suppress(OSError):
            connection.sendall(b"\x06\0\0\0\x0a" + DATA.name.encode())


if standin.PROGRAM == "tidb-server":
    serve_sql()
if "--version" in standin.FLAGS:
    print("TiKV\nRelease Version:   8.5.7")
    sys.exit()
if "--config-check" in sys.argv:
    if unknown := read_config().keys() - STORE_KEYS - UNLISTED_KEYS:
        sys.exit(f"unknown configuration options: {', '.join(unknown)}")
    print("config check successful")
    sys.exit()
if standin.PROGRAM == "tikv-server":
    open_store()
address = standin.FLAGS.get("--addr") or standin.FLAGS["--client-urls"].removeprefix("http://")
(DATA / "draft").write_text(address)
(DATA / "draft").replace(DATA / "address")
standin.answer = answer
standin.Handler.do_POST = take_order
standin.serve()
