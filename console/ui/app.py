"""The Textual app, which passes views from the session to the current screen and intents back to the session."""

import asyncio
import contextlib
import itertools
import logging
import traceback
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from pkgutil import resolve_name

from rich.console import RenderableType
from textual import on
from textual.message_pump import MessagePump

from console.extras import load_extra
from console.log import LOG_FILE
from console.model.consistency import CHECKED_COMPONENT
from console.model.results.checklist import Checklist
from console.model.session.session_api import SessionApi
from console.model.session.tasks import TEST_RUNNING, Task
from console.model.view import DrillEntry, TimelineEvent, View
from console.ui.overlays.base import Overlay
from console.ui.screens.base import ConsoleScreen, ScreenApp
from console.ui.screens.dashboard import Dashboard
from console.ui.styled_text import STYLE_NAMES, TEXT_STYLE
from console.util.installation import RESTART_MESSAGE, SOURCE_CHECK_PERIOD_S, has_source_changed, preload_modules
from console.util.own_process import calculate_beat_delay
from console.util.safe_output import clean_block, clean_line
from console.util.structs import replace
lazy from console.ui.screens.details import DetailsScreen
lazy from console.ui.screens.help import HelpScreen
lazy from console.ui.screens.results import ResultsScreen
lazy from console.ui.screens.search import SearchScreen
lazy from console.ui.screens.tasks import TasksScreen

from . import themes
from .app_options import DisplayOptions, HostServices
from .host import build_blank_view
from .intent_runner import IntentRunner
from .keys import Where, build_bindings, build_textual_keymap
from .kill_path import KillPath
from .messages import CommandEntered, Intent, Notice
from .shutdown import CRASH_EXIT_CODE, Shutdown
from .view_feed import FIRST_CHECK_PERIOD_S, FIRST_CHECKS, ViewFeed
lazy from .command_dispatch import run_command
lazy from .results.result_text import preload_rendering

SessionConnector = Callable[[], Awaitable[SessionApi]]
LOG = logging.getLogger(__name__)
# What reverting, quitting and reporting an error would import on first use, when the source may have changed.
EXIT_MODULES = (
    *("console.ui.overlays.revert", "console.ui.command_dispatch", "console.ui.closing_card"),
    *("console.util.redaction", "rich.traceback"),
)
CRASH_TRACEBACK_FRAMES = 12  # Only the innermost frames are kept.
# Screens that can be opened by name. Each is imported on first use to keep startup fast. Textual's `SCREENS` is not
# used because it caches instances, and these screens must be recreated each time they open.
CORE_SCREENS = {
    "incidents": "incidents:IncidentsScreen",
    "timeline": "timeline:TimelineScreen",
    "regions": "regions:RegionsScreen",
    "consistency": "consistency:ConsistencyScreen",
    "experiments": "experiments:ExperimentsScreen",
    "reports": "reports:ReportsScreen",
    "audit": "audit:AuditScreen",
    "kpis": "kpis:KpisScreen",
    "services": "services:ServicesScreen",
    "card": "card:CardScreen",
}


class ConsoleApp(ScreenApp, inherit_bindings=False):
    """The full-screen console application.

    Create it with a session and pass it to `run_app`, which handles signals and returns the exit code. The app polls
    the session for views and shows them on the current screen. Screens post `Intent` messages, which the app passes to
    its `IntentRunner`.

    Args:
        session: A running session, or an async function that connects to one after the first paint.
    """

    TITLE = "Chaos Console"
    CSS_PATH = [themes.find_style_root() / f"{name}.tcss" for name in ("base", "dashboard", "overlays")]
    COMPONENT_CLASSES = {f"{TEXT_STYLE}{name}" for name in STYLE_NAMES}
    BINDINGS = build_bindings(Where.APP)
    ENABLE_COMMAND_PALETTE = False

    def get_default_screen(self) -> ConsoleScreen:
        """Return the bottom of the screen stack. Dialogs, tasks and `CORE_SCREENS` open on top of it.

        Its panes, from `panes/`, are arranged to suit the terminal. At 120x40::

            Header
            Topology   | Servers, Diagnosis
            Throughput
            Faults     | Timeline
            Key hints
        """
        return Dashboard()

    def __init__(
        self,
        session: SessionApi | SessionConnector,
        *,
        theme: str | None = None,
        read_only: bool = False,
        display: DisplayOptions | None = None,
        services: HostServices | None = None,
    ) -> None:
        display = display or DisplayOptions()
        services = services or HostServices()
        super().__init__(
            build_blank_view("the cluster"),
            Shutdown(services.close_deadline_s),
            read_only=read_only,
            revert_by_process=services.revert_by_process,
            copied_file=services.copied_file,
            on_theme=services.on_theme,
        )
        self.operator = IntentRunner(self, lambda: self.current, self.show_screen)
        self.failure = ""
        self.crash = ""
        self.error_places: set[tuple[object, ...]] = set()  # Code locations of non-fatal errors.
        self.on_driver: Callable[[], None] = lambda: None  # Called after Textual takes over the terminal.
        self._session_source = session
        self._fps = display.fps
        self.columns = tuple(display.columns)
        self._notify = display.notify
        self.is_ascii = display.is_ascii
        self._kill_path: KillPath | None = None
        self.screenshot_dir = services.screenshot_dir or Path.cwd()
        self._read_drills = services.read_drills
        self.chosen_drill = ""  # The drill to open after this console exits.
        self.next_command: tuple[str, ...] = ()  # The arguments of the command to run after this console exits.
        self._feed: ViewFeed | None = None
        self.keymap: Mapping[str, str] = display.keymap
        self.set_keymap(build_textual_keymap(self.keymap))
        for own_theme in themes.ALL_THEMES:
            self.register_theme(own_theme)
        self.theme = themes.choose_theme(theme)
        self._css_variables = self.get_css_variables()
        self.stylesheet.set_variables(self._css_variables)  # The style sheets are parsed later.

    # Startup

    def on_mount(self) -> None:
        self.on_driver()
        self._kill_path = KillPath(
            self.operator.pull_kill_switch, lambda: not self.operator.killing, self.revert_by_process
        )
        self.app_resume_signal.subscribe(self, lambda _: self.action_redraw())  # The shell cleared the screen.
        self.call_after_refresh(self.connect)

    def connect(self) -> None:
        """Connect to the session. Called after the first paint, and to retry after a failure."""
        if self.session is None:
            self.failure = ""
            self.clear_notice()
            self.run_worker(self._connect_session(), name="connect", group="connect", exclusive=True)

    async def _connect_session(self) -> None:
        try:
            preload_rendering()
            preload_modules(*EXIT_MODULES)
            session = await self._session_source() if callable(self._session_source) else self._session_source
        except Exception as error:  # noqa: BLE001  (any failure is shown as a one-line message)
            self.failure = clean_line(str(error) or type(error).__name__, 300)
            remedy = clean_line(getattr(error, "remedy", "") or "r reconnect, q quit", 300)
            failure_events = (
                TimelineEvent(0.0, "console", self.failure, "bad"),
                TimelineEvent(0.0, "console", remedy, "info"),
            )
            self.current.view = self.view = replace(build_blank_view(""), timeline=failure_events)
            self.current.refresh_chrome()
            self.show_notice(f"no session: {self.failure} — {remedy}", "bad", keep=True)
            return

        self.session = self.shutdown.session = session
        self._feed = ViewFeed(session)
        self.tick()
        self.run_worker(self._poll_feed(self._feed), name="feed", group="feed", exclusive=True)
        self.current.refresh_chrome()
        self.run_worker(self._watch_source(), name="source", group="source", exclusive=True)
        if self.operator.kill_requested:
            self.operator.pull_kill_switch()

    async def _watch_source(self) -> None:
        """Once the source has changed, ask for a restart whenever no other notice is shown."""
        while True:
            await asyncio.sleep(calculate_beat_delay(SOURCE_CHECK_PERIOD_S))
            has_changed = await asyncio.to_thread(has_source_changed)
            if has_changed and not self.notice[0] and not self.is_exiting:
                self.show_notice(RESTART_MESSAGE, "warn", keep=True)

    async def _poll_feed(self, feed: ViewFeed) -> None:
        """Poll for new views at the frame rate and draw them.

        Unlike a Textual timer, this loop aligns its wakeups with the other periodic tasks.
        """
        period_s = 1 / self._fps
        for number in itertools.count():
            if number < FIRST_CHECKS and self.view.cluster.leader is None:  # Poll faster during startup.
                await asyncio.sleep(FIRST_CHECK_PERIOD_S)
            else:
                await feed.wait_for_turn(period_s)
            if self.is_exiting:
                return  # The screens are being removed.
            self.tick()

    def tick(self) -> None:
        """Draw the latest view if it has changed."""
        try:
            frame = self._feed.poll_frame() if self._feed is not None else None
            if frame is None:
                return
            if frame.clock_only:
                self.view = replace(self.view, now=frame.view.now, wall=frame.view.wall)  # For the next screen.
                self.current.update_clock(frame.view.now)
            else:
                self._send_notification(describe_new_incident(self.view, frame.view))
                self.view = frame.view
                self.current.show_view(self.view, frame.quiet)
        except Exception as error:  # noqa: BLE001  (a failed frame must not stop later frames)
            self.handle_error(error)

    def _send_notification(self, text: str) -> None:
        """Send a terminal notification if notifications are enabled."""
        if text and self._notify != "off":
            self.write_sequence(build_terminal_sequence(self._notify, text))

    def show_screen(self, name: str, initial_row: str = "") -> None:
        """Open a screen by name, unless it is already open.

        Args:
            initial_row: The ticket or run to select initially.
        """
        if self.view.is_hidden_by_task and name != "reports":
            self.show_notice(TEST_RUNNING, "warn")
            return
        if name in CORE_SCREENS:
            screen_class = resolve_name(f"console.ui.screens.{CORE_SCREENS[name]}")
        else:
            screen_class = load_extra(f"{name} screen")
        if not isinstance(self.current, screen_class):
            screen = screen_class()
            screen.initial_row = initial_row
            self.push_screen(screen)

    def open_search(self, question: str) -> None:
        self.push_screen(SearchScreen(question))

    def ask_advisor(self, question: str) -> None:
        """Ask the advisor a question, in the context of the selected ticket if there is one."""
        screen_class = load_extra("advice screen")
        if isinstance(self.current, screen_class):
            self.current.ask_question(question)
        else:
            self.push_screen(screen_class(question, self.current.ticket_id))

    def show_help(self, places: tuple[Where, ...]) -> None:
        self.push_screen(HelpScreen(places))

    def show_details(self, component: str, *, only_log: bool = False) -> None:
        """Open the details screen for a component. With `only_log`, show its log in full screen."""
        if not self.connected:
            self.show_notice("not connected yet", "warn")
        elif self.view.is_hidden_by_task:
            self.show_notice(TEST_RUNNING, "warn")
        elif component == CHECKED_COMPONENT and self.view.cluster.consistency is not None:
            self.show_screen("consistency")
        elif not isinstance(self.current, DetailsScreen):
            self.push_screen(DetailsScreen(component, only_log))
        elif (self.current.component, self.current.only_log) != (component, only_log):
            self.switch_screen(DetailsScreen(component, only_log))

    async def show_dashboard(self) -> Dashboard:
        """Close every other screen. The dashboard may then open the progress of a background task."""
        dashboard = self.screen_stack[0]
        assert isinstance(dashboard, Dashboard)
        for screen in reversed(self.screen_stack[1:]):
            if screen is self.current:
                await self.pop_screen()
        return dashboard

    async def show_stores(self) -> None:
        """Return to the dashboard and show the stores in full screen."""
        dashboard = await self.show_dashboard()
        dashboard.zoom_stores()

    def show_tasks(
        self, task: Task, rerun: Checklist | None = None, *, is_confirmed: bool = False, is_quick: bool = False
    ) -> None:
        if isinstance(self.current, TasksScreen):
            self.current.select_task(task, is_quick=is_quick)
        else:
            self.push_screen(TasksScreen(task, rerun, is_confirmed=is_confirmed, is_quick=is_quick))

    def show_results(self, checklist: Checklist, scenario: str = "") -> None:
        self.push_screen(ResultsScreen(checklist, scenario))

    def report_error(self, error: BaseException, source: MessagePump) -> None:
        """Show an error in the footer, and log it once per code location.

        A screen or dialog that failed before it was mounted is closed, because its keys may not work.
        """
        frames = traceback.extract_tb(error.__traceback__)
        location: tuple[object, ...] = (type(error),)
        if frames:
            location += ((frames[-1].filename, frames[-1].lineno),)
        is_new = location not in self.error_places
        if is_new:
            self.error_places.add(location)
            LOG.error("UI error", exc_info=error)
        if isinstance(source, ConsoleScreen | Overlay) and not source.is_mounted:
            self.call_later(source.close)
        if is_new or not self.notice[0]:  # A recurring error must not hide other notices.
            text = f"error, see {LOG_FILE}: {type(error).__name__}: {error}"
            if has_source_changed():
                text = RESTART_MESSAGE
            with contextlib.suppress(Exception):  # The footer itself may be broken. The error is already logged.
                self.show_notice(text, "bad")

    # Intents

    @on(Notice)
    def _handle_notice(self, message: Notice) -> None:
        self.show_notice(message.text, message.tone)

    @on(Intent)
    def _handle_intent(self, message: Intent) -> None:
        if self._feed is not None:
            self._feed.note_input()
        self.operator.run_intent(message)

    @on(CommandEntered)
    async def _handle_command(self, message: CommandEntered) -> None:
        if self._feed is not None:
            self._feed.note_input()
        await run_command(self, message.text)

    # Actions

    def defer_for_key(self) -> None:
        """Ask the session to delay processing observations so that a pending key press is handled first."""
        if self.session is not None:
            self.session.defer_for_key()

    def pull_kill_switch(self) -> None:
        """Revert all faults. Safe to call from any thread, even while the event loop is busy."""
        if self._kill_path is not None:
            self._kill_path.pull_switch()

    def action_kill(self) -> None:
        self.operator.pull_kill_switch()

    def action_quit(self) -> None:  # type: ignore[override]
        self.operator.quit()

    def action_copy_or_quit(self) -> None:
        if not self.copy_marked() and "quit" not in self.keymap:  # Custom quit keys replace this one.
            self.operator.quit()

    def refresh_css(self, animate: bool = True) -> None:
        """Reparse the style sheets only if the theme variables have changed."""
        variables = self.get_css_variables()
        if variables != self._css_variables:
            self._css_variables = variables
            super().refresh_css(animate)

    # Exit

    def list_drills(self) -> tuple[DrillEntry, ...]:
        return self._read_drills()

    def start_drill(self, name: str) -> None:
        """Quit the console, reverting its faults, so that the CLI can open the drill."""
        self.chosen_drill = name
        self.operator.quit()

    def quit_and_run(self, arguments: Sequence[str]) -> None:
        if self.is_web:
            self.show_notice("this task cannot start in a browser; run its shell command", "warn")
            return
        self.next_command = tuple(arguments)
        self.operator.quit()

    def close_and_exit(self, reason: str, code: int) -> None:
        """Close the session after a signal or a terminal hangup, then exit with `code`."""
        if not self.shutdown.code:
            self.shutdown.begin(reason, code).add_done_callback(lambda _: self._exit_after_close())

    def _exit_after_close(self) -> None:
        self.shutdown.force_exit()
        self.exit(return_code=self.shutdown.code)

    def panic(self, *renderables: RenderableType) -> None:
        """Set the crash exit code when Textual aborts because one of its threads failed."""
        self.shutdown.code = self.shutdown.code or CRASH_EXIT_CODE
        super().panic(*renderables)

    def note_crash(self) -> None:
        """Save the traceback of an unhandled exception, without local variable values."""
        self.crash = clean_block(traceback.format_exc(limit=-CRASH_TRACEBACK_FRAMES))
        self.shutdown.code = self.shutdown.code or CRASH_EXIT_CODE


def describe_new_incident(before: View, view: View) -> str:
    """Describe the first new incident with a severity above `info`, or return an empty string."""
    known_ids = {i.id for i in before.incidents}
    for incident in view.incidents:
        verdict = view.verdicts.get(incident.id)
        if incident.id not in known_ids and verdict is not None and verdict.severity != "info":
            return f"{verdict.fault} on {incident.component or 'the cluster'}"
    return ""


def build_terminal_sequence(method: str, text: str) -> str:
    """Return the escape sequence for a desktop or bell notification. Control characters are stripped from `text`."""
    if method == "desktop":
        return f"\x1b]9;Chaos Console: {clean_line(text, 200)}\x07"
    return "\x07" if method == "bell" else ""
