"""Runs a demo without the UI, for plain-text output and for use from Python, and stores it as a run."""

import asyncio
import shlex
from collections.abc import Callable
from functools import partial
from pathlib import Path

from console.model.exit_codes import ExitCode
from console.model.experiment import Run
from console.model.view import Chapter
from console.monitor.observe.supervised_source import run_concurrently
from console.reports.result_page import build_event_page
from console.session.factory import open_session
from console.session.history.event_report import load_session_report
from console.session.live import Session
from console.session.options import SIMULATED_SQL_SERVERS, SIMULATED_SQL_ZONES, Options
from console.settings import get_state_dir, load_settings
from console.storage import StorageError
from console.storage.database import open_database
from console.util.structs import replace

from .demo_recorder import DemoRecorder
from .demo_run import DemoRun, remove_demo_run, store_demo_run
from .guided_demo import GuidedDemo
from .notes import NotesFile
from .script import Script, ScriptError, find_script
from .script_commands import check_commands, check_owner
from .sequence import check_sequence
from .stage import DETECTION_TIMEOUT_S, PlayOptions
from .stopped_instances import start_stopped_lab
from .tape.virtual_session import FinishedDemo, play_demo

ReportUnsaved = Callable[[Exception], None]


class DemoFailedError(Exception):
    """The demo did not complete. `code` is the exit code that the `demo` command would return."""

    def __init__(self, message: str, code: int) -> None:
        super().__init__(message)
        self.code = code


class ChaosDemo:
    """Runs a complete demo from Python. Injected faults are always reverted.

    Example::

        import asyncio
        from console.demo import ChaosDemo

        run = asyncio.run(ChaosDemo("store-kill", simulated=True).run())
        print(f"detected after {run.detection_s:.1f}s, healthy {run.recovery_s:.1f}s after the revert")
        print(run.explained)

    Args:
        scenario: A name from `chaos-console demo --list`, or a file path.
        simulated: Run on a simulated cluster, which takes a few seconds.
        project: The Compose project to use if not simulated. Defaults to the only running one.
        target: Overrides the scenario's target, such as `random`.
        run_commands: Confirms the script's commands. Without it, such a script runs only if simulated.
        print_line: Called with the chapter and each line of output.
    """

    def __init__(
        self,
        scenario: str = "store-kill",
        *,
        simulated: bool = False,
        project: str | None = None,
        target: str = "",
        detect_s: float = DETECTION_TIMEOUT_S,
        seed: int = 1,
        run_commands: bool = False,
        print_line: Callable[[Chapter, str], None] | None = None,
    ) -> None:
        self._script = find_script(scenario)
        if self._script.needs_simulator and not simulated:
            raise ScriptError(self._script.describe_live_refusal())
        if self._script.list_commands() and not simulated:
            if not run_commands:
                raise ScriptError(f"{self._script.name} runs commands; read them, then pass run_commands=True")
            check_owner(self._script)
            check_commands(self._script)
        self._is_simulated = simulated
        self._project = project
        self._seed = seed
        self._options = PlayOptions(print_line or _ignore_line, auto=True, target=target, detect_s=detect_s)

    async def run(self) -> Run:
        """Run the demo and return the stored run.

        Raises DemoFailedError, OpenError, SettingsError, StorageError or OSError.
        """
        if self._is_simulated:
            play = self._options
            script = self._script
            check_sequence(script)
            tidb, zones = (SIMULATED_SQL_SERVERS, SIMULATED_SQL_ZONES) if script.needs_tidb else (0, 0)
            finished_demo = await asyncio.to_thread(
                play_demo, script, self._seed, target=play.target, detect_s=play.detect_s, tidb=tidb, zones=zones
            )
            for _, chapter, line in finished_demo.lines:
                play.print_line(chapter, line)
            return _check_run(finished_demo.code, await store_simulated_demo(finished_demo, script, get_state_dir()))
        settings = load_settings(is_required=True)
        check_sequence(self._script, settings.safety.limit)
        settings.safety.limit = max(settings.safety.limit, self._script.blast_radius)
        options = Options(
            project=self._project,
            simulate=False,
            own=True,
            monitors_sql=True,
            settings=settings,
            read_only=settings.safety.read_only,
        )
        session = await open_session(options)
        await session.start()
        try:
            return _check_run(*await play_and_store(session, options.home, self._script, self._options, _raise_error))
        finally:
            await session.close("the demo has ended")


def _ignore_line(chapter: Chapter, line: str) -> None:
    del chapter, line


def _raise_error(error: Exception) -> None:
    raise error


def _check_run(code: int, run: Run | None) -> Run:
    if run is None:
        raise DemoFailedError("the demo finished, but this session does not store runs", code)
    if code != ExitCode.OK:
        raise DemoFailedError(run.why, code)
    return run


async def play_and_store(
    session: Session, home: Path, script: Script, options: PlayOptions, report_unsaved: ReportUnsaved
) -> tuple[int, Run | None]:
    """Run a demo in a session and store it as a run, even if it is interrupted.

    Returns the exit code and the run, which is None if it could not be stored.
    """
    demo_run = _begin_run(script, options.target)
    run: Run | None = None
    session.present(script.shown_apps)
    notes = NotesFile(home)
    recorder = DemoRecorder(session, script, notes)

    def add_line(chapter: Chapter, line: str) -> None:
        recorder.record_changes()
        demo_run.add_line(session.now(), chapter.title, line or chapter.caption)
        options.print_line(chapter, line)

    async def save_run(code: int) -> None:
        nonlocal run
        db = session.db
        if db is None:
            return
        previous = run
        try:
            run = await store_demo_run(db, session, home, demo_run, play.summarize_end(code))
            if previous is not None:
                await remove_demo_run(db, home, previous)
        except (StorageError, OSError) as error:
            report_unsaved(error)

    await start_stopped_lab(session)
    # The presenter can open the report from the summary screen, so the run is saved when that screen appears and saved
    # again when the demo ends.
    save_result = None if options.auto else partial(save_run, ExitCode.OK)
    play = GuidedDemo(session, script, replace(options, print_line=add_line, save_result=save_result))
    code: int = ExitCode.INTERRUPTED
    try:
        async with run_concurrently("demo recorder", recorder.follow()):
            code = await play.run()
    finally:
        recorder.record_changes()
        notes.write_end()
        await save_run(code)
    return code, run


async def store_simulated_demo(finished_demo: FinishedDemo, script: Script, home: Path) -> Run:
    """Store a demo that ran in virtual time. Raises StorageError or OSError."""
    demo_run = _begin_run(script, finished_demo.demo.target)
    for t, chapter, line in finished_demo.lines:
        demo_run.add_line(t, chapter.title, line or chapter.caption)
    async with open_database(home, repair=True) as db:
        return await store_demo_run(
            db, finished_demo.session, home, demo_run, finished_demo.demo.summarize_end(finished_demo.code)
        )


async def write_simulated_page(finished_demo: FinishedDemo, run: Run, home: Path) -> Path:
    """Write the session report of a stored virtual-time demo beside its run. Raises StorageError or OSError."""
    async with open_database(home, repair=True) as db:
        report = await load_session_report(db, finished_demo.session.log.build_log())
    page = home / "experiments" / run.id / "session.html"
    await asyncio.to_thread(page.write_text, build_event_page(report), encoding="utf-8")
    return page


def _begin_run(script: Script, target: str) -> DemoRun:
    """Create the empty record of a demo that is about to start.

    Args:
        target: Overrides the scenario's target. If set, the scenario's title is replaced too, because it mentions the
            original target.
    """
    target_option = ["--target", target] if target else []
    rerun_command = shlex.join(["chaos-console", "demo", "--scenario", script.name, *target_option])
    title = f"{script.name} on {target}" if target else script.title
    return DemoRun(script.name, title, script.blast_radius, rerun_command)
