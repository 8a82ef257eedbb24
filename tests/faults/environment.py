"""Test environments for the fault engine: clusters that tests inspect with the real Docker CLI.

If the CLI is not installed, the simulated engine is queried through the Docker SDK instead.
"""

import asyncio
import datetime
import json
import os
import re
import shutil
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from console.faults.revert.revert_procedure import RevertPace
from console.monitor.observe.instance_facts import HELPER_LABEL
from console.platforms.docker.faults.helper import LAB_LABEL
from console.sim.physics.engine.containers import Network
from console.sim.physics.programs.chx import run_chx
from console.sim.physics.world import World
from console.sim.server import SimServer
from console.tikv.pd_responses import build_temporary_limits_query, reduce_temporary_limits

from .docker import docker_cli_emulation

DOCKER = shutil.which("docker")
STORES, MEMBERS, LOAD = ("tikv0", "tikv1", "tikv2"), ("pd0", "pd1", "pd2"), "ycsb"
SERVICES = (*MEMBERS, *STORES, LOAD)
HEALTH_PORTS = {"pd": ("2379/tcp", "/pd/api/v1/ping"), "tikv": ("20180/tcp", "/status")}
DEADLINE_S = 60.0  # default wait timeout, long enough for a busy machine
_PROJECT = "com.docker.compose.project"
_LIMITS = (
    "CpuQuota", "CpuPeriod", "CpuShares", "NanoCpus", "Memory", "MemorySwap", "MemoryReservation", "BlkioWeight",
    "PidsLimit", "RestartPolicy",
)  # fmt: skip


class LabEnv:
    """Base class for a test cluster on a container engine.

    Tests inject faults with the console and verify the results through this class, which uses `docker` rather than the
    console's code. A typical test compares `snapshot_all` before the injection and after the revert. `SimEnv` uses the
    simulator, and `DockerEnv` uses a real engine.
    """

    kind = ""
    docker_host = ""
    project = ""
    members: tuple[str, ...] = MEMBERS
    fixed_address = "172.31.77.9"  # static IP address on the network created by `add_network`
    pace = RevertPace(undo_s=10, verify_s=15, stable_s=0.4, poll_s=0.05, snapshot_s=0.1)
    params: Mapping[str, dict[str, float]] = {  # test overrides for default fault parameters
        "crash-loop": {"times": 2, "every": 1},
        "flapping": {"on": 1, "off": 1},
        "disk-full": {"megabytes": 5},
        "overload": {"threads": 2, "rate": 50},
        "hot-keys": {"threads": 2},
    }
    lasting_s = 6.0  # duration for faults that should expire during a test
    cannot: Mapping[str, str] = {}  # fault type -> reason it is unsupported on this engine
    lost_port: tuple[str, ...] = ("unpublished", "refused")  # `probe_port` results if exited or disconnected
    events_wait_s = 0.0  # how long `docker events` must listen

    @property
    def services(self) -> tuple[str, ...]:
        """The PD members, stores and load generator."""
        return (*self.members, *STORES, LOAD)

    def name(self, service: str) -> str:
        """Return the container name of a service."""
        return f"{self.project}-{service}-1"

    # -- Docker CLI --------------------------------------------------------------------------------------------------

    @property
    def env(self) -> dict[str, str]:
        """The Docker CLI environment, which selects this engine and ignores the developer's config."""
        return {**os.environ, "DOCKER_HOST": self.docker_host, "DOCKER_CONFIG": "/nonexistent"}

    def run_docker_now(self, *words: str, code: int | None = 0, stdin: Any = None) -> str:
        """Run `docker` and return its output. Asserts that the exit code is `code`, unless that is None."""
        ended, said = self._ask_docker(words, stdin)
        assert code in (None, ended), f"docker {' '.join(words)}: {said}"
        return said

    def _ask_docker(self, words: tuple[str, ...], stdin: Any) -> tuple[int, str]:
        """Run the Docker CLI and return its exit code and output."""
        assert DOCKER is not None
        done = subprocess.run(
            [DOCKER, *words], env=self.env, capture_output=True, text=True, timeout=90, check=False, stdin=stdin
        )
        return done.returncode, done.stdout + done.stderr

    async def run_docker(self, *words: str, code: int | None = 0) -> str:
        """Call `run_docker_now` in a thread to avoid blocking the event loop."""
        return await asyncio.to_thread(self.run_docker_now, *words, code=code)

    async def inspect(self, service: str) -> dict[str, Any]:
        """Return the `docker inspect` output for a service."""
        return await self.inspect_named(self.name(service))

    async def inspect_all(self) -> dict[str, dict[str, Any]]:
        """Inspect all existing services with a single `docker inspect` process."""
        shown = await self.run_docker("inspect", *map(self.name, self.services), code=None)
        found, _ = json.JSONDecoder().raw_decode(shown.lstrip())  # errors about missing containers follow the JSON
        there = {each["Name"].removeprefix("/"): each for each in found}
        return {s: there[self.name(s)] for s in self.services if self.name(s) in there}

    async def inspect_named(self, container: str) -> dict[str, Any]:
        """Return the `docker inspect` output for a container name."""
        found: list[dict[str, Any]] = json.loads(await self.run_docker("inspect", container))
        return found[0]

    async def describe_helper(self, helper: str) -> str:
        """Describe a helper container for use in a test failure message."""
        try:
            found = await self.inspect_named(helper)
        except AssertionError:
            return f"{helper}, which is gone now"
        state, command = found["State"], found["Config"]["Cmd"]
        return f"{helper}, {state['Status']}, made {found['Created']}, begun {state['StartedAt']}: {command}"

    async def read_info(self) -> dict[str, Any]:
        """Return the parsed `docker info` output."""
        found: dict[str, Any] = json.loads(await self.run_docker("info", "--format", "{{json .}}"))
        return found

    async def snapshot_service(self, service: str, raw: Any = None) -> dict[str, Any]:
        """Return the parts of `docker inspect` that a fault may change and a revert must restore."""
        raw = raw or await self.inspect(service)
        networks = {
            name: {
                "aliases": sorted(a for a in end["Aliases"] or () if not raw["Id"].startswith(a)),
                "links": end["Links"],
                "address": (end["IPAMConfig"] or {}).get("IPv4Address"),
            }
            for name, end in raw["NetworkSettings"]["Networks"].items()
        }
        return {
            "id": raw["Id"],
            "status": raw["State"]["Status"],
            "paused": raw["State"]["Paused"],
            "networks": networks,
            "published": sorted(k for k, v in raw["NetworkSettings"]["Ports"].items() if v),
            # After a quota is removed, the engine reports -1 instead of 0. Both mean no quota.
            "limits": {k: 0 if (k, v) == ("CpuQuota", -1) else v for k, v in raw["HostConfig"].items() if k in _LIMITS},
            "labels": raw["Config"]["Labels"],
            "traces": await self.list_traces(service, raw),
            "files": await self.list_files(service, raw)
            if raw["State"]["Status"] == "running" and raw["Mounts"]
            else [],
            "throttle": await self.read_throttle(service, raw),
        }

    async def snapshot_all(self) -> dict[str, dict[str, Any]]:
        """Return the snapshots of all services."""
        there = await self.inspect_all()
        found = await asyncio.gather(*(self.snapshot_service(s, there.get(s)) for s in self.services))
        return dict(zip(self.services, found, strict=True))

    # -- external evidence of faults ---------------------------------------------------------------------------------

    async def list_traces(self, service: str, raw: Any = None) -> list[str]:
        """List the console's entries in the container's `iptables-save` and `tc qdisc` output."""
        raise NotImplementedError

    async def list_files(self, service: str, raw: Any = None) -> list[str]:
        """List the console's files in the container's data directory."""
        raise NotImplementedError

    async def read_throttle(self, service: str, raw: Any = None) -> str:
        """Return the container's cgroup write limit, or an empty string if there is none."""
        raise NotImplementedError

    async def shares_cpu_with(self, helper: Any, target: Any) -> bool:
        """Return whether a helper runs processes in the target's CPU cgroup, given their `docker inspect` output."""
        return bool(helper["HostConfig"]["CgroupParent"] == f"/docker/{target['Id']}")

    async def list_helpers(self, injection: str = "") -> list[str]:
        """List running and stopped helper containers for one injection or, by default, the whole cluster."""
        lab = f"{(await self.read_info())['ID']}/{self.project}"
        mark = f"label={HELPER_LABEL}={injection}" if injection else f"label={LAB_LABEL}={lab}"
        return (await self.run_docker("ps", "-a", "--filter", mark, "--format", "{{.Names}}")).split()

    async def find_address(self, service: str) -> str:
        """Return a service's IP address on the cluster network."""
        (end,) = (await self.inspect(service))["NetworkSettings"]["Networks"].values()
        return str(end["IPAddress"])

    async def request_pd(
        self, path: str, *members: str, there: Mapping[str, Any] | None = None, body: object = None
    ) -> Any:
        """Send a GET, or POST a body, to each PD member in turn. Return the first response, or None if all fail."""
        for member in members or self.members:
            raw = (there or {}).get(member) or await self.inspect(member)
            bound = raw["NetworkSettings"]["Ports"].get("2379/tcp")
            if bound:
                url = f"http://127.0.0.1:{bound[0]['HostPort']}{path}"
                found = await asyncio.to_thread(_fetch, url, body)
                if found is not None:
                    return found
        return None

    async def post(self, service: str, path: str, body: Any, method: str = "POST") -> None:
        """Change a setting through the HTTP API of a PD member or store."""
        request = urllib.request.Request(await self.build_url(service, path), json.dumps(body).encode(), method=method)
        assert await asyncio.to_thread(_probe_url, request, 5) == 200, (method, path, body)

    async def get(self, service: str, path: str) -> Any:
        """Return the response of a PD member or store as JSON or text, or None if the request fails."""
        return await asyncio.to_thread(_fetch, await self.build_url(service, path))

    async def build_url(self, service: str, path: str) -> str:
        """Return the URL of a path on a service's published HTTP port."""
        port, _ = HEALTH_PORTS[service.rstrip("0123456789")]
        bound = (await self.inspect(service))["NetworkSettings"]["Ports"][port]
        return f"http://127.0.0.1:{bound[0]['HostPort']}{path}"

    async def read_pd_state(self) -> dict[str, Any]:
        """Return the PD state that faults can change: leader, schedulers, evictions, limits, rules and labels."""
        api = "/pd/api/v1"
        there = await self.inspect_all()
        leader = await self.wait_until(lambda: self.request_pd(f"{api}/leader"), "a PD leader")
        metrics = str(await self.request_pd("/metrics", leader["name"], there=there))

        async def read_path(path: str) -> Any:
            return await self.request_pd(api + path, there=there)

        rates = await read_path("/stores/limit")
        query = build_temporary_limits_query()
        temporary = await self.request_pd("/v3/kv/range", leader["name"], there=there, body=query)
        for name, rate in reduce_temporary_limits(temporary).items():
            kind, _, store = name.rpartition("-")
            if store in rates:
                rates[store][kind] = rate
        return {
            "leader": leader["name"],
            "schedulers": sorted(await read_path("/schedulers") or []),
            "evicted": await read_path("/scheduler-config/evict-leader-scheduler/list"),
            "schedule": await read_path("/config/schedule"),
            "in force": sorted(line for line in metrics.splitlines() if line.startswith("pd_config_status")),
            "rates": rates,
            "rules": await read_path("/config/rules"),
            "labels": sorted(str(s["store"].get("labels")) for s in (await read_path("/stores"))["stores"]),
        }

    async def read_record(self, key: str) -> str:
        """Read a record through the go-ycsb shell. Return an empty string if it does not exist."""
        lines = f"printf 'read {key} field0\\n' | go-ycsb shell tikv -p tikv.pd=pd0:2379"
        said = await self.run_docker("exec", self.name("ycsb"), "sh", "-c", f"PATH=$PATH:/; {lines}")
        return said.partition("field0=")[2].split("\n")[0].strip()

    async def find_store_id(self, service: str) -> int:
        """Return the store ID that PD reports for a service."""
        stores = (await self.request_pd("/pd/api/v1/stores"))["stores"]
        return next(int(s["store"]["id"]) for s in stores if s["store"]["address"].startswith(f"{service}:"))

    async def probe_port(self, service: str, seconds: float = 1.0, raw: Any = None) -> int | str:
        """Return the HTTP status of a service's health check, or `refused`, `silent` or `unpublished` on failure."""
        port, path = HEALTH_PORTS[service.rstrip("0123456789")]
        bound = (raw or await self.inspect(service))["NetworkSettings"]["Ports"].get(port)
        if not bound:
            return "unpublished"
        return await asyncio.to_thread(_probe_url, f"http://127.0.0.1:{bound[0]['HostPort']}{path}", seconds)

    async def read_time(self) -> float:
        """Return the engine's clock as a Unix timestamp. A simulated engine's clock differs from the host's."""
        shown = (await self.read_info())["SystemTime"]
        return datetime.datetime.fromisoformat(re.sub(r"(\.\d{6})\d*", r"\1", shown)).timestamp()

    async def list_changes(self, since: float) -> list[str]:
        """List the engine events for this cluster's containers and networks after the Unix time `since`."""
        until = await self.read_time() + self.events_wait_s
        shown = await self.run_docker(
            "events", f"--since={since:.6f}", f"--until={until:.6f}", "--format", "{{json .}}"
        )
        found = []
        for event in map(json.loads, shown.splitlines()):
            of = event["Actor"]["Attributes"]
            ours = of.get(_PROJECT) == self.project or str(of.get("name", "")).startswith(self.project)
            if ours and not event["Action"].startswith("exec_"):
                found.append(f"{event['Action']} {of.get('name')}")
        return found

    # -- waiting -----------------------------------------------------------------------------------------------------

    async def wait_until(self, look: Callable[[], Awaitable[Any]], what: str, seconds: float = DEADLINE_S) -> Any:
        """Poll `look` until it returns a truthy value, and return that value. Raises AssertionError on timeout."""
        end = time.monotonic() + seconds
        while True:
            found = await look()
            if found:
                return found
            if time.monotonic() > end:
                raise AssertionError(f"{what} did not come within {seconds:g} s")
            await asyncio.sleep(0.1)

    async def wait_for_status(self, service: str, status: str, seconds: float = DEADLINE_S) -> None:
        """Wait until `docker inspect` shows this status."""

        async def look() -> bool:
            return bool((await self.inspect(service))["State"]["Status"] == status)

        await self.wait_until(look, f"{service} {status}", seconds)

    # -- engine-specific operations ------------------------------------------------------------------------------------

    async def recreate_container(self, service: str) -> None:
        """Replace the container with a new one of the same name."""
        raise NotImplementedError

    async def make_stubborn(self, service: str) -> None:
        """Make the service ignore SIGTERM."""
        raise NotImplementedError

    async def make_short_lived(self, service: str) -> None:
        """Make the service exit with code 1 shortly after every subsequent start."""
        raise NotImplementedError

    async def add_guest(self, service: str, labels: Mapping[str, str]) -> None:
        """Add a container to the project with only the Compose labels and `labels`."""
        raise NotImplementedError

    async def add_network(self) -> str:
        """Add a network whose subnet contains `fixed_address`, and return its name."""
        raise NotImplementedError

    async def remove_network(self, name: str) -> None:
        """Remove a network created by `add_network`."""
        raise NotImplementedError


class SimEnv(LabEnv):
    """A test environment backed by an in-process simulated cluster."""

    kind = "sim"
    params = {**LabEnv.params, "flapping": {"on": 10, "off": 10}}

    def __init__(self, speed: float = 10.0, **more: Any) -> None:
        self.server = SimServer(seed=3, speed=speed, warmup=30.0, **more)
        where = self.server.start()
        self.speed, self.docker_host, self.project = speed, where.docker_host, where.project

    def _ask_docker(self, words: tuple[str, ...], stdin: Any) -> tuple[int, str]:
        """Fall back to the Docker SDK if the CLI is missing. The simulator's wire protocol is tested separately."""
        return super()._ask_docker(words, stdin) if DOCKER else docker_cli_emulation.run_docker(self.docker_host, words)

    async def list_traces(self, service: str, raw: Any = None) -> list[str]:
        """List fault rules from the simulated kernel."""

        def look(world: World) -> list[str]:
            container = world.find_container(service)
            if not container.alive:
                return []
            netns = world.fabric.find_netns(container)
            shown = [run_chx(world, container, ("chx", "show", mark)).out for mark in (*netns.chains, "none")]
            lines = {line.split(" ", 1)[1] for text in shown for line in text.splitlines()}
            return sorted(line for line in lines if not line.startswith("/"))

        return list(await asyncio.to_thread(self.server.call, look))

    async def list_files(self, service: str, raw: Any = None) -> list[str]:
        """List the data directory by running `ls` in the container."""
        return (await self.run_docker("exec", self.name(service), "ls", "-A", "/data")).split()

    async def read_throttle(self, service: str, raw: Any = None) -> str:
        """Read the write limit from the simulated cgroup files."""

        def look(world: World) -> str:
            id_ = world.find_container(service).id
            return "".join(text for file, text in world.control_files.items() if id_ in file)

        return str(await asyncio.to_thread(self.server.call, look))

    async def recreate_container(self, service: str) -> None:
        """Replace the container with a placeholder, because tests only need its ID to change."""
        labels = (await self.inspect(service))["Config"]["Labels"]
        await self.run_docker("rm", "-f", self.name(service))
        given = [word for k, v in labels.items() for word in ("--label", f"{k}={v}")]
        await self.run_docker("run", "-d", "--name", self.name(service), *given, "--network", f"{self.project}_chaos",
                          "--network-alias", service, "chaos-console/nettools:2", "sleep", "600")  # fmt: skip

    async def make_stubborn(self, service: str) -> None:
        """Make the process ignore all signals except SIGKILL."""

        def ignore_signals(world: World) -> None:
            world.find_container(service).process.handle_signal = lambda number: None  # type: ignore[method-assign]

        await asyncio.to_thread(self.server.call, ignore_signals)

    async def make_short_lived(self, service: str) -> None:
        """Crash the process after every start."""

        def crash_after_start(world: World) -> None:
            container = world.find_container(service)
            begin = container.process.start

            def start() -> None:
                begin()
                world.kernel.call_later(0.6 * self.speed, lambda: world.crash(container, 1))

            container.process.start = start  # type: ignore[method-assign]

        await asyncio.to_thread(self.server.call, crash_after_start)

    async def add_guest(self, service: str, labels: Mapping[str, str]) -> None:
        """Create a labeled container. It exits immediately, because the simulated image has no `sleep` command."""
        marks = {_PROJECT: self.project, "com.docker.compose.service": service, **labels}
        given = [word for k, v in marks.items() for word in ("--label", f"{k}={v}")]
        await self.run_docker(
            "run", "-d", "--name", self.name(service), *given, "chaos-console/nettools:2", "sleep", "600"
        )
        await self.wait_for_status(service, "exited")

    async def add_network(self) -> str:
        """Add a network directly to the simulated engine's state."""

        def add(world: World) -> None:
            name = f"{self.project}_another"
            world.engine.networks[name] = Network(
                world.engine.new_id(), name, "bridge", world.now, "172.31.77", "172.31.77.1"
            )

        await asyncio.to_thread(self.server.call, add)
        return f"{self.project}_another"

    async def remove_network(self, name: str) -> None:
        """Remove the network from the simulated engine's state."""

        def remove(world: World) -> None:
            world.engine.networks.pop(name)

        await asyncio.to_thread(self.server.call, remove)

    def close(self) -> None:
        """Stop the simulator and close its sockets."""
        self.server.close()


def _probe_url(url: str | urllib.request.Request, seconds: float) -> int | str:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(url, timeout=seconds) as answer:
            return int(answer.status)
    except urllib.error.HTTPError as error:
        return error.code
    except (TimeoutError, urllib.error.URLError, ConnectionError) as error:
        reason = getattr(error, "reason", error)
        return "silent" if isinstance(reason, TimeoutError) else "refused"


def _fetch(url: str, body: object = None) -> Any:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(url, None if body is None else json.dumps(body).encode(), timeout=5) as answer:
            text = answer.read().decode()
    except OSError:
        return None
    try:
        return json.loads(text)
    except ValueError:
        return text
