"""The `demo` and `tutorial` commands, and asciicast output for `demo` and `replay`."""

import asyncio
import shlex
import shutil
import sys
import textwrap
from collections.abc import Callable
from functools import partial
from pathlib import Path

import click

from console.cli.commands.completion import DEMO_SCENARIO, TARGET
from console.cli.common import CommandError
from console.cli.console_screen import require_terminal, show_console
from console.cli.options.application_options import (
    ApplicationArgs,
    ApplicationCommand,
    add_application,
    application_options,
)
from console.cli.options.cluster_options import build_options, cluster_options
from console.cli.options.load_option import add_load_command, load_option
from console.cli.options.option_groups import ClusterArgs
from console.cli.options.option_types import FREE_TEXT, UserPath
from console.cli.options.quantities import Seconds
from console.cli.output.result_output import print_result, send_run_report
from console.cli.running import run_async, run_session, show_waits, start_session
from console.cli.task_launcher import install_launcher
from console.model.application import SIMULATED_SCHEME
from console.model.exit_codes import ExitCode
from console.model.fault import Outcome
from console.model.session.theme_names import THEME_NAMES
from console.settings import ApplicationSettings, get_state_dir
from console.storage.checklists import find_recorded_checklist
from console.util.pending_input import discard_pending_input
from console.util.safe_output import clean_line
from console.util.structs import replace
lazy from console.experiments.runs.in_session import install_experiments
lazy from console.model.session.session_api import SessionApi
lazy from console.model.view import Chapter, View
lazy from console.monitor.observe.record import FlightRecord, RecordError
lazy from console.session.history.event_report import write_session_page
lazy from console.session.live import Session
lazy from console.session.options import SIMULATED_SQL_SERVERS, SIMULATED_SQL_ZONES, Options
lazy from console.session.replay.recorded_demo import read_whole_demo
lazy from console.storage import StorageError
lazy from console.ui.closing_card import ClosingCard

lazy from .chaos_demo import play_and_store, store_simulated_demo, write_simulated_page
lazy from .notes import follow_demo
lazy from .script import Script, ScriptError, find_script, load_scripts
lazy from .script_commands import check_commands, check_owner, describe_commands
lazy from .sequence import check_sequence
lazy from .stage import PlayOptions
lazy from .tape import output_file
lazy from .tape.recording import ProgressListener, SizeError, TapeFormat, parse_size, record_demo, record_replay
lazy from .tape.virtual_session import FinishedDemo, play_demo
lazy from .tutorial import Tutorial

# Builds the options from the function that outputs each line of the demo.
type PlayOptionsBuilder = Callable[[Session, Callable[[Chapter, str], None]], PlayOptions]


@click.command()
def tutorial() -> int:
    """Learn the console in five minutes on a simulated cluster. Complete each step to advance."""
    require_terminal()
    options = build_options(ClusterArgs(sim=True, seed=1))

    async def connect() -> SessionApi:
        session = await start_session(options)
        install_experiments(session, options.home)
        install_launcher(session, options.home, ClusterArgs())
        session.start_task("tutorial", Tutorial(session).run())
        await asyncio.sleep(0)
        return session

    return show_console(connect, options.settings, theme=None, no_mouse=False, read_only=False)


def build_tape_format(path: Path, size: str, version: str, theme: str | None = None) -> TapeFormat:
    """Validate the asciicast options and return the format. Raises CommandError for an invalid path or size."""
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
    help="Write the demo as an asciicast. On the simulator, this needs no terminal.",
)
@click.option("--yes", is_flag=True, help="Run the script's commands without a confirmation prompt.")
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
    yes: bool,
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
      chaos-console demo game-day --live --record day.cast    present and record
    """
    if listing:
        for script in load_scripts().values():
            click.echo(f"{script.name:<18} {script.title}")
        return ExitCode.OK
    if notes:
        return _follow_notes()

    if name and scenario and name != scenario:
        raise CommandError(f"--scenario {scenario} conflicts with {name}; specify only one", ExitCode.USAGE)
    script = _load_script(name or scenario or "store-kill")
    cluster_args = _choose_cluster(script, cluster_args, is_recorded=tape is not None)
    options = add_load_command(_build_demo_options(script, cluster_args, application_args), load_command)

    # Virtual time cannot drive real processes. A real app that is only a default is left out instead of refused.
    has_real_app = _has_real_application(options)
    is_real_app_requested = has_real_app and not options.is_application_default
    needs_real_time = is_real_app_requested or bool(options.load_command)
    application = None if has_real_app else options.application
    output = None if tape is None else (tape, build_tape_format(tape, size, version, theme))
    is_virtual = bool(options.sim) and not needs_real_time
    if output is not None and is_virtual:
        return _record_tape(output[0], script, options, application, target=target, timeout=timeout, form=output[1])

    on_screen = not plain and sys.stdin.isatty() and sys.stderr.isatty()
    if not on_screen and not auto:
        raise CommandError("without a terminal, the demo requires --auto", ExitCode.USAGE)
    if not on_screen and is_virtual:
        return _play_simulated(script, options, application, target=target, timeout=timeout)

    _confirm_commands(script, options, is_confirmed=yes)
    options = replace(options, own=not on_screen, monitors_sql=True)
    options.settings.safety.limit = max(options.settings.safety.limit, script.blast_radius)
    sessions: list[Session] = []

    def build_play_options(session: Session, say: Callable[[Chapter, str], None]) -> PlayOptions:
        sessions.append(session)
        return PlayOptions(say, auto=auto or not on_screen, target=target, detect_s=timeout)

    if on_screen:
        code = _play_on_screen(options, cluster_args, script, build_play_options, theme)
    else:
        code = run_async(_play_in_lines(options, script, build_play_options))
    if output is not None and sessions:
        _record_session(sessions[0], *output, blind=options.blind, demo_code=code)
    return code


def _choose_cluster(script: Script, cluster_args: ClusterArgs, *, is_recorded: bool) -> ClusterArgs:
    """Select the simulator if the script needs it, or for an asciicast that names no cluster. Raises CommandError."""
    if script.needs_simulator and not cluster_args.sim and cluster_args.names_cluster:
        raise CommandError(script.describe_live_refusal(), ExitCode.USAGE)
    if script.needs_simulator or (is_recorded and not _selects_live_cluster(cluster_args)):
        return replace(cluster_args, sim=True)
    return cluster_args


def _confirm_commands(script: Script, options: Options, *, is_confirmed: bool) -> None:
    """Show the script's commands, and raise CommandError unless they may run."""
    if options.sim or not script.list_commands():
        return
    if options.read_only:
        raise CommandError(f"the script runs commands, but {options.read_only_reason}", ExitCode.REFUSED)
    try:
        check_commands(script)
        if is_confirmed:
            check_owner(script)
    except ScriptError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    click.echo(f"{describe_commands(script)}\n", err=True)
    if is_confirmed:
        return
    if not (sys.stdin.isatty() and sys.stderr.isatty()):
        remedy = "pass --yes to run them, or --sim to rehearse without them"
        raise CommandError(f"without a terminal, the commands cannot be confirmed; {remedy}", ExitCode.USAGE)
    discard_pending_input()
    if not click.confirm("Run these commands when their chapters come?", err=True):
        raise CommandError("canceled; nothing was run", ExitCode.REFUSED)


def _has_real_application(options: Options) -> bool:
    """Return whether the app under test is a real process or has a verify command."""
    application = options.application
    if application is None:
        return False
    return not application.is_simulated or bool(application.verify)


def _build_demo_options(script: Script, cluster_args: ClusterArgs, application_args: ApplicationArgs) -> Options:
    """Build the session options, using the script's simulated app unless another is set. Raises CommandError."""
    options = build_options(cluster_args, simulate=True)
    if script.needs_tidb and not options.tidb and not options.address:  # This applies only to the simulator.
        options = replace(
            options, tidb=SIMULATED_SQL_SERVERS, zones=options.zones or min(options.stores, SIMULATED_SQL_ZONES)
        )
    try:
        check_sequence(script, options.settings.safety.limit)
    except ScriptError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    fallback_url = "" if script.application is None else SIMULATED_SCHEME + script.application
    return add_application(options, application_args, fallback_url=fallback_url)


def _load_script(scenario: str) -> Script:
    """Load a built-in script by name, or a script file by path. Raises CommandError."""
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
    finished_demo = _play_in_virtual_time(script, options, application, target=target, timeout=timeout)
    click.echo("SIMULATED cluster, running in virtual time")
    if options.settings.diagnose.auto == "model":
        click.echo("using rule-based diagnosis; the model is used only in the UI or on a lab", err=True)
    printer = _LinePrinter()
    for _, chapter, line in finished_demo.lines:
        printer.print_line(chapter, line)
    _print_card(finished_demo.session.view())
    try:
        run = run_async(store_simulated_demo(finished_demo, script, get_state_dir()))
        _offer_page(run_async(write_simulated_page(finished_demo, run, get_state_dir())))
    except (StorageError, OSError) as error:
        _report_unsaved(error)
    return finished_demo.code


async def _play_in_lines(options: Options, script: Script, build_play_options: PlayOptionsBuilder) -> int:
    async with run_session(options, "the demo has ended") as session:
        show_waits(session)
        click.echo(f"{session.mode.value} cluster {clean_line(session.project, 100)}")
        play_options = build_play_options(session, _LinePrinter().print_line)
        code, _ = await play_and_store(session, options.home, script, play_options, _report_unsaved)
        _print_card(session.view())
        _offer_page(await _write_page(session))
        return code


async def _write_page(session: Session) -> Path | None:
    """Write the session's report, if anything has happened. A failure is reported, and does not affect the demo."""
    if session.db is None or not session.list_records():
        return None
    try:
        return await write_session_page(session)
    except (StorageError, OSError) as error:
        _report_unsaved(error)
        return None


def _offer_page(page: Path | None) -> None:
    if page is not None:
        click.echo(f"Report: {page}", err=True)


def _print_card(view: View) -> None:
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
    page: Path | None = None

    async def connect() -> SessionApi:
        session = await start_session(options)
        install_experiments(session, options.home, lambda ended: send_run_report(ended, options))
        install_launcher(session, options.home, cluster_args)

        async def play_demo() -> None:
            nonlocal demo_code, page
            play_options = build_play_options(session, lambda _chapter, _line: None)
            try:
                demo_code, _ = await play_and_store(session, options.home, script, play_options, _report_unsaved)
            finally:  # Quitting on the result screen cancels this task.
                page = await _write_page(session)
            session.report_action("demo ended; S saves the summary, q quits and prints it")

        session.start_task("demo", play_demo())
        await asyncio.sleep(0)
        return session

    exit_code = show_console(connect, options.settings, theme=theme, no_mouse=False, read_only=False)
    _offer_page(page)
    return exit_code or demo_code


def _follow_notes() -> int:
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
    finished_demo = _play_in_virtual_time(script, options, application, target=target, timeout=timeout)
    if finished_demo.code != ExitCode.OK:
        raise CommandError(f"demo failed; no asciicast written: {_describe_failure(finished_demo)}", finished_demo.code)
    write_tape(path, lambda progress: record_demo(path, script, finished_demo, form, progress))
    return ExitCode.OK


def _record_session(session: Session, path: Path, form: TapeFormat, *, blind: bool, demo_code: int) -> None:
    """Write the asciicast of a closed session. A failure raises CommandError, with the demo's code if it has one."""
    try:
        _convert_recording(session, path, form, blind=blind)
    except CommandError as error:
        raise CommandError(error.message, demo_code or error.code) from error


def _convert_recording(session: Session, path: Path, form: TapeFormat, *, blind: bool) -> None:
    """Do what `replay --record` does with the session's recording. Raises CommandError."""
    recording = session.recording
    if recording is None:
        reason = session.no_recording_reason or "another console holds the lab"
        raise CommandError(f"no asciicast written, because the session was not recorded: {reason}", ExitCode.NOT_RUN)
    if recording.error:
        click.echo(f"chaos-console: the asciicast is incomplete: {recording.error}", err=True)
    click.echo(f"To write it again: chaos-console replay {shlex.quote(str(recording.path))} --record", err=True)
    try:
        record = read_whole_demo(recording.path)
    except RecordError as error:
        raise CommandError(f"no asciicast written: {error}", ExitCode.NOT_RUN) from error
    write = partial(record_replay, path, record, form, blind=blind, reveal=False, speed=1.0)
    write_tape(path, lambda progress: write(progress=progress))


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
