"""The simulated engine's state, events and process lifecycle. The API calls are in `calls.py`."""

from collections import deque
from collections.abc import Callable, Mapping

from msgspec import Struct

from console.sim.physics.kernel.event_queue import SimOperation
from console.sim.physics.kernel.kernel import SimKernel

from .containers import Image, Network, SimContainer

MAX_PAST_EVENTS = 2_000  # Docker keeps only 256 for `since`; a larger buffer helps late readers


class SimEngineEvent(Struct, frozen=True):
    kind: str  # "container" or "network"
    action: str
    actor: str
    attributes: Mapping[str, str]
    at_ns: int  # Unix nanoseconds
    host: str = ""  # the container's host


class EventBus:
    """Delivers events to listeners and keeps a history of recent events."""

    def __init__(self) -> None:
        self.listeners: list[Callable[[SimEngineEvent], None]] = []
        self._past: deque[SimEngineEvent] = deque(maxlen=MAX_PAST_EVENTS)

    def publish(self, event: SimEngineEvent) -> None:
        """Add an event to the history and notify all listeners."""
        self._past.append(event)
        for listener in list(self.listeners):
            listener(event)

    def list_past_events(self) -> tuple[SimEngineEvent, ...]:
        """Return the event history, oldest first."""
        return tuple(self._past)


SIGKILL_NUMBER = 9
# Measured on Docker 20.10.24: the network disconnect event follows `die` by 40-100ms, and a policy restart follows
# 60-170ms later. The restart backoff starts at 100ms and doubles.
NETWORK_EXIT_S = (0.05, 0.1)
RESTART_BACKOFF_S = 0.1
RESTART_BACKOFF_MAX_S = 60.0
RESTART_BACKOFF_RESET_S = 10.0  # the backoff resets after a container has run this long


class EngineRefusalError(Exception):
    """An API error with the same HTTP status and message that Docker would return."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.message = message


class SimEngine:
    """Holds the containers, networks and images, and handles process starts, exits and restart policies."""

    def __init__(self, kernel: SimKernel) -> None:
        self.kernel = kernel
        self.bus = EventBus()
        self.containers: dict[str, SimContainer] = {}
        self.networks: dict[str, Network] = {}
        self.images: dict[str, Image] = {}
        # The next three are keyed by container ID.
        self._exits: dict[str, list[SimOperation]] = {}  # complete when the process exits
        self._network_exits: dict[str, SimOperation] = {}  # completes once the disconnect events have been sent
        self._backoff: dict[str, float] = {}  # the latest restart delay in seconds
        self._pid = 4000
        self.on_remove: list[Callable[[SimContainer], None]] = []

    # -- names -----------------------------------------------------------------------------------------------------

    def new_id(self) -> str:
        """Return a deterministic 64-digit hexadecimal ID."""
        return f"{self.kernel.chance('ids').getrandbits(256):064x}"

    def find_container(self, ref: str) -> SimContainer:
        """Find a container by ID, unique ID prefix or name.

        Raises `EngineRefusalError` with 404 if there is no match, or 400 if the prefix is ambiguous.
        """
        ref = ref.removeprefix("/")
        if ref in self.containers:
            return self.containers[ref]
        for container in self.containers.values():
            if container.name == ref:
                return container
        matching_containers = [c for c in self.containers.values() if ref and c.id.startswith(ref)]
        if len(matching_containers) > 1:
            raise EngineRefusalError(400, f"Multiple IDs found with provided prefix: {ref}")
        if not matching_containers:
            raise EngineRefusalError(404, f"No such container: {ref}")
        return matching_containers[0]

    def find_network(self, ref: str) -> Network:
        """Find a network by name, ID or ID prefix. Raises `EngineRefusalError` (404) if not found."""
        for network in self.networks.values():
            if ref in (network.name, network.id):
                return network
        matching_networks = [n for n in self.networks.values() if ref and n.id.startswith(ref)]
        if len(matching_networks) != 1:
            raise EngineRefusalError(404, f"network {ref} not found")
        return matching_networks[0]

    def find_image(self, ref: str) -> Image:
        """Find an image by tag, ID or ID prefix. Raises `EngineRefusalError` (404) if not found."""
        tag = ref if ":" in ref.rsplit("/", 1)[-1] else f"{ref}:latest"
        for image in self.images.values():
            if ref == image.id or tag == image.tag or image.id.removeprefix("sha256:").startswith(ref):
                return image
        raise EngineRefusalError(404, f"No such image: {tag}")

    # -- events ----------------------------------------------------------------------------------------------------

    def emit(self, container: SimContainer, action: str, **attributes: str) -> None:
        """Publish a container event that includes the container's labels, image and name."""
        actor = {**container.labels, "image": container.image.tag, "name": container.name, **attributes}
        event = SimEngineEvent(
            "container",
            action=action,
            actor=container.id,
            attributes=dict(sorted(actor.items())),
            at_ns=self.kernel.get_wall_time_ns(),
            host=container.host,
        )
        self.bus.publish(event)

    def emit_network(self, network: Network, container: SimContainer, action: str) -> None:
        """Publish a network event. As in Docker, it includes the container's ID but not its name."""
        attributes = {"container": container.id, "name": network.name, "type": network.driver}
        now = self.kernel.get_wall_time_ns()
        self.bus.publish(
            SimEngineEvent(
                "network", action=action, actor=network.id, attributes=attributes, at_ns=now, host=container.host
            )
        )

    # -- process lifecycle -------------------------------------------------------------------------------------------

    def watch_exit(self, container: SimContainer) -> SimOperation:
        """Return an operation that completes with the exit code, immediately if the process has already exited."""
        op = SimOperation()
        if container.alive:
            self._exits.setdefault(container.id, []).append(op)
        else:
            op.finish(container.exit_code)
        return op

    def stop_watching_exit(self, container: SimContainer, op: SimOperation) -> None:
        """Unregister an operation returned by `watch_exit`."""
        waiters = self._exits.get(container.id, [])
        if op in waiters:
            waiters.remove(op)

    def start_process(self, container: SimContainer) -> None:
        """Start the process without emitting events. The caller must join the networks first."""
        self._pid += 37
        with self.kernel.change():
            container.status = "running"
            container.pid = self._pid
            container.clock_offset = 0.0  # clock skew does not survive a restart
            container.started_at = self.kernel.now
            container.exit_code = 0
            container.oom_killed = False
            container.error = ""
            container.starts_ns = (container.starts_ns[1], self.kernel.get_wall_time_ns())
            container.process.start()

    def end_process(self, container: SimContainer, code: int, oom: bool = False) -> None:
        """Terminate the process, emit `die`, leave the networks, notify waiters and apply the restart policy."""
        if not container.alive:
            return
        with self.kernel.change():
            if oom:
                self.emit(container, "oom")
            container.status = "exited"
            container.pid = 0
            container.exit_code = code
            container.oom_killed = oom
            container.finished_at = self.kernel.now
            container.last_exit_code = code
            container.process.handle_exit()
            left_networks = self._leave_networks(container)
            if not container.shares_netns_of:
                container.netns.clear()
        self.emit(container, "die", exitCode=str(code))
        network_exit = self._network_exits[container.id] = SimOperation()
        for op in self._exits.pop(container.id, []):
            op.finish(code)
        delay = self.kernel.chance("engine").uniform(*NETWORK_EXIT_S) if left_networks else 0.005
        self.kernel.call_later(delay, lambda: self._finish_exit(container, left_networks, network_exit))

    def _finish_exit(self, container: SimContainer, left_networks: list[Network], network_exit: SimOperation) -> None:
        """Emit the network disconnect events, then apply the restart policy or auto-removal."""
        for network in left_networks:
            self.emit_network(network, container, "disconnect")
        if self._network_exits.get(container.id) is network_exit:
            del self._network_exits[container.id]
        network_exit.finish(container.exit_code)
        if self._must_restart(container):
            self._schedule_restart(container)
        elif container.auto_remove and not container.alive:
            self.kernel.call_later(0.01, lambda: self.remove_container(container))

    def watch_network_exit(self, container: SimContainer) -> SimOperation:
        """Return an operation that completes when an exited container has left its networks, or immediately."""
        op = self._network_exits.get(container.id)
        if op is None:
            op = SimOperation()
            op.finish(container.exit_code)
        return op

    def _leave_networks(self, container: SimContainer) -> list[Network]:
        left_networks = []
        for name, endpoint in container.endpoints.items():
            network = self.networks.get(name)
            if network is not None and endpoint.address:
                left_networks.append(network)
                network.members.discard(container.id)
            endpoint.address = ""
        return left_networks

    def join_networks(self, container: SimContainer) -> list[Network]:
        """Assign the container its reserved address on each of its networks, and return those networks."""
        joined_networks = []
        for name, endpoint in container.endpoints.items():
            network = self.networks.get(name)
            if network is None:
                raise EngineRefusalError(404, f"network {name} not found")
            endpoint.address = endpoint.reserved
            network.members.add(container.id)
            container.attached_at = self.kernel.now
            joined_networks.append(network)
        return joined_networks

    def remove_container(self, container: SimContainer) -> None:
        """Remove a stopped container and emit `destroy`."""
        if self.containers.pop(container.id, None) is None:
            return
        if container.restart_timer:
            container.restart_timer.cancel()
        self._backoff.pop(container.id, None)
        self.emit(container, "destroy")
        for listener in self.on_remove:
            listener(container)

    # -- restart policy ----------------------------------------------------------------------------------------------

    def _must_restart(self, container: SimContainer) -> bool:
        policy = container.limits.restart_policy
        limits = container.limits
        if container.stopped_by_hand or policy in ("no", ""):
            return False
        if policy == "on-failure":
            tries_left = limits.restart_max == 0 or container.restart_count < limits.restart_max
            return container.exit_code != 0 and tries_left
        return policy in ("always", "unless-stopped")

    def _schedule_restart(self, container: SimContainer) -> None:
        uptime_s = self.kernel.now - (container.started_at or 0.0)
        last_wait = 0.0 if uptime_s > RESTART_BACKOFF_RESET_S else self._backoff.get(container.id, 0.0)
        wait = min(RESTART_BACKOFF_MAX_S, last_wait * 2 or RESTART_BACKOFF_S)
        self._backoff[container.id] = wait
        container.status = "restarting"
        container.restart_timer = self.kernel.call_later(wait + NETWORK_EXIT_S[1], lambda: self._restart_now(container))

    def _restart_now(self, container: SimContainer) -> None:
        if container.status != "restarting":
            return
        container.restart_count += 1
        networks = self.join_networks(container)
        for network in networks:
            self.emit_network(network, container, "connect")
        self.start_process(container)
        self.emit(container, "start")
