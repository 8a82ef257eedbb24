"""The Textual app: it holds the session, hands each view to the current screen and passes intents to the session."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
import os
import traceback
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from pkgutil import resolve_name
from typing import cast

from rich.console import RenderableType
from textual import on
from textual.message_pump import MessagePump
from textual.timer import Timer

from console.extras import load_extra
from console.log import LOG_FILE
from console.model.consistency import CHECKED_COMPONENT
from console.model.own_process import calculate_beat_delay
from console.model.session_api import Demo, Live, SessionApi, Transport
from console.model.text import clean_block, clean_line, pluralize
from console.model.view import DrillEntry, TimelineEvent, View
from console.ui.overlays.base import Overlay
from console.ui.screens.base import ConsoleScreen
from console.ui.screens.dashboard import Dashboard
from console.ui.styled_text import STYLE_NAMES, TEXT_STYLE

from . import themes
from .host import build_blank_view
from .intent_runner import IntentRunner
from .keys import Key, Where, build_bindings, build_textual_keymap
from .kill_path import KillPath
from .messages import CommandEntered, Intent, Notice
from .shutdown import CRASH_EXIT_CODE, Shutdown
from .status_words import explain_read_only
from .terminal.app import TerminalApp
from .themes import find_style_sheets
from .view_feed import CHECK_PERIOD_S, FIRST_CHECK_PERIOD_S, FIRST_CHECKS, ViewFeed

SessionConnector = Callable[[], Awaitable[SessionApi]]
LOG = logging.getLogger(__name__)
NOTICE_DURATION_S = {"info": 5.0, "good": 6.0, "warn": 9.0, "bad": 20.0}
# The screens that open by name, each imported on first use, so that the first paint waits for none. Textual's own
# `SCREENS` would keep one instance of each, and these start anew each time they open.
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


def describe_new_incident(before: View, view: View) -> str:
    """Describe a new incident that is more than informative, or return an empty text."""
    known = {i.id for i in before.incidents}
    for incident in view.incidents:
        verdict = view.verdicts.get(incident.id)
        if incident.id not in known and verdict is not None and verdict.severity != "info":
            return f"{verdict.fault} of {incident.component or 'the cluster'}"
    return ""


def build_terminal_sequence(method: str, text: str) -> str:
    """Return the sequence for the terminal; the text in it is cleaned of control characters."""
    if method == "desktop":
        return f"\x1b]9;Chaos Console: {clean_line(text, 200)}\x07"
    return "\x07" if method == "bell" else ""


class ConsoleApp(TerminalApp, inherit_bindings=False):
    """The full-screen application of the console.

    `session` is a running session, or a function that connects to one after the first paint. `revert_by_process` lets
    another process revert everything, for the case that the event loop does not answer.
    """

    TITLE = "Chaos Console"
    CSS_PATH = find_style_sheets("base", "dashboard", "overlays")
    COMPONENT_CLASSES = {f"{TEXT_STYLE}{name}" for name in STYLE_NAMES}
    BINDINGS = build_bindings(Where.APP)
    ENABLE_COMMAND_PALETTE = False

    def __init__(
        self,
        session: SessionApi | SessionConnector,
        *,
        theme: str | None = None,
        read_only: bool = False,
        screenshot_dir: Path | None = None,
        copied_file: Path | None = None,
        on_theme: Callable[[str], None] | None = None,
        keymap: Mapping[str, str] | None = None,
        placeholder: View | None = None,
        close_deadline_s: float = 30.0,
        revert_by_process: Callable[[], None] = lambda: None,
        fps: float = 1 / CHECK_PERIOD_S,
        columns: Sequence[str] = (),
        notify: str = "off",
        is_ascii: bool = False,
        read_drills: Callable[[], tuple[DrillEntry, ...]] = tuple,
    ) -> None:
        self.view: View = placeholder or build_blank_view("the cluster")
        # Textual drops all colours for NO_COLOR only if it believes that the terminal's own colours are wanted.
        super().__init__(ansi_color=True if os.environ.get("NO_COLOR") else None)
        self.animation_level = "none"
        self.session: SessionApi | None = None
        self.shutdown = Shutdown(close_deadline_s)
        self.operator: IntentRunner = IntentRunner(self)
        self.failure = ""
        self.crash = ""
        self.error_places: set[tuple[object, ...]] = set()  # of the errors that the app has outlived
        self.on_driver: Callable[[], None] = lambda: None  # called once Textual has taken over the terminal
        self._session_source = session
        self._read_only = read_only
        self.revert_by_process = revert_by_process
        self._fps = fps
        self.columns = tuple(columns)
        self._notify = notify
        self.is_ascii = is_ascii  # the driver then writes no other characters
        self._kill_path: KillPath | None = None
        self.screenshot_dir = screenshot_dir or Path.cwd()
        self.copied_file = copied_file
        self._read_drills = read_drills
        self.chosen_drill = ""  # the drill to open once this console has closed
        self._on_theme = on_theme
        self._feed: ViewFeed | None = None
        self.notice = ("", "info")  # the message in place of the keys, and its tone
        self._notice_timer: Timer | None = None
        self.keymap: Mapping[str, str] = keymap or {}
        self.set_keymap(build_textual_keymap(self.keymap))
        for own_theme in themes.ALL_THEMES:
            self.register_theme(own_theme)
        self.theme = themes.choose_theme(theme)
        self._css_variables = self.get_css_variables()
        self.stylesheet.set_variables(self._css_variables)  # the style sheets are read later

    # questions of the screens

    @property
    def connected(self) -> bool:
        """True once the app has a session."""
        return self.session is not None

    @property
    def live(self) -> Live | None:
        """The part of the session that acts on the cluster; None before there is a session and for a record."""
        return self.session.live if self.session is not None else None

    @property
    def transport(self) -> Transport | None:
        """The part of the session that controls a replay; None before there is a session and for a live cluster."""
        return self.session.transport if self.session is not None else None

    @property
    def demo(self) -> Demo | None:
        """The guided demo that is running, if any."""
        return self.session.demo if self.session is not None else None

    @property
    def read_only(self) -> bool:
        """True where no fault may be injected: by option, by the session, or because the session is a record."""
        return self._read_only or self.view.read_only or self.view.playback is not None

    @property
    def read_only_message(self) -> str:
        """The message for an operator who presses a fault key in read-only mode."""
        return explain_read_only(self.view)

    @property
    def current(self) -> ConsoleScreen:
        """The screen that is shown."""
        return cast(ConsoleScreen, self.screen)

    def is_key_enabled(self, key: Key) -> bool:
        """Return whether a key works: in read-only mode those that change the system do not."""
        return not (key.fault and self.read_only)

    # start

    def get_default_screen(self) -> ConsoleScreen:
        return Dashboard()

    def on_mount(self) -> None:
        self.on_driver()
        self._kill_path = KillPath(
            self.operator.pull_kill_switch, lambda: not self.operator.killing, self.revert_by_process
        )
        self.app_resume_signal.subscribe(self, lambda _: self.action_redraw())  # the shell has cleared the screen
        self.call_after_refresh(self.connect)

    def connect(self) -> None:
        """Connect after the first paint, or again after a failure."""
        if self.session is None:
            self.failure = ""
            self.clear_notice()
            self.run_worker(self._connect_session(), name="connect", group="connect", exclusive=True)

    async def _connect_session(self) -> None:
        try:
            session = await self._session_source() if callable(self._session_source) else self._session_source
        except Exception as error:  # noqa: BLE001  (every failure becomes one clear message)
            self.failure = clean_line(str(error) or type(error).__name__, 300)
            remedy = clean_line(getattr(error, "remedy", "") or "r connects again, q quits", 300)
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
        self.run_worker(self._poll_feed(), name="feed", group="feed", exclusive=True)
        self.current.refresh_chrome()
        self.call_after_refresh(self.operator.preload_revert_dialog)
        if self.operator.kill_requested:
            self.operator.pull_kill_switch()

    async def _poll_feed(self) -> None:
        """Draw a newer view as often as there may be one.

        The loop keeps the common beat, which a Textual timer would not.
        """
        period_s = 1 / self._fps
        for number in itertools.count():
            if number < FIRST_CHECKS and self.view.cluster.leader is None:  # the first answers do not wait for a beat
                await asyncio.sleep(FIRST_CHECK_PERIOD_S)
            else:
                await asyncio.sleep(calculate_beat_delay(period_s) if period_s >= CHECK_PERIOD_S else period_s)
            if self.is_exiting:
                return  # the app is exiting and removes its screens
            self.tick()

    def tick(self) -> None:
        """Draw the newest view, if it differs from the one on screen."""
        try:
            frame = self._feed.poll_frame() if self._feed is not None else None
            if frame is not None and frame.clock_only:
                self.current.update_clock(frame.view.now)
            elif frame is not None:
                self._send_notification(describe_new_incident(self.view, frame.view))
                self.view = frame.view
                self.current.show_view(self.view, frame.quiet)
        except Exception as error:  # noqa: BLE001  (the next frame is tried all the same)
            self.handle_error(error)

    def _send_notification(self, news: str) -> None:
        """Send a notification to the terminal, if the settings ask for one."""
        if news and self._notify != "off":
            self.write_sequence(build_terminal_sequence(self._notify, news))

    def show_screen(self, name: str, initial_row: str = "") -> None:
        """Open a screen by its name, unless it is open.

        Args:
            initial_row: The ticket or run to select first.
        """
        kind = (
            resolve_name(f"console.ui.screens.{CORE_SCREENS[name]}")
            if name in CORE_SCREENS
            else load_extra(f"{name} screen")
        )
        if not isinstance(self.current, kind):
            screen = kind()
            screen.initial_row = initial_row
            self.push_screen(screen)

    def open_search(self, question: str) -> None:
        """Open the search screen with the results for these words."""
        from console.ui.screens.search import SearchScreen

        self.push_screen(SearchScreen(question))

    def ask_advisor(self, question: str) -> None:
        """Ask the advisor. The question belongs to the ticket that is selected, if any."""
        kind = load_extra("advice screen")
        if isinstance(self.current, kind):
            self.current.ask_question(question)
        else:
            self.push_screen(kind(question, self.current.ticket_id))

    def show_help(self, places: tuple[Where, ...]) -> None:
        """List every key that works in these places."""
        from console.ui.screens.help import HelpScreen

        self.push_screen(HelpScreen(places))

    def show_details(self, component: str, *, only_log: bool = False) -> None:
        """Show the details of one component, or its log on the whole screen."""
        from console.ui.screens.details import DetailsScreen

        if not self.connected:
            self.show_notice("not connected yet", "warn")
        elif component == CHECKED_COMPONENT and self.view.cluster.consistency is not None:
            self.show_screen("consistency")
        elif not isinstance(self.current, DetailsScreen):
            self.push_screen(DetailsScreen(component, only_log))
        elif (self.current.component, self.current.only_log) != (component, only_log):
            self.switch_screen(DetailsScreen(component, only_log))

    async def show_stores(self) -> None:
        """Return to the dashboard, and show the stores on the whole screen."""
        while not isinstance(self.current, Dashboard):
            await self.pop_screen()
        self.current.zoom_stores()

    def show_notice(self, text: str, tone: str = "info", *, keep: bool = False) -> None:
        """Show one message in the footer: for some seconds by its tone, or with `keep` until the next one."""
        if self._notice_timer is not None:
            self._notice_timer.stop()
        self.notice = (clean_line(text, 400), tone)
        self.current.refresh_chrome()
        self._notice_timer = None if keep else self.set_timer(NOTICE_DURATION_S.get(tone, 6.0), self.clear_notice)

    def clear_notice(self) -> None:
        """Show the keys in the footer again."""
        self.notice = ("", "info")
        if self.is_running:  # the timer may fire while the app closes
            self.current.refresh_chrome()

    def report_error(self, error: BaseException, source: MessagePump) -> None:
        """Show an error in one line, and log it the first time that its place in the code fails.

        A screen or dialog that failed while it was built is closed, because its keys may not work.
        """
        frames = traceback.extract_tb(error.__traceback__)
        place = (type(error), *((frame.filename, frame.lineno) for frame in frames[-1:]))
        is_new = place not in self.error_places
        if is_new:
            self.error_places.add(place)
            LOG.error("an error on the screen", exc_info=error)
        if isinstance(source, ConsoleScreen | Overlay) and not source.is_mounted:
            self.call_later(source.close)
        if is_new or not self.notice[0]:  # an error in every frame must not hide the other notices
            text = f"error, see {LOG_FILE}: {type(error).__name__}: {error}"
            with contextlib.suppress(Exception):  # the footer may be what fails; the log has the error
                self.show_notice(text, "bad")

    # intents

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
        from .command_dispatch import run_command

        if self._feed is not None:
            self._feed.note_input()
        await run_command(self, message.text)

    # actions

    def pull_kill_switch(self) -> None:
        """Revert everything. Works from any thread, even if the event loop is busy."""
        if self._kill_path is not None:
            self._kill_path.pull_switch()

    def action_kill(self) -> None:
        self.operator.pull_kill_switch()

    def action_quit(self) -> None:  # type: ignore[override]
        self.operator.quit()

    def action_copy_or_quit(self) -> None:
        if not self.copy_marked() and "quit" not in self.keymap:  # who has chosen other keys to quit means these alone
            self.operator.quit()

    def copy_marked(self) -> bool:
        """Copy what is marked on the screen, and unmark it. Returns False if nothing is marked."""
        text = self.current.get_selected_text()
        if not text:
            return False
        from .screen_copies import copy_text

        count = pluralize(text.count("\n") + 1, "line")
        self.show_notice(f"{count} {copy_text(self, text, self.copied_file)}", "good")
        self.current.clear_selection()
        return True

    def refresh_css(self, animate: bool = True) -> None:
        """Parse the style sheets again for another theme. They were read with the first one."""
        variables = self.get_css_variables()
        if variables != self._css_variables:
            self._css_variables = variables
            super().refresh_css(animate)

    def switch_theme(self) -> None:
        """Switch to the next theme and save the choice."""
        self.set_theme(themes.find_next_theme(self.theme))

    def preview_theme(self, name: str) -> None:
        """Show a theme without saving the choice."""
        self.theme = themes.choose_theme(name)

    def set_theme(self, name: str) -> None:
        """Switch to a theme and save the choice."""
        self.theme = themes.choose_theme(name)
        if self._on_theme is not None:
            self._on_theme(name)
        self.show_notice(f"theme {name}", "info")

    # exit

    def list_drills(self) -> tuple[DrillEntry, ...]:
        """Return the drills that can be started."""
        return self._read_drills()

    def start_drill(self, name: str) -> None:
        """Close this console, which reverts its faults; the command line then opens the drill."""
        self.chosen_drill = name
        self.operator.quit()

    def exit_console(self) -> None:
        """Exit the app; the session is closed already."""
        self.exit(return_code=self.shutdown.choose_exit_code(None))

    def close_and_exit(self, reason: str, code: int) -> None:
        """Close the session because of a signal or a lost terminal, then exit with this code."""
        if not self.shutdown.code:
            self.shutdown.begin(reason, code).add_done_callback(lambda _: self._exit_after_close())

    def _exit_after_close(self) -> None:
        self.shutdown.force_exit()
        self.exit(return_code=self.shutdown.code)

    def panic(self, *renderables: RenderableType) -> None:
        """Record a crash when Textual gives up because one of its threads failed."""
        self.shutdown.code = self.shutdown.code or CRASH_EXIT_CODE
        super().panic(*renderables)

    def note_crash(self) -> None:
        """Keep the traceback of an unhandled exception, without the values of any variable."""
        self.crash = clean_block(traceback.format_exc(limit=-12))
        self.shutdown.code = self.shutdown.code or CRASH_EXIT_CODE
