"""The `demo` and `tutorial` commands, and asciicast output for `demo` and `replay`."""

from __future__ import annotations

import asyncio
import shutil
import sys
import textwrap
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from console.cli.commands.completion import DEMO_SCENARIO, TARGET
from console.cli.common import (
    CommandError,
    Seconds,
    build_options,
    cluster_options,
    run_async,
    run_session,
    show_waits,
    start_session,
)
from console.cli.console_screen import require_terminal, show_console
from console.cli.options.application_options import (
    ApplicationArgs,
    ApplicationCommand,
    add_application,
    application_options,
)
from console.cli.options.load_option import add_load_command, load_option
from console.cli.options.option_groups import ClusterArgs
from console.cli.options.option_types import FREE_TEXT, UserPath
from console.cli.output.result_output import print_result, send_run_report
from console.cli.task_launcher import install_launcher
from console.model.application import SIMULATED_SCHEME
from console.model.exit_codes import ExitCode
from console.model.fault import Outcome
from console.model.session.theme_names import THEME_NAMES
from console.settings import get_state_dir
from console.storage.checklists import find_recorded_checklist
from console.util.safe_output import clean_line
from console.util.structs import replace

if TYPE_CHECKING:
    from console.demo.script import Script
    from console.demo.stage import PlayOptions
    from console.demo.tape.recording import ProgressListener, TapeFormat
    from console.model.session.session_api import SessionApi
    from console.model.view import Chapter, View
    from console.monitor.observe.record import FlightRecord
    from console.session.options import Options
    from console.settings import ApplicationSettings

    from .tape.virtual_session import FinishedDemo

    # Builds the options from the function that outputs each line of the demo.
    PlayOptionsBuilder = Callable[[Callable[[Chapter, str], None]], PlayOptions]


@click.command()
def tutorial() -> int:
    """Learn the console in five minutes on a simulated cluster. Complete each step to advance."""
    require_terminal()
    options = build_options(ClusterArgs(sim=True, seed=1))

    async def connect() -> SessionApi:
        from console.demo.tutorial import Tutorial
        from console.experiments.runs.in_session import install_experiments

        session = await start_session(options)
        install_experiments(session, options.home)
        install_launcher(session, options.home, ClusterArgs())
        session.start_task("tutorial", Tutorial(session).run())
        await asyncio.sleep(0)
        return session

    return show_console(connect, options.settings, theme=None, no_mouse=False, read_only=False)


def build_tape_format(path: Path, size: str, version: str, theme: str | None = None) -> TapeFormat:
    """Validate the asciicast options and return the format. Raises CommandError for an invalid path or size."""
    from console.demo.tape import output_file
    from console.demo.tape.recording import SizeError, TapeFormat, parse_size

    try:
        output_file.check_path(path)
        return TapeFormat(parse_size(size), int(version), theme or "chaos")
    except output_file.NotWritableError as error:
        raise CommandError(f"--record: {error}", ExitCode.USAGE) from error
    except SizeError as error:
        raise CommandError(f"--size: {error}", ExitCode.USAGE) from error


def write_replay_tape(
    path: Path,
    record: FlightRecord,
    size: str,
    version: str,
    theme: str | None,
    *,
    blind: bool,
    reveal: bool,
    speed: float,
) -> None:
    """Write a recording as an asciicast for `replay --record`. Raises CommandError."""
    from .tape.recording import record_replay

    form = build_tape_format(path, size, version, theme)
    result = find_recorded_checklist(get_state_dir(), record.path)
    write = partial(record_replay, path, record, form, blind=blind, reveal=reveal, speed=speed, result=result)
    write_tape(path, lambda progress: write(progress=progress))


def write_tape(path: Path, make: Callable[[ProgressListener], None]) -> None:
    """Write an asciicast, with a progress bar on a terminal. Raises CommandError if it cannot be written."""
    hidden = not sys.stderr.isatty()
    with click.progressbar(length=100, label=str(path), file=sys.stderr, hidden=hidden) as bar:
        try:
            make(lambda share: bar.update(int(share * 100) - bar.pos))
        except OSError as error:
            raise CommandError(f"failed to write asciicast {path}: {error.strerror}", ExitCode.NOT_RUN) from error
    click.echo(f"{path}  (asciinema play {path})")


NOTES_INDENT = 9  # Indent for the continuation lines of a note.


@click.command(cls=ApplicationCommand)
@click.argument("name", required=False, metavar="[SCENARIO]", shell_complete=DEMO_SCENARIO)
@click.option(
    "--scenario",
    hidden=True,  # An alias of the SCENARIO argument.
    metavar="NAME|FILE.toml",
    shell_complete=DEMO_SCENARIO,
)
@click.option("--list", "listing", is_flag=True, help="List the scenarios.")
@click.option("--notes", is_flag=True, help="Show presenter notes for a demo running in another terminal.")
@click.option("--auto", is_flag=True, help="Advance automatically.")
@click.option("--plain", is_flag=True, help="Print plain text instead of opening the UI.")
@click.option("--theme", type=click.Choice(THEME_NAMES), help="Initial color theme.")
@click.option(
    "--target",
    default="",
    metavar="SELECTOR",
    shell_complete=TARGET,
    help="Override the scenario's target, such as tikv1 or random.",
)
@click.option(
    "--timeout",
    type=Seconds(1, 600),
    default=30.0,
    show_default=True,
    help="Fault detection timeout.",
)
@click.option(
    "--record",
    "tape",
    metavar="FILE.cast",
    type=UserPath(path_type=Path),
    help="Record the demo as an asciicast on a simulated cluster; needs no terminal.",
)
@click.option(
    "--size", default="120x40", show_default=True, metavar="COLUMNSxROWS", type=FREE_TEXT, help="Asciicast size."
)
@click.option("--format", "version", type=click.Choice(["2", "3"]), default="2", help="Asciicast format version.")
@cluster_options
@load_option
@application_options
def demo(
    name: str | None,
    scenario: str | None,
    listing: bool,
    notes: bool,
    auto: bool,
    plain: bool,
    theme: str | None,
    target: str,
    timeout: float,
    tape: Path | None,
    size: str,
    version: str,
    load_command: str | None,
    cluster_args: ClusterArgs,
    application_args: ApplicationArgs,
) -> int:
    """Run a guided failure demo, step by step.

    SCENARIO is a name from --list or a script file; the default is store-kill.

    \b
    Examples:
      chaos-console demo                                press Space to advance
      chaos-console demo store-pause --auto             advance automatically
      chaos-console demo ./mine.toml                    run a custom script
      chaos-console demo --record demo.cast --seed 1    save for `asciinema play`
    """
    from console.demo.script import load_scripts

    if listing:
        for script in load_scripts().values():
            click.echo(f"{script.name:<18} {script.title}")
        return ExitCode.OK
    if notes:
        return _follow_notes()

    if name and scenario and name != scenario:
        raise CommandError(f"--scenario {scenario} conflicts with {name}; specify only one", ExitCode.USAGE)
    script = _load_script(name or scenario or "store-kill")
    if script.needs_simulator and not cluster_args.sim:
        if cluster_args.names_cluster:
            raise CommandError(script.describe_live_refusal(), ExitCode.USAGE)
        cluster_args = replace(cluster_args, sim=True)
    options = add_load_command(_build_demo_options(script, cluster_args, application_args), load_command)

    # Virtual time cannot drive real processes. A real app that is only a default is left out instead of refused.
    has_real_app = _has_real_application(options)
    is_real_app_requested = has_real_app and not options.is_application_default
    needs_real_time = is_real_app_requested or bool(options.load_command)
    application = None if has_real_app else options.application
    if tape is not None:
        _require_virtual_time(cluster_args, needs_real_time=needs_real_time)
        form = build_tape_format(tape, size, version, theme)
        return _record_tape(tape, script, options, application, target=target, timeout=timeout, form=form)

    on_screen = not plain and sys.stdin.isatty() and sys.stderr.isatty()
    if not on_screen and not auto:
        raise CommandError("without a terminal, the demo requires --auto or --record FILE.cast", ExitCode.USAGE)
    if not on_screen and options.sim and not needs_real_time:
        return _play_simulated(script, options, application, target=target, timeout=timeout)

    options = replace(options, own=not on_screen)
    options.settings.safety.limit = max(options.settings.safety.limit, script.blast_radius)

    def build_play_options(say: Callable[[Chapter, str], None]) -> PlayOptions:
        from console.demo.stage import PlayOptions

        return PlayOptions(say, auto=auto or not on_screen, target=target, detect_s=timeout)

    if on_screen:
        return _play_on_screen(options, cluster_args, script, build_play_options, theme)
    return run_async(_play_in_lines(options, script, build_play_options))


def _has_real_application(options: Options) -> bool:
    """Return whether the app under test is a real process or has a verify command."""
    application = options.application
    if application is None:
        return False
    return not application.is_simulated or bool(application.verify)


def _build_demo_options(script: Script, cluster_args: ClusterArgs, application_args: ApplicationArgs) -> Options:
    """Build the session options, using the script's simulated app unless another is set. Raises CommandError."""
    fallback_url = "" if script.application is None else SIMULATED_SCHEME + script.application
    return add_application(build_options(cluster_args, simulate=True), application_args, fallback_url=fallback_url)


def _load_script(scenario: str) -> Script:
    """Load a built-in script by name, or a script file by path. Raises CommandError."""
    from console.demo.script import ScriptError, find_script

    try:
        return find_script(scenario)
    except ScriptError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error


# Plain-text output


class _LinePrinter:
    def __init__(self) -> None:
        self._chapter = 0

    def print_line(self, chapter: Chapter, line: str) -> None:
        """Print a line, preceded by the chapter title if it is the chapter's first."""
        if chapter.number != self._chapter:
            self._chapter = chapter.number
            click.echo(f"[{chapter.number}/{chapter.total}] {chapter.title}: {chapter.caption}")
        if line:
            click.echo(f"      {clean_line(line, 1000)}")


def _play_in_virtual_time(
    script: Script, options: Options, application: ApplicationSettings | None, *, target: str, timeout: float
) -> FinishedDemo:
    from .tape.virtual_session import play_demo

    return play_demo(
        script,
        1 if options.seed is None else options.seed,
        target=target,
        blind=options.blind,
        detect_s=timeout,
        stores=options.stores,
        zones=options.zones,
        tidb=options.tidb,
        application=application,
    )


def _play_simulated(
    script: Script, options: Options, application: ApplicationSettings | None, *, target: str, timeout: float
) -> int:
    """Run the demo on a simulated cluster in virtual time. The same seed always prints the same lines."""
    from console.demo.chaos_demo import store_simulated_demo
    from console.storage import StorageError

    finished_demo = _play_in_virtual_time(script, options, application, target=target, timeout=timeout)
    click.echo("SIMULATED cluster, running in virtual time")
    if options.settings.diagnose.auto == "model":
        click.echo("using rule-based diagnosis; the model is used only in the UI or on a lab", err=True)
    printer = _LinePrinter()
    for _, chapter, line in finished_demo.lines:
        printer.print_line(chapter, line)
    _print_card(finished_demo.session.view())
    try:
        run_async(store_simulated_demo(finished_demo, script, get_state_dir()))
    except (StorageError, OSError) as error:
        _report_unsaved(error)
    return finished_demo.code


async def _play_in_lines(options: Options, script: Script, build_play_options: PlayOptionsBuilder) -> int:
    from console.demo.chaos_demo import play_and_store

    async with run_session(options, "the demo has ended") as session:
        show_waits(session)
        click.echo(f"{session.mode.value} cluster {clean_line(session.project, 100)}")
        play_options = build_play_options(_LinePrinter().print_line)
        code, _ = await play_and_store(session, options.home, script, play_options, _report_unsaved)
        _print_card(session.view())
        return code


def _print_card(view: View) -> None:
    from console.ui.closing_card import ClosingCard

    card = ClosingCard(view)
    if card.has_content:
        print_result(card.build_result())


def _report_unsaved(error: Exception) -> None:
    """Report that the run could not be stored. This does not affect the exit code."""
    click.echo(f"chaos-console: failed to save the demo run: {clean_line(error, 300)}", err=True)


# Terminal UI


def _play_on_screen(
    options: Options,
    cluster_args: ClusterArgs,
    script: Script,
    build_play_options: PlayOptionsBuilder,
    theme: str | None,
) -> int:
    demo_code = 0

    async def connect() -> SessionApi:
        from console.demo.chaos_demo import play_and_store
        from console.demo.notes import NotesFile
        from console.experiments.runs.in_session import install_experiments

        session = await start_session(options)
        install_experiments(session, options.home, lambda ended: send_run_report(ended, options))
        install_launcher(session, options.home, cluster_args)
        notes = NotesFile(options.home)

        def show_line(chapter: Chapter, _: str) -> None:
            notes.write_chapter(chapter)

        async def play_demo() -> None:
            nonlocal demo_code
            try:
                play_options = build_play_options(show_line)
                demo_code, _ = await play_and_store(session, options.home, script, play_options, _report_unsaved)
                session.report_action("demo ended; S saves the summary, q quits and prints it")
            finally:
                notes.write_end()

        session.start_task("demo", play_demo())
        await asyncio.sleep(0)
        return session

    exit_code = show_console(connect, options.settings, theme=theme, no_mouse=False, read_only=False)
    return exit_code or demo_code


def _follow_notes() -> int:
    from console.demo.notes import follow_demo

    columns = shutil.get_terminal_size().columns
    on_terminal = sys.stdout.isatty()

    def print_text(text: str) -> None:
        lines = textwrap.wrap(text, columns - 1, subsequent_indent=" " * NOTES_INDENT) or [""]
        if on_terminal:
            click.echo("\r" + "\n".join(row.ljust(columns - 1) for row in lines))
        else:
            click.echo("\n".join(lines))

    def print_clock(text: str) -> None:
        click.echo(f"\r{text[: columns - 1].ljust(columns - 1)}", nl=False)

    try:
        follow_demo(get_state_dir(), print_text, print_clock=print_clock if on_terminal else None)
    except KeyboardInterrupt:
        click.echo()
    return ExitCode.OK


# Asciicast output


def _record_tape(
    path: Path,
    script: Script,
    options: Options,
    application: ApplicationSettings | None,
    *,
    target: str,
    timeout: float,
    form: TapeFormat,
) -> int:
    from console.demo.tape.recording import record_demo

    finished_demo = _play_in_virtual_time(script, options, application, target=target, timeout=timeout)
    if finished_demo.code != ExitCode.OK:
        raise CommandError(f"demo failed; no asciicast written: {_describe_failure(finished_demo)}", finished_demo.code)
    write_tape(path, lambda progress: record_demo(path, script, finished_demo, form, progress))
    return ExitCode.OK


def _require_virtual_time(cluster_args: ClusterArgs, *, needs_real_time: bool) -> None:
    """Raise CommandError if the demo cannot be recorded as an asciicast."""
    if needs_real_time:
        reason = "asciicasts are recorded in virtual time, which does not support a real app or --load"
        raise CommandError(reason, ExitCode.USAGE)
    if _selects_live_cluster(cluster_args):
        remedy = "for a live session, convert its recording: `replay FILE --record`"
        raise CommandError(f"recording a demo requires a simulated cluster; {remedy}", ExitCode.USAGE)


def _selects_live_cluster(cluster_args: ClusterArgs) -> bool:
    platform = cluster_args.platform
    if cluster_args.sim is False or platform["local"] is not None:
        return True
    if cluster_args.project or cluster_args.pd or cluster_args.docker_host:
        return True
    if platform["kube"] is not None and not cluster_args.sim:
        return True
    return bool(platform["engines"] or platform["tiup"])


def _describe_failure(finished_demo: FinishedDemo) -> str:
    """Describe the faults that were not reverted, or else the deviations from the script."""
    reverts = (r for r in finished_demo.demo.reverts if r.outcome is not Outcome.COMPLETE)
    not_reverted = [f"{r.kind} on {r.component} is not reverted ({r.detail})" for r in reverts]
    return "; ".join(not_reverted or finished_demo.demo.deviations)
