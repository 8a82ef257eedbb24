"""The platform-independent instance source, which emits instance lists and derives events from their differences."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from typing import Any, Protocol

from msgspec import Struct

from console.model.crash import LoggedEnd
from console.model.observation import FORGOTTEN_KIND, NOTES_KIND, PLATFORM, Observation, build_instance_event
from console.tikv.address import get_host, is_ip_address
from console.tikv.command_line import list_advertised_addresses

from .addresses import ComponentAddresses
from .clock import Clock
from .instance_facts import InstanceFacts
from .pace import PERIODS, Pace, Poll
from .supervised_source import Emit, HealthReporter, supervise

MAX_ADDRESSES = 40  # per instance in a recording
_SHOWN_LABELS = ("com.docker.compose.service", "chaos-console.allow", "chaos-console.environment")


class SourceSink(Struct, frozen=True):
    """The session objects that a platform source writes to."""

    directory: ComponentAddresses  # the address book to update
    clock: Clock
    emit: Emit  # receives the observations
    pace: Pace  # the shared polling rate, which slows while the cluster is healthy


class InstanceReader(Protocol):
    """Read-only access to a cluster's instances. Platform calls raise PlatformError on failure."""

    @property
    def platform(self) -> str:
        """The platform name."""
        ...

    @property
    def address(self) -> str:
        """The cluster address, which another process can use to open the same cluster."""
        ...

    async def describe_instance(self, instance: str) -> tuple[InstanceFacts, Mapping[str, Any]]:
        """Return an instance's facts and the platform's full description of it."""
        ...

    async def read_log_tail(self, instance: str, lines: int) -> str: ...

    async def read_crash_log(self, ended: InstanceFacts) -> LoggedEnd | None:
        """Return the crash or shutdown message in an exited process's log, or None if there is neither."""
        ...

    def follow_log(self, instance: str, tail: int) -> AsyncIterator[str]:
        """Yield the lines of an instance's output as they are written."""
        ...

    async def observe(self, sink: SourceSink) -> None:
        """Emit instance states, events and statistics, and update the address book, until canceled."""
        ...


def build_row(f: InstanceFacts) -> dict[str, Any]:
    """Convert an instance to its recording format."""
    row: dict[str, Any] = {
        "name": f.name,
        "state": f.state,
        "networks": sorted(f.networks),
        "id": f.id,
        "service": f.service,
        "image": f.image,
        "role": f.role.value,
        "addresses": list(f.addresses[:MAX_ADDRESSES]),
        "exit_code": None if f.reason else f.exit_code,
        "oom": f.oom,
        "started_at": f.started_at,
        "limits": dict(f.limits),
        "labels": {k: v for k, v in f.labels.items() if k in _SHOWN_LABELS},
    }
    zone = f.zone or f.labels.get("zone", "")
    texts = {"host": f.host, "zone": zone, "namespace": f.namespace, "reason": f.reason}
    for name, text in texts.items():
        if text:
            row[name] = text
    if f.site_labels:
        row["site_labels"] = dict(f.site_labels)
    if f.unhealthy:
        row["unhealthy"] = True
    advertised_ips = [a for a in list_advertised_addresses(f.command) if is_ip_address(get_host(a))]
    if advertised_ips:
        row["advertised_ips"] = advertised_ips[:MAX_ADDRESSES]  # with their ports
    return row


class ListPublisher:
    """Emits instance lists, along with the events implied by the changes between them."""

    def __init__(self, source: str, sink: SourceSink, period_s: float) -> None:
        self.health = HealthReporter(source, sink.emit, sink.clock, period_s)
        self.last: Sequence[InstanceFacts] = ()
        self._source = source
        self._sink = sink
        self._notes: list[str] = []

    def publish(self, instances: Sequence[InstanceFacts]) -> None:
        """Emit the current instances, preceded by events for any changes."""
        self._sink.directory.update(instances)
        self.health.report_ok()  # first, because consumers of the observation check source health
        if self.last:
            for event in list_events(self.last, instances):
                self._emit("event", event)
                self._sink.pace.resume_full_pace()
        self.last = instances
        self._emit("containers", [build_row(c) for c in instances])

    def forget(self, name: str) -> None:
        """Tell the session to discard all state about a server or source."""
        self._sink.directory.forget(name)
        self._emit(FORGOTTEN_KIND, name)

    def remove(self, name: str) -> None:
        """Forget a server that has left the cluster, so that its absence is not reported as an exit."""
        self.last = [c for c in self.last if c.service != name]
        self.forget(name)

    def publish_notes(self, notes: list[str]) -> None:
        """Emit the platform's notes if they have changed."""
        if notes != self._notes:
            self._notes = notes
            self._emit(NOTES_KIND, notes)

    def _emit(self, kind: str, data: Any) -> None:
        self._sink.emit(Observation(self._sink.clock.now(), self._source, kind, data))


def list_events(before: Sequence[InstanceFacts], now: Sequence[InstanceFacts]) -> list[dict[str, Any]]:
    """Return the events that explain the changes between two lists. ID and start time identify a process."""
    running_before = {(c.id, c.started_at): c for c in before if c.running}
    running_now = {(c.id, c.started_at): c for c in now if c.running}
    exit_codes = {c.id: c.exit_code for c in now if not c.reason}
    shut_down = {(c.id, c.started_at) for c in now if c.stopping}
    events = []
    for process, instance in running_before.items():
        if process in running_now:
            continue
        if process in shut_down and not instance.stopping:
            events.append(build_instance_event("shutdown", instance.id, instance.name))
        events.append(build_instance_event("die", instance.id, instance.name, exit_codes.get(instance.id)))
    for process, instance in running_now.items():
        if process not in running_before:
            events.append(build_instance_event("start", instance.id, instance.name))
        elif instance.stopping and not running_before[process].stopping:
            events.append(build_instance_event("shutdown", instance.id, instance.name))
        elif instance.paused != running_before[process].paused:
            events.append(build_instance_event("pause" if instance.paused else "unpause", instance.id, instance.name))
    return events


async def poll_instances(list_instances: Callable[[], Awaitable[list[InstanceFacts]]], sink: SourceSink) -> None:
    """Poll a platform that has no event stream, until canceled."""
    period_s = PERIODS[Poll.INSTANCES].full
    publisher = ListPublisher(PLATFORM, sink, period_s)

    async def poll() -> None:
        while True:
            publisher.publish(await list_instances())
            await sink.clock.sleep(period_s)

    await supervise(PLATFORM, publisher.health, poll)
