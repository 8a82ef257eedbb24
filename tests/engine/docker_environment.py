"""A cluster of mock servers on a real engine. Images are built locally, and all resources are labeled for cleanup."""

import asyncio
import base64
import contextlib
import fcntl
import json
import os
import subprocess
import tempfile
import uuid
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import IO, Any

from console.platforms.docker.faults.helper import HELPER_IMAGE, LAB_LABEL
from console.util.structs import replace
from tests.faults.environment import LOAD, STORES, LabEnv
from tests.faults.fixtures import KINDS
from tests.support.ports import reserve_port

from . import images

TEST_LABEL = "chaos-console.test"  # set on every test resource; the value identifies the test session
SHARED_VALUE = "shared"  # label value for resources shared between sessions
MEMORY_LIMIT = "64m"
TIMEOUT_S = 120.0  # seven Python processes must start on a host that may be slow and busy
NETEM_WORDS = ("qdisc", "add", "dev", "lo", "root", "netem", "delay", "1ms")
_NETWORK_KINDS = [n for n, k in KINDS.items() if k.spec.family == "network" and n != "partition"]
HELPER_KINDS = (*_NETWORK_KINDS, "cpu-stress", "disk-full", "disk-slow", "disk-hang")


class DockerEnv(LabEnv):
    """A test environment of three PD members, three stores and a load generator, in a uniquely named Compose project.

    Call `prepare` and `start_cluster` once, `heal` before each test, and `close` at the end.
    """

    has_fixed_ports = True  # as in the bundled lab; otherwise, the engine allocates the host ports
    launcher: Path | None = None  # see `images.pack_standins`
    load_options: tuple[str, ...] = ()

    kind = "real"
    pace = replace(LabEnv.pace, undo_s=30, verify_s=60)
    lasting_s = 20.0  # a busy engine takes seconds to report the fault
    params = {**LabEnv.params, "memory": {"megabytes": 48}}

    def __init__(self, docker_host: str) -> None:
        self.docker_host = docker_host
        self.token = uuid.uuid4().hex[:8]
        self.project = f"cctest{self.token}"
        # Docker never allocates from this range. The token gives concurrent clusters different subnets.
        self.fixed_address = f"198.18.{int(self.token[:2], 16)}.9"
        self.image = f"{self.project}:1"
        self.network = f"{self.project}_chaos"
        self._using: IO[str] | None = None  # shared lock on the helper image, which all test sessions use
        self._ports = contextlib.ExitStack()  # the reserved host ports
        self._extra: list[tuple[str, ...]] = []  # docker commands that clean up resources added by a test

    # -- setup and teardown --------------------------------------------------------------------------------------------

    def prepare(self) -> None:
        """Create the images, network and volumes."""
        self._import(partial(images.pack_standins, launcher=self.launcher), self.image)
        self._prepare_nettools()
        self.run_docker_now("network", "create", "--label", f"{TEST_LABEL}={self.token}", self.network)
        for service in (*self.members, *STORES):
            self.run_docker_now("volume", "create", "--label", f"{TEST_LABEL}={self.token}", self.name_volume(service))

    def _import(self, pack: Callable[[IO[bytes]], None], tag: str, *changes: str, mark: str = "") -> None:
        with tempfile.TemporaryFile() as image:
            pack(image)
            image.seek(0)
            words = [w for c in (f"LABEL {TEST_LABEL}={mark or self.token}", *changes) for w in ("--change", c)]
            self.run_docker_now("import", *words, "-", tag, stdin=image)

    def _prepare_nettools(self) -> None:
        """Build the helper image if it is missing, and detect which fault types this engine cannot run."""
        # Lock, because a concurrent import by another worker would take the tag from this image.
        with _open_lock("images") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            self._using = _open_lock("image-users")
            fcntl.flock(self._using, fcntl.LOCK_SH)
            if HELPER_IMAGE not in self.run_docker_now("images", "--format", "{{.Repository}}:{{.Tag}}").split():
                if lacking := images.list_missing_tools():
                    self.cannot = dict.fromkeys(HELPER_KINDS, f"no {HELPER_IMAGE} and no {lacking} to make one")
                    return
                entry = ('ENTRYPOINT ["/usr/local/bin/chx"]', f"ENV PATH={images.PATH}")
                self._import(images.pack_nettools, HELPER_IMAGE, *entry, mark=SHARED_VALUE)
        tried = self.run_docker_now(
            "run",
            "--rm",
            "--memory",
            MEMORY_LIMIT,
            "--label",
            f"{TEST_LABEL}={self.token}",
            "--network",
            "none",
            "--cap-add",
            "NET_ADMIN",
            "--entrypoint",
            "tc",
            HELPER_IMAGE,
            *NETEM_WORDS,
            code=None,
        )
        if tried.strip():
            self.cannot = dict.fromkeys(("duplicate", "corrupt"), f"no netem: {tried.strip()[:100]}")

    def name_volume(self, service: str) -> str:
        """Return the name of a service's data volume."""
        return f"{self.project}_{service}"

    def reserve_host_port(self) -> int:
        """Reserve a port to publish, until `close`."""
        return self._ports.enter_context(reserve_port())

    def run_container(
        self, service: str, command: Sequence[str], publish: Sequence[int] = (), env: Sequence[str] = (),
        *, labels: Sequence[str] = (), allow: bool = True, options: Sequence[str] = (),
    ) -> None:  # fmt: skip
        """Start a container from the mock server image."""
        marks = (
            f"{TEST_LABEL}={self.token}", f"com.docker.compose.project={self.project}",
            f"com.docker.compose.service={service}", *(["chaos-console.allow=true"] if allow else []), *labels,
        )  # fmt: skip
        words = ["run", "-d", "--name", self.name(service), "--memory", MEMORY_LIMIT, "--network", self.network]
        words += ["--network-alias", service, "--dns-opt", "timeout:1", "--dns-opt", "attempts:1"]
        words += [w for mark in marks for w in ("--label", mark)] + [w for e in env for w in ("--env", e)]
        for port in publish:
            host_port = self.reserve_host_port() if self.has_fixed_ports else ""
            words += ["--publish", f"127.0.0.1:{host_port}:{port}"]
        words += ["--volume", f"{self.name_volume(service)}:/data"] if service in (*self.members, *STORES) else []
        self.run_docker_now(*words, *options, self.image, *command)

    def create_container(self, service: str, *env: str, options: Sequence[str] = ()) -> None:
        """Create and start the container for a service. `options` are added to `docker run`."""
        endpoints = ",".join(f"{member}:2379" for member in self.members)
        if service in self.members:
            members = ",".join(f"{m}=http://{m}:2380" for m in self.members)
            self.run_container(
                service,
                ["/pd-server", f"--name={service}", f"--initial-cluster={members}"],
                [2379],
                env,
                options=options,
            )
        elif service in STORES:
            command = ["/tikv-server", f"--advertise-addr={service}:20160", f"--pd-endpoints={endpoints}",
                       f"--labels=host={service}"]  # fmt: skip
            self.run_container(service, command, [20180], env, options=options)
        else:
            properties = ["-p", f"tikv.pd={endpoints}", "-p", "tikv.type=raw", *self.load_options]
            self.run_container(service, ["/go-ycsb", "run", "tikv", *properties], env=env, options=options)

    async def start_cluster(self, services: Sequence[str] | None = None) -> None:
        """Start the containers for `services`, by default all, concurrently."""
        services = self.services if services is None else services
        await asyncio.gather(*(asyncio.to_thread(self.create_container, s) for s in services))

    def close(self) -> None:
        """Remove all resources that have this session's label."""
        found = self.run_docker_now("ps", "-aq", "--filter", f"label={TEST_LABEL}={self.token}").split()
        if found:
            self.run_docker_now("rm", "-f", "-v", *found)
        networks = self.run_docker_now("network", "ls", "-q", "--filter", f"label={TEST_LABEL}={self.token}").split()
        if networks:
            self.run_docker_now("network", "rm", *networks, code=None)
        volumes = self.run_docker_now("volume", "ls", "-q", "--filter", f"label={TEST_LABEL}={self.token}").split()
        if volumes:
            self.run_docker_now("volume", "rm", *volumes, code=None)
        self.run_docker_now("image", "rm", self.image, code=None)
        self._ports.close()
        self._leave_nettools()

    def _leave_nettools(self) -> None:
        """Remove the helper image if the tests built it and no other session is using it."""
        if self._using is None:
            return
        with _open_lock("images") as lock, self._using:
            fcntl.flock(lock, fcntl.LOCK_EX)
            with contextlib.suppress(BlockingIOError):
                fcntl.flock(self._using, fcntl.LOCK_EX | fcntl.LOCK_NB)
                if self.run_docker_now("images", "-q", "--filter", f"label={TEST_LABEL}={SHARED_VALUE}", HELPER_IMAGE):
                    self.run_docker_now("image", "rm", HELPER_IMAGE, code=None)
        self._using = None

    def list_leftovers(self) -> set[str]:
        """List the remaining resources with this session's label, and any helper containers for this cluster."""
        mark = f"label={TEST_LABEL}={self.token}"
        found = self.run_docker_now("ps", "-a", "--filter", mark, "--format", "container {{.Names}}")
        found += self.run_docker_now("network", "ls", "--filter", mark, "--format", "network {{.Name}}")
        helpers = '{{.Names}} {{.Label "' + LAB_LABEL + '"}}'
        shown = self.run_docker_now("ps", "-a", "--filter", f"label={LAB_LABEL}", "--format", helpers)
        found += "".join(f"container {line}\n" for line in shown.splitlines() if line.endswith(f"/{self.project}"))
        found += self.run_docker_now("volume", "ls", "--filter", mark, "--format", "volume {{.Name}}")
        found += self.run_docker_now("images", "--filter", mark, "--format", "image {{.Repository}}:{{.Tag}}")
        return set(found.splitlines())

    # -- between tests -------------------------------------------------------------------------------------------------

    async def heal(self) -> None:
        """Undo the previous test's changes, and wait until the cluster is healthy."""
        while self._extra:
            await self.run_docker(*self._extra.pop(), code=None)
        there = await self.inspect_all()
        await asyncio.gather(*(self._heal(s, there.get(s)) for s in self.services))
        await self.wait_until_well()
        start, end = (base64.b64encode(key).decode() for key in (b"/chaos-console/", b"/chaos-console0"))
        markers = {"key": start, "range_end": end}
        await asyncio.gather(*(self.post(member, "/v3/kv/deleterange", markers) for member in self.members))

    async def remove_helpers(self) -> list[str]:
        """Remove leftover helper containers and return a description of each."""
        left = [await self.describe_helper(name) for name in await self.list_helpers()]
        if left:
            await self.run_docker("rm", "-f", *await self.list_helpers(), code=None)
        return left

    async def _heal(self, service: str, raw: Any) -> None:
        ends = raw["NetworkSettings"]["Networks"] if raw else {}
        plain = raw is not None and not any(e.startswith("STANDIN_") for e in raw["Config"]["Env"] or ())
        plain = plain and raw["HostConfig"]["Memory"] == int(MEMORY_LIMIT[:-1]) << 20
        if not plain or service not in (ends.get(self.network, {}).get("Aliases") or ()):
            await self.run_docker("rm", "-f", self.name(service), code=None)
            await asyncio.to_thread(self.create_container, service)
            return
        if raw["State"]["Paused"]:
            await self.run_docker("unpause", self.name(service))
        elif not raw["State"]["Running"]:
            await self.run_docker("start", self.name(service))

    async def wait_until_well(self, seconds: float = TIMEOUT_S) -> None:
        """Wait until the cluster is healthy. On timeout, the AssertionError includes the container states."""
        try:
            await self.wait_until(self.is_well, "a cluster that is well", seconds)
        except AssertionError as error:
            mark = f"label={TEST_LABEL}={self.token}"
            shown = await self.run_docker("ps", "-a", "--filter", mark, "--format", "{{.Names}} {{.Status}}")
            answers = {s: await self.probe_port(s) for s in self.services if s != LOAD}
            raise AssertionError(f"{error}; ports answer {answers}; containers:\n{shown}") from None

    async def is_well(self) -> bool:
        """Return whether all health checks pass and PD reports every store as Up."""
        there = await self.inspect_all()
        if len(there) < len(self.services):
            return False
        answers = await asyncio.gather(*(self.probe_port(s, raw=there[s]) for s in self.services if s != LOAD))
        if set(answers) != {200}:
            return False
        ports = there[self.members[0]]["NetworkSettings"]["Ports"]["2379/tcp"]
        shown = await asyncio.to_thread(_fetch, f"http://127.0.0.1:{ports[0]['HostPort']}/pd/api/v1/stores")
        stores = shown.get("stores", []) if isinstance(shown, dict) else []
        return len(stores) == len(STORES) and all(s["store"]["state_name"] == "Up" for s in stores)

    # -- external inspection -------------------------------------------------------------------------------------------

    async def run_on_host(self, script: str) -> str:
        """Run a script on the engine's host, and return its output."""
        environment = {"PATH": f"{os.environ.get('PATH', '')}:{images.PATH}"}
        done = await asyncio.to_thread(
            subprocess.run, ["sh", "-c", script], env=environment, capture_output=True, text=True, timeout=20
        )
        return done.stdout

    async def list_traces(self, service: str, raw: Any = None) -> list[str]:
        """List fault rules by running host tools in the container's network namespace. Requires root and nsenter."""
        pid = (raw or await self.inspect(service))["State"]["Pid"]
        shown = await self.run_on_host(f"nsenter -t {pid} -n sh -c 'iptables-save; tc qdisc show'") if pid else ""
        return sorted(line for line in shown.splitlines() if "CHX-" in line or "chx:" in line or " c4a5:" in line)

    async def list_files(self, service: str, raw: Any = None) -> list[str]:
        """List the console's files in the data volume, using `docker exec` if the host cannot read it."""
        raw = raw or await self.inspect(service)
        place = next((m["Source"] for m in raw["Mounts"] if m["Destination"] == "/data"), "")
        if os.access(place, os.R_OK):
            names = os.listdir(place)
        else:
            names = (await self.run_docker("exec", raw["Id"], "ls", "-A", "/data")).split()
        return sorted(n for n in names if n.startswith(".chaos"))

    async def read_throttle(self, service: str, raw: Any = None) -> str:
        """Read the write limit from the host's cgroup files."""
        raw = raw or await self.inspect(service)
        find_group = f"group=$(grep -m1 {raw['Id']} /proc/{raw['State']['Pid']}/cgroup | cut -d: -f3)"
        files = "/sys/fs/cgroup/blkio$group/blkio.throttle.write_bps_device /sys/fs/cgroup$group/io.max"
        return (await self.run_on_host(f"{find_group}; cat {files} || :")).strip()

    async def shares_cpu_with(self, helper: Any, target: Any) -> bool:
        """Read the cgroups of the helper's children from /proc, because each cgroup driver has its own paths."""
        children = f"$(grep -ls '^PPid:.{helper['State']['Pid']}$' /proc/[0-9]*/status | sed s/status/cgroup/)"
        return target["Id"] in await self.run_on_host(f"grep -E '^0::|[:,]cpu[:,]' /dev/null {children}")

    # -- test scenarios ------------------------------------------------------------------------------------------------

    async def recreate_container(self, service: str) -> None:
        await self.recreate_with(service)

    async def make_stubborn(self, service: str) -> None:
        """Recreate the container with a process that ignores SIGTERM."""
        await self.recreate_with(service, "STANDIN_STUBBORN=1")
        await self.wait_until_well()

    async def make_short_lived(self, service: str) -> None:
        """Recreate the container with a process that exits shortly after every restart."""
        await self.recreate_with(service, "STANDIN_BRIEF=2")
        await self.wait_until_well()

    async def add_guest(self, service: str, labels: Mapping[str, str]) -> None:
        """Start an idle container, which `heal` removes."""
        marks = [f"{k}={v}" for k, v in labels.items()]
        await asyncio.to_thread(self.run_container, service, ["sleep", "3600"], labels=marks, allow=False)
        self._extra.append(("rm", "-f", self.name(service)))

    async def add_network(self) -> str:
        """Create a network with an explicit subnet, so that containers can request a static IP address."""
        name = f"{self.project}_another"
        marks = ["--label", f"{TEST_LABEL}={self.token}"]
        await self.run_docker(
            "network", "create", *marks, "--subnet", f"{self.fixed_address.rpartition('.')[0]}.0/24", name
        )
        self._extra.append(("network", "rm", name))
        return name

    async def remove_network(self, name: str) -> None:
        """Remove a network that has no attached containers."""
        await self.run_docker("network", "rm", name)

    async def recreate_with(self, service: str, *env: str, options: Sequence[str] = ()) -> None:
        """Recreate the container with extra environment variables and options, which last until the next `heal`."""
        await self.run_docker("rm", "-f", self.name(service))
        await asyncio.to_thread(self.create_container, service, *env, options=options)


def _open_lock(name: str) -> IO[str]:
    """Open a lock file shared by all test sessions on this host."""
    return (Path(tempfile.gettempdir()) / f"chaos-console-test-{name}.lock").open("w")


def _fetch(url: str) -> object:
    import urllib.request

    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=2) as answer:
            return json.load(answer)
    except OSError, ValueError:
        return None
