"""Runs the `sh` or `ssh` processes for one host, with a concurrency limit and reserved slots for reverts."""

import asyncio
import contextlib
import os
import signal
from collections.abc import Iterator

from console.util.child_input import write_input
from console.util.input import caps
from console.util.revert_priority import is_reverting

ScriptResult = tuple[int, str, str]  # exit code, stdout, stderr


class ScriptRunner:
    """Limits the number of scripts that run concurrently on one host.

    A script can outlive its timeout if it runs remotely or as root, or is blocked on a failed disk. It keeps its slot
    until its output closes, so that polling cannot pile up processes. Revert scripts have separate slots and release
    them at the timeout, so that the next attempt can always run.
    """

    def __init__(self, slots: int, revert_slots: int) -> None:
        self._slots = asyncio.Semaphore(slots)
        self._revert_slots = asyncio.Semaphore(revert_slots)
        self._running: set[asyncio.Task[ScriptResult]] = set()

    async def run(self, command: list[str], script: str) -> ScriptResult:
        """Run a command with a script as its input, once a slot is free. Raises OSError."""
        if is_reverting():
            async with self._revert_slots:
                return await communicate(command, script)
        await self._slots.acquire()
        try:
            process = await _start_process(command, script)
        except BaseException:
            self._slots.release()
            raise
        result = asyncio.create_task(_read_result(process), name="script output")
        self._running.add(result)
        result.add_done_callback(self._release_slot)
        with _kill_on_error(process):
            return await asyncio.shield(result)

    def _release_slot(self, result: asyncio.Task[ScriptResult]) -> None:
        self._running.remove(result)
        self._slots.release()
        if not result.cancelled():
            result.exception()  # asyncio would log the error of a script whose caller has timed out


async def communicate(command: list[str], script: str) -> ScriptResult:
    """Run a command with a script as its input, without waiting for a slot. Raises OSError."""
    process = await _start_process(command, script)
    with _kill_on_error(process):
        return await _read_result(process)


async def _start_process(command: list[str], script: str) -> asyncio.subprocess.Process:
    """Start a command in its own session, so that it survives ctrl+c in the terminal."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        *command, stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True
    )
    assert process.stdin is not None
    with _kill_on_error(process):
        write_input(process.stdin, script.encode())
        process.stdin.close()
    return process


@contextlib.contextmanager
def _kill_on_error(process: asyncio.subprocess.Process) -> Iterator[None]:
    """Kill the process group if the block fails or is canceled."""
    try:
        yield
    except BaseException:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(process.pid, signal.SIGKILL)
        raise


async def _read_result(process: asyncio.subprocess.Process) -> ScriptResult:
    output, errors = await asyncio.gather(_read_capped(process.stdout), _read_capped(process.stderr))
    return await process.wait(), output, errors


async def _read_capped(stream: asyncio.StreamReader | None) -> str:
    assert stream is not None
    try:
        await stream.readexactly(caps.HOST_RESPONSE.most_bytes)
    except asyncio.IncompleteReadError as ended:
        return ended.partial.decode(errors="replace")
    raise OSError(f"script output exceeds {caps.HOST_RESPONSE.size_text}")
