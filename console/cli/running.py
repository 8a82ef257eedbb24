"""Runs a command's coroutine, and opens and closes its session or database."""

import asyncio
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any

import click

from console.model.exit_codes import ExitCode
from console.model.platform import OpenError
from console.settings import get_state_dir
from console.util.installation import RESTART_MESSAGE, SOURCE_CHECK_PERIOD_S, has_source_changed, preload_modules
from console.util.output_queue import queue_output
from console.util.own_process import calculate_beat_delay, list_termination_signals, pause_garbage_collection
from console.util.safe_output import clean_line
from console.util.thread_pool import install_thread_pool
from console.util.virtual_time import run_in_virtual_time
lazy from console.model.checks import CheckStatus, check_rollback
lazy from console.session.live import Session
lazy from console.session.options import Options
lazy from console.storage import Database, StorageError
lazy from console.storage.database import open_database
lazy from console.ui.results.result_text import preload_rendering

from .common import CommandError
from .output.progress import show_progress
from .output.standard_streams import get_exit_decision, set_exit_code


def run_async[T](work: Coroutine[Any, Any, T], *, in_virtual_time: bool = False) -> T:
    """Run a coroutine to completion. SIGINT or a termination signal cancels it and exits with 128 + the signal.

    Blocked output does not stop the event loop. This returns once the output has been written.
    """
    if in_virtual_time:  # A blocked write also stops the virtual clock, so nothing becomes overdue.
        return run_in_virtual_time(_run_until_signal(work))
    with queue_output():
        return asyncio.run(_run_in_real_time(work))


async def _run_in_real_time[T](work: Coroutine[Any, Any, T]) -> T:
    source_watch = asyncio.create_task(_warn_about_source_change())
    try:
        return await _run_until_signal(work)
    finally:
        source_watch.cancel()


async def _warn_about_source_change() -> None:
    has_changed = False
    while not has_changed:
        await asyncio.sleep(calculate_beat_delay(SOURCE_CHECK_PERIOD_S))
        has_changed = await asyncio.to_thread(has_source_changed)
    click.echo(f"chaos-console: {RESTART_MESSAGE}", err=True)


async def _run_until_signal[T](work: Coroutine[Any, Any, T]) -> T:
    install_thread_pool()
    # asyncio handles SIGINT by canceling this coroutine, and `main` maps the KeyboardInterrupt to exit code 130.
    task = asyncio.ensure_future(work)
    loop = asyncio.get_running_loop()
    main_task = asyncio.current_task()
    assert main_task is not None
    received_signals = list[int]()

    def is_stopping() -> bool:
        return bool(received_signals or main_task.cancelling())

    def cancel_task(number: int) -> None:
        # A closing terminal sends SIGHUP twice, through the shell and the kernel. That must not cancel the cleanup.
        if number == signal.SIGHUP and is_stopping():
            return
        received_signals.append(number)
        task.cancel()

    get_exit_decision().is_stopping = is_stopping
    handled_signals = list_termination_signals()
    for number in handled_signals:
        loop.add_signal_handler(number, cancel_task, number)
    try:
        return await task
    except asyncio.CancelledError:
        if received_signals:
            raise SystemExit(128 + received_signals[0]) from None
        raise
    finally:
        for number in handled_signals:
            loop.remove_signal_handler(number)


def print_wait(text: str) -> None:
    click.echo(clean_line(text, 600), err=True)


def show_waits(session: Session) -> None:
    """Print what the session is waiting for, in a command that has no timeline."""
    if session.actor is not None:
        session.actor.lab.wait_listeners.append(print_wait)


async def start_session(options: Options) -> Session:
    """Open and start a session. Raises CommandError."""
    with pause_garbage_collection():
        from console.session.factory import open_session
    try:
        # A command that runs faults waits for the platform. One that only looks, such as `status`, reports the failure.
        session = await open_session(options, print_wait if options.own else None)
    except OpenError as error:
        raise CommandError(str(error), error.code) from error
    if options.own:
        show_waits(session)
    if options.own and not options.detached:  # A run must be able to report its results after a source change.
        preload_rendering()
        preload_modules("console.reports.result_page", "console.reports.run_report")
    await session.start()
    return session


@asynccontextmanager
async def run_session(options: Options, close_reason: str) -> AsyncIterator[Session]:
    """Start a session and always close it when the block exits. Raises CommandError."""
    session = await start_session(options)
    try:
        yield session
    finally:
        await close_session(session, close_reason)


async def close_session(session: Session, reason: str) -> None:
    """Close a session. If that leaves a revert incomplete, report it and make the command exit with code 4.

    This raises nothing, so that the command still prints its own result.
    """
    for revert in await session.close(reason):
        check = check_rollback(revert.outcome, f"{revert.kind} on {revert.component}: {revert.detail}")
        if check.status is not CheckStatus.PASS:
            message = f"{clean_line(check.explanation, 500)} {check.next_step}"
            set_exit_code(ExitCode.ROLLBACK)
            get_exit_decision().revert_errors += (message,)
            click.echo(f"chaos-console: {message}", err=True)


async def query_database[T](query: Callable[[Database], Awaitable[T]], title: str = "reading the database") -> T:
    """Open the database and return the query's result. Raises CommandError on a storage error.

    Args:
        title: The progress line for a slow query. It must be empty if the query prints to the terminal.
    """
    try:
        with show_progress(title):
            async with open_database(get_state_dir()) as db:
                return await query(db)
    except StorageError as error:
        raise CommandError(str(error), ExitCode.NOT_RUN) from error
