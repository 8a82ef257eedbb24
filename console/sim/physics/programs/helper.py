"""Runs a simulated program as PID 1 of a container created through the API."""

from console.sim.physics.client.other_clients import ForeignLoad, parse_foreign_load
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.machine import Machine, run_program

from .program import NoSuchProgramError, Result


class HelperProcess:
    """The `ContainerProcess` of a helper container. As on Linux, PID 1 ignores signals that it has no handler for."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.container: SimContainer
        self._generation = 0
        self._result = Result()
        self._paused_load: ForeignLoad | None = None

    def get_argv(self) -> tuple[str, ...]:
        """Return the entrypoint followed by the command, falling back to the image defaults."""
        image = self.container.image
        entry = self.container.entrypoint or image.entrypoint
        return entry + (self.container.command or image.command)

    def find_start_error(self) -> str:
        """Return Docker's error message if the executable does not exist, or an empty string."""
        argv = self.get_argv()
        if argv and argv[0].rsplit("/", 1)[-1] in self.machine.programs:
            return ""
        name = argv[0] if argv else ""
        return (
            "failed to create shim task: OCI runtime create failed: runc create failed: unable to start container "
            f'process: exec: "{name}": executable file not found in $PATH: unknown'
        )

    def start(self) -> None:
        """Run the program, and schedule the container's exit for when it finishes."""
        self._generation += 1
        generation = self._generation
        try:
            result = run_program(self.machine, self.container, self.get_argv())
        except NoSuchProgramError:
            result = Result(code=127)
        load = parse_foreign_load(self.get_argv()) if self.get_argv()[0].endswith("go-ycsb") else None
        if load is not None:
            self.machine.workload.foreign_loads.by_container[self.container.id] = load
        self._result = result
        self._write_output(result.out, 1)
        self._write_output(result.err, 2)
        if result.duration_s is not None:
            self.machine.kernel.call_later(result.duration_s + 0.02, lambda: self._finish_program(generation))

    def _write_output(self, text: str, stream: int = 1) -> None:
        for line in text.splitlines():
            self.container.log.write(self.machine.kernel.get_wall_time_ns(), line, stream)

    def _finish_program(self, generation: int) -> None:
        if generation != self._generation:
            return
        if not self.container.running:  # a paused process cannot exit until it is unpaused
            self.machine.kernel.call_later(0.1, lambda: self._finish_program(generation))
            return
        if self._result.on_finish is not None:
            self._write_output(self._result.on_finish())
        self._end_process(generation, self._result.code)

    def _end_process(self, generation: int, code: int) -> None:
        if generation == self._generation:
            self.machine.engine.end_process(self.container, code)

    def handle_signal(self, number: int) -> None:
        """Exit on SIGINT or SIGTERM if the program handles them. go-ycsb also exits on SIGHUP and SIGQUIT."""
        if self._result.on_signal is not None and number in (2, 15):
            generation = self._generation
            self._result.on_signal()
            self.machine.kernel.call_later(0.05, lambda: self._end_process(generation, 0))
        if self.container.id in self.machine.workload.foreign_loads.by_container and number in (1, 2, 3, 15):
            generation = self._generation
            self.machine.kernel.call_later(0.1, lambda: self._end_process(generation, 0))

    def handle_exit(self) -> None:
        """Remove any load that the process generated, and call the program's exit callback."""
        self._generation += 1
        self.machine.workload.foreign_loads.by_container.pop(self.container.id, None)
        if self._result.on_exit is not None:
            self._result.on_exit()
        self._result = Result()

    def handle_pause(self, paused: bool) -> None:
        """Suspend the process's load while it is paused."""
        guests = self.machine.workload.foreign_loads.by_container
        if paused:
            self._paused_load = guests.pop(self.container.id, None)
        elif self._paused_load is not None:
            guests[self.container.id] = self._paused_load
            self._paused_load = None

    def is_listening(self, _port: int, /) -> bool:
        """Return False, because helper programs have no open ports."""
        return False
