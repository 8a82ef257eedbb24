"""Simulates the Docker container lifecycle calls: kill, stop, start, restart, pause, unpause, update and remove.

Each call returns a `SimOperation` that completes when the real API call would return. Events follow the order measured
on Docker 20.10.24: kill, die, network disconnect, [stop,] network connect, start, [restart]. Durations range from those
of an idle engine to those of the busy engine in tests/records/, where calls returned 0.2-0.7s after taking effect.
"""

import signal as signals
from collections.abc import Callable, Mapping

from console.sim.physics.kernel.event_queue import Action, SimOperation

from .containers import SimContainer
from .engine import SIGKILL_NUMBER, EngineRefusalError, SimEngine

SIGKILL_EXIT_CODE = 137
MAX_SIGNAL_NUMBER = 64
MIN_MEMORY_BYTES = 6 << 20
MIN_CPU_QUOTA_US = 1_000
_CANNOT_UPDATE = "Cannot update container"
_SWAP_TOO_SMALL = (
    "Memory limit should be smaller than already set memoryswap limit, update the memoryswap at the same time"
)
RESTART_POLICIES = ("", "no", "always", "on-failure", "unless-stopped")


def check_limits(container: SimContainer, changes: Mapping[str, int | str], host_cores: int) -> None:
    """Validate a limits update, and raise `EngineRefusalError` if Docker would reject it.

    `changes` contains `ContainerLimits` fields. A value of 0 leaves the limit unchanged.
    """
    _check_memory(container, changes)
    _check_cpu(container, changes, host_cores)
    policy = changes.get("restart_policy", "")
    if policy not in RESTART_POLICIES:
        raise EngineRefusalError(400, f"invalid restart policy '{policy}'")


def _get_number(changes: Mapping[str, int | str], name: str) -> int:
    value = changes.get(name, 0)
    return value if isinstance(value, int) else 0


def _check_memory(container: SimContainer, changes: Mapping[str, int | str]) -> None:
    memory = _get_number(changes, "memory")
    swap = _get_number(changes, "memory_swap")
    if 0 < memory < MIN_MEMORY_BYTES:
        raise EngineRefusalError(400, "Minimum memory limit allowed is 6MB")
    if memory > 0 and 0 < swap < memory:
        raise EngineRefusalError(400, "Minimum memoryswap limit should be larger than memory limit, see usage")
    if memory > 0 and swap == 0 and 0 < container.limits.memory_swap < memory:
        raise EngineRefusalError(409, f"{_CANNOT_UPDATE} {container.id}: {_SWAP_TOO_SMALL}")


def _check_cpu(container: SimContainer, changes: Mapping[str, int | str], host_cores: int) -> None:
    nano_cpus = _get_number(changes, "nano_cpus")
    quota = _get_number(changes, "cpu_quota")
    if 0 < quota < MIN_CPU_QUOTA_US:
        raise EngineRefusalError(400, "CPU cfs quota can not be less than 1ms (i.e. 1000)")
    if nano_cpus < 0 or nano_cpus > host_cores * 1e9:
        raise EngineRefusalError(
            400, f"Range of CPUs is from 0.01 to {host_cores}.00, as there are only {host_cores} CPUs available"
        )
    if nano_cpus > 0 and quota > 0:
        raise EngineRefusalError(400, "Conflicting options: Nano CPUs and CPU Quota cannot both be set")

    prefix = f"{_CANNOT_UPDATE} {container.id}: Conflicting options: "
    if container.limits.nano_cpus > 0:
        for name, label in (("cpu_period", "CPU Period"), ("cpu_quota", "CPU Quota")):
            if _get_number(changes, name):
                raise EngineRefusalError(409, f"{prefix}{label} cannot be updated as NanoCPUs has already been set")
    if nano_cpus > 0 and container.limits.cpu_quota > 0:
        raise EngineRefusalError(409, f"{prefix}Nano CPUs cannot be updated as CPU Quota has already been set")


RECEIVED_S = (0.02, 0.09)  # request to effect
DIE_S = (0.012, 0.035)  # effect to die event
RETURN_S = (0.1, 0.35)  # last event to the return of the call
START_S = (0.15, 0.26)  # network connect to start event
# Start time while any container's writes are throttled, because the engine uses the same file system.
HELD_DISK_START_S = (12.0, 24.0)
FREEZE_S = (0.015, 0.12)
UPDATE_S = (0.02, 0.3)
REMOVE_S = (0.005, 0.02)


def parse_signal(text: str) -> int:
    """Parse a signal such as `9`, `KILL` or `SIGKILL`. An empty string means SIGKILL.

    Raises `EngineRefusalError` (400) for an unknown signal.
    """
    if not text:
        return SIGKILL_NUMBER
    if text.isdecimal() and 0 < int(text) <= MAX_SIGNAL_NUMBER:
        return int(text)
    name = "SIG" + text.upper().removeprefix("SIG")
    try:
        return int(signals.Signals[name])
    except KeyError:
        raise EngineRefusalError(400, f"Invalid signal: {text}") from None


class EngineCalls:
    """Container lifecycle calls that take simulated time. Invalid calls raise `EngineRefusalError` immediately."""

    def __init__(self, engine: SimEngine) -> None:
        self.engine = engine
        self.kernel = engine.kernel
        self.is_disk_held: Callable[[], bool] = lambda: False  # whether any container's writes are throttled

    def _draw_delay(self, limits: tuple[float, float]) -> float:
        return self.kernel.chance("engine").uniform(*limits)

    def _call_later(self, limits: tuple[float, float], action: Action) -> None:
        self.kernel.call_later(self._draw_delay(limits), action)

    def _call_after_exit(self, container: SimContainer, exit_op: SimOperation, action: Action) -> None:
        """Run `action` once the process has exited and the container has then left its networks."""

        def wait_for_network_exit() -> None:
            self.engine.watch_network_exit(container).on_done(action)

        exit_op.on_done(wait_for_network_exit)

    # -- kill ------------------------------------------------------------------------------------------------------

    def kill(self, container: SimContainer, number: int = SIGKILL_NUMBER) -> SimOperation:
        """Handle `POST /containers/x/kill`. A manual kill does not trigger the restart policy."""
        if not container.alive:
            message = f"Cannot kill container: {container.name}: Container {container.id} is not running"
            raise EngineRefusalError(409, message)
        op = SimOperation()
        self._call_later(RECEIVED_S, lambda: self._deliver_signal(container, number, op))
        return op

    def _deliver_signal(self, container: SimContainer, number: int, op: SimOperation) -> None:
        if number == SIGKILL_NUMBER or number == container.stop_signal:
            container.stopped_by_hand = True
        self.engine.emit(container, "kill", signal=str(number))
        if number != SIGKILL_NUMBER:
            if container.running:
                container.process.handle_signal(number)
            op.finish()
            return
        exit_op = self.engine.watch_exit(container)
        self._call_later(DIE_S, lambda: self.engine.end_process(container, SIGKILL_EXIT_CODE))
        self._call_after_exit(container, exit_op, lambda: self._call_later(RETURN_S, op.finish))

    # -- stop ------------------------------------------------------------------------------------------------------

    def stop(self, container: SimContainer, grace: float | None = None) -> SimOperation | None:
        """Handle `POST /containers/x/stop`. Return None (304) if the container is not running.

        As in Docker, a paused container is unpaused first.
        """
        if container.status == "restarting" and container.restart_timer:
            container.restart_timer.cancel()
            container.status = "exited"
            container.stopped_by_hand = True
        if not container.alive:
            return None
        op = SimOperation()
        self._call_later(RECEIVED_S, lambda: self._begin_stop(container, grace, op))
        return op

    def _begin_stop(self, container: SimContainer, grace: float | None, op: SimOperation) -> None:
        container.stopped_by_hand = True
        if not container.alive:
            op.finish()
            return
        number = container.stop_signal
        grace_s = container.stop_grace if grace is None else grace
        self.engine.emit(container, "kill", signal=str(number))
        exit_op = self.engine.watch_exit(container)
        if container.status == "paused":
            self._thaw(container)
        if number == SIGKILL_NUMBER:
            self._call_later(DIE_S, lambda: self.engine.end_process(container, SIGKILL_EXIT_CODE))
        else:
            container.process.handle_signal(number)

        if grace_s >= 0:  # a negative grace period waits forever
            self.kernel.call_later(max(grace_s, 0.01), lambda: self._kill_after_grace(container, exit_op))
        self._call_after_exit(container, exit_op, lambda: self._finish_stop(container, op))

    def _kill_after_grace(self, container: SimContainer, exit_op: SimOperation) -> None:
        if exit_op.done:
            return
        self.engine.emit(container, "kill", signal=str(SIGKILL_NUMBER))

        def end_unless_exited() -> None:
            if not exit_op.done:
                self.engine.end_process(container, SIGKILL_EXIT_CODE)

        self._call_later(DIE_S, end_unless_exited)

    def _finish_stop(self, container: SimContainer, op: SimOperation) -> None:
        self.engine.emit(container, "stop")
        op.finish()

    # -- start and restart ------------------------------------------------------------------------------------------

    def start(self, container: SimContainer) -> SimOperation | None:
        """Handle `POST /containers/x/start`. Return None (304) if the container is already running."""
        if container.status == "paused":
            raise EngineRefusalError(409, "cannot start a paused container, try unpause instead")
        if container.alive:
            return None
        if container.restart_timer:
            container.restart_timer.cancel()
        op = SimOperation()
        self._call_later(RECEIVED_S, lambda: self._join_networks(container, op))
        return op

    def _join_networks(self, container: SimContainer, op: SimOperation) -> None:
        container.stopped_by_hand = False
        container.restart_count = 0
        for network in self.engine.join_networks(container):
            self.engine.emit_network(network, container, "connect")
        limits = HELD_DISK_START_S if self.is_disk_held() else START_S
        self._call_later(limits, lambda: self._finish_start(container, op))

    def _finish_start(self, container: SimContainer, op: SimOperation) -> None:
        if not container.alive and container.id in self.engine.containers:
            self.engine.start_process(container)
            self.engine.emit(container, "start")
        op.finish()

    def restart(self, container: SimContainer, grace: float | None = None) -> SimOperation:
        """Handle `POST /containers/x/restart`: stop the container if needed, start it, and emit a `restart` event."""
        op = SimOperation()

        def start_again() -> None:
            started = self.start(container)
            if started is None:
                finish_restart()
            else:
                started.on_done(finish_restart)

        def finish_restart() -> None:
            self.engine.emit(container, "restart")
            op.finish()

        stop_result = self.stop(container, grace)
        if stop_result is None:
            start_again()
        else:
            stop_result.on_done(start_again)
        return op

    # -- pause -----------------------------------------------------------------------------------------------------

    def pause(self, container: SimContainer) -> SimOperation:
        """Handle `POST /containers/x/pause`. The processes freeze, but the kernel still accepts connections."""
        if not container.alive:
            raise EngineRefusalError(409, f"Container {container.id} is not running")
        if container.status == "paused":
            raise EngineRefusalError(409, f"Container {container.id} is already paused")
        op = SimOperation()
        self._call_later(FREEZE_S, lambda: self._freeze(container, op))
        return op

    def _freeze(self, container: SimContainer, op: SimOperation) -> None:
        if container.running:
            with self.kernel.change():
                container.status = "paused"
                container.process.handle_pause(paused=True)
            self.engine.emit(container, "pause")
        op.finish()

    def unpause(self, container: SimContainer) -> SimOperation:
        """Handle `POST /containers/x/unpause`.

        If the container is not paused, this fails with 500 rather than 409, as observed on a real engine.
        """
        if container.status != "paused":
            raise EngineRefusalError(500, f"Container {container.id} is not paused")
        op = SimOperation()

        def thaw() -> None:
            if container.status == "paused":
                self._thaw(container)
            op.finish()

        self._call_later(FREEZE_S, thaw)
        return op

    def _thaw(self, container: SimContainer) -> None:
        with self.kernel.change():
            container.status = "running"
            container.process.handle_pause(paused=False)
        self.engine.emit(container, "unpause")

    # -- update and remove --------------------------------------------------------------------------------------------

    def update(self, container: SimContainer, changes: dict[str, int | str]) -> SimOperation:
        """Handle `POST /containers/x/update`. `changes` has `ContainerLimits` fields, and 0 means no change."""
        changes = {name: value for name, value in changes.items() if value}
        check_limits(container, changes, self.kernel.spec.host_cores)
        op = SimOperation()

        def apply_changes() -> None:
            with self.kernel.change():
                for name, value in changes.items():
                    setattr(container.limits, name, value)
            self.engine.emit(container, "update")
            op.finish()

        self._call_later(UPDATE_S, apply_changes)
        return op

    def remove(self, container: SimContainer, force: bool = False) -> SimOperation:
        """Handle `DELETE /containers/x`. Removing a running container requires `force`."""
        op = SimOperation()

        def remove_container() -> None:
            self.engine.remove_container(container)
            op.finish()

        if not container.alive and container.status != "restarting":
            self._call_later(REMOVE_S, remove_container)
            return op
        if not force:
            advice = "Unpause and then stop" if container.status == "paused" else "Stop"
            raise EngineRefusalError(
                409,
                f"You cannot remove a {container.status} container {container.id}. "
                f"{advice} the container before attempting removal or force remove",
            )
        container.auto_remove = False
        if container.status == "restarting":
            self._call_later(REMOVE_S, remove_container)
        else:
            self.kill(container).on_done(remove_container)
        return op
