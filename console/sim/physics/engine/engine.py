"""The container engine: containers, networks, images, and the life of a process. `calls.py` has the timed calls."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping

from msgspec import Struct

from console.sim.physics.kernel.event_queue import SimOperation
from console.sim.physics.kernel.kernel import SimKernel

from .containers import Image, Network, SimContainer

MAX_PAST_EVENTS = 2_000  # the real engine keeps the last 256 for `since`; more of them help late readers


class SimEngineEvent(Struct, frozen=True):
    """An event that the simulated engine reports."""

    kind: str  # container or network; `attributes` as in Actor.Attributes
    action: str
    actor: str
    attributes: Mapping[str, str]
    at_ns: int  # Unix nanoseconds
    host: str = ""  # of the container


class EventBus:
    """Passes every event to its listeners, and keeps the last ones."""

    def __init__(self) -> None:
        self.listeners: list[Callable[[SimEngineEvent], None]] = []
        self._past: deque[SimEngineEvent] = deque(maxlen=MAX_PAST_EVENTS)

    def publish(self, event: SimEngineEvent) -> None:
        """Keep an event and pass it to all listeners."""
        self._past.append(event)
        for listener in list(self.listeners):
            listener(event)

    def list_past_events(self) -> tuple[SimEngineEvent, ...]:
        """Return the events that are kept, oldest first."""
        return tuple(self._past)


SIGKILL_NUMBER = 9
# Measured on a 20.10.24 engine beside this project: after a die, the network disconnect event comes 40-100 ms later,
# and a restart by policy 60-170 ms after that, doubling from 100 ms.
NETWORK_EXIT_S = (0.05, 0.1)
RESTART_BACKOFF_S = 0.1
RESTART_BACKOFF_MAX_S = 60.0
RESTART_BACKOFF_RESET_S = 10.0  # a container that ran for so long restarts after the shortest back-off again


class EngineRefusalError(Exception):
    """A refusal of the engine: HTTP status and message, in the words of the real one."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.message = message


class SimEngine:
    """The containers, networks and images, and what happens when a process starts or ends."""

    def __init__(self, kernel: SimKernel) -> None:
        self.kernel = kernel
        self.bus = EventBus()
        self.containers: dict[str, SimContainer] = {}
        self.networks: dict[str, Network] = {}
        self.images: dict[str, Image] = {}
        self._exits: dict[str, list[SimOperation]] = {}
        self._network_exits: dict[str, SimOperation] = {}
        self._backoff: dict[str, float] = {}
        self._pid = 4000
        self.on_remove: list[Callable[[SimContainer], None]] = []

    # -- names -----------------------------------------------------------------------------------------------------

    def new_id(self) -> str:
        """Return 64 hexadecimal digits, drawn from the seed."""
        return f"{self.kernel.chance('ids').getrandbits(256):064x}"

    def find_container(self, ref: str) -> SimContainer:
        """Find a container by id, unique prefix of the id, or name.

        Raises EngineRefusalError 404 (400 if a prefix is ambiguous).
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
        """Find a network by name, id or prefix of the id. Raises EngineRefusalError 404."""
        for network in self.networks.values():
            if ref in (network.name, network.id):
                return network
        matching_networks = [n for n in self.networks.values() if ref and n.id.startswith(ref)]
        if len(matching_networks) != 1:
            raise EngineRefusalError(404, f"network {ref} not found")
        return matching_networks[0]

    def find_image(self, ref: str) -> Image:
        """Find an image by tag, id or prefix of the id. Raises EngineRefusalError 404."""
        tag = ref if ":" in ref.rsplit("/", 1)[-1] else f"{ref}:latest"
        for image in self.images.values():
            if ref == image.id or tag == image.tag or image.id.removeprefix("sha256:").startswith(ref):
                return image
        raise EngineRefusalError(404, f"No such image: {tag}")

    # -- events ----------------------------------------------------------------------------------------------------

    def emit(self, container: SimContainer, action: str, **attributes: str) -> None:
        """Send a container event with its labels, image and name, as the engine does."""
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
        """Send a network event. It has the container's id as an attribute, but not its name."""
        attributes = {"container": container.id, "name": network.name, "type": network.driver}
        now = self.kernel.get_wall_time_ns()
        self.bus.publish(
            SimEngineEvent(
                "network", action=action, actor=network.id, attributes=attributes, at_ns=now, host=container.host
            )
        )

    # -- the life of a process ---------------------------------------------------------------------------------------

    def watch_exit(self, container: SimContainer) -> SimOperation:
        """Return an operation that ends with the exit code when the present process ends; without a process it has
        ended."""
        op = SimOperation()
        if container.alive:
            self._exits.setdefault(container.id, []).append(op)
        else:
            op.finish(container.exit_code)
        return op

    def stop_watching_exit(self, container: SimContainer, op: SimOperation) -> None:
        """Forget an operation that `watch_exit` returned."""
        waiters = self._exits.get(container.id, [])
        if op in waiters:
            waiters.remove(op)

    def start_process(self, container: SimContainer) -> None:
        """Start the process now, without events. The caller has joined the networks."""
        self._pid += 37
        with self.kernel.change():
            container.status = "running"
            container.pid = self._pid
            container.clock_offset = 0.0  # it belonged to the process before
            container.started_at = self.kernel.now
            container.exit_code = 0
            container.oom_killed = False
            container.error = ""
            container.starts_ns = (container.starts_ns[1], self.kernel.get_wall_time_ns())
            container.process.start()

    def end_process(self, container: SimContainer, code: int, oom: bool = False) -> None:
        """End the process now: set the state, emit `die`, leave the networks, notify waiters and apply the restart
        policy."""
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
        """Report the left networks, complete the stop, and apply the restart policy or the automatic removal."""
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
        """Return an operation that ends when a container that died has left its networks; otherwise it has ended."""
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
        """Give the container its addresses on all its networks, and return these."""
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
        """Remove a container that does not run."""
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
        ran = self.kernel.now - (container.started_at or 0.0)
        last = 0.0 if ran > RESTART_BACKOFF_RESET_S else self._backoff.get(container.id, 0.0)
        wait = min(RESTART_BACKOFF_MAX_S, last * 2 or RESTART_BACKOFF_S)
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
