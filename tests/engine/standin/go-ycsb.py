"""A mock go-ycsb: `go-ycsb load|run|shell tikv -p tikv.pd=PD,PD,... [-p threadcount=N] [-p target=N]`.

`run` sends closed-loop requests to the stores by hostname and prints totals every second. `shell` reads and writes
records, one command per line. `load` does nothing, because the mock stores need no initial data.
"""

from __future__ import annotations

import contextlib
import datetime
import os
import random
import socket
import sys
import threading
import time
import zlib
from collections import deque
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .wire import ask, background, hosts, until_told
else:  # in the image, this runs as a standalone script
    from wire import ask, background, hosts, until_told

PROPERTIES = dict(w.partition("=")[::2] for before, w in zip(sys.argv, sys.argv[1:], strict=False) if before == "-p")
PD_HOSTS = hosts(PROPERTIES.get("tikv.pd", ""))
MOST_THREADS = 8  # Python runs one thread at a time, and the host is shared
THREAD_COUNT = min(MOST_THREADS, int(PROPERTIES.get("threadcount", "4")))
TARGET_RATE = float(PROPERTIES.get("target", "0"))  # total operations per second; 0 means unlimited
PAUSE_S, TIMEOUT_S, SAY_S, GIVE_UP_S = 0.04, 1.0, 1.0, 5.0
REGION_COUNT = 12
LEADER_ADDRESSES: dict[str, str] = {}
LAST_COMPLAINTS: dict[tuple[str, str], float] = {}
LOCK = threading.Lock()
START_TIME = time.monotonic()
UNAVAILABLE_ERROR = "rpc error: code = Unavailable desc = "
DIAL_ERROR = UNAVAILABLE_ERROR + 'connection error: desc = \\"transport: Error while dialing: dial tcp'


class OperationStats:
    """The count and latencies (in microseconds) of one operation type."""

    def __init__(self) -> None:
        self.count, self.sum, self.least, self.most = 0, 0, 10**9, 0
        self.late: deque[int] = deque(maxlen=2000)

    def add(self, us: int) -> None:
        """Record the latency of one operation."""
        self.count, self.sum = self.count + 1, self.sum + us
        self.least, self.most = min(self.least, us), max(self.most, us)
        self.late.append(us)

    def format_line(self, op: str) -> str:
        """Format the totals as a go-ycsb summary line."""
        takes, late = time.monotonic() - START_TIME, sorted(self.late)
        ranks = ((n, late[min(len(late) - 1, int(len(late) * n / 100))]) for n in (50, 90, 95, 99, 99.9, 99.99))
        return (
            f"{op:<6} - Takes(s): {takes:.1f}, Count: {self.count}, OPS: {self.count / takes:.1f}, "
            f"Avg(us): {self.sum // self.count}, Min(us): {self.least}, Max(us): {self.most}, "
            + ", ".join(f"{n:g}th(us): {us}" for n, us in ranks)
        )


OPERATION_STATS = {"READ": OperationStats(), "TOTAL": OperationStats(), "UPDATE": OperationStats()}


def update_routes() -> None:
    """Refresh the region leader addresses from any reachable PD member."""
    for pd in random.sample(PD_HOSTS, len(PD_HOSTS)):
        with contextlib.suppress(OSError):
            found = ask(f"http://{pd}:2379/standin/routes", 0.5)
            for region in LEADER_ADDRESSES.keys() - found.keys():  # these regions currently have no leader
                LEADER_ADDRESSES.pop(region)
            LEADER_ADDRESSES.update(found)
            return


def complain(address: str, error: OSError) -> None:
    """Log the client-go error for an unreachable store, at most once per second."""
    if isinstance(error, socket.gaierror):
        text = f'{DIAL_ERROR}: lookup {address.split(":")[0]} on 127.0.0.11:53: no such host\\"'
    elif isinstance(error, ConnectionRefusedError):
        text = f'{DIAL_ERROR} {address}: connect: connection refused\\"'
    elif isinstance(error, TimeoutError):
        text = "rpc error: code = DeadlineExceeded desc = context deadline exceeded"
    else:
        text = UNAVAILABLE_ERROR + "error reading from server: read: connection reset by peer"
    with LOCK:
        if time.monotonic() - LAST_COMPLAINTS.get((address, text), -SAY_S) < SAY_S:
            return
        LAST_COMPLAINTS[address, text] = time.monotonic()
    stamp = datetime.datetime.now(datetime.UTC).strftime("%Y/%m/%d %H:%M:%S.%f")[:-3]
    what = f'["[health check] check health error"] [store={address}] [error="{text}"]'
    print(f"[{stamp} +00:00] [INFO] [region_cache.go:2524] {what}", flush=True)


def run_operation(held: dict[str, socket.socket]) -> None:
    """Run one operation, retrying until it succeeds, as client-go does."""
    region = str(random.randrange(REGION_COUNT))
    while True:
        address = LEADER_ADDRESSES.get(region)
        try:
            if address is not None and address not in held:
                host, port = address.split(":")
                held[address] = socket.create_connection((host, int(port)), TIMEOUT_S)
            if address is not None:
                held[address].sendall(b"x\n")
                if held[address].recv(16):
                    return
                raise ConnectionResetError
        except OSError as error:
            if address in held:
                held.pop(address).close()
            complain(str(address), error)
        time.sleep(0.1)


def work() -> None:
    """Run the request loop of one client thread."""
    held: dict[str, socket.socket] = {}
    while True:
        began = time.monotonic()
        run_operation(held)
        took = time.monotonic() - began
        with LOCK:
            for op in (random.choice(("READ", "UPDATE")), "TOTAL"):
                OPERATION_STATS[op].add(int(took * 1e6))
        time.sleep(max(0.0, THREAD_COUNT / TARGET_RATE - took) if TARGET_RATE else PAUSE_S)


HOSTILE_LINES = (
    "\x1b[2J\x1b]0;owned\x07\x9b31m", "[bold red]TOTAL[/bold red] - Takes(s): x", "READ   - Takes(s): , Count: many, ",
    "TOTAL  - Takes(s): 1e999, Count: -5, OPS: nan, Avg(us): inf", "\u202e\u2066 backwards", "x" * 400_000, "\0\0",
)  # fmt: skip


def print_totals() -> None:
    """Print the totals for each operation type, preceded by malformed output if STANDIN_HOSTILE is set."""
    if "STANDIN_HOSTILE" in os.environ:
        print(random.choice(HOSTILE_LINES), flush=True)
        os.write(1, b"\xff\xfe not text\n")
    with LOCK:
        print("\n".join(s.format_line(op) for op, s in OPERATION_STATS.items() if s.count), flush=True)


def request(key: str, line: str) -> str:
    """Send a command to the leader of the key's region and return the response. Raises OSError on timeout."""
    region, timeout = str(zlib.crc32(key.encode()) % REGION_COUNT), time.monotonic() + GIVE_UP_S
    while time.monotonic() < timeout:
        update_routes()
        if region in LEADER_ADDRESSES:
            host, port = LEADER_ADDRESSES[region].split(":")
            with contextlib.suppress(OSError), socket.create_connection((host, int(port)), TIMEOUT_S) as store:
                store.sendall(f"{line}\n".encode())
                said = store.makefile().readline().strip()
                if said and not said.startswith("failed"):
                    return said
        time.sleep(0.1)
    raise OSError("context deadline exceeded")


def answer_line(line: str) -> str:
    """Run one shell command and return its output in go-ycsb's format."""
    word, _, rest = line.partition(" ")
    key, _, fields = rest.partition(" ")
    asked = {
        "insert": f"put {key} {fields}",
        "update": f"put {key} {fields}",
        "read": f"get {key}",
        "delete": f"del {key}",
    }
    if word not in asked or not key:
        return f'Error: unknown command "{word}" for "shell"'
    name = word.capitalize()
    try:
        said = request(key, asked[word])
    except OSError as error:
        return f"{name} {key} failed {error}"
    if said == "none":
        return f"Read empty for {key}"
    value = said.removeprefix("value ") if said.startswith("value ") else ""
    return f"{name} {key} ok" + (f"\n{value}" if value else "")


def serve_shell() -> None:
    """Run commands from stdin until EOF."""
    for line in sys.stdin:
        if line.strip():
            print(answer_line(line.strip()), flush=True)


def run() -> None:
    """Generate load until SIGTERM."""
    print(f'"threadcount"="{THREAD_COUNT}"\n"tikv.type"="raw"\n"measurement.interval"="1"', flush=True)
    background(update_routes, 0.5)
    for _ in range(THREAD_COUNT):
        threading.Thread(target=work, daemon=True).start()
    background(print_totals, 1.0)
    until_told()


if __name__ == "__main__":
    {"load": lambda: None, "run": run, "shell": serve_shell}[sys.argv[1]]()
