"""The simulated API server's object store, with resource versions, watch events and pod restarts."""

import hashlib
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.engine.engine import SimEngineEvent
from console.sim.physics.world import World

from .pod_objects import build_pod, list_pod_containers

MAX_CHANGES = 1000  # a watch from an older version gets 410 Gone
RESTART_S = 1.0  # the kubelet's initial restart backoff, which doubles each time
MAX_RESTART_S = 60.0


class Change(NamedTuple):
    """A watch event. `kind` is `ADDED`, `MODIFIED` or `DELETED`."""

    version: int
    kind: str
    resource: str
    object: dict[str, Any]


class KubeState:
    """Stores objects by resource and name. Each change increments the resource version."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.version = 1000
        self.objects: dict[str, dict[str, dict[str, Any]]] = {"pods": {}}
        self.changes: deque[Change] = deque(maxlen=MAX_CHANGES)
        self.listeners: list[Callable[[Change], None]] = []
        self.failed: set[str] = set()  # IDs of containers replaced by the pause image
        self._containers: dict[str, SimContainer] = {}
        self._generation: dict[str, int] = {}  # how often each container's pod was recreated
        world.engine.bus.listeners.append(self._handle_event)
        self.refresh()

    def put(self, resource: str, value: dict[str, Any]) -> dict[str, Any]:
        """Add or replace an object, and return it with its new `resourceVersion`."""
        self.version += 1
        name = value["metadata"]["name"]
        known_objects = self.objects.setdefault(resource, {})
        kind = "MODIFIED" if name in known_objects else "ADDED"
        stored = {**value, "metadata": {**value["metadata"], "resourceVersion": str(self.version)}}
        known_objects[name] = stored
        self._publish(Change(self.version, kind, resource, stored))
        return stored

    def drop(self, resource: str, name: str) -> None:
        """Remove an object, if it exists, and notify watchers."""
        value = self.objects[resource].pop(name, None)
        if value is not None:
            self.version += 1
            metadata = {**value["metadata"], "resourceVersion": str(self.version)}
            self._publish(Change(self.version, "DELETED", resource, {**value, "metadata": metadata}))

    def _publish(self, change: Change) -> None:
        self.changes.append(change)
        for listener in list(self.listeners):
            listener(change)

    # -- pods ---------------------------------------------------------------------------------------------------------

    def refresh(self) -> None:
        """Update all pod objects from the simulated containers."""
        self._containers = {c.service: c for c in list_pod_containers(self.world)}
        for container in self._containers.values():
            self._refresh_pod(container)

    def _refresh_pod(self, container: SimContainer) -> None:
        pod = build_pod(self.world, container, self._build_uid(container), is_replaced=container.id in self.failed)
        known_pod = self.objects["pods"].get(container.service)
        if known_pod is None or _is_different(known_pod, pod):
            self.put("pods", pod)

    def _build_uid(self, container: SimContainer) -> str:
        text = f"{container.id}/{self._generation.get(container.id, 0)}"
        digits = hashlib.sha256(text.encode()).hexdigest()
        return "-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:32]))

    def find_container(self, pod: str) -> SimContainer | None:
        return self._containers.get(pod)

    def _handle_event(self, event: SimEngineEvent) -> None:
        container = self.world.engine.containers.get(event.actor)
        if event.kind == "container" and event.action == "die" and container is not None:
            self._restart_later(container)
        if container is not None:
            is_known = self._containers.get(container.service) is container
            self.world.kernel.call_later(0.01, partial(self._refresh_pod, container) if is_known else self.refresh)

    def _restart_later(self, container: SimContainer) -> None:
        """Restart an exited container after a backoff, as the kubelet does."""
        delay = min(MAX_RESTART_S, RESTART_S * 2**container.restart_count)

        def start() -> None:
            if not container.alive and container.id not in self.failed and container.id in self.world.engine.containers:
                container.restart_count += 1
                self.world.calls.start(container)

        self.world.kernel.call_later(delay, start)

    def replace_pod(self, container: SimContainer, grace_s: float) -> None:
        """Delete a pod gracefully and recreate it with the same name, as a StatefulSet does."""

        def create() -> None:
            self._generation[container.id] = self._generation.get(container.id, 0) + 1
            container.restart_count = 0
            self.drop("pods", container.service)
            self._refresh_pod(container)

        def create_soon() -> None:
            self.world.kernel.call_later(0.5, create)

        if stopping := self.world.calls.stop(container, grace_s):
            stopping.on_done(create_soon)
        else:
            create_soon()


def _is_different(known_pod: dict[str, Any], pod: dict[str, Any]) -> bool:
    before = {k: v for k, v in known_pod["metadata"].items() if k != "resourceVersion"}
    return (before, known_pod["spec"], known_pod["status"]) != (pod["metadata"], pod["spec"], pod["status"])
