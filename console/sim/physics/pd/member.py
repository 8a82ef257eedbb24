"""Models the process lifecycle of one PD member and its view of the current leaders."""

from collections.abc import Callable
from enum import StrEnum
from functools import partial

from console.sim.physics.engine.containers import SimContainer, format_log_line
from console.sim.physics.engine.engine import SimEngine
from console.sim.physics.kernel.kernel import SimKernel

CLIENT_PORT = 2379
PEER_PORT = 2380
BOOT_S = (0.25, 0.6)  # tests/records/kill_pd_leader: healthy again 0.2-0.5 s after the start event
NOT_STARTED_S = (0.0, 0.4)  # docs/facts/tikv.md 1.2: 500 "server not started" for 0-1 s around a start
ORDERLY_EXIT_S = (0.2, 0.5)


class MemberPhase(StrEnum):
    DOWN = "down"  # no port is open
    STARTING = "starting"  # responds with HTTP 500
    SERVING = "serving"


class PdMember:
    """A simulated PD member. Implements `ContainerProcess`."""

    def __init__(self, kernel: SimKernel, engine: SimEngine, name: str, member_id: int) -> None:
        self.kernel = kernel
        self.engine = engine
        self.name = name
        self.member_id = member_id
        self.container: SimContainer
        self.phase = MemberPhase.DOWN
        self.started_wall = 0
        self.leader: str | None = None  # the member that it regards as PD leader
        self.etcd_leader: str | None = None
        self.term = 0
        self.knows_regions = True  # whether its region cache is populated
        self.on_stop: Callable[[PdMember], None] = lambda _: None
        self.has_silent_connection: Callable[[], bool] = lambda: False  # a client is connected but has sent nothing
        self.generation = 0
        self.hung_since: float | None = None  # when its disk started hanging

    @property
    def serving(self) -> bool:
        """Whether the process has finished starting and is not paused."""
        return self.phase is MemberPhase.SERVING and self.container.running

    def set_disk(self, *, hung: bool) -> None:
        with self.kernel.change():
            self.hung_since = self.kernel.now if hung else None

    def is_listening(self, port: int, /) -> bool:
        """Return whether the process is listening on `port`. Only the client and peer ports are ever open."""
        return port in (CLIENT_PORT, PEER_PORT) and self.phase is not MemberPhase.DOWN

    def start(self) -> None:
        """Start the process with no known leader."""
        self.generation += 1
        generation = self.generation
        self.phase = MemberPhase.DOWN
        self.knows_regions = False
        self.leader = self.etcd_leader = None
        self.write_log("INFO", 'versioninfo.go:89] ["Welcome to Placement Driver (PD)"')
        chance = self.kernel.chance("pd")
        boot = chance.uniform(*BOOT_S)
        self.kernel.call_later(boot, lambda: self._set_phase(generation, MemberPhase.STARTING))
        self.kernel.call_later(
            boot + chance.uniform(*NOT_STARTED_S), lambda: self._set_phase(generation, MemberPhase.SERVING)
        )

    def start_serving(self) -> None:
        """Mark the process as already serving when the simulation begins."""
        self.generation += 1
        self.phase = MemberPhase.SERVING
        self.started_wall = int(self.kernel.get_wall_time())
        self.write_log("INFO", 'versioninfo.go:89] ["Welcome to Placement Driver (PD)"')

    def _set_phase(self, generation: int, phase: MemberPhase) -> None:
        if generation != self.generation:
            return
        if not self.container.running:
            self.kernel.call_later(0.1, lambda: self._set_phase(generation, phase))
            return
        with self.kernel.change():
            self.phase = phase
            self.started_wall = int(self.kernel.get_wall_time())

    def handle_signal(self, number: int) -> None:
        """Shut down gracefully on SIGHUP, SIGINT, SIGTERM or SIGQUIT. A leader transfers leadership first."""
        if number in (1, 2, 3, 15):
            self.on_stop(self)
            wait = self.kernel.chance("pd").uniform(*ORDERLY_EXIT_S)
            self.kernel.call_later(wait, partial(self._finish_stop, self.generation))

    def _finish_stop(self, generation: int) -> None:
        """Exit once no open connection is still waiting for its first request (docs/facts/tikv.md 1.1)."""
        if generation != self.generation:
            return
        if self.has_silent_connection():
            self.kernel.call_later(ORDERLY_EXIT_S[0], partial(self._finish_stop, generation))
        else:
            self.engine.end_process(self.container, 0)

    def handle_exit(self) -> None:
        """Close the ports and clear the known leaders."""
        self.hung_since = None
        self.generation += 1
        self.phase = MemberPhase.DOWN
        self.leader = self.etcd_leader = None

    def handle_pause(self, paused: bool) -> None:
        """Do nothing. Other members detect the pause through `container.running`."""

    def write_log(self, level: str, text: str) -> None:
        self.container.log.write(
            self.kernel.get_wall_time_ns(),
            format_log_line(self.container.read_clock(self.kernel), level, text),
            stream=2,
        )
