"""Connects the dashboard's task launcher to a session, and runs the tasks that need their own session."""

from __future__ import annotations

import asyncio
import importlib
import os
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

import click

from .common import list_platform_options
from .option_groups import ClusterArgs

if TYPE_CHECKING:
    from console.session.live import Session
    from console.session.task_controller import Launcher


def install_launcher(session: Session, home: Path, args: ClusterArgs) -> None:
    """Enable tasks in a session. The tests are imported on first use, to keep startup fast."""

    async def load_launcher() -> Launcher:
        await asyncio.to_thread(importlib.import_module, "console.trials.launcher")
        from console.trials.launcher import TaskLauncher

        return TaskLauncher(session, home, _list_cluster_options(args, session))

    session.operations.tasks.load_launcher = load_launcher


def _list_cluster_options(args: ClusterArgs, session: Session) -> list[str]:
    """Return the options that select the session's cluster. They never swap a simulated and a real one."""
    words = []
    if session.is_embedded:
        words += ["--sim", *shlex.split(" ".join(session.simulator_options))]
    elif args.sim is not None or not args.names_cluster:
        words.append("--live")
    values = {"--project": args.project, "--docker-host": args.docker_host, "--sql": args.sql, "--seed": args.seed}
    for flag, value in values.items():
        if value is not None:
            words += [flag, str(value)]
    for option in list_platform_options():
        given = args.platform.get(option.name)
        for text in (given,) if isinstance(given, str) else given or ():
            words += [option.flag, text] if text else [option.flag]
    return words


def replace_process(arguments: Sequence[str]) -> NoReturn:
    """Run another command of the console in place of this process, whose session must be closed.

    A new process does not inherit the UI's signal handlers and threads.
    """
    click.echo(f"$ chaos-console {shlex.join(arguments)}", err=True)
    os.execv(sys.executable, [sys.executable, "-P", "-m", "console", *arguments])  # noqa: S606 - there is no shell
