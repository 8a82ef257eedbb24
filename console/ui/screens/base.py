"""The base class of all screens: header with the kill switch, bars, footer, one dialog at a time, common actions."""

from __future__ import annotations

import os
from abc import abstractmethod
from collections.abc import Mapping
from pathlib import Path
from typing import ClassVar, cast

from textual import events, on
from textual.app import ComposeResult
from textual.reactive import reactive
from textual.screen import Screen
from textual.widget import Widget

from console.model.view import DrillEntry, View
from console.ui.base_app import BaseApp
from console.ui.host import BLANK_VIEW
from console.ui.intent_runner import IntentRunner
from console.ui.keys import Key, Where, apply_keymap, build_bindings, find_key, list_keys
from console.ui.messages import FilterChanged
from console.ui.overlays.base import Overlay
from console.ui.styled_text import EMPTY_LINE
from console.ui.terminal.app import lay_out_now
from console.ui.terminal.error_boundary import ErrorBoundary
from console.ui.widgets.bars import Bars, Footer
from console.ui.widgets.board import Board
from console.ui.widgets.header import Header
from console.ui.widgets.listing import Listing

_INPUT_ACTIONS = frozenset({"command", "filter", "search", "ask", "arm"})


class ScreenApp(BaseApp, inherit_bindings=False):
    """The app as screens and commands use it. `ConsoleApp` knows all screens, and implements the ways between them."""

    operator: IntentRunner
    keymap: Mapping[str, str]
    screenshot_dir: Path
    failure: str  # why there is no session

    @property
    def current(self) -> ConsoleScreen:
        """The screen that is shown."""
        return cast(ConsoleScreen, self.screen)

    def refresh_chrome(self) -> None:
        self.current.refresh_chrome()

    @abstractmethod
    def connect(self) -> None:
        """Connect to the session, unless there is one."""

    @abstractmethod
    def show_screen(self, name: str, initial_row: str = "") -> None:
        """Open a screen by its name."""

    @abstractmethod
    def show_help(self, places: tuple[Where, ...]) -> None:
        """List every key that works in these places."""

    @abstractmethod
    def show_details(self, component: str, *, only_log: bool = False) -> None:
        """Show the details of one component, or its log."""

    @abstractmethod
    async def show_stores(self) -> None:
        """Show the stores on the whole screen."""

    @abstractmethod
    def open_search(self, question: str) -> None:
        """Show the results for these words."""

    @abstractmethod
    def ask_advisor(self, question: str) -> None:
        """Show the advisor's answer to a question."""

    @abstractmethod
    def start_drill(self, name: str) -> None:
        """Close this console and open a drill."""

    @abstractmethod
    def list_drills(self) -> tuple[DrillEntry, ...]:
        """Return the drills that can be started."""


class ConsoleScreen(Screen[None], ErrorBoundary, inherit_bindings=False):
    """The base class of all screens; the app sets `view` on the current one."""

    BINDINGS = build_bindings(Where.SCREEN)
    AUTO_FOCUS = ""
    HAS_STATUS: ClassVar[bool] = False  # its body tells of the check and of disarming, so it has no bars for them
    MAIN_LIST: ClassVar[type[Listing] | None] = None
    PLACES: ClassVar[tuple[Where, ...]] = (Where.OVER, Where.SCREEN)
    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)
    quiet: reactive[int] = reactive(0, repaint=False, init=False)

    def __init__(self) -> None:
        super().__init__()
        self.overlay: Overlay | None = None
        self.initial_row = ""  # the row to select first, once it is loaded
        self._focus_before: Widget | None = None

    @property
    def console(self) -> ScreenApp:
        """The app, with the interface that screens use."""
        return cast(ScreenApp, self.app)

    # for subclasses

    def compose_body(self) -> ComposeResult:
        """Return the widgets between header and footer."""
        yield from ()

    def list_places(self) -> tuple[Where, ...]:
        """Return the places whose keys work here, for footer and help, the most specific first."""
        return self.PLACES

    @property
    def main_list(self) -> Listing | None:
        """The list that `/` filters, if any."""
        return self.query_one(self.MAIN_LIST) if self.MAIN_LIST else None

    @property
    def ticket_id(self) -> str:
        """The id of the selected ticket, or an empty text."""
        return ""

    def get_filter(self) -> str:
        """Return the active filter."""
        return self.main_list.filter_text if self.main_list is not None else ""

    def set_filter(self, filter_text: str) -> None:
        """Filter the main list of this screen."""
        if self.main_list is not None:
            self.main_list.set_filter(filter_text)

    def go_back(self) -> None:
        """Handle `esc` when there is nothing to cancel: clear a filter, then close the screen."""
        if self.get_filter():
            self.set_filter("")
        else:
            self.close()

    def close(self) -> None:
        """Close this screen if it is the one on top. Textual's `dismiss` would close any screen that is on top."""
        if self.app.screen_stack[1:][-1:] == [self]:
            self.dismiss()

    # composing

    def compose(self) -> ComposeResult:
        yield Header().data_bind(ConsoleScreen.view, ConsoleScreen.quiet)
        yield Bars(has_status=self.HAS_STATUS).data_bind(ConsoleScreen.view)
        yield from self.compose_body()
        yield Footer()

    def on_mount(self) -> None:
        self.app.theme_changed_signal.subscribe(self, lambda _: self.apply_theme())
        self.set_up()
        self.call_after_refresh(self.refresh_chrome)

    def on_resize(self, event: events.Resize) -> None:
        """Ignore an outdated size.

        Textual reports every size of a layout to the screen again; two pending ones, as while a window is dragged,
        would trigger each other without end.
        """
        if event.size != self.app.size:
            event.prevent_default()
        elif self.overlay is not None:
            self.call_after_refresh(self.overlay.refresh_content)

    def set_up(self) -> None:
        """Prepare the screen once all its widgets are mounted."""
        if self.main_list is not None:
            self.focus_behind_overlay(self.main_list)

    def apply_theme(self) -> None:
        """Draw frames and colours of a new theme."""
        for board in self.query(Board):
            board.notify_style_update()
            board.rebuild()
            board.refresh()

    def refresh_chrome(self) -> None:
        """Update header and footer after a change of focus, connection or read-only mode."""
        if not self.is_mounted or self.is_removed:
            return
        header = self.query_one(Header)
        header.connected = self.console.connected
        header.failed = bool(self.console.failure)
        header.read_only = self.console.read_only and self.view.playback is None
        header.rebuild()
        footer = self.query_one(Footer)
        footer.show_keys(self.footer_keys(), EMPTY_LINE if self.overlay is None else self.overlay.build_footer())
        footer.show_notice(*self.console.notice)

    def footer_keys(self) -> list[tuple[Key, bool]]:
        """Return the keys for the footer, each once, and whether they work. An open dialog leaves only global keys."""
        shown_keys: dict[str, tuple[Key, bool]] = {}
        places = self.list_places() if self.overlay is None else (Where.APP,)
        for where in places:
            for plain in list_keys(where):
                key = apply_keymap(plain, self.console.keymap)
                off = key.fault and self.view.playback is not None  # hidden, not struck through: a record has no faults
                works = self.check_action(key.action.partition("(")[0], ()) is not False
                if key.show and key.keys and works and not off and key.first_key not in shown_keys:
                    shown_keys[key.first_key] = (key, self.console.is_key_enabled(key))
        return list(shown_keys.values())

    def show_view(self, view: View, quiet: int = 0) -> None:
        """Show this view.

        Args:
            quiet: Seconds without any new observation.
        """
        with self.app.batch_update():
            self.quiet = quiet
            self.view = view

    def update_clock(self, now: float) -> None:
        """Update only the clock in the header."""
        for header in self.query(Header):  # a screen that is still being built has none
            header.show_clock(now)

    def watch_view(self, old: View, new: View) -> None:
        """Pass a new view to the open dialog, and update the footer if other keys work now."""
        if self.overlay is not None:
            self.overlay.view = new
        if (old.read_only, old.playback is None, old.chapter is None) != (
            new.read_only,
            new.playback is None,
            new.chapter is None,
        ):
            self.refresh_chrome()

    def on_descendant_focus(self) -> None:
        self.refresh_chrome()

    @on(FilterChanged)
    def _apply_filter(self, message: FilterChanged) -> None:
        message.stop()
        self.set_filter(message.text)

    # one dialog at a time

    async def open_overlay(self, overlay: Overlay) -> None:
        """Show a dialog in place of an open one. Returns when it has the focus, or is closed already."""
        overlay.host = self
        if self.is_removed:
            return
        before = self.overlay
        self.overlay = overlay
        if before is None:
            self._focus_before = self.focused
        overlay.set_reactive(type(overlay).view, self.view)
        await self.mount(overlay)
        if overlay.is_open:
            lay_out_now(self)  # a list without a size has no rows, and a key may come before the next frame
            overlay.sheet.rebuild()
            self.set_focus(overlay.focus_target)
        if before is not None:  # removed only after the change of focus, which would otherwise go to a pane in between
            await before.remove()

    def focus_behind_overlay(self, widget: Widget) -> None:
        """Give a widget the focus: at once, or when the open dialog closes."""
        if self.overlay is None:
            self.set_focus(widget)
        else:
            self._focus_before = widget

    def close_overlay(self) -> None:
        """Close the dialog and return the focus."""
        if self.overlay is None:
            return
        overlay = self.overlay
        self.overlay = None
        before = self._focus_before
        self.set_focus(before if before is not None and before.is_mounted else None)
        overlay.remove()
        self.refresh_chrome()

    # actions

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:  # noqa: ARG002
        if self.overlay is not None and action in _INPUT_ACTIONS and not (action == "arm" and self.overlay.can_arm):
            return False
        key = find_key(action)
        return None if key is not None and not self.console.is_key_enabled(key) else True

    def on_key(self, event: events.Key) -> None:
        """Unmark with `esc` before it goes back, and show why a fault key does nothing where it is switched off."""
        if event.key == "escape" and self.selections:
            self.clear_selection()
            event.stop().prevent_default()
            return
        for key in (apply_keymap(k, self.console.keymap) for where in self.list_places() for k in list_keys(where)):
            if key.fault and event.key in key.keys.split(",") and not self.console.is_key_enabled(key):
                event.stop()
                self.console.show_notice(self.console.read_only_message, "warn")
                return

    def on_screen_resume(self) -> None:
        """Show at once what happened while another screen was open."""
        if self.is_mounted and self.query(Header):
            self.show_view(self.console.view)
            self.refresh_chrome()

    def action_back(self) -> None:
        if not self.console.operator.cancel_diagnosis():
            self.go_back()

    def action_quit_soft(self) -> None:
        self.console.operator.quit()

    def action_help(self) -> None:
        self.console.show_help(self.list_places())

    async def action_command(self) -> None:
        from console.ui.overlays.command import CommandPrompt

        await self.open_overlay(CommandPrompt())

    async def action_search(self) -> None:
        from console.ui.overlays.command import CommandPrompt

        await self.open_overlay(CommandPrompt("search "))

    async def action_ask(self) -> None:
        from console.ui.overlays.command import CommandPrompt

        await self.open_overlay(CommandPrompt("ask "))

    async def action_filter(self) -> None:
        from console.ui.overlays.command import FilterPrompt

        await self.open_overlay(FilterPrompt(self.get_filter()))

    def action_diagnose(self) -> None:
        self.console.operator.diagnose()

    def action_load(self) -> None:
        self.console.operator.toggle_load()

    def action_check(self) -> None:
        self.console.operator.control_check("")

    async def action_arm(self) -> None:
        from console.ui.overlays.revert import ArmPrompt

        await self.open_overlay(ArmPrompt())

    def action_experiments(self) -> None:
        """Show the experiments. It is an action of its own, because the screen of a run overrides it."""
        self.console.show_screen("experiments")

    def action_show_screen(self, name: str) -> None:
        self.console.show_screen(name)

    def action_other_list(self) -> None:
        self.focus_next(Listing)

    def action_screenshot(self) -> None:
        from console.ui.screen_copies import save_screenshot

        self.console.show_notice(*save_screenshot(self.app, self.console.screenshot_dir))

    def action_theme(self) -> None:
        self.console.switch_theme()

    def action_suspend(self) -> None:
        if os.getpgrp() == os.getsid(0):  # without a shell, nobody could resume a suspended console
            self.console.show_notice("cannot suspend: the console was not started from a shell", "warn")
        else:
            self.app.action_suspend_process()

    def on_header_kill_pressed(self) -> None:
        self.console.operator.pull_kill_switch()
