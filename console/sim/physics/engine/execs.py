"""Simulates `docker exec`, which runs an additional program in a running container."""

from collections.abc import Callable

from msgspec import Struct

from console.sim.physics.kernel.event_queue import SimOperation
from console.sim.physics.machine import Machine, run_program
from console.sim.physics.programs.program import NoSuchProgramError, Result

from .containers import SimContainer
from .engine import EngineRefusalError

MAX_EXECS = 500
OUTPUT_DELAY_S = 0.04  # measured on a real engine: output 40 ms after the start


class ExecInstance(Struct):
    """An exec instance. `code` is None until the program exits."""

    id: str
    container: SimContainer
    argv: tuple[str, ...]
    stdout: bool
    stderr: bool
    tty: bool = False
    running: bool = False
    started: bool = False
    code: int | None = None
    pid: int = 0


class ExecRegistry:
    """Tracks exec instances. The oldest inactive ones are discarded when `MAX_EXECS` is reached."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self._execs: dict[str, ExecInstance] = {}

    def create(
        self, container: SimContainer, argv: tuple[str, ...], stdout: bool, stderr: bool, tty: bool
    ) -> ExecInstance:
        """Handle `POST /containers/x/exec`. Raises `EngineRefusalError` if Docker would reject the request."""
        if not container.alive:
            raise EngineRefusalError(409, f"Container {container.id} is not running")
        if container.status == "paused":
            raise EngineRefusalError(409, f"Container {container.name} is paused, unpause the container before exec")
        if not argv:
            raise EngineRefusalError(400, "No exec command specified")
        instance = ExecInstance(
            id=self.machine.engine.new_id(), container=container, argv=argv, stdout=stdout, stderr=stderr, tty=tty
        )
        if len(self._execs) >= MAX_EXECS:
            for id_ in [i for i, e in self._execs.items() if not e.running][: MAX_EXECS // 2]:
                del self._execs[id_]
        self._execs[instance.id] = instance
        self._emit_event(instance, f"exec_create: {' '.join(argv)}")
        return instance

    def find_exec(self, id_: str) -> ExecInstance:
        """Find an exec instance by ID. Raises `EngineRefusalError` (404) if not found."""
        instance = self._execs.get(id_)
        if instance is None:
            raise EngineRefusalError(404, f"No such exec instance: {id_}")
        return instance

    def start(self, instance: ExecInstance, write: Callable[[int, str], None]) -> SimOperation:
        """Run the instance and return an operation that completes with its exit code.

        Output is passed to `write(stream, text)`. If the program does not exist, this emits the same events as Docker
        and raises `EngineRefusalError` (400).
        """
        if instance.started:
            raise EngineRefusalError(409, f"Error: Exec command {instance.id} has already run")
        if not instance.container.alive:
            raise EngineRefusalError(409, f"Container {instance.container.id} is not running")
        instance.started = True
        self._emit_event(instance, f"exec_start: {' '.join(instance.argv)}")
        try:
            result = run_program(self.machine, instance.container, instance.argv)
        except NoSuchProgramError:
            instance.code = 126
            raise EngineRefusalError(
                400,
                "OCI runtime exec failed: exec failed: unable to start container process: "
                f'exec: "{instance.argv[0]}": executable file not found in $PATH: unknown',
            ) from None
        instance.running = True
        instance.pid = instance.container.pid + 11
        op = SimOperation()
        exit_op = self.machine.engine.watch_exit(instance.container)
        exit_op.on_done(lambda: self._finish_exec(instance, 137, op))
        self.machine.kernel.call_later(OUTPUT_DELAY_S, lambda: self._write_output(instance, result, write))
        if result.duration_s is not None:
            self.machine.kernel.call_later(
                OUTPUT_DELAY_S + result.duration_s, lambda: self._finish_exec(instance, result.code, op)
            )
        op.on_done(lambda: self.machine.engine.stop_watching_exit(instance.container, exit_op))
        return op

    def _write_output(self, instance: ExecInstance, result: Result, write: Callable[[int, str], None]) -> None:
        if instance.stdout and result.out:
            write(1, result.out)
        if instance.stderr and result.err:
            write(2, result.err)

    def _finish_exec(self, instance: ExecInstance, code: int, op: SimOperation) -> None:
        if not instance.running:
            return
        instance.running = False
        instance.code = code
        self._emit_event(instance, "exec_die", exitCode=str(code))
        op.finish(code)

    def _emit_event(self, instance: ExecInstance, action: str, **more: str) -> None:
        self.machine.engine.emit(instance.container, action, execID=instance.id, **more)
