"""The default `run` command, which opens the console in the terminal or in a browser."""

import asyncio
import sys

import click

from console.cli.common import CommandError
from console.cli.console_screen import check_screen_settings, require_terminal, show_console
from console.cli.options.application_options import (
    ApplicationArgs,
    ApplicationCommand,
    add_application,
    application_options,
)
from console.cli.options.cluster_options import build_options, cluster_options
from console.cli.options.load_option import add_load_command, load_option
from console.cli.options.option_groups import ClusterArgs
from console.cli.options.quantities import Number
from console.cli.output.help_text import WholeNumber
from console.cli.output.result_output import send_run_report
from console.cli.running import run_async
from console.cli.task_launcher import install_launcher
from console.extras import load_extra
from console.model.exit_codes import ExitCode
from console.model.platform import PlatformError, list_platform_names, load_traits
from console.model.session.theme_names import THEME_NAMES
from console.util.own_process import pause_garbage_collection
lazy from console.experiments.runs.in_session import install_experiments
lazy from console.experiments.runs.run_load import start_builtin_load
lazy from console.faults.platform import find_platform
lazy from console.model.session.session_api import SessionApi
lazy from console.session.factory import open_session
lazy from console.session.live import Session
lazy from console.session.options import Options
lazy from console.ui.web import serve_console


@click.command(cls=ApplicationCommand)
@cluster_options
@load_option
@application_options
@click.option("--read-only", is_flag=True, help="Observe only; refuse all injections.")
@click.option("--theme", type=click.Choice(THEME_NAMES), help="Initial color theme.")
@click.option("--no-mouse", is_flag=True, help="Disable mouse capture.")
@click.option(
    "--fps",
    type=Number(0.2, 10),
    default=4.0,
    help="Maximum frames per second. Reduced on slow connections.",
)
@click.option("--web", is_flag=True, help="Serve the console to a local browser.")
@click.option("--port", type=WholeNumber(1, 65535), default=8321, show_default=True, help="Port for --web.")
def run(
    read_only: bool,
    theme: str | None,
    no_mouse: bool,
    fps: float,
    web: bool,
    port: int,
    load_command: str | None,
    cluster_args: ClusterArgs,
    application_args: ApplicationArgs,
) -> int:
    """Open the console.

    \b
    Examples:
      chaos-console                         on the running lab, or the simulator
      chaos-console run --project mylab     on this Compose project
      chaos-console run --pd http://pd:2379 --read-only
      chaos-console run --load 'sysbench oltp_read_write --report-interval=1 ... run'
      chaos-console run --web               in a browser
    """
    if web:
        options = add_application(build_options(cluster_args, read_only=read_only), application_args)
        add_load_command(options, load_command)
        check_screen_settings(options.settings.screen)  # Otherwise the page would stay blank.
        return _serve_browser(port)
    require_terminal()
    options = add_application(build_options(cluster_args, read_only=read_only, simulate=True), application_args)
    options = add_load_command(options, load_command)
    uses_platform = not options.sim and not options.pd
    if options.wanted_address and sys.stdin.isatty() and uses_platform:
        _log_in_before_screen(options.wanted_address)

    async def connect() -> SessionApi:
        await asyncio.to_thread(_import_session, options)
        session = await open_session(options)
        install_experiments(session, options.home, lambda ended: send_run_report(ended, options))
        install_launcher(session, options.home, cluster_args)
        await session.start(draws_first=True)
        if session.load_tool is not None:
            await session.load_tool.begin()
        elif options.tidb and options.application is None and not options.read_only:
            session.start_task("simulated clients", _start_simulated_clients(session))
        return session

    return show_console(
        connect,
        options.settings,
        theme=theme,
        no_mouse=no_mouse,
        read_only=read_only,
        fps=fps,
        read_drills=lambda: load_extra("list_drill_entries")(),
        open_drill=lambda name: load_extra("open_drill")(name),
    )


async def _start_simulated_clients(session: Session) -> None:
    """Start the built-in workload, because a simulated cluster with TiDB has no load generator."""
    if refusal := await start_builtin_load(session, lambda *_: None):
        session.report_action(refusal.reason)


def _log_in_before_screen(address: str) -> None:
    """Let the platform prompt for credentials before the UI takes over the terminal. Raises CommandError."""
    if any(load_traits(name).skips_login(address) for name in list_platform_names()):
        return
    try:
        with pause_garbage_collection():
            platform = find_platform(address)
    except PlatformError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    try:
        run_async(platform.log_in(address))
    except PlatformError as error:
        raise CommandError(str(error), ExitCode.UNREACHABLE) from error


def _import_session(options: Options) -> None:
    """Import the session and its platform, which are about half of all the modules that the console loads.

    This runs in a thread so that the UI stays responsive.
    """
    with pause_garbage_collection():
        import console.experiments.runs.in_session
        import console.session.factory  # noqa: F401

        if not options.sim and not options.pd:
            find_platform(options.wanted_address)


def _serve_browser(port: int) -> int:
    try:
        serve_console(remove_web_options(sys.argv[1:]), port, click.echo)
    except OSError as error:
        raise CommandError(f"--web: failed to listen on port {port}: {error.strerror}", ExitCode.NOT_RUN) from error
    return ExitCode.OK


def remove_web_options(words: list[str]) -> list[str]:
    """Return the `run` arguments for the console in the browser page, without `--web` and `--port`."""
    remaining = []
    words = words[1:] if words[:1] == ["run"] else words
    remaining_words = iter(words)
    for word in remaining_words:
        if word == "--":
            remaining += [word, *remaining_words]
        elif word == "--port":
            next(remaining_words, None)
        elif word != "--web" and not word.startswith("--port="):
            remaining.append(word)
    return remaining
