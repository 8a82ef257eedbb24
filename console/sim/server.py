"""Serves the simulated cluster over real sockets in real time, from a background thread with its own event loop.

Example::

    server = SimServer(seed=7, speed=1.0)
    addresses = server.start()
    server.call(lambda world: world.now)
    server.close()
"""

import asyncio
import atexit
import concurrent.futures
import contextlib
import logging
import os
import shutil
import socket
import ssl
import stat
import tempfile
import threading
import time
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, Self

from aiohttp import web
from msgspec import Struct, field

from console.sim.physics.world import World
from console.sim.wire.anthropic.server import ModelEndpoint
from console.sim.wire.clock import SimClock
from console.sim.wire.docker.app import DockerApi
from console.sim.wire.docker.profile import ENGINE_PROFILES
from console.sim.wire.listener import PortListener, PortState
from console.sim.wire.ports import Ports, find_free_subnet
from console.util.http.listener import close_listener
from console.util.structs import replace

from .physics.kernel.event_queue import run_on_event_loop
from .physics.kernel.kernel import REGIONS_A_STORE, ClusterSpec
from .physics.sql.server import SQL_STATUS_PORT
from .physics.store.numbers import STATUS_PORT
from .wire.kubernetes.server import KubeServer, format_kubeconfig

Handler = Callable[[web.BaseRequest], Coroutine[Any, Any, web.StreamResponse]]
# Leave log handling to the calling program, so that simulator errors never print directly to the terminal.
LOG = logging.getLogger("console.sim")
LOG.addHandler(logging.NullHandler())
START_DEADLINE_S = 20.0
CLOSE_DEADLINE_S = 5.0
CALL_DEADLINE_S = 10.0
PD_PORT = 2379
MAX_OWN_ADDRESSES = 240  # the addresses must fit into one loopback /24
MAX_FOLDER_LENGTH = 86
KUBECONFIG_NAME = "kubeconfig"


class SimAddresses(Struct, frozen=True):
    docker_host: str
    project: str
    seed: int
    pd: dict[str, str]
    status: dict[str, str]
    anthropic: str
    # Service name -> the container's dedicated loopback address, which uses the real port numbers. Empty if the system
    # does not route all of 127/8 (macOS).
    direct: dict[str, str] = field(default_factory=dict)
    kubeconfig: str = ""  # path to the kubeconfig for the simulated API server, if enabled

    def format_client_lines(self) -> list[str]:
        """Format the `NAME=VALUE` settings for standard clients such as `docker` and `pd-ctl`."""
        if self.kubeconfig:
            return [f"KUBECONFIG={self.kubeconfig}"]
        engines = self.docker_host.split()
        lines = []
        if len(engines) > 1:
            for engine in engines:
                host, _, address = engine.partition("=")
                lines.append(f"{host.upper()}_DOCKER_HOST={address}")
        else:
            lines.append(f"DOCKER_HOST={self.docker_host}")
        lines.append(f"PD_URL={','.join(self.pd.values())}")
        return lines

    def format_lines(self) -> list[str]:
        """Format all addresses as `NAME=VALUE` for scripts."""
        lines = self.format_client_lines()
        lines += [f"{name.upper()}_URL={url}" for name, url in self.pd.items()]
        lines += [f"{name.upper()}_STATUS_URL={url}" for name, url in self.status.items()]
        lines += [f"ANTHROPIC_BASE_URL={self.anthropic}", f"PROJECT={self.project}", f"SEED={self.seed}"]
        return lines


class SimServer:
    """Runs a simulated cluster and serves its Docker, PD, TiKV and model APIs.

    Use it as a context manager, or call `start` and `close` from any thread. Use `call` to access the world safely
    while it runs. A closed server cannot be restarted.

    Args:
        speed: Simulated seconds per real second.
        warmup: Simulated seconds to run before serving, so that the cluster has a history.
        epoch: The Unix time at which serving starts. Defaults to now. Set it for reproducible recordings.
        model: A replacement for the default mock Anthropic endpoint.
        engine: The engine version to imitate, as a key of `ENGINE_PROFILES`.
        hosts: The number of hosts to spread the containers across. Each has its own engine.
        kube: Treat the containers as pods that restart on exit, and also serve a Kubernetes API with Chaos Mesh.
        tls: The TLS context for the PD and store ports.
        **cluster: `ClusterSpec` fields. The defaults are four regions per store and a free local subnet.
    """

    def __init__(
        self,
        *,
        speed: float = 1.0,
        warmup: float = 60.0,
        epoch: float | None = None,
        model: ModelEndpoint | None = None,
        engine: str = "20.10",
        hosts: int = 1,
        kube: bool = False,
        tls: ssl.SSLContext | None = None,
        **cluster: Any,
    ) -> None:
        if speed <= 0:
            raise ValueError("speed must be greater than 0")
        if warmup < 0:
            raise ValueError("warmup must not be negative")
        self._speed = speed
        self._profile = ENGINE_PROFILES[engine]
        self._has_kube = kube
        self._tls = tls
        self.kube: KubeServer | None = None
        self._warmup = warmup

        self._began: float | None = None  # the real start time, unless the epoch is fixed
        if epoch is None:
            epoch = time.time()
            self._began = epoch
        regions = cluster.pop("regions", None)
        spec = ClusterSpec(epoch=epoch - warmup, **cluster)
        can_have_own_addresses = "subnet" not in cluster and spec.stores + spec.members + spec.tidb < MAX_OWN_ADDRESSES
        self._subnet = find_free_subnet() if can_have_own_addresses else ""
        self._spec = replace(spec, regions=regions or REGIONS_A_STORE * spec.stores, subnet=self._subnet or spec.subnet)

        self._host_count = hosts if hosts > 1 else spec.hosts
        self.model = model or ModelEndpoint()
        self._ready_future: concurrent.futures.Future[SimAddresses] = concurrent.futures.Future()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stop: asyncio.Event | None = None
        self._clock: SimClock | None = None
        self._folder = ""
        self._is_closed = False
        self._thread = threading.Thread(target=self._run_thread, name="simulator", daemon=True)

    # -- public API --------------------------------------------------------------------------------------------------

    def start(self) -> SimAddresses:
        """Start serving, and return the addresses once every port is listening.

        Raises `OSError` or `RuntimeError` if startup fails.
        """
        atexit.register(self.close)
        self._thread.start()
        try:
            return self._ready_future.result(START_DEADLINE_S)
        except concurrent.futures.TimeoutError:
            self.close()
            raise RuntimeError("the simulator timed out during startup") from None

    def call[T](self, fn: Callable[[World], T]) -> T:
        """Run `fn(world)` in the simulator thread at the current simulated time, and return its result.

        Exceptions from `fn` propagate. Raises `RuntimeError` if the simulator is not running.
        """
        loop = self._loop
        clock = self._clock
        if loop is None or clock is None or self._is_closed:
            raise RuntimeError("the simulator is not running")
        future: concurrent.futures.Future[T] = concurrent.futures.Future()

        def run() -> None:
            try:
                clock.sync()
                result = fn(clock.world)
                clock.wake()
            except BaseException as error:  # noqa: BLE001 - re-raised in the calling thread
                future.set_exception(error)
            else:
                future.set_result(result)

        loop.call_soon_threadsafe(run)
        return future.result(CALL_DEADLINE_S)

    async def run_in_world[T](self, start: Callable[[World], Coroutine[Any, Any, T]], /) -> T:
        """Implement `WorldRunner` for another event loop. Raises ConnectionError if the simulator is not running."""
        clock = self._clock
        if self._loop is None or clock is None or self._is_closed:
            raise ConnectionError("the simulator is not running")

        async def run() -> T:
            return await run_on_event_loop(start(clock.world), clock.sync, clock.sleep)

        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(run(), self._loop))

    def close(self) -> None:
        """Stop serving, close all sockets and remove the temporary directory.

        This is idempotent and takes at most a few seconds.
        """
        if self._is_closed:
            return
        self._is_closed = True
        loop = self._loop
        stop = self._stop
        if loop is not None and stop is not None and self._thread.is_alive():
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(stop.set)
            self._thread.join(CLOSE_DEADLINE_S)
        self._remove_folder()
        atexit.unregister(self.close)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()

    @property
    def addresses(self) -> SimAddresses:
        """The server's addresses. Raises an exception if startup failed."""
        return self._ready_future.result(START_DEADLINE_S)

    # -- simulator thread --------------------------------------------------------------------------------------------

    def _run_thread(self) -> None:
        try:
            asyncio.run(self._serve_world())
        except BaseException as error:
            if not self._ready_future.done():
                self._ready_future.set_exception(error)
            else:
                LOG.exception("the simulator stopped")
        finally:
            self._is_closed = True
            self._remove_folder()

    def _remove_folder(self) -> None:
        if self._folder:
            shutil.rmtree(self._folder, ignore_errors=True)

    async def _serve_world(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._stop = asyncio.Event()
        world = World(self._spec)
        world.advance(self._warmup)
        if self._began is not None:  # skip the time spent building, so the simulated clock matches real time
            world.advance(self._warmup + time.time() - self._began)
        clock = SimClock(world, self._speed)
        self._clock = clock

        ports = Ports(world, clock, direct=bool(self._subnet), tls=self._tls)
        listeners: list[PortListener] = []
        servers: list[web.Server] = []
        clock_task: asyncio.Task[None] | None = None
        try:
            ports.open_all()
            hosts = world.spread_containers(self._host_count)
            self._make_folder()
            sockets = [
                await self._serve_docker(DockerApi(world, clock, self._profile, host), host, servers) for host in hosts
            ]
            docker_host = " ".join(address for address, _ in sockets)
            model_url = self._serve_http(self.model.handle, servers, listeners)
            kubeconfig = self._serve_kube(world, clock, servers, listeners) if self._has_kube else ""
            clock_task = asyncio.create_task(clock.advance_forever())
            self._ready_future.set_result(self._build_addresses(world, docker_host, model_url, kubeconfig))

            stopped_task = asyncio.create_task(self._stop.wait())
            await asyncio.wait({stopped_task, clock_task}, return_when=asyncio.FIRST_COMPLETED)
            stopped_task.cancel()
            for _, unix_server in sockets:
                await close_listener(unix_server)
            if clock_task.done():
                clock_task.result()  # re-raise the error that stopped the clock
        finally:
            await self._shut_down(ports, listeners, servers, clock_task)

    async def _shut_down(
        self,
        ports: Ports,
        listeners: list[PortListener],
        servers: list[web.Server],
        clock_task: asyncio.Task[None] | None,
    ) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CLOSE_DEADLINE_S / 2):
                if clock_task is not None:
                    clock_task.cancel()
                await ports.close()
                for listener in listeners:
                    listener.close()
                for server in servers:
                    await server.shutdown(timeout=0.05)

    def _make_folder(self) -> None:
        """Create a private temporary directory for the engine sockets."""
        _remove_leftovers()
        self._folder = tempfile.mkdtemp(prefix="chaos-sim-")
        if len(self._folder) > MAX_FOLDER_LENGTH:  # macOS limits socket paths to 103 bytes
            os.rmdir(self._folder)
            self._folder = tempfile.mkdtemp(prefix="chaos-sim-", dir="/tmp")

    async def _serve_docker(self, api: DockerApi, host: str, servers: list[web.Server]) -> tuple[str, asyncio.Server]:
        """Serve a Docker engine on a Unix socket, and return its address and the server.

        The address is `unix://PATH`, or `HOST=unix://PATH` if `host` is not empty.
        """
        path = os.path.join(self._folder, f"{host or 'docker'}.sock")
        sock = socket.socket(socket.AF_UNIX)
        old_umask = os.umask(0o177)
        try:
            sock.bind(f"{path}~")
        finally:
            os.umask(old_umask)
        sock.listen()
        os.rename(f"{path}~", path)  # only once listening, or another simulator could remove it as stale
        os.chmod(path, 0o600)
        server = web.Server(api.handle, keepalive_timeout=75.0, access_log=None, logger=LOG, handler_cancellation=True)
        servers.append(server)
        unix_server = await asyncio.get_running_loop().create_unix_server(server, sock=sock)
        address = f"{host}=unix://{path}" if host else f"unix://{path}"
        return address, unix_server

    def _serve_kube(
        self, world: World, clock: SimClock, servers: list[web.Server], listeners: list[PortListener]
    ) -> str:
        """Serve the Kubernetes API, and return the path of its kubeconfig."""
        self.kube = KubeServer(world, clock)
        url = self._serve_http(self.kube.handle, servers, listeners)
        path = Path(self._folder) / KUBECONFIG_NAME
        path.write_text(format_kubeconfig(url))
        return str(path)

    def _serve_http(self, handle: Handler, servers: list[web.Server], listeners: list[PortListener]) -> str:
        server = web.Server(handle, keepalive_timeout=75.0, access_log=None, logger=LOG, handler_cancellation=True)
        servers.append(server)
        listener = PortListener(server, "127.0.0.1")
        listeners.append(listener)
        listener.set_state(PortState.OPEN)
        return f"http://127.0.0.1:{listener.port}"

    def _build_addresses(self, world: World, docker_host: str, model_url: str, kubeconfig: str) -> SimAddresses:
        members = world.pd.members
        nodes = sorted(world.stores.values(), key=lambda node: node.id)
        direct: dict[str, str] = {}
        if self._subnet:
            direct |= {member.name: member.container.address for member in members.values()}
            direct |= {node.name: node.container.address for node in nodes}
        status_ports = {node.name: node.container.ports[STATUS_PORT] for node in nodes}
        status_ports |= {name: server.container.ports[SQL_STATUS_PORT] for name, server in world.sql.servers.items()}
        return SimAddresses(
            docker_host=docker_host,
            project=self._spec.project,
            seed=self._spec.seed,
            pd={name: f"http://127.0.0.1:{member.container.ports[PD_PORT]}" for name, member in members.items()},
            status={name: f"http://127.0.0.1:{port}" for name, port in status_ports.items()},
            anthropic=model_url,
            direct=direct,
            kubeconfig=kubeconfig,
        )


def _remove_leftovers() -> None:
    """Remove the stale sockets and temporary directories left behind by killed simulators."""
    for path in Path(tempfile.gettempdir()).glob("chaos-sim-*/*.sock"):
        with contextlib.suppress(OSError):
            folder_stat = path.parent.lstat()
            socket_stat = path.lstat()
            if not (stat.S_ISDIR(folder_stat.st_mode) and stat.S_ISSOCK(socket_stat.st_mode)):
                continue  # never follow a symlink, which could point to someone else's files
            if folder_stat.st_uid != os.getuid() or socket_stat.st_uid != os.getuid():
                continue
            with socket.socket(socket.AF_UNIX) as probe:
                try:
                    probe.connect(str(path))
                except ConnectionRefusedError:
                    (path.parent / KUBECONFIG_NAME).unlink(missing_ok=True)
                    path.unlink()
                    path.parent.rmdir()
