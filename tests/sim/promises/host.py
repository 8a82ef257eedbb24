"""The users' machines: one virtual clock, and processes that are groups of tasks on one event loop.

`Host.install` replaces clocks and process functions for good, so a simulation needs an OS process of its own.
"""

import asyncio
import contextlib
import contextvars
import io
import itertools
import logging
import os
import pwd
import queue
import random
import signal
import socket
import sys
import threading
import time
import uuid
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from pathlib import Path

from console.cli import common, running
from console.cli.main import cli
from console.faults import watchdog
from console.faults.revert import watchdog_process
from console.monitor.observe.host_pressure import HostSource
from console.session import factory, lab_opening
from console.session.crash_recovery import offline_check
from console.sim.physics.world import World
from console.storage import connection
from console.util import host_identity
from console.util.virtual_time import VirtualLoop

from .history import History, Span
from .link import Link

PROCESS: contextvars.ContextVar[Process | None] = contextvars.ContextVar("process", default=None)
UPTIME_S_BY_MACHINE = {"": 5000.0, "older": 90_000.0, "newer": 0.0}


@dataclass
class User:
    name: str
    home: Path
    link: Link
    is_remote: bool
    is_old: bool
    machine: str = ""  # empty for the first one that uses this home directory


@dataclass(eq=False)
class Process:
    user: User
    name: str
    pid: int
    started: float
    is_alive: bool = True
    returncode: int | None = None
    command: str = ""  # the `chaos-console` subcommand that it is running
    suspensions: int = 0  # the steps that are keeping it suspended
    held_handles: list[asyncio.Handle] = field(default_factory=list)  # They run when it resumes.
    signal_handlers: dict[int, Callable[[], object]] = field(default_factory=dict)
    spans: list[Span] = field(default_factory=list)  # They end with the process, at the latest.
    output: io.StringIO = field(default_factory=io.StringIO)
    errors: io.StringIO = field(default_factory=io.StringIO)

    def poll(self) -> int | None:
        """Return the exit code, like `Popen.poll`."""
        return self.returncode

    def build_context(self) -> contextvars.Context:
        context = contextvars.Context()
        context.run(PROCESS.set, self)
        return context


class WorldLoop(VirtualLoop):
    """A virtual-time loop that shares its timeline with a simulated cluster."""

    def __init__(self, world: World) -> None:
        super().__init__()
        self._world = world
        self._time_s = world.now

    def _advance(self, seconds: float) -> None:
        end = self._time_s + seconds
        while not self._ready and (due := self._world.get_next_time()) is not None and due <= end:
            self._time_s = max(due, self._time_s)
            self._world.advance(due)
        if not self._ready:  # Otherwise an event of the cluster has woken a task.
            self._time_s = end
            self._world.advance(end)


class _ProcessStream(io.TextIOBase):
    encoding = "utf-8"

    def __init__(self, name: str) -> None:
        self._name = name

    def write(self, text: str) -> int:
        return getattr(PROCESS.get(), self._name, sys.__stderr__).write(text)


class Host:
    """Starts, suspends and kills processes. A killed process runs no further code, not even a `finally` block."""

    def __init__(self, world: World, history: History) -> None:
        self._history = history
        self.loop = WorldLoop(world)
        self.processes: dict[int, Process] = {}
        self._world = world
        self._pids = itertools.count(1000)
        self._current: Process | None = None
        self._dead_handles: list[asyncio.Handle] = []  # Freeing one would close its coroutine.
        self._command = threading.local()

    def install(self) -> None:
        self._install_clocks()
        self._install_processes()
        self._install_commands()

    def start(self, user: User, name: str, work: Callable[[Process], Coroutine]) -> Process:
        process = Process(user, name, next(self._pids), self.loop.time())
        self.processes[process.pid] = process

        async def run() -> None:
            try:
                await work(process)
            except Exception:
                logging.getLogger(__name__).exception("a %s of %s failed", name, user.name)
            finally:
                self._end(process, 0)

        self.loop.create_task(run(), context=process.build_context())
        return process

    def kill(self, process: Process) -> None:
        self._end(process, -signal.SIGKILL)

    def terminate(self, process: Process) -> None:
        if handler := process.signal_handlers.get(signal.SIGTERM):
            self.loop.call_soon(handler, context=process.build_context())
        else:
            self._end(process, -signal.SIGTERM)

    async def suspend(self, process: Process, seconds: float) -> None:
        """Stop a process like SIGSTOP, and resume it later. Its timers that are due by then all fire at once."""
        process.suspensions += 1
        await asyncio.sleep(seconds)
        process.suspensions -= 1
        self.loop._ready.extend(process.held_handles)
        process.held_handles.clear()

    def open_span(self, process: Process, spans: list[Span]) -> None:
        """Add a span that begins now and ends with the process."""
        process.spans.append(Span(process.user.name, self.loop.time()))
        spans.append(process.spans[-1])

    def close_spans(self, process: Process) -> None:
        while process.spans:
            process.spans.pop().ended = self.loop.time()

    def _end(self, process: Process, returncode: int) -> None:
        process.is_alive, process.returncode = False, returncode
        self.close_spans(process)

    def list_running(self, user: User | None = None) -> list[Process]:
        return [each for each in self.processes.values() if each.is_alive and user in (None, each.user)]

    async def run_command(self, *words: str) -> int:
        """Run a `chaos-console` command in the current process, and return its exit code.

        A command is blocking code that calls `asyncio.run`. It gets a thread, which takes turns with the event loop.
        """
        requests, replies = queue.SimpleQueue(), queue.SimpleQueue()
        PROCESS.get().command = words[0]

        def run() -> None:
            self._command.queues = requests, replies
            try:
                requests.put(cli.get_command(None, words[0]).main(list(words[1:]), standalone_mode=False) or 0)
            except common.CommandError as error:
                sys.stderr.write(f"{error}\n")
                requests.put(int(error.code))
            except BaseException as error:  # noqa: BLE001 - raised in the event loop
                requests.put(error)

        threading.Thread(target=contextvars.copy_context().run, args=(run,), daemon=True).start()
        while asyncio.iscoroutine(request := requests.get()):
            try:
                replies.put((await request, None))
            except Exception as error:  # noqa: BLE001 - raised in the command's thread
                replies.put((None, error))
        if isinstance(request, BaseException):
            raise request
        return request

    def _run_on_loop(self, work: Coroutine) -> object:
        requests, replies = self._command.queues
        requests.put(work)
        result, error = replies.get()
        if error is not None:
            raise error
        return result

    def _install_clocks(self) -> None:
        time.monotonic = time.perf_counter = self.loop.time
        time.thread_time = lambda: 0.0  # Otherwise, a CPU budget sleeps at other times in each run of a seed.
        time.clock_gettime = lambda _: self.loop.time() + UPTIME_S_BY_MACHINE[_get_machine()]
        time.time = lambda: self._world.spec.epoch + self.loop.time()
        random.seed(self._world.spec.seed)
        uuid.uuid4 = lambda: uuid.UUID(int=random.getrandbits(128))
        HostSource.run = lambda _: asyncio.sleep(0)  # It reads the load of the real machine.

    def _install_processes(self) -> None:
        run_handle = asyncio.Handle._run

        def run_in_process(handle: asyncio.Handle) -> None:
            process = handle._context.get(PROCESS)
            if process is not None and not process.is_alive:
                self._dead_handles.append(handle)
                return
            if process is not None and process.suspensions:
                process.held_handles.append(handle)
                return
            if process is not None and process is not self._current:
                self._current = process
                os.environ["CHAOS_CONSOLE_HOME"] = str(process.user.home)
            run_handle(handle)

        asyncio.Handle._run = run_in_process
        connection.BUSY_TIMEOUT_S = 0  # SQLite would wait in real time, during which no lock is released.
        os.getpid = lambda: getattr(PROCESS.get(), "pid", 1)
        pwd.getpwuid = lambda _: pwd.struct_passwd((PROCESS.get().user.name, "", 0, 0, "", "/nonexistent", ""))
        _replace_everywhere(host_identity.is_process_running, lambda pid: bool(self._read_process_stat(pid)[0]))
        _replace_everywhere(host_identity.read_process_stat, self._read_process_stat)
        self.loop.add_signal_handler = self._add_signal_handler
        self.loop.remove_signal_handler = lambda number: bool(PROCESS.get().signal_handlers.pop(number, None))
        host_identity._read_linux_boot_id = lambda: f"boot{_get_machine()}"
        socket.gethostname = lambda: f"host{_get_machine()}"
        _replace_everywhere(watchdog.spawn_watchdog, self._spawn_watchdog)
        watchdog_process.keep_watchdog_ready = lambda _: contextlib.nullcontext()

    def _read_process_stat(self, pid: int) -> tuple[str, str]:
        process = self.processes.get(pid)
        if process is None or not process.is_alive or process.user.machine != _get_machine():
            return "", ""
        return "T" if process.suspensions else "R", ""

    def _add_signal_handler(self, number: int, callback: Callable, *arguments) -> None:
        PROCESS.get().signal_handlers[number] = lambda: callback(*arguments)

    def _spawn_watchdog(self, *arguments) -> Process:
        process = self.start(PROCESS.get().user, "watchdog", lambda _: watchdog._run_process(*arguments))
        self.open_span(process, self._history.watchdogs)
        return process

    def _install_commands(self) -> None:
        sys.stdout, sys.stderr = _ProcessStream("output"), _ProcessStream("errors")
        asyncio.run = self._run_on_loop
        running._run_in_real_time = lambda work: work
        offline_check.list_nearby_addresses = list
        lab_opening.require_unchanged_source = lambda: None
        factory._start_recording = lambda *_: (None, "")


def _get_machine() -> str:
    return process.user.machine if (process := PROCESS.get()) else ""


def _replace_everywhere(function: Callable, replacement: Callable) -> None:
    """Replace a function in its module, and in every console module that has imported it by name."""
    name = function.__name__
    for module_name, module in list(sys.modules.items()):
        if module_name.startswith("console.") and vars(module).get(name) is function:
            setattr(module, name, replacement)
