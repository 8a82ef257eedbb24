"""Containers, networks and images as the engine stores them: data without behaviour."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import TYPE_CHECKING, NamedTuple, Protocol

from msgspec import Struct, field

from console.sim.physics.network.netns import Netns

if TYPE_CHECKING:
    from console.sim.physics.kernel.event_queue import SimTimer
    from console.sim.physics.kernel.kernel import SimKernel

MAX_LINES = 20_000


class LogLine(NamedTuple):
    """A line: time (Unix nanoseconds), stream (1 stdout, 2 stderr), and text without its newline."""

    at_ns: int
    stream: int
    text: str


class ContainerLog:
    """The last `MAX_LINES` lines of a container."""

    __slots__ = ("_lines", "listeners")

    def __init__(self) -> None:
        self._lines: deque[LogLine] = deque(maxlen=MAX_LINES)
        self.listeners: list[Callable[[LogLine], None]] = []

    def write(self, at_ns: int, text: str, stream: int = 1) -> None:
        """Add a line and pass it to the listeners."""
        line = LogLine(at_ns, stream, text)
        self._lines.append(line)
        for listener in list(self.listeners):
            listener(line)

    def __iter__(self) -> Iterator[LogLine]:
        return iter(tuple(self._lines))

    def __len__(self) -> int:
        return len(self._lines)


def format_log_line(wall: float, level: str, text: str) -> str:
    """Format a line of the unified log format; `text` is `file.rs:1] ["message"`, with any further fields after it."""
    moment = datetime.fromtimestamp(wall, UTC)
    stamp = moment.strftime("%Y/%m/%d %H:%M:%S.") + f"{moment.microsecond // 1000:03d} +00:00"
    return f"[{stamp}] [{level}] [{text}]"


class Image(Struct):
    """An image that the engine has."""

    id: str
    tag: str
    created: float
    size: int
    command: tuple[str, ...] = ()
    entrypoint: tuple[str, ...] = ()
    labels: dict[str, str] = field(default_factory=dict)


class NetworkEndpoint(Struct):
    """The connection of a container to a network; `address` is empty while the container does not run."""

    network: str  # name
    aliases: tuple[str, ...]
    endpoint_id: str
    reserved: str  # the address that it gets whenever it runs
    address: str = ""
    mac: str = ""
    asked_address: str | None = None  # the address requested by the connect call; empty: connected by hand without one


class Network(Struct):
    """A network; `members` are the ids of the running containers attached to it."""

    id: str
    name: str
    driver: str
    created: float
    subnet: str = ""
    gateway: str = ""
    labels: dict[str, str] = field(default_factory=dict)
    members: set[str] = field(default_factory=set)


class ContainerLimits(Struct):
    """Limits of the control group; 0 means none. cpu_quota and cpu_period are in microseconds, as in the engine."""

    memory: int = 0
    memory_swap: int = 0
    memory_reservation: int = 0
    nano_cpus: int = 0
    cpu_quota: int = 0
    cpu_period: int = 0
    cpu_shares: int = 0
    pids: int = 0
    cpuset_cpus: str = ""
    blkio_weight: int = 0
    restart_policy: str = "no"
    restart_max: int = 0

    def calculate_cores(self, host: float) -> float:
        """Return how many CPU cores the container may use."""
        if self.cpu_quota > 0:
            return min(host, self.cpu_quota / (self.cpu_period or 100_000))
        if self.nano_cpus > 0:
            return min(host, self.nano_cpus / 1e9)
        return host


class ContainerProcess(Protocol):
    """The process inside a container, as the engine calls it; times are the world's."""

    def start(self) -> None:
        """Begin: the container was started."""

    def handle_signal(self, number: int) -> None:
        """Handle a signal other than SIGKILL that arrived at PID 1."""

    def handle_exit(self) -> None:
        """Handle the end of the process, whatever the cause."""

    def handle_pause(self, paused: bool) -> None:
        """Handle a pause or an unpause of the container."""

    def is_listening(self, port: int, /) -> bool:
        """Return whether the process listens on this port of the container."""


class SimContainer(Struct, eq=False):
    """A container of the simulated engine.

    `status` is the engine's word: created, running, paused, restarting, exited, dead.
    """

    id: str
    name: str
    image: Image
    created: float
    labels: dict[str, str]
    process: ContainerProcess
    netns: Netns
    command: tuple[str, ...] = ()
    entrypoint: tuple[str, ...] = ()
    env: tuple[str, ...] = ()
    hostname: str = ""
    network_mode: str = "bridge"
    endpoints: dict[str, NetworkEndpoint] = field(default_factory=dict)
    ports: dict[int, int] = field(default_factory=dict)  # container port -> published port on 127.0.0.1
    limits: ContainerLimits = field(default_factory=ContainerLimits)
    cap_add: tuple[str, ...] = ()
    auto_remove: bool = False
    stop_signal: int = 15
    stop_grace: float = 10.0
    status: str = "created"
    pid: int = 0
    exit_code: int = 0
    last_exit_code: int | None = None  # it outlasts the next start
    oom_killed: bool = False
    error: str = ""
    started_at: float | None = None
    finished_at: float | None = None
    attached_at: float = 0.0  # when it last joined a network
    starts_ns: tuple[int, int] = (0, 0)  # Unix times of the start before the latest, and of the latest
    restart_count: int = 0
    stopped_by_hand: bool = False
    log: ContainerLog = field(default_factory=ContainerLog)
    restart_timer: SimTimer | None = None
    shares_netns_of: str = ""  # id of the container whose network namespace it shares
    shares_processes_of: str = ""  # id of the container whose process namespace it shares
    binds: tuple[str, ...] = ()
    volumes: dict[str, str] = field(default_factory=dict)  # mount point -> named volume
    volumes_from: str = ""  # id of the container whose volumes it mounts
    cgroup_parent: str = ""
    host: str = ""  # the machine it runs on, if the cluster has several
    clock_offset: float = 0.0  # seconds by which its process takes the time for later than it is

    @property
    def service(self) -> str:
        """The Compose service, or else the name."""
        return self.labels.get("com.docker.compose.service", self.name)

    @property
    def alive(self) -> bool:
        """Whether a process exists, running or frozen."""
        return self.status in ("running", "paused")

    @property
    def running(self) -> bool:
        """Whether a process exists and gets CPU time."""
        return self.status == "running"

    def set_clock(self, kernel: SimKernel, offset_s: float) -> None:
        """Put the clock of its process ahead, or behind."""
        with kernel.change():
            self.clock_offset = offset_s

    def read_clock(self, kernel: SimKernel) -> float:
        """Return the time as its process sees it, in Unix seconds."""
        return kernel.get_wall_time() + self.clock_offset

    @property
    def address(self) -> str:
        """The first address on a network; empty while there is none."""
        return next((e.address for e in self.endpoints.values() if e.address), "")
