"""Connects the dashboard's task launcher to a session, and starts a demo, which needs its own session."""

import asyncio
import importlib
import os
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn

import click

from console.suites.shell_options import ShellOptions
from console.util.own_process import build_own_command, build_own_environment
from console.util.structs import replace
lazy from console.faults.scratch.record import read_record
lazy from console.session.live import Session
lazy from console.session.task_controller import Launcher
lazy from console.suites.launcher import TaskLauncher

from .options.cluster_options import list_platform_options
from .options.option_groups import ClusterArgs


def install_launcher(session: Session, home: Path, args: ClusterArgs) -> None:
    """Enable tasks in a session. The tests are imported on first use, to keep startup fast."""

    async def load_launcher() -> Launcher:
        await asyncio.to_thread(importlib.import_module, "console.suites.launcher")

        return TaskLauncher(session, home, build_shell_options(args, session))

    session.operations.launcher.load_launcher = load_launcher


def build_shell_options(args: ClusterArgs, session: Session) -> ShellOptions:
    """Return the options for the session's cluster and load tool. They never swap a simulated and a real cluster."""
    cluster = []
    test = [] if session.load_tool is None else ["--load", session.load_tool.command.shareable]
    if session.is_embedded:
        cluster.append("--sim")
        for flag, text in map(shlex.split, session.simulator_options):
            (test if flag == "--set" else cluster).extend((flag, text))
    elif not replace(args, sim=None).names_cluster:
        # A discovered Compose project is named, because a scratch lab that starts later would take precedence.
        is_compose = not session.settings.kube.namespace and read_record(session.project) is None
        cluster += ["--project", session.project] if is_compose else ["--live"]
    if args.blind:
        cluster.append("--blind")
    for flag, value in {"--project": args.project, "--sql": args.sql, "--seed": args.seed}.items():
        if value is not None:
            cluster += [flag, str(value)]

    platform = [] if args.docker_host is None else ["--docker-host", args.docker_host]
    for option in list_platform_options():
        given = args.platform.get(option.name)
        words = cluster if option.name == "engines" else platform  # `doctor` checks one engine at a time.
        for text in (given,) if isinstance(given, str) else given or ():
            words += [option.flag, text] if text else [option.flag]
    return ShellOptions(cluster=(*cluster, *platform), platform=tuple(platform), test=tuple(test))


def replace_process(arguments: Sequence[str]) -> NoReturn:
    """Run another command of the console in place of this process, whose session must be closed.

    A new process does not inherit the UI's signal handlers and threads.
    """
    click.echo(f"$ chaos-console {shlex.join(arguments)}", err=True)
    os.execve(sys.executable, build_own_command("console", *arguments), build_own_environment())  # noqa: S606
