"""The `replay` and `record` commands, which play back, analyze, list and create recordings."""

from pathlib import Path
from typing import Any

import click

from console.cli.common import CommandError
from console.cli.console_screen import require_terminal, show_console
from console.cli.observation import wait_until_observed
from console.cli.options.cluster_options import build_options
from console.cli.options.option_groups import ClusterArgs
from console.cli.options.option_types import FREE_TEXT, UserPath
from console.cli.options.quantities import Number, Seconds
from console.cli.output.plain_output import emit_json, print_table
from console.cli.output.progress import show_progress
from console.cli.running import run_async, run_session
from console.extras import load_extra
from console.model.exit_codes import ExitCode
from console.model.session.theme_names import THEME_NAMES
from console.settings import get_state_dir
lazy from console.model.session.session_api import SessionApi
lazy from console.monitor.observe.record import FlightRecord, RecordError, list_records
lazy from console.reports.incident_report import find_source
lazy from console.session.replay.json_report import ALL_SOURCES, build_report
lazy from console.session.replay.playback import ReplaySession
lazy from console.session.replay.recorded_demo import read_whole_demo


@click.command()
@click.argument("file", type=UserPath(path_type=Path))
@click.option("--json", "as_json", is_flag=True, help="Analyze the recording and print JSON.")
@click.option("--blind", is_flag=True, help="Diagnose without platform events, except server state and exit codes.")
@click.option(
    "--without",
    multiple=True,
    metavar="A,B",
    type=FREE_TEXT,
    help="Ignore these sources: docker, probe, pd or workload.",
)
@click.option("--reveal", is_flag=True, help="Reveal hidden faults and score the diagnosis.")
@click.option("--speed", type=Number(0.25, 60), default=1.0, help="Playback speed multiplier.")
@click.option("--theme", type=click.Choice(THEME_NAMES), help="Initial color theme.")
@click.option(
    "--record",
    "tape",
    metavar="[OUT.cast]",
    type=UserPath(),
    is_flag=False,
    flag_value="",
    default=None,
    help="Write an asciicast file instead; requires no terminal.",
)
@click.option(
    "--size",
    default="120x40",
    show_default=True,
    metavar="COLUMNSxROWS",
    type=FREE_TEXT,
    help="Asciicast terminal size.",
)
@click.option("--format", "version", type=click.Choice(["2", "3"]), default="2", help="Asciicast format version.")
def replay(
    file: Path,
    as_json: bool,
    blind: bool,
    without: tuple[str, ...],
    reveal: bool,
    speed: float,
    theme: str | None,
    tape: str | None,
    size: str,
    version: str,
) -> int:
    """Replay a recording. With --record, that of a demo or a test shows its captions and its verdict.

    \b
    Examples:
      chaos-console replay session.jsonl --reveal             interactive
      chaos-console replay session.jsonl --json               reanalyze incidents
      chaos-console replay session.jsonl --record out.cast    for `asciinema play`
    """
    hidden = [v.strip() for v in ",".join(without).split(",") if v.strip()]
    unknown = [v for v in hidden if v not in ALL_SOURCES]
    if unknown:
        raise CommandError(
            f"--without: unknown source {unknown[0]!r} (choose from: {', '.join(ALL_SOURCES)})", ExitCode.USAGE
        )
    record = _read_record(file)
    if as_json:
        with show_progress("analyzing the recording", record.duration) as passed:
            report = build_report(record, blind=blind, without=hidden, reveal=reveal, passed=passed)
        emit_json(report)
        return ExitCode.OK
    if hidden:
        record.observations = [o for o in record.observations if find_source(o) not in hidden]
    if tape is None:
        return _show_record(record, blind=blind, reveal=reveal, speed=speed, theme=theme)
    out = Path(tape or f"{file.name.split('.')[0]}.cast")
    load_extra("write_replay_tape")(out, record, size, version, theme, blind=blind, reveal=reveal, speed=speed)
    return ExitCode.OK


def _read_record(file: Path) -> FlightRecord:
    try:
        with show_progress("reading the recording"):
            return read_whole_demo(file)
    except RecordError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error


def _show_record(record: FlightRecord, *, blind: bool, reveal: bool, speed: float, theme: str | None) -> int:
    require_terminal()
    options = build_options(read_only=True, record=False)

    async def connect() -> SessionApi:
        session = ReplaySession(record, blind=blind, reveal=reveal)
        session.set_speed(speed)
        await session.start()
        return session

    return show_console(connect, options.settings, theme=theme, no_mouse=False, read_only=True)


@click.command()
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
@click.option(
    "--for",
    "--seconds",
    "seconds",
    type=Seconds(1, 86_400),
    help="Record headlessly for this duration.",
)
@click.option("--project", metavar="NAME", help="Docker Compose project to record.")
@click.option("--sim/--live", "sim", default=None, help="Use a simulated cluster, or require a live one.")
def record(as_json: bool, seconds: float | None, project: str | None, sim: bool | None) -> int:
    """List recordings. With --for, create one headlessly."""
    if seconds is not None:
        options = build_options(ClusterArgs(project=project, sim=sim), read_only=True)
        click.echo(run_async(_record_session(options, seconds)))
        return ExitCode.OK
    folder = get_state_dir() / "records"
    records = [{"file": str(p), "bytes": p.stat().st_size} for p in list_records(folder)]
    if as_json:
        emit_json(records)
    elif not records:
        click.echo(f"no recordings in {folder}")
    else:
        print_table([(f["file"], f["bytes"]) for f in records], ("file", "bytes"))
    return ExitCode.OK


async def _record_session(options: Any, seconds: float) -> str:
    async with run_session(options, "the recording is done") as session:
        await wait_until_observed(session)
        await session.clock.sleep(seconds)
    recording = session.recording
    if recording is None or recording.error:
        reason = recording.error if recording else f"nothing was recorded: {session.no_recording_reason}"
        raise CommandError(reason, ExitCode.NOT_RUN)
    return str(recording.path)
