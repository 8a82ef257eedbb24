"""Data types for the simulated engine's containers, networks, images and logs."""

from collections import deque
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import NamedTuple, Protocol

from msgspec import Struct, field

from console.sim.physics.network.netns import Netns
lazy from console.sim.physics.kernel.event_queue import SimTimer
lazy from console.sim.physics.kernel.kernel import SimKernel

MAX_LINES = 20_000


class LogLine(NamedTuple):
    """A log line with its time in Unix nanoseconds, stream (1 for stdout, 2 for stderr) and text without a newline."""

    at_ns: int
    stream: int
    text: str


class ContainerLog:
    """A container's most recent `MAX_LINES` log lines."""

    __slots__ = ("_lines", "listeners")

    def __init__(self) -> None:
        self._lines: deque[LogLine] = deque(maxlen=MAX_LINES)
        self.listeners: list[Callable[[LogLine], None]] = []

    def write(self, at_ns: int, text: str, stream: int = 1) -> None:
        """Append a line and notify the listeners."""
        line = LogLine(at_ns, stream, text)
        self._lines.append(line)
        for listener in list(self.listeners):
            listener(line)

    def __iter__(self) -> Iterator[LogLine]:
        return iter(tuple(self._lines))

    def __len__(self) -> int:
        return len(self._lines)


def format_log_line(wall: float, level: str, text: str) -> str:
    """Format a line in TiKV's unified log format.

    `text` holds the remaining fields without the outermost brackets, such as `file.rs:1] ["message"`.
    """
    moment = datetime.fromtimestamp(wall, UTC)
    stamp = moment.strftime("%Y/%m/%d %H:%M:%S.") + f"{moment.microsecond // 1000:03d} +00:00"
    return f"[{stamp}] [{level}] [{text}]"


class Image(Struct):
    """A locally available container image."""

    id: str
    tag: str
    created: float
    size: int
    command: tuple[str, ...] = ()
    entrypoint: tuple[str, ...] = ()
    labels: dict[str, str] = field(default_factory=dict)


class NetworkEndpoint(Struct):
    """A container's attachment to a network. `address` is empty while the container is not running."""

    network: str  # network name
    aliases: tuple[str, ...]
    endpoint_id: str
    reserved: str  # the address assigned whenever the container runs
    address: str = ""
    mac: str = ""
    asked_address: str | None = None  # address from a manual connect call; empty if it requested none


class Network(Struct):
    """A container network. `members` holds the IDs of the attached running containers."""

    id: str
    name: str
    driver: str
    created: float
    subnet: str = ""
    gateway: str = ""
    labels: dict[str, str] = field(default_factory=dict)
    members: set[str] = field(default_factory=set)


class ContainerLimits(Struct):
    """A container's cgroup limits and restart policy. 0 means unlimited. CPU quota and period are in microseconds."""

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
    """The interface through which the engine controls a container's main process."""

    def start(self) -> None:
        """Handle the start of the container."""

    def handle_signal(self, number: int) -> None:
        """Handle a signal other than SIGKILL sent to PID 1."""

    def handle_exit(self) -> None:
        """Handle the exit of the process, for any reason."""

    def handle_pause(self, paused: bool) -> None:
        """Handle a pause or an unpause of the container."""

    def is_listening(self, port: int, /) -> bool:
        """Return whether the process listens on this port of the container."""


class SimContainer(Struct, eq=False):
    """A container in the simulated engine.

    `status` is a Docker state: created, running, paused, restarting, exited or dead.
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
    last_exit_code: int | None = None  # preserved across restarts
    oom_killed: bool = False
    error: str = ""
    started_at: float | None = None
    finished_at: float | None = None
    attached_at: float = 0.0  # when it last joined a network
    starts_ns: tuple[int, int] = (0, 0)  # Unix times of the previous and the latest start
    restart_count: int = 0
    stopped_by_hand: bool = False
    log: ContainerLog = field(default_factory=ContainerLog)
    restart_timer: SimTimer | None = None
    shares_netns_of: str = ""  # ID of the container whose network namespace it shares
    shares_processes_of: str = ""  # ID of the container whose PID namespace it shares
    binds: tuple[str, ...] = ()
    volumes: dict[str, str] = field(default_factory=dict)  # mount point -> named volume
    volumes_from: str = ""  # ID of the container whose volumes it mounts
    cgroup_parent: str = ""
    host: str = ""  # host name, in a multi-host cluster
    clock_offset: float = 0.0  # clock skew in seconds; positive means ahead

    @property
    def service(self) -> str:
        """The Compose service name, falling back to the container name."""
        return self.labels.get("com.docker.compose.service", self.name)

    @property
    def alive(self) -> bool:
        """Whether the container is running or paused."""
        return self.status in ("running", "paused")

    @property
    def running(self) -> bool:
        """Whether the container is running and not paused."""
        return self.status == "running"

    def set_clock(self, kernel: SimKernel, offset_s: float) -> None:
        """Set the clock skew of the container's process."""
        with kernel.change():
            self.clock_offset = offset_s

    def read_clock(self, kernel: SimKernel) -> float:
        """Return the process's Unix time, including clock skew."""
        return kernel.get_wall_time() + self.clock_offset

    @property
    def address(self) -> str:
        """The container's first network address, or an empty string if it has none."""
        for endpoint in self.endpoints.values():
            if endpoint.address:
                return endpoint.address
        return ""
