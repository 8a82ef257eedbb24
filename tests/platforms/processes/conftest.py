"""Fixtures for one mock PD member and three mock stores. When run as root, they use a private network namespace."""

import ctypes
import fcntl
import getpass
import json
import os
import random
import shlex
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, closing, suppress
from functools import partial
from pathlib import Path

import httpx
import psutil
import pytest
import yaml

from console.faults.platform import LabSelector, load_platform
from console.faults.revert import revert_procedure
from console.model.fault import Injection, InjectionRequest, Outcome, Refusal
from console.monitor.observe.clock import Clock
from console.session.factory import open_on_lab
from console.session.live import Session
from console.session.options import Options
from tests.support.ports import reserve_port
from tests.support.sshd import SSHD_PATH, run_sshd

from .mock_scratch import programs  # noqa: F401  (a fixture)

CLONE_NEWNET = 0x40000000
DEADLINE_S = 60.0
STORES = ("tikv0", "tikv1", "tikv2")


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + DEADLINE_S
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def is_listening(address: str) -> bool:
    host, _, port = address.partition(":")
    with socket.socket() as probe:
        probe.settimeout(1)
        return probe.connect_ex((host, int(port))) == 0


@pytest.fixture
def own_network() -> Iterator[bool]:
    """Move this thread and its child processes into a new network namespace if possible. Yields whether it did."""
    if sys.platform != "linux" or not shutil.which("ip"):
        yield False
        return
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net") as before:
        is_own = libc.unshare(CLONE_NEWNET) == 0
        if is_own:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        yield is_own
        if is_own:
            assert libc.setns(before.fileno(), CLONE_NEWNET) == 0


@pytest.fixture
def nftables(own_network: bool, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Run one such test at a time: a revert sees only its namespace's tables, but cleans up cgroups host-wide."""
    if not own_network or not shutil.which("nft"):
        pytest.skip("it needs root, iproute2 and nftables")
    with (tmp_path_factory.getbasetemp().parent / "nftables.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


class MockServers:
    """Sets up mock servers, which a test can start directly, under a playground or from `build_command`.

    `hosts` gives the IP address of each store. PD uses the first address.
    """

    def __init__(self, folder: Path, hosts: tuple[str, ...] = ("127.0.0.1",) * 3) -> None:
        self.bin = folder / "bin"
        self.bin.mkdir(parents=True)
        for name in ("pd-server", "tikv-server", "tiup-playground", "tiup-playground-ng"):
            (self.bin / name).write_text(f"#!{sys.executable} -S\n{Path(__file__).with_name('standin.py').read_text()}")
            (self.bin / name).chmod(0o755)
        self._reserved = ExitStack()
        pd, *ports = (self.reserve_port() for _ in range(7))
        self.address = {"pd0": f"{hosts[0]}:{pd}", **{n: f"{hosts[i]}:{ports[i]}" for i, n in enumerate(STORES)}}
        self.status = {"pd0": self.address["pd0"], **{n: f"{hosts[i]}:{ports[3 + i]}" for i, n in enumerate(STORES)}}
        self.folder = {name: folder / "data" / "lab" / f"{name[:-1]}-{name[-1]}" for name in self.address}
        for made in self.folder.values():
            made.mkdir(parents=True)
        # Use a playground or `tiup cluster` member name. Real PD names never match the console's component names.
        self.pd_name = "pd-0" if len(set(hosts)) == 1 else f"pd-{hosts[0]}-{pd}"
        self.states = dict.fromkeys(STORES, "Up")  # store states reported by PD
        self.advertised: dict[str, str] = {}  # name -> advertised address, if it differs from the listen address
        self.renew_id()

    def reserve_port(self) -> int:
        """Reserve a port until `close`, even while its server is down."""
        return self._reserved.enter_context(reserve_port())

    def renew_id(self) -> None:
        self.id = str(random.SystemRandom().getrandbits(60))
        self.update_pd()

    def update_pd(self) -> None:
        """Publish `id`, `states` and `advertised` to the mock PD. An empty ID simulates a PD that is starting."""
        known = self.address | self.advertised
        stores = [(known[name], state) for name, state in self.states.items()]
        listed = {"id": int(self.id or 0), "name": self.pd_name, "pd": known["pd0"], "stores": stores}
        (self.bin / "draft.json").write_text(json.dumps(listed))
        (self.bin / "draft.json").replace(self.bin / "cluster.json")

    def add_store(self, name: str, host: str, state: str) -> None:
        """Register another store with PD without starting it."""
        self.address[name] = f"{host}:{self.reserve_port()}"
        self.status[name] = f"{host}:{self.reserve_port()}"
        self.folder[name] = self.folder["pd0"].with_name(name)
        self.folder[name].mkdir()
        self.states[name] = state
        self.update_pd()

    def build_command(self, name: str) -> list[str]:
        known = self.address | self.advertised
        if name == "pd0":
            program = "pd-server"
            flags = [f"--name={self.pd_name}", f"--client-urls=http://{self.address[name]}"]
            flags.append(f"--advertise-client-urls=http://{known[name]}")
        else:
            program = "tikv-server"
            flags = [f"--addr={self.address[name]}", f"--advertise-addr={known[name]}"]
            flags += [f"--status-addr={self.status[name]}", f"--pd-endpoints={self.address['pd0']}"]
        return [
            sys.executable,
            "-S",
            f"{self.bin}/{program}",
            *flags,
            f"--log-file={self.folder[name]}/{name[:-1]}.log",
        ]

    def start(self, *names: str) -> None:
        for name in names or self.address:
            environment = {"TZ": "UTC", "AWS_SECRET_ACCESS_KEY": "hunter2"}
            subprocess.Popen(self.build_command(name), cwd=self.folder[name], env=environment)
        self.wait(*names)

    def start_playground(self, program: str) -> subprocess.Popen[bytes]:
        children = [(str(self.folder[name]), self.build_command(name)) for name in self.address]
        playground = subprocess.Popen([sys.executable, "-S", self.bin / program, json.dumps(children)])
        self.wait()
        return playground

    def wait(self, *names: str) -> None:
        wait_until(lambda: all(is_listening(self.status[name]) for name in names or self.status))

    def find(self, name: str) -> psutil.Process | None:
        words = self.build_command(name)[1:]
        return next((p for p in psutil.process_iter(["cmdline"]) if (p.info["cmdline"] or [])[1:] == words), None)

    def probe_link(self, name: str, address: str) -> list[bool]:
        """Return whether the server can reach `address` over its existing connection and over a new one."""
        return httpx.get(f"http://{self.status[name]}/links/{address}", timeout=DEADLINE_S, trust_env=False).json()

    def end(self) -> None:
        for name in self.address:
            with suppress(psutil.Error):
                if process := self.find(name):
                    process.kill()
        wait_until(lambda: not any(map(self.find, self.address)))

    def close(self) -> None:
        """Kill the servers and release their ports."""
        with self._reserved:
            self.end()


@pytest.fixture
def servers(own_network: bool, tmp_path: Path) -> Iterator[MockServers]:
    made = MockServers(tmp_path)
    yield made
    made.close()


@pytest.fixture(autouse=True)
def _quick_verification(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(revert_procedure, "RevertPace", partial(revert_procedure.RevertPace, stable_s=0.0))


@asynccontextmanager
async def open_console(address: str, *, is_allowed: bool = True, store_count: int = 3) -> AsyncIterator[Session]:
    """Yield a session without a watchdog, after it has discovered every store."""
    lab = await load_platform("processes").find_lab(LabSelector(address))
    lab.set_allowed(is_allowed, "a test")
    lab.is_embedded = True
    session = await open_on_lab(Options(record=False), lab, Clock())
    await session.start()
    try:
        stores = lambda: session.view().cluster.stores.values()  # noqa: E731
        assert await session.wait_until(lambda: sum(s.pd is not None for s in stores()) == store_count, DEADLINE_S)
        assert await session.wait_until(lambda: bool(session.view().cluster.instances), DEADLINE_S)
        yield session
    finally:
        await session.close("the test is over")


async def inject(session: Session, kind: str, target: str, **params: float) -> Injection:
    done = await session.operations.inject(InjectionRequest(kind, target, params, allow_quorum_loss=True))
    assert not isinstance(done, Refusal), done
    assert done[0].state in ("verified", "reverted"), done[0].note
    return done[0]


async def refuse(session: Session, kind: str, target: str) -> str:
    done = await session.operations.inject(InjectionRequest(kind, target, allow_quorum_loss=True))
    assert isinstance(done, Refusal), done
    return done.reason


async def revert(session: Session) -> str:
    (result,) = await session.operations.revert_all("enough", disarm=False)
    assert result.outcome is Outcome.COMPLETE, result.detail
    return result.detail


async def wait_for_name(session: Session, fault: str, component: str) -> None:
    def list_named() -> list[tuple[str, str]]:
        return [(d.fault, d.component) for d in session.view().verdicts.values()]

    assert await session.wait_until(lambda: (fault, component) in list_named(), DEADLINE_S), list_named()


HOST_ADDRESSES = ("127.0.0.2", "127.0.0.3", "127.0.0.4")


def write_meta(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, topology: dict, user: str = "tidb") -> Path:
    monkeypatch.setenv("TIUP_HOME", str(tmp_path / "tiup"))
    folder = tmp_path / "tiup/storage/cluster/clusters/lab"
    (folder / "ssh").mkdir(parents=True, exist_ok=True)
    (folder / "meta.yaml").write_text(yaml.safe_dump({"user": user, "topology": topology}))
    return folder


def install_unit(servers: MockServers, name: str) -> dict:
    """Write the unit of a server, and return its row of `meta.yaml`."""
    host, _, port = servers.address[name].partition(":")
    (servers.bin / f"{host}-{name[:-1]}-{port}.service").write_text(f"exec {shlex.join(servers.build_command(name))}")
    row = {"host": host, "log_dir": str(servers.folder[name])}
    if name == "pd0":
        return row | {"client_port": int(port), "name": servers.pd_name}
    return row | {"port": int(port), "status_port": int(servers.status[name].partition(":")[2])}


def control_unit(servers: MockServers, verb: str, name: str) -> None:
    host, _, port = servers.address[name].partition(":")
    command = [servers.bin / "systemctl", verb, f"{name[:-1]}-{port}.service"]
    subprocess.run(command, env={"PATH": os.defpath, "SSH_CONNECTION": f"- - {host}"}, check=True)


@pytest.fixture
def hosts(own_network: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[MockServers]:
    if not SSHD_PATH or not Path("/proc").exists():
        pytest.skip("it needs Linux and sshd")
    servers = MockServers(tmp_path, HOST_ADDRESSES)
    port = servers.reserve_port()

    shutil.copy(Path(__file__).with_name("systemctl"), servers.bin)

    topology = {
        "global": {"ssh_port": port, "systemd_mode": "user"},
        "pd_servers": [install_unit(servers, "pd0")],
        "tikv_servers": [install_unit(servers, name) for name in STORES],
    }
    for name in servers.address:
        control_unit(servers, "start", name)
    key = write_meta(tmp_path, monkeypatch, topology, getpass.getuser()) / "ssh/id_rsa"
    with closing(servers), run_sshd(tmp_path, HOST_ADDRESSES, port, key=key, monkeypatch=monkeypatch):
        servers.wait()
        servers.ssh_port = port
        yield servers
