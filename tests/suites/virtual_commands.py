"""Runs a command on the simulator in virtual time, with ways to interrupt it and to break the cluster."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Coroutine
from types import ModuleType
from unittest.mock import AsyncMock

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.model.platform import PlatformError
from console.monitor.observe.supervised_source import run_concurrently
from console.session.live import Session
from console.session.options import Options
from console.session.simulation.world_lab import _WorldControl

WARM_UP_S = 15
SIGSEGV_EXIT_CODE = 139
Script = Callable[[Session, Callable[[], object]], Coroutine]


def run_interruptibly(work: Coroutine, **_options: object) -> object:
    """Replace `run_async`. A cancellation ends the command as Ctrl+C does."""
    try:
        return run_in_virtual_time(work)
    except asyncio.CancelledError:
        raise KeyboardInterrupt from None


def use_virtual_time(monkeypatch: pytest.MonkeyPatch, command: ModuleType, script: Script | None = None) -> None:
    """Give a command a virtual session. `script(session, interrupt)` runs concurrently."""

    @contextlib.asynccontextmanager
    async def open_session(options: Options, _reason: str) -> AsyncIterator[Session]:
        async with open_virtual_session(1, application=options.application) as session:
            session.resources.db = session.actor.db
            await asyncio.sleep(WARM_UP_S)
            async with run_concurrently("script", (script or AsyncMock())(session, asyncio.current_task().cancel)):
                yield session

    monkeypatch.setattr(command, "run_session", open_session)
    monkeypatch.setattr(command, "run_async", run_interruptibly)


async def wait_for_injections(session: Session, count: int = 1) -> None:
    while len(session.actor.injections) < count:  # noqa: ASYNC110 - virtual time
        await asyncio.sleep(0.1)


def crash_server(session: Session, name: str, exit_code: int = SIGSEGV_EXIT_CODE) -> None:
    world = session.actor.lab.world
    world.crash(world.find_container(name), exit_code)


def break_server_start(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the revert of a kill fail."""
    monkeypatch.setattr(_WorldControl, "start", AsyncMock(side_effect=PlatformError("start failed")))
