"""Simulates the Docker observation sources: events, container lists, stats and the workload log."""

from collections.abc import Callable
from random import Random
from typing import Any, Protocol

from console.model.component import Role
from console.model.crash import CRASH_LOG_KIND
from console.model.observation import DOCKER
from console.monitor.observe.crash_log import build_crash_log
from console.monitor.observe.instance_facts import InstanceFacts
from console.monitor.observe.instance_source import build_row
from console.monitor.observe.pace import PERIODS, Pace, Poll
from console.monitor.observe.ycsb import LogThinner
from console.platforms.docker.engine import EngineEndpoint, parse_container
from console.platforms.docker.source import reduce_stats
from console.sim.physics.engine.containers import LogLine, SimContainer
from console.sim.physics.engine.engine import SimEngineEvent
from console.sim.physics.world import World
from console.sim.wire.docker.stats import build_stats
from console.sim.wire.docker.views import build_inspection
from console.tikv.crash_log import find_crash_log
from console.util.structs import replace

MEAN_STALL_INTERVAL_S = 5400.0
SHORT_STALL_S = (0.05, 0.6)
LONG_STALL_S = (0.6, 3.0)
LONG_STALL_SHARE = 0.35


class ObserverStalls:
    """Random periods in which the observing process is stalled.

    Each stall is generated in advance, so the schedule does not depend on how often it is queried.
    """

    def __init__(self, rng: Random, is_enabled: bool) -> None:
        self._rng = rng
        self._is_enabled = is_enabled
        self._stall_start = -1.0
        self._stall_end = -1.0
        self._forced_stall: tuple[float, float] | None = None
        if is_enabled:
            self._draw_next(0.0)

    def _draw_next(self, after: float) -> None:
        self._stall_start = after + self._rng.expovariate(1 / MEAN_STALL_INTERVAL_S)
        span = LONG_STALL_S if self._rng.random() < LONG_STALL_SHARE else SHORT_STALL_S
        self._stall_end = self._stall_start + self._rng.uniform(*span)

    def add_stall(self, start: float, seconds: float) -> None:
        """Force a stall at a fixed time, for use in a scenario."""
        self._forced_stall = (start, start + seconds)

    def get_time_left(self, t: float) -> float:
        """Return the seconds until the current stall ends, or 0 if the observer is not stalled."""
        if self._forced_stall:
            start, end = self._forced_stall
            if start <= t < end:
                return end - t
        if not self._is_enabled:
            return 0.0
        while t >= self._stall_end:
            self._draw_next(self._stall_end)
        return self._stall_end - t if t >= self._stall_start else 0.0


class EmitData(Protocol):
    """Receives the source, kind and data of an observation. The receiver adds the timestamp."""

    def __call__(self, src: str, kind: str, data: Any) -> None: ...


LIST_DELAY_S = 0.1
RECORDER_LIST_DELAY_S = 0.9  # delay from an event to the container list in tests/records/
EVENT_DELAY_S = (0.002, 0.02)  # delivery delay from the engine to the observer
LINE_DELAY_S = (0.003, 0.03)
INITIAL_LOG_LINES = 30  # workload log lines that are read when observation starts
_RECORDER_CONTAINER_FIELDS = ("name", "state", "networks")
_SIMULATED_ENDPOINT = EngineEndpoint("unix:///var/run/docker.sock", "simulated")


class EngineView:
    """Emits the observations that the Docker sources would produce for a simulated world.

    Args:
        probe_pace: The pace of the observer's probes, whose poll rate also applies to container lists and stats.
        is_session: If true, emit everything that a session observes. Otherwise, emit only the subset that the recorder
            in `docs/internals/recording-format.md` captures.
    """

    def __init__(
        self, world: World, emit: EmitData, stalls: ObserverStalls, probe_pace: Pace, *, is_session: bool
    ) -> None:
        self.world = world
        self._emit = emit
        self._stalls = stalls
        self._is_session = is_session
        self._began = world.now
        self._rng = world.kernel.chance("observer")
        self._thinner = LogThinner()
        self._facts: list[InstanceFacts] = []
        self._read_facts = world.kernel.cache_between_changes(lambda: read_container_facts(world))
        self._container_pace = Pace(lambda: len(self._facts))  # only stretches the stats period in a large cluster
        self._probe_pace = probe_pace

    def start(self) -> None:
        """Start observing events, containers, stats and log lines."""
        self.world.engine.bus.listeners.append(self._handle_event)
        self.world.load.container.log.listeners.append(self._delay_line)
        self._list_repeatedly()
        self.world.kernel.call_later(self._rng.uniform(0, PERIODS[Poll.STATISTICS].full), self._emit_stats)
        for line in list(self.world.load.container.log)[-INITIAL_LOG_LINES:]:
            self._emit_line(line)

    # -- events and containers ---------------------------------------------------------------------------------------

    def _handle_event(self, event: SimEngineEvent) -> None:
        if event.kind not in ("container", "network") or event.action.startswith("exec_"):
            return
        subject = event.attributes.get("container") if event.kind == "network" else event.attributes.get("name")
        if not any(subject in (c.id, c.name) for c in _list_project_containers(self.world)):
            return
        data = {
            "Type": event.kind,
            "Action": event.action,
            "Actor": {"ID": event.actor, "Attributes": dict(event.attributes)},
            "time": self.world.kernel.get_wall_time_ns() // 10**9,
            "timeNano": self.world.kernel.get_wall_time_ns(),
        }
        self._call_after_stall(self._rng.uniform(*EVENT_DELAY_S), lambda: self._emit(DOCKER, "event", data))
        if event.action == "die" and self._is_session:
            self._read_crash_log(self.world.engine.containers[event.actor])
        list_delay_s = LIST_DELAY_S if self._is_session else RECORDER_LIST_DELAY_S
        self.world.kernel.call_later(list_delay_s, self._emit_containers)

    def _read_crash_log(self, container: SimContainer) -> None:
        if container is self.world.load.container:
            return
        _, last_start_ns = container.starts_ns
        crash_log = find_crash_log([line.text for line in container.log if line.at_ns >= last_start_ns])
        if crash_log is None:
            return

        def emit_crash_log() -> None:
            data = build_crash_log(container.service, self.world.now - self._began, crash_log)
            self._emit(DOCKER, CRASH_LOG_KIND, data)

        self._call_after_stall(LIST_DELAY_S, emit_crash_log)

    def _list_repeatedly(self) -> None:
        has_listed = bool(self._facts)
        if has_listed and not self._is_session:
            return  # the recorder lists the containers once, and then only after an event
        self._emit_containers()
        self.world.kernel.call_later(self._probe_pace.get_period(Poll.INSTANCES), self._list_repeatedly)

    def _emit_containers(self) -> None:
        self._facts = self._read_facts()
        rows = [build_row(facts) for facts in self._facts]
        if not self._is_session:
            rows = [_reduce_as_recorder(row) for row in rows]
        self._call_after_stall(0.0, lambda: self._emit(DOCKER, "containers", rows))

    # -- statistics and lines ----------------------------------------------------------------------------------------

    def _emit_stats(self) -> None:
        period_s = self._probe_pace.get_period(Poll.STATISTICS, share=self._container_pace.get_share())
        self.world.kernel.call_later(period_s, self._emit_stats)

        self.world.update_counters()
        for container in _list_project_containers(self.world):
            if container.alive:
                sample = reduce_stats(build_stats(self.world, container, None))
                self._emit(DOCKER, f"stats/{container.name}", sample)

    def _delay_line(self, line: LogLine) -> None:
        self._call_after_stall(self._rng.uniform(*LINE_DELAY_S), lambda: self._emit_line(line))

    def _emit_line(self, line: LogLine) -> None:
        for obs in self._thinner.filter_line(self.world.now - self._began, line.text):
            self._emit(obs.src, obs.kind, obs.data)

    def _call_after_stall(self, delay: float, action: Callable[[], None]) -> None:
        """Run `action` after `delay` plus the remainder of any observer stall."""
        stall_s = self._stalls.get_time_left(self.world.now - self._began)
        if delay + stall_s <= 0:
            action()
        else:
            self.world.kernel.call_later(delay + stall_s, action)


def _reduce_as_recorder(row: dict[str, Any]) -> dict[str, Any]:
    return {field: row[field] for field in _RECORDER_CONTAINER_FIELDS}


def _list_project_containers(world: World) -> list[SimContainer]:
    project = world.spec.project
    return [c for c in world.engine.containers.values() if c.labels.get("com.docker.compose.project") == project]


def read_container_facts(world: World) -> list[InstanceFacts]:
    """Inspect the Compose project's containers, and return their parsed state."""
    return [
        parse_container(build_inspection(world, container), replace(_SIMULATED_ENDPOINT, host=container.host))
        for container in _list_project_containers(world)
    ]


def find_load_service(world: World) -> str:
    for container in world.engine.containers.values():
        if container.process is world.load:
            return container.service
    return Role.LOAD.value
