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

from console.util.own_process import build_own_command, build_own_environment
from console.util.structs import replace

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

    session.operations.launcher.load_launcher = load_launcher


def _list_cluster_options(args: ClusterArgs, session: Session) -> list[str]:
    """Return the options that select the session's cluster. They never swap a simulated and a real one."""
    from console.faults.scratch.record import read_record

    words = []
    if session.is_embedded:
        words += ["--sim", *shlex.split(" ".join(session.simulator_options))]
    elif not replace(args, sim=None).names_cluster:
        # A discovered Compose project is named, because a scratch lab that starts later would take precedence.
        is_compose = not session.settings.kube.namespace and read_record(session.project) is None
        words += ["--project", session.project] if is_compose else ["--live"]
    if args.blind:
        words.append("--blind")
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
    os.execve(sys.executable, build_own_command("console", *arguments), build_own_environment())  # noqa: S606
