"""Runs a task's shell command in a child process, which has its own cluster and can use virtual time.

A thread would compete with the dashboard and its reverts for the interpreter. The child (`cli/background_task.py`)
reads a `DashboardLink` from stdin, and writes its checklist and its view to stdout, as one line for each update. It
stops as on Ctrl+C when stdin closes, so it also cleans up after a dashboard that was killed.
"""

import asyncio
import base64
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from pathlib import Path
from subprocess import PIPE

import msgspec

from console.model.exit_codes import ExitCode
from console.model.results.checklist import Checklist, Facts
from console.model.view import View
from console.util.child_input import write_input
from console.util.input import caps
from console.util.own_process import build_own_command, build_own_environment
from console.util.safe_output import clean_line

from .cluster.results import ScenarioResult
from .runner import TrialError

STOP_TIMEOUT_S = 180.0  # Enough to revert a fault and remove a scratch lab.
MAX_ERROR_BYTES = 2000


@dataclass
class DashboardLink:
    """What a command shares with the dashboard that started it."""

    finished: Sequence[ScenarioResult] = ()  # The scenarios that ran before the test was fast-forwarded.
    earlier_figures: Facts = ()
    watched_s: float = 0.0  # For this long, virtual time runs slowly enough to watch.
    checklist: Checklist | None = None
    view: View | None = None


UpdateListener = Callable[[Checklist, View | None], None]
DASHBOARD_LINK = ContextVar[DashboardLink | None]("dashboard link", default=None)


def encode_line(message: object) -> bytes:
    """Encode a message as MessagePack, because JSON has no infinity."""
    return base64.b64encode(msgspec.msgpack.encode(message, enc_hook=dict)) + b"\n"


def show_on_dashboard(checklist: Checklist, view: View | None = None) -> None:
    """Publish a command's progress or result, if a dashboard started it. This never blocks."""
    if (link := DASHBOARD_LINK.get()) is not None:
        link.checklist = checklist
        link.view = view


async def run_in_background(arguments: Sequence[str], home: Path, show: UpdateListener, link: DashboardLink) -> None:
    """Run a command, and pass each update to `show`. Raises TrialError if it ends without a result.

    The first cancellation stops the command and waits for its result. After a second one, it cleans up by itself.
    """
    process = await asyncio.create_subprocess_exec(
        *build_own_command("console.cli.background_task", *arguments),
        stdin=PIPE,
        stdout=PIPE,
        stderr=PIPE,
        env={**build_own_environment(), "CHAOS_CONSOLE_HOME": str(home)},
        limit=caps.TASK_UPDATE.most_bytes,
        start_new_session=True,  # It must not get the terminal's signals in addition to the stop.
    )
    assert process.stdin is not None
    assert process.stdout is not None
    assert process.stderr is not None
    output = asyncio.gather(_read_updates(process.stdout, show), _read_last_line(process.stderr), process.wait())
    try:
        write_input(process.stdin, encode_line(link))
        has_result, error, code = await asyncio.shield(output)
    finally:
        process.stdin.close()
        async with asyncio.timeout(STOP_TIMEOUT_S):
            await output
    if not has_result:
        raise TrialError(error.removeprefix("chaos-console: ") or f"exit code {code}", ExitCode.NOT_RUN)


async def _read_updates(stream: asyncio.StreamReader, show: UpdateListener) -> bool:
    """Return whether the last update was a result."""
    has_result = False
    async for update in stream:
        checklist, view = msgspec.msgpack.decode(base64.b64decode(update), type=tuple[Checklist, View | None])
        has_result = not checklist.is_running
        show(checklist, view)
    return has_result


async def _read_last_line(stream: asyncio.StreamReader) -> str:
    tail = b""
    while chunk := await stream.read(MAX_ERROR_BYTES):
        tail = (tail + chunk)[-MAX_ERROR_BYTES:]
    return clean_line(tail.decode(errors="replace").strip().rpartition("\n")[2], MAX_ERROR_BYTES)
