"""Check that monitoring does not affect real PD and TiKV servers: `make bystander PROGRAMS=DIR`.

Starts three PD members and three stores on the loopback interface, once without TLS and once with it. Each type of
server is gracefully stopped and restarted, and PD leadership is transferred. These steps run alternately with and
without a console that monitors the cluster and sends read probes. The check fails if the console changes an exit code
or significantly changes the duration of a step.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import resource
import signal
import ssl
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import httpx

from console.tikv.tls import build_client_context
from tests.support.pki import create_certificates
from tests.support.ports import reserve_port

SERVERS_OF_A_ROLE = 3
TIMEOUT_S = 120.0
STOP_GRACE_S = 30.0
MEMORY_LIMIT_BYTES = 6 * 2**30  # data segment limit per server
MAX_FACTOR, MAX_EXTRA_S = 1.5, 2.0  # tolerance for random variation in step duration
STORE_CONFIG = """
memory-usage-limit = "1500MB"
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
            raise SystemExit(f"bystander: {what} did not come within {TIMEOUT_S:g} s")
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
        resource.prlimit(self.process.pid, resource.RLIMIT_DATA, (MEMORY_LIMIT_BYTES, MEMORY_LIMIT_BYTES))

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
        self._http = httpx.Client(verify=self._build_context() if has_tls else True, timeout=5, trust_env=False)

    @contextlib.contextmanager
    def run(self) -> Iterator[None]:
        servers = (*self.members.values(), *self.stores)
        try:
            for server in servers:
                server.start()
            for server in servers:
                self.wait_for_health(server)
            yield
        finally:
            for server in servers:
                if server.process is not None:
                    server.process.kill()
                    server.process.wait()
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
        if has_tls:
            create_certificates(self.folder)
            console += f'[tls]\nca = "{ca}"\ncert = "{self.folder}/cert.pem"\nkey = "{self.folder}/key.pem"\n'
        (self.folder / "pd.toml").write_text(f'[security]\ncacert-path = "{ca}"\n{pair}' if has_tls else "")
        (self.folder / "tikv.toml").write_text(
            STORE_CONFIG + (f'[security]\nca-path = "{ca}"\n{pair}' if has_tls else "")
        )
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


@contextlib.contextmanager
def run_console(cluster: RealCluster) -> Iterator[None]:
    """Run `watch` against the cluster, and yield once it has recorded a round of read probes."""
    home = Path(tempfile.mkdtemp(prefix="console-", dir=cluster.folder))
    environment = {"CHAOS_CONSOLE_HOME": str(home), "CHAOS_CONSOLE_CONFIG": str(cluster.folder / "console.toml")}
    cluster_id = cluster.request_pd("/members")["header"]["cluster_id"]
    command = [sys.executable, "-m", "console", "watch", "--local", str(cluster_id)]
    with subprocess.Popen(
        command, env=os.environ | environment, stdout=subprocess.DEVNULL, start_new_session=True
    ) as console:
        try:
            wait_until(lambda: any('"round"' in p.read_text() for p in home.glob("records/*.jsonl")), "a read")
            yield
            if console.poll() is not None:
                raise SystemExit(f"bystander: the console has ended with {console.returncode}")
        finally:
            console.send_signal(signal.SIGTERM)


class Steps:
    """Runs the steps and records their durations and exit codes. Runs with and without a console use one each."""

    def __init__(self, cluster: RealCluster) -> None:
        self._cluster = cluster
        self.seconds: dict[str, list[float]] = defaultdict(list)
        self.codes: dict[str, set[int]] = defaultdict(set)

    def restart_store(self) -> None:
        """Restart the store with the most region leaders, because a store without leaders would stop faster."""
        wait_until(self._cluster.is_replicated, "a replica of each region on each store")
        self._restart("a store", self._cluster.find_busiest_store())

    def restart_members(self) -> None:
        cluster = self._cluster
        self._restart("PD's follower", cluster.members[self._find_follower()])
        self._restart("PD's leader", cluster.members[cluster.find_leader()])
        successor = self._find_follower()
        with self._measure("change PD's leader"):
            cluster.request_pd(f"/leader/transfer/{successor}", "POST")
            wait_until(lambda: cluster.find_leader() == successor, f"the leadership of {successor}")

    def describe(self, step: str) -> str:
        codes = ", ".join(map(str, sorted(self.codes[step])))
        return f"{statistics.median(self.seconds[step]):5.1f} s" + (f", code {codes}" if codes else "")

    def _find_follower(self) -> str:
        wait_until(lambda: self._cluster.find_leader() is not None, "a leader of PD")
        return min(self._cluster.members.keys() - {self._cluster.find_leader()})

    def _restart(self, what: str, server: Server) -> None:
        with self._measure(f"stop {what}"):
            self.codes[f"stop {what}"].add(server.stop())
        with self._measure(f"start {what}"):
            server.start()
            self._cluster.wait_for_health(server)
        wait_until(lambda: self._cluster.find_leader() is not None, "a leader of PD")

    @contextlib.contextmanager
    def _measure(self, step: str) -> Iterator[None]:
        time.sleep(3)  # give the console time to connect to a restarted server
        began = time.monotonic()
        yield
        self.seconds[step].append(time.monotonic() - began)


def check_cluster(programs: Path, turns: int, *, has_tls: bool) -> bool:
    """Print the results of each step, and return True if the console affected none of them."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="chaos-bystander-")))
        ports = [stack.enter_context(reserve_port()) for _ in range(4 * SERVERS_OF_A_ROLE)]
        cluster = RealCluster(programs, folder, iter(ports), has_tls=has_tls)
        stack.enter_context(cluster.run())
        alone = Steps(cluster)
        watched = Steps(cluster)
        # Restart the stores first. They transfer their leaders through PD, and a PD leader change delays that.
        for take_steps in (Steps.restart_store, Steps.restart_members):
            for _ in range(turns):  # alternate, so that changes in host load affect both sides
                take_steps(alone)
                with run_console(cluster):
                    take_steps(watched)
    print(f"{'with TLS' if has_tls else 'without TLS':<22}{'alone':<20}watched")
    changed = [step for step in alone.seconds if is_changed(step, alone, watched)]
    for step in alone.seconds:
        print(f"{step:<22}{alone.describe(step):<20}{watched.describe(step):<20}{'CHANGED' if step in changed else ''}")
    print(f"medians of {turns} turns; {os.cpu_count()} cores, with a load of {os.getloadavg()[1]:.1f}", flush=True)
    return not changed


def is_changed(step: str, alone: Steps, watched: Steps) -> bool:
    shorter_s, longer_s = sorted(statistics.median(steps.seconds[step]) for steps in (alone, watched))
    return longer_s > MAX_FACTOR * shorter_s + MAX_EXTRA_S or watched.codes[step] != alone.codes[step]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder with pd-server and tikv-server")
    parser.add_argument("--turns", type=int, default=3, help="how often each step is taken")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("bystander: ended by SIGTERM"))  # stops the servers too
    results = [check_cluster(options.programs.resolve(), options.turns, has_tls=has_tls) for has_tls in (False, True)]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
