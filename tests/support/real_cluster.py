"""Runs real PD, TiKV and TiDB servers on loopback. Unlike a scratch lab, they can use TLS."""

import contextlib
import resource
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import httpx
import psutil

from console.tikv.tls import build_client_context
from tests.support.pki import create_certificates

SERVERS_OF_A_ROLE = 3
TIMEOUT_S = 120.0
STOP_GRACE_S = 30.0
MEMORY_LIMIT_BYTES = 6 * 2**30  # data segment limit per server
STORE_CONFIG = """
memory-usage-limit = "3GB"
[storage]
reserve-space = "0MB"
reserve-raft-space = "0MB"
[storage.block-cache]
capacity = "128MB"
[rocksdb]
max-open-files = 256
[raftdb]
max-open-files = 256
"""


def wait_until(is_done: Callable[[], bool], what: str) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not is_done():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {TIMEOUT_S:g}s for {what}")
        time.sleep(0.05)


@dataclass
class Server:
    """A real server process. `health_url` returns 200 while the server is healthy."""

    name: str
    command: list[str]
    health_url: str
    process: subprocess.Popen | None = None

    def start(self) -> None:
        self.process = subprocess.Popen(self.command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        with contextlib.suppress(PermissionError):  # the user already has a lower limit
            resource.prlimit(self.process.pid, resource.RLIMIT_DATA, (MEMORY_LIMIT_BYTES, MEMORY_LIMIT_BYTES))

    def find_process(self) -> psutil.Process | None:
        """Return the current process, which is not `process` if a revert has restarted the server."""
        processes = psutil.process_iter(["cmdline"])
        return next((each for each in processes if (each.info["cmdline"] or [])[1:] == self.command[1:]), None)

    def kill(self) -> None:
        if process := self.find_process():
            process.kill()
        if self.process is not None:
            self.process.wait(STOP_GRACE_S)

    def stop(self) -> int:
        """Send SIGTERM, then SIGKILL after a grace period, as Docker and systemd do. Return the exit code."""
        self.process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            return self.process.wait(STOP_GRACE_S)
        self.process.kill()
        return self.process.wait()


class RealCluster:
    """A local cluster of real PD and TiKV processes that store their data in `folder`."""

    def __init__(self, programs: Path, folder: Path, ports: Iterator[int], *, has_tls: bool) -> None:
        self.folder = folder
        self._scheme = "https" if has_tls else "http"
        self._write_configs(has_tls)
        peers = {f"pd-{n}": self._build_url(next(ports)) for n in range(SERVERS_OF_A_ROLE)}
        self.pd_urls = {name: self._build_url(next(ports)) for name in peers}
        self.members = {name: self._build_member(programs, name, peers) for name in peers}
        self.stores = [self._build_store(programs, f"tikv-{n}", ports) for n in range(SERVERS_OF_A_ROLE)]
        self.sql_servers: list[Server] = []
        self._http = httpx.Client(verify=self._build_context() if has_tls else True, timeout=5, trust_env=False)

    def add_tidb(self, programs: Path, port: int, status_port: int) -> None:
        """Add a TiDB server. Call this before `run`."""
        command = [
            str(programs / "tidb-server"),
            "--store=tikv",
            "--path=" + ",".join(url.partition("://")[2] for url in self.pd_urls.values()),
            "--host=127.0.0.1",
            "--status-host=127.0.0.1",
            f"-P={port}",
            f"--status={status_port}",
            f"--config={self.folder}/tidb.toml",
            f"--socket={self.folder}/tidb.sock",
            f"--temp-dir={self.folder}/tidb",
            f"--log-file={self.folder}/tidb.log",
            f"--log-slow-query={self.folder}/tidb-slow.log",
        ]
        self.sql_servers.append(Server("tidb", command, f"{self._build_url(status_port)}/status"))

    def add_store(self, programs: Path, ports: Iterator[int]) -> None:
        """Start another store in a running cluster."""
        self.stores.append(self._build_store(programs, f"tikv-{len(self.stores)}", ports))
        self.stores[-1].start()
        self.wait_for_health(self.stores[-1])

    @contextlib.contextmanager
    def run(self) -> Iterator[None]:
        try:
            for servers in (self.members.values(), self.stores, self.sql_servers):
                for server in servers:
                    server.start()
                for server in servers:
                    self.wait_for_health(server)
            yield
        finally:
            for server in (*self.sql_servers, *self.stores, *self.members.values()):
                server.kill()
            self._http.close()

    def ask(self, url: str, method: str = "GET") -> httpx.Response | None:
        """Send a request and return the response, or None on failure.

        The connection is closed each time, so that this client cannot affect the servers as a monitor might.
        """
        with contextlib.suppress(httpx.HTTPError):
            return self._http.request(method, url, headers={"Connection": "close"}).raise_for_status()
        return None

    def request_pd(self, path: str, method: str = "GET") -> object:
        answers = (self.ask(f"{url}/pd/api/v1{path}", method) for url in self.pd_urls.values())
        return next((answer.json() for answer in answers if answer is not None), None)

    def find_leader(self) -> str | None:
        """Return the name of the PD leader, or None if no leader is serving requests yet."""
        leader = self.request_pd("/leader")
        return leader["name"] if leader and self.request_pd("/stores") else None

    def is_replicated(self) -> bool:
        """Return whether every region has an up-to-date voter on each store."""
        regions = (self.request_pd("/regions") or {}).get("regions") or []
        voters = [[peer for peer in region["peers"] if not peer.get("is_learner")] for region in regions]
        is_lagging = any(region.get("pending_peers") or region.get("down_peers") for region in regions)
        return bool(regions) and not is_lagging and all(len(peers) == SERVERS_OF_A_ROLE for peers in voters)

    def find_busiest_store(self) -> Server:
        busiest = max(self.request_pd("/stores")["stores"], key=lambda row: row["status"].get("leader_count", 0))
        return next(store for store in self.stores if f"--addr={busiest['store']['address']}" in store.command)

    def wait_for_health(self, server: Server) -> None:
        wait_until(lambda: self.ask(server.health_url) is not None, f"an answer of {server.name}")

    def _build_url(self, port: int) -> str:
        return f"{self._scheme}://127.0.0.1:{port}"

    def _build_context(self) -> ssl.SSLContext:
        context = build_client_context(cafile=str(self.folder / "ca.pem"))
        context.load_cert_chain(self.folder / "cert.pem", self.folder / "key.pem")
        return context

    def _write_configs(self, has_tls: bool) -> None:
        ca = self.folder / "ca.pem"
        pair = f'cert-path = "{self.folder}/server.pem"\nkey-path = "{self.folder}/server.key"\n'
        console = '[observe]\nreads = "on"\n'
        tidb = f'enable-telemetry = false\ntmp-storage-path = "{self.folder}/tidb"\n'
        if has_tls:
            tidb += f'[security]\ncluster-ssl-ca = "{ca}"\ncluster-ssl-cert = "{self.folder}/server.pem"\n'
            tidb += f'cluster-ssl-key = "{self.folder}/server.key"\n'
            create_certificates(self.folder)
            console += f'[tls]\nca = "{ca}"\ncert = "{self.folder}/cert.pem"\nkey = "{self.folder}/key.pem"\n'
        (self.folder / "pd.toml").write_text(f'[security]\ncacert-path = "{ca}"\n{pair}' if has_tls else "")
        (self.folder / "tikv.toml").write_text(
            STORE_CONFIG + (f'[security]\nca-path = "{ca}"\n{pair}' if has_tls else "")
        )
        (self.folder / "tidb.toml").write_text(tidb)
        (self.folder / "console.toml").write_text(console)

    def _list_common_options(self, name: str, config: str) -> list[str]:
        own = self.folder / name
        return [f"--config={self.folder / config}", f"--data-dir={own}", f"--log-file={own}.log"]

    def _build_member(self, programs: Path, name: str, peers: dict[str, str]) -> Server:
        command = [
            str(programs / "pd-server"),
            f"--name={name}",
            f"--client-urls={self.pd_urls[name]}",
            f"--peer-urls={peers[name]}",
            "--initial-cluster=" + ",".join(f"{peer}={url}" for peer, url in peers.items()),
            *self._list_common_options(name, "pd.toml"),
        ]
        return Server(name, command, f"{self.pd_urls[name]}/pd/api/v1/members")

    def _build_store(self, programs: Path, name: str, ports: Iterator[int]) -> Server:
        status_port = next(ports)
        command = [
            str(programs / "tikv-server"),
            f"--addr=127.0.0.1:{next(ports)}",
            f"--status-addr=127.0.0.1:{status_port}",
            "--pd=" + ",".join(self.pd_urls.values()),
            *self._list_common_options(name, "tikv.toml"),
        ]
        return Server(name, command, f"{self._build_url(status_port)}/status")
