"""The command `tutorial`: learn the console by using it."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import click

from .common import build_options, start_session

if TYPE_CHECKING:
    from console.model.session_api import SessionApi


@click.command()
def tutorial() -> int:
    """Learn the console in five minutes, on a simulated cluster. Each step ends when you have really done it."""
    from .console_screen import require_terminal, show_console

    require_terminal()
    options = build_options(sim=True, seed=1)

    async def connect() -> SessionApi:
        from console.demo.tutorial import Tutorial
        from console.experiments.runs.in_session import install_experiments

        session = await start_session(options)
        install_experiments(session, options.home)
        session.start_task("tutorial", Tutorial(session).run())
        await asyncio.sleep(0)
        return session

    return show_console(connect, options.settings, theme=None, no_mouse=False, read_only=False)
