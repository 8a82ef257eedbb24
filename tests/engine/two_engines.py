"""A mock cluster split across two real engines on one host: the system engine and one started by the tests."""

import asyncio
import contextlib
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from console.monitor.observe.instance_facts import HELPER_LABEL
from console.platforms.docker.faults.helper import LAB_LABEL
from tests.faults.environment import LOAD, MEMBERS, SERVICES, STORES

from .docker_environment import DockerEnv

START_S = 60
BRIDGE_ADDRESS = "198.18.255.1/24"  # the second engine's default bridge, which the tests do not use
SECOND_HOST = ("pd1", "tikv1")  # services that run on the second engine
FORWARDING = (("filter", "DOCKER-USER"), ("nat", "POSTROUTING"))  # chains that would drop or NAT cross-engine traffic


def explain_no_second_engine() -> str:
    """Return the reason a second engine cannot be started, or an empty string if it can."""
    if os.geteuid():
        return "a second engine needs root"
    missing = [name for name in ("dockerd", "iptables", "ip") if shutil.which(name) is None]
    return f"no {missing[0]} on this machine, which a second engine needs" if missing else ""


class SecondEngine:
    """A Docker daemon with private directories. It writes no firewall rules, and its containers survive its exit.

    It needs a separate default bridge, because it would otherwise remove the host's `docker0`.
    """

    has_fixed_ports = True

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._bridge = f"cc{os.urandom(4).hex()}"
        self.url = f"unix://{folder}/docker.sock"
        self._process: subprocess.Popen[bytes] | None = None

    def _build_command(self) -> list[str]:
        network = [f"--bridge={self._bridge}", "--iptables=false", "--ip6tables=false"]
        places = [
            f"--data-root={self._folder}/data",
            f"--exec-root={self._folder}/run",
            f"--pidfile={self._folder}/pid",
        ]
        (self._folder / "pid").unlink(missing_ok=True)
        return ["dockerd", f"--host={self.url}", *places, *network, "--live-restore", "--log-level=error"]

    def start(self) -> None:
        """Start the engine and wait until it responds."""
        if not Path("/sys/class/net", self._bridge).exists():
            subprocess.run(["ip", "link", "add", self._bridge, "type", "bridge"], check=True)
            subprocess.run(["ip", "address", "add", BRIDGE_ADDRESS, "dev", self._bridge], check=True)
        with (self._folder / "log").open("ab") as log:
            self._process = subprocess.Popen(self._build_command(), stdout=log, stderr=log, start_new_session=True)
        end = time.monotonic() + START_S
        while subprocess.run(["docker", "-H", self.url, "version"], capture_output=True, check=False).returncode:
            assert time.monotonic() < end, (self._folder / "log").read_text()[-2000:]
            time.sleep(0.2)

    def signal(self, number: signal.Signals) -> None:
        """Send a signal to the engine without affecting its containers."""
        assert self._process is not None
        self._process.send_signal(number)
        if number is signal.SIGKILL:
            self._process.wait()

    def close(self) -> None:
        """Stop the engine and any containerd process left behind by a killed engine."""
        if self._process is not None and self._process.poll() is None:
            self._process.send_signal(signal.SIGCONT)
            self._process.terminate()
            self._process.wait(START_S)
        with contextlib.suppress(OSError, ValueError):
            os.kill(int((self._folder / "run/containerd/containerd.pid").read_text()), signal.SIGTERM)
        subprocess.run(["ip", "link", "delete", self._bridge], capture_output=True, check=False)


class PodmanEngine(SecondEngine):
    """Podman's Docker-compatible service, with private directories."""

    has_fixed_ports = False  # Podman picks a free port once, when it creates the container

    def _build_command(self) -> list[str]:
        settings = self._folder / "containers.conf"
        limits = '["nofile=20000:20000", "nproc=20000:20000"]'
        engine = '[engine]\nruntime = "runc"\ncgroup_manager = "cgroupfs"\nevents_logger = "file"\n'
        settings.write_text(f"[containers]\ndefault_ulimits = {limits}\n{engine}")
        places = [f"--root={self._folder}/data", f"--runroot={self._folder}/run"]
        return ["env", f"CONTAINERS_CONF={settings}", "podman", *places, "system", "service", "--time=0", self.url]


class _HostEnv(DockerEnv):
    """The part of the cluster on one engine. Containers have static IP addresses and hosts entries for each other."""

    def __init__(self, docker_host: str, token: str, subnet: str, addresses: dict[str, str]) -> None:
        super().__init__(docker_host)
        self.token, self.project = token, f"cctest{token}"
        self.image, self.network = f"{self.project}:1", f"{self.project}_chaos"
        self.subnet, self._addresses = subnet, addresses

    def run_docker_now(self, *words: str, code: int | None = 0, stdin: Any = None) -> str:
        if words[:2] == ("network", "create"):
            words = (*words[:2], "--subnet", self.subnet, *words[2:])
        elif words[:2] == ("run", "-d"):
            service = next(s for s in SERVICES if self.name(s) in words)
            hosts = [w for name, address in self._addresses.items() for w in ("--add-host", f"{name}:{address}")]
            words = (*words[:2], "--ip", self._addresses[service], *hosts, *words[2:])
        return super().run_docker_now(*words, code=code, stdin=stdin)


class TwoEngineEnv:
    """Three PD members, three stores and a load generator, split across the system engine `a` and a second, `b`."""

    def __init__(
        self,
        first_url: str,
        folder: Path,
        second: type[SecondEngine] = SecondEngine,
        second_host: Sequence[str] = SECOND_HOST,
    ) -> None:
        self.second, self.second_host = second(folder), second_host
        token = os.urandom(4).hex()
        net = f"198.19.{int(token[:2], 16)}"
        numbers = {s: (20 if s not in second_host else 140) + n for n, s in enumerate(SERVICES)}
        addresses = {s: f"{net}.{n}" for s, n in numbers.items()}
        self._subnets = (f"{net}.0/25", f"{net}.128/25")
        self.lab_envs = tuple(
            _HostEnv(url, token, subnet, addresses)
            for url, subnet in zip((first_url, self.second.url), self._subnets, strict=True)
        )
        self.lab_envs[1].has_fixed_ports = self.second.has_fixed_ports
        self.project = self.lab_envs[0].project
        self.address = f"a={first_url} b={self.second.url}"

    def start(self) -> None:
        """Start the second engine and the cluster."""
        self.second.start()
        self._set_forwarding("-I")
        for lab_env, services in zip(self.lab_envs, self._list_services(), strict=True):
            lab_env.prepare()
            asyncio.run(lab_env.start_cluster(services))

    def _list_services(self) -> tuple[Sequence[str], Sequence[str]]:
        return [s for s in (*MEMBERS, *STORES, LOAD) if s not in self.second_host], self.second_host

    def _set_forwarding(self, change: str) -> None:
        """Insert (`-I`) or delete (`-D`) the firewall rules that allow traffic between the two subnets."""
        for table, chain in FORWARDING:
            for source, target in (self._subnets, self._subnets[::-1]):
                words = ["iptables", "-w", "-t", table, change, chain, "-s", source, "-d", target, "-j", "ACCEPT"]
                subprocess.run(words, check=change == "-I", capture_output=True)

    def read_status(self, service: str) -> str:
        """Return a container's status according to `docker inspect` on its engine."""
        lab_env = self.lab_envs[service in self.second_host]
        return lab_env.run_docker_now("inspect", "--format", "{{.State.Status}}", lab_env.name(service)).strip()

    def close(self) -> None:
        """Remove the cluster and stop the second engine."""
        try:
            for lab_env in self.lab_envs:
                with contextlib.suppress(AssertionError, subprocess.TimeoutExpired):
                    lab_env.close()
        finally:
            self._set_forwarding("-D")
            self.second.close()


class JoinedEnv(DockerEnv):
    """Presents both engines as one lab for faults on the second, routing commands to each container's engine."""

    def __init__(self, two: TwoEngineEnv) -> None:
        super().__init__(two.second.url)
        self._two, self.project, self.cannot = two, two.project, two.lab_envs[1].cannot

    def run_docker_now(self, *words: str, code: int | None = 0, stdin: Any = None) -> str:
        is_first = any(self.name(s) in words for s in SERVICES if s not in self._two.second_host)
        return self._two.lab_envs[not is_first].run_docker_now(*words, code=code, stdin=stdin)

    async def inspect_all(self) -> dict[str, dict[str, Any]]:
        return dict(zip(SERVICES, await asyncio.gather(*map(self.inspect, SERVICES)), strict=True))

    async def list_helpers(self, injection: str = "") -> list[str]:
        mark = f"label={HELPER_LABEL}={injection}" if injection else f"label={LAB_LABEL}"
        return (await self.run_docker("ps", "-a", "--filter", mark, "--format", "{{.Names}}")).split()
