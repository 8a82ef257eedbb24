"""The Docker monitoring source. It streams engine events, and polls container states and statistics."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from console.model.observation import DOCKER, Observation, name_engine_source, read_network_event
from console.monitor.observe.addresses import ComponentAddresses
from console.monitor.observe.clock import Clock
from console.monitor.observe.instance_facts import HELPER_LABEL, InstanceFacts
from console.monitor.observe.instance_source import build_row
from console.monitor.observe.pace import FIXED_PACE, PERIODS, Pace, Poll
from console.monitor.observe.supervised_source import Emit, HealthReporter, repeat_every, supervise
from console.util.finite_number import parse_int
from console.util.input.shapes import read_list, read_mapping

from .engine import Engine, EngineError, parse_container
from .engine.facts import PROJECT_LABEL
from .engine.project import NO_COMPOSE_PROJECT, ComposeProject, list_project_containers

INSPECT_PERIOD_S = 30.0  # events report every change, so only the container list is polled in between
MAX_PARALLEL_CALLS = 8  # the engine's concurrency limit; a deadline starts when its call is sent
MAX_PARALLEL_SAMPLES = MAX_PARALLEL_CALLS - 1  # samples can take 1s, so keep a slot free for container listings
SAMPLES_PER_CALL = 16  # batch size, for engines that return stats immediately
UNOBSERVABLE = "unobservable"  # the state of a container whose engine is unreachable


class DockerSource:
    """Emits observations from all engines of a project. Each engine is watched independently."""

    def __init__(
        self,
        project: ComposeProject,
        directory: ComponentAddresses,
        clock: Clock,
        emit: Emit,
        probe_pace: Pace = FIXED_PACE,
    ) -> None:
        """Create the source.

        Args:
            probe_pace: The polling pace of the health probes, which slows down while the cluster is healthy.
        """
        self._project = project
        self._directory = directory
        self._clock = clock
        self._emit = emit
        self._unreachable: set[str] = set()  # hosts whose engine is unreachable, in a multi-engine project
        self._watches = [
            _EngineWatch(
                engine=engine,
                project=project,
                directory=directory,
                clock=clock,
                emit=emit,
                probe_pace=probe_pace,
                source=self,
            )
            for engine in project.engines.values()
        ]

    async def run(self) -> None:
        """Observe the engines until canceled."""
        async with asyncio.TaskGroup() as group:
            for watch in self._watches:
                group.create_task(watch.run())

    def publish(self, host: str, containers: Sequence[InstanceFacts], report_ok: Callable[[], None]) -> None:
        """Emit a host's current containers, together with the last known containers of the other hosts."""
        self._unreachable.discard(host)
        self._project.record_listing(host, containers)
        named_containers = self._project.list_recorded()
        self._directory.update(named_containers)
        report_ok()  # report health first, because consumers check it before acting on an observation
        self._emit_containers(named_containers)

    def mark_unreachable(self, host: str) -> None:
        """Mark a host's containers as unobservable in a multi-engine project. They may still be running."""
        if len(self._watches) > 1 and host not in self._unreachable:
            self._unreachable.add(host)
            self._emit_containers(list(self._directory.instances.values()))

    def _emit_containers(self, containers: Sequence[InstanceFacts]) -> None:
        rows = []
        for container in containers:
            row = {**build_row(container), "name": _qualify_name(container.name, container.host)}
            if row.get("host") in self._unreachable:
                row["state"] = UNOBSERVABLE
            elif any(container.id in watch.outdated_ids for watch in self._watches):
                row["outdated"] = True
            rows.append(row)
        self._emit(Observation(self._clock.now(), DOCKER, "containers", rows))


class _EngineWatch:
    """Watches one engine by streaming its events and polling its containers and statistics."""

    def __init__(
        self,
        engine: Engine,
        project: ComposeProject,
        directory: ComponentAddresses,
        clock: Clock,
        emit: Emit,
        probe_pace: Pace,
        source: DockerSource,
    ) -> None:
        self._engine = engine
        self._project = project
        self._directory = directory
        self._source = source
        self._clock = clock
        self._emit = emit
        self._host = engine.where.host
        name = name_engine_source(self._host)
        self._list_health = HealthReporter(name, emit, clock, PERIODS[Poll.INSTANCES].full)
        self._event_health = HealthReporter(f"{name} events", emit, clock, PERIODS[Poll.INSTANCES].full)
        self._stats_health = HealthReporter(f"{name} stats", emit, clock, PERIODS[Poll.STATISTICS].full)
        self._size_pace = Pace(lambda: len(directory.instances))  # used only by `_get_size_factor`
        self._probe_pace = probe_pace
        self._inspect_semaphore = asyncio.Semaphore(MAX_PARALLEL_CALLS)
        self._sample_semaphore = asyncio.Semaphore(MAX_PARALLEL_SAMPLES)
        self._change_event = asyncio.Event()  # set when an engine event calls for a new listing
        self._responding_event = asyncio.Event()  # set while the engine is responding
        self._is_stream_connected = False  # whether the event stream is connected
        self._last_stats_read_ok = False  # after a failure, stats are read one container at a time
        self._containers: list[InstanceFacts] = []  # the result of the last inspection
        self._inspected_at = -INSPECT_PERIOD_S
        self._changed_ids: set[str] = set()  # containers with an event since the latest listing began
        self.outdated_ids: set[str] = set()  # containers with an event since the published listing began

    async def run(self) -> None:
        """Observe the engine until canceled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(supervise(self._list_health.name, self._list_health, self._list_repeatedly))
            group.create_task(supervise(self._event_health.name, self._event_health, self._follow_events))
            group.create_task(supervise(self._stats_health.name, self._stats_health, self._read_stats_repeatedly))

    async def _read_stats_repeatedly(self) -> None:
        await repeat_every(self._clock, self._get_stats_period, self._read_stats)

    def _get_stats_period(self) -> float:
        """Return the stats interval. It is longer while the cluster is healthy, and in a large cluster."""
        return self._probe_pace.get_period(Poll.STATISTICS, share=self._get_size_factor())

    def _get_size_factor(self) -> float:
        """Return the factor, at least 1, that stretches intervals in a large cluster to limit the engine's load."""
        return self._size_pace.get_share()

    async def _list_repeatedly(self) -> None:
        """List the containers after each engine event, and at least once per polling period."""
        has_changed = True
        while True:
            self._change_event.clear()
            self._changed_ids.clear()
            try:
                await self._list_instances(has_changed)
            except EngineError:
                self._responding_event.clear()
                self._source.mark_unreachable(self._host)
                raise
            self._responding_event.set()

            if self._is_stream_connected:
                self._list_health.period_s = self._probe_pace.get_period(Poll.INSTANCES)
            else:  # without the event stream, polling is the only way to detect changes
                self._list_health.period_s = PERIODS[Poll.INSTANCES].full
            try:
                async with asyncio.timeout(self._clock.to_real_seconds(self._list_health.period_s)):
                    await self._change_event.wait()
                await self._clock.sleep(0.1)  # debounce, because a kill causes several events
                has_changed = True
            except TimeoutError:
                has_changed = self._change_event.is_set()  # on a busy host, an event can coincide with the timeout

    async def _list_instances(self, has_changed: bool) -> None:
        listed_containers = await list_project_containers(self._engine, self._project.name, self._project.mapping)
        if has_changed or not self._is_unchanged(listed_containers):
            responses = await asyncio.gather(*(self._inspect_container(str(c["Id"])) for c in listed_containers))
            self._containers = [container for container in responses if container is not None]
            self._inspected_at = self._clock.now()
        self.outdated_ids = set(self._changed_ids)
        self._source.publish(self._host, self._containers, self._list_health.report_ok)

    def _is_unchanged(self, listed_containers: Sequence[Mapping[str, Any]]) -> bool:
        """Return whether the cached inspect results are still valid.

        They are valid if they are recent, the event stream is connected, and the listed IDs and states are unchanged.
        """
        if not self._is_stream_connected:
            return False
        cache_age_s = self._clock.now() - self._inspected_at
        if cache_age_s > INSPECT_PERIOD_S * self._get_size_factor():
            return False
        cached_states = {(container.id, container.state) for container in self._containers}
        listed_states = {(str(row["Id"]), str(row.get("State"))) for row in listed_containers}
        return cached_states == listed_states

    async def _inspect_container(self, container: str) -> InstanceFacts | None:
        try:
            async with self._inspect_semaphore:
                return parse_container(await self._engine.inspect(container), self._engine.where)
        except EngineError as error:
            if error.missing:
                return None  # the container was removed between list and inspect
            raise

    async def _follow_events(self) -> None:
        # Wait for the engine, or the stream's health would flap between recovered and lost.
        await self._responding_event.wait()
        self._event_health.report_ok()
        self._is_stream_connected = True
        try:
            async for event in self._engine.follow_events():
                if self._is_from_project(event):
                    self._emit(Observation(self._clock.now(), DOCKER, "event", _trim_event(event, self._host)))
                    self._changed_ids.add(_read_container_id(event))
                    self.outdated_ids |= self._changed_ids
                    self._change_event.set()
                    self._probe_pace.resume_full_pace()
                self._event_health.report_ok()
        finally:
            self._is_stream_connected = False
        raise EngineError("the event stream ended")

    def _is_from_project(self, event: Mapping[str, Any]) -> bool:
        actor = read_mapping(event.get("Actor"))
        attributes = read_mapping(actor.get("Attributes"))
        if event.get("Type") == "network":
            return self._is_known_container(_read_container_id(event))
        if HELPER_LABEL in attributes or str(event.get("Action", "")).startswith("exec_"):
            return False
        if self._project.name == NO_COMPOSE_PROJECT:
            return self._is_known_container(_read_container_id(event))
        return attributes.get(PROJECT_LABEL) == self._project.name

    def _is_known_container(self, container_id: str) -> bool:
        return container_id in {container.id for container in self._directory.instances.values()}

    async def _read_stats(self) -> None:
        running = [c for c in self._directory.instances.values() if c.running and c.host == self._host]
        can_batch = self._last_stats_read_ok and self._engine.samples_at_once
        batch_size = SAMPLES_PER_CALL if can_batch else 1
        batches = [running[start : start + batch_size] for start in range(0, len(running), batch_size)]

        self._last_stats_read_ok = False  # stays False if a read fails
        await asyncio.gather(*(self._read_samples(batch) for batch in batches))
        self._last_stats_read_ok = True
        self._stats_health.period_s = self._get_stats_period()
        self._stats_health.report_ok()

    async def _read_samples(self, containers: Sequence[InstanceFacts]) -> None:
        async with self._sample_semaphore:
            samples = await self._engine.read_stats([c.id for c in containers])
        for container in containers:
            if (sample := samples.get(container.id)) is not None:
                kind = f"stats/{_qualify_name(container.name, self._host)}"
                self._emit(Observation(self._clock.now(), DOCKER, kind, reduce_stats(sample)))


def _read_container_id(event: Mapping[str, Any]) -> str:
    if event.get("Type") == "network":
        container_id, _network_name = read_network_event(event)
        return container_id
    return str(read_mapping(event.get("Actor")).get("ID", ""))


def _read_count(values: Mapping[str, Any], name: str) -> int:
    return parse_int(values.get(name)) or 0


def _trim_event(event: Mapping[str, Any], host: str) -> dict[str, Any]:
    """Reduce an event to the fields that a recording stores. With several hosts, the name includes the host."""
    kept_fields = {k: event[k] for k in ("Type", "Action", "Actor", "time", "timeNano") if k in event}
    if host and event.get("Type") == "container":
        actor = read_mapping(event.get("Actor"))
        attributes = dict(read_mapping(actor.get("Attributes")))
        kept_fields["Actor"] = {
            **actor,
            "Attributes": {**attributes, "name": _qualify_name(attributes.get("name"), host)},
        }
    return kept_fields


def _qualify_name(container: object, host: str) -> str:
    """Prefix a container name with its host, because Compose uses the same names on every host."""
    return f"{host}/{container}" if host else str(container)


def reduce_stats(sample: Mapping[str, Any]) -> dict[str, int]:
    """Convert engine stats to the counters that a recording stores. All are zero for a stopped container."""
    cpu = read_mapping(sample.get("cpu_stats"))
    memory = read_mapping(sample.get("memory_stats"))
    used_bytes = _read_count(memory, "usage")
    memory_stats = read_mapping(memory.get("stats"))
    # Exclude reclaimable page cache, as `docker stats` does. The keys are for cgroup v1 and v2, respectively.
    cache = _read_count(memory_stats, "total_inactive_file") or _read_count(memory_stats, "inactive_file")
    throttling = read_mapping(cpu.get("throttling_data"))
    networks = [read_mapping(n) for n in read_mapping(sample.get("networks")).values()]
    block_io = read_mapping(sample.get("blkio_stats"))
    disk_entries = [read_mapping(entry) for entry in read_list(block_io.get("io_service_bytes_recursive"))]
    return {
        "cpu_total_ns": _read_count(read_mapping(cpu.get("cpu_usage")), "total_usage"),
        "throttled_ns": _read_count(throttling, "throttled_time"),
        "throttled_periods": _read_count(throttling, "throttled_periods"),
        "mem": used_bytes - cache if cache < used_bytes else used_bytes,
        "mem_limit": _read_count(memory, "limit"),
        "rx_bytes": sum(_read_count(network, "rx_bytes") for network in networks),
        "tx_bytes": sum(_read_count(network, "tx_bytes") for network in networks),
        "rx_packets": sum(_read_count(network, "rx_packets") for network in networks),
        "tx_packets": sum(_read_count(network, "tx_packets") for network in networks),
        "disk_read": _sum_disk_bytes(disk_entries, "read"),
        "disk_written": _sum_disk_bytes(disk_entries, "write"),
        "pids": _read_count(read_mapping(sample.get("pids_stats")), "current"),
    }


def _sum_disk_bytes(entries: Sequence[Mapping[str, Any]], operation: str) -> int:
    return sum(_read_count(entry, "value") for entry in entries if str(entry.get("op")).lower() == operation)
