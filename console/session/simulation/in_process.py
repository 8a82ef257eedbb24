"""Runs the consistency check or the built-in workload as a task, for simulated servers that have no socket."""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Coroutine
from functools import partial

from console.model.clients.builtin_load import BuiltinLoadState
from console.model.consistency import CLIENTS, CheckState
from console.session.resources import SessionResources
from console.util.structs import replace
from console.workloads.builtin.config import LoadConfig
from console.workloads.builtin.process import BuiltinLoadProcess
from console.workloads.consistency.child import Work
from console.workloads.consistency.config import CheckConfig, RunningClient
from console.workloads.consistency.process import CheckProcess

# Every statement is simulated in the console's process, so a faster check would starve the workload on a busy host.
MAX_CHECK_RATE = 2.0 * CLIENTS  # ops/s
MIN_LOAD_THREADS = 8  # With fewer, scheduling delays on the host lower the rate.
LOG = logging.getLogger(__name__)


class InProcessClient[StateT: (CheckState, BuiltinLoadState)]:
    """Implements `RunningClient` on an event loop. Like a subprocess, it can be created and killed in any thread."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, build_work: Callable[[Callable[[StateT], None]], Work[StateT]]
    ) -> None:
        self._commands = asyncio.StreamReader(loop=loop)
        self._states: asyncio.Queue[StateT | None] = asyncio.Queue()
        self._loop = loop
        loop.call_soon_threadsafe(self._start_task, self._run_work(build_work))

    def _start_task(self, work: Coroutine[None, None, None]) -> None:
        self._task = asyncio.create_task(work)

    async def _run_work(self, build_work: Callable[[Callable[[StateT], None]], Work[StateT]]) -> None:
        try:
            self._states.put_nowait(await build_work(self._states.put_nowait).run(self._commands))
        except Exception:
            LOG.exception("the simulated client failed")
        finally:
            self._states.put_nowait(None)

    def send_line(self, line: bytes) -> bool:
        """Send a command line to the client. Return False if its input is closed."""
        if is_open := not self._commands.at_eof():
            self._commands.feed_data(line + b"\n")
        return is_open

    def stop(self) -> None:
        """Close the client's input, which makes it finish."""
        self._commands.feed_eof()

    def kill(self) -> None:
        """Cancel the client immediately. Like SIGKILL, this also skips its cleanup."""
        self._loop.call_soon_threadsafe(self._cancel_until_done)

    def _cancel_until_done(self) -> None:
        if self._task.cancel():
            self._loop.call_soon(self._cancel_until_done)

    async def follow_states(self) -> AsyncIterator[StateT]:
        """Yield the client's states until it finishes."""
        while (state := await self._states.get()) is not None:
            yield state


def run_clients_in_process(resources: SessionResources) -> None:
    """Make a real-time session start its clients as tasks."""
    assert resources.actor is not None
    lab = resources.actor.lab
    db = resources.actor.db
    loop = asyncio.get_running_loop()

    def start_check(config: CheckConfig) -> RunningClient[CheckState]:
        max_rate = max(MAX_CHECK_RATE, config.parts)  # A rarely written range would look like an outage.
        config = replace(config, check_rate=min(config.check_rate, max_rate))
        return InProcessClient[CheckState](loop, partial(CheckProcess, config, lab, db))

    def start_load(config: LoadConfig) -> RunningClient[BuiltinLoadState]:
        config = replace(config, threads=max(config.threads, MIN_LOAD_THREADS))
        return InProcessClient[BuiltinLoadState](
            loop, partial(BuiltinLoadProcess, config, lab, db, start_second=start_load)
        )

    resources.start_recorder = start_check
    resources.start_load = start_load
