"""What surrounds the body of a screen: the header, the bars, the footer with its keys, and a dialog."""

from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import ClassVar, cast

from textual import events, on
from textual.app import ComposeResult
from textual.css.query import NoMatches
from textual.reactive import reactive
from textual.screen import Screen
from textual.widget import Widget

from console.model.results.checklist import Checklist, Skip
from console.model.view import View
from console.ui.base_app import BaseApp
from console.ui.host import BLANK_VIEW
from console.ui.key_hints import DASHBOARD_HINTS, DISCONNECTED_HINTS, list_idle_keys
from console.ui.keys import Key, Where, apply_keymap, find_key, list_keys
from console.ui.messages import FilterChanged
from console.ui.overlays.base import Overlay
from console.ui.styled_text import EMPTY_LINE
from console.ui.terminal.app import lay_out_now
from console.ui.terminal.arrival import Question
from console.ui.terminal.error_boundary import ErrorBoundary
from console.ui.widgets.bars import Bars, Footer, NoticeBar
from console.ui.widgets.board import Board
from console.ui.widgets.header import Header
from console.ui.widgets.listing import Listing
from console.util.structs import replace

_INPUT_ACTIONS = frozenset({"command", "filter", "search", "ask", "arm"})
_TEST_ACTIONS = frozenset({"rerun", "stop_test", "fast_forward"})


def _list_test_actions(checklist: Checklist | None) -> tuple[str, ...]:
    """Return the actions that apply to a test in its current state."""
    if checklist is None or checklist.is_stopping:
        return ()
    if checklist.is_running:
        return ("stop_test", "fast_forward") if checklist.can_fast_forward else ("stop_test",)
    return ("rerun",) if checklist.list_failures() else ()


def _label_rerun(key: Key, checklist: Checklist | None) -> Key:
    if key.id != "rerun" or checklist is None:
        return key
    if checklist.can_rerun_with_fix:
        return replace(key, label="rerun with fix")
    return replace(key, label="run the rest") if any(row.skip is Skip.UNREACHED for row in checklist.rows) else key


def _list_modes(view: View) -> tuple[bool, ...]:
    return view.read_only, view.playback is None, view.chapter is None, view.is_hidden_by_task


class FramedScreen(Screen[None], ErrorBoundary, inherit_bindings=False):
    """A screen with a header, bars and a footer.

    The app sets `view` on the current screen. A subclass yields its widgets from `compose_body`, binds them to `view`
    with `data_bind`, and lists its key scopes in `PLACES`. A screen hosts at most one dialog at a time.
    """

    AUTO_FOCUS = ""
    HAS_STATUS: ClassVar[bool] = False  # The body shows the check and disarmed state, so hide those bars.
    HAS_FILTER: ClassVar[bool] = True  # `/` filters something here.
    MAIN_LIST: ClassVar[type[Listing] | None] = None
    PLACES: ClassVar[tuple[Where, ...]] = (Where.OVER, Where.SCREEN)
    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)
    quiet: reactive[int] = reactive(0, repaint=False, init=False)

    def __init__(self) -> None:
        super().__init__()
        self.overlay: Overlay | None = None
        self.posed_question: Question | None = None
        self.initial_row = ""  # The row to select once the data has loaded.
        self._idle_keys = list_idle_keys(BLANK_VIEW)
        self._focus_before: Widget | None = None

    @property
    def console(self) -> BaseApp:
        return cast(BaseApp, self.app)

    # Subclass hooks

    def compose_body(self) -> ComposeResult:
        """Yield the widgets between the header and footer."""
        yield from ()

    def list_places(self) -> tuple[Where, ...]:
        """Return the active key scopes for the footer and help screen, most specific first."""
        return self.PLACES

    @property
    def main_list(self) -> Listing | None:
        """The list that `/` filters, if any. A key can arrive while the screen has no widgets."""
        return self.query_one_optional(self.MAIN_LIST) if self.MAIN_LIST else None

    @property
    def ticket_id(self) -> str:
        """The ID of the selected ticket, or an empty string."""
        return ""

    @property
    def checklist(self) -> Checklist | None:
        """The test that this screen shows."""
        return None

    def find_subject(self) -> View | str | None:
        """Return the view or the title for the header, unless this screen is about the session's own cluster."""
        task = self.view.background_task
        if task is None or self.view.needs_attention:
            return None
        return self.view.task_view or task.heading

    def get_filter(self) -> str:
        return self.main_list.filter_text if self.main_list is not None else ""

    def set_filter(self, filter_text: str) -> None:
        """Filter the main list of this screen."""
        if self.main_list is not None:
            self.main_list.set_filter(filter_text)

    def go_back(self) -> None:
        """Handle `esc` when there is nothing to cancel: clear the filter if there is one, or else close the screen."""
        if self.get_filter():
            self.set_filter("")
        else:
            self.close()

    def close(self) -> None:
        """Close this screen if it is on top. Textual's `dismiss` alone would close whichever screen is on top."""
        stack = self.app.screen_stack
        if len(stack) > 1 and stack[-1] is self:  # The bottom screen is never closed.
            self.console.dismiss_notice()
            self.dismiss()

    # Composition

    def compose(self) -> ComposeResult:
        yield Header(self.find_subject).data_bind(FramedScreen.view, FramedScreen.quiet)
        yield Bars(self.find_subject, has_status=self.HAS_STATUS).data_bind(FramedScreen.view)
        yield from self.compose_body()
        yield Footer()
        yield NoticeBar()

    def on_mount(self) -> None:
        self.console.dismiss_notice()
        self.app.theme_changed_signal.subscribe(self, lambda _: self.apply_theme())
        self.set_up()
        self.pose_question()
        self.call_after_refresh(self.refresh_chrome)

    def on_unmount(self) -> None:
        self.app.theme_changed_signal.unsubscribe(self)  # The subscription would keep the screen and its view alive.

    def on_resize(self, event: events.Resize) -> None:
        """Ignore outdated resize events.

        Textual posts a resize event back to the screen for each layout. Two pending sizes, which can occur while a
        window is being dragged, would trigger each other forever.
        """
        if event.size != self.app.size:
            event.prevent_default()
        elif self.overlay is not None:
            self.call_after_refresh(self.overlay.refresh_content)

    def load_in_background(self, load: Callable[[], Awaitable[None]], name: str) -> None:
        """Run `load` in a worker, and cancel the previous worker with the same name."""
        # Pass a function, because a coroutine that is canceled before it starts would never be awaited.
        work = partial(self.load_unless_closed, load)
        self.run_worker(work, name=name, group=name, exclusive=True)  # type: ignore[arg-type]

    async def load_unless_closed(self, load: Callable[[], Awaitable[None]]) -> None:
        """Run `load`, and ignore a missing widget if the screen has been closed.

        Textual removes a screen's widgets before it cancels the screen's workers, so `load` may still be running.
        """
        try:
            await load()
        except NoMatches:
            if not self.is_removed:
                raise

    def set_up(self) -> None:
        """Prepare the screen once all its widgets are mounted."""
        if self.main_list is not None:
            self.focus_behind_overlay(self.main_list)

    def apply_theme(self) -> None:
        """Redraw borders and colors after a theme change."""
        for board in self.query(Board):
            board.notify_style_update()
            board.rebuild()
            board.refresh()

    def refresh_chrome(self) -> None:
        """Update the header and footer after a change in focus, connection state or read-only mode."""
        if not self.is_mounted or self.is_removed:
            return
        header = self.query_one(Header)
        header.connected = self.console.connected
        header.failed = bool(self.console.failure)
        header.read_only = self.console.read_only and self.view.playback is None
        header.rebuild()
        footer = self.query_one(Footer)
        footer.show_keys(self.footer_keys(), EMPTY_LINE if self.overlay is None else self.overlay.build_footer())
        self.query_one(NoticeBar).show_notice(*self.console.notice, has_dialog=self.overlay is not None)

    def footer_keys(self) -> list[tuple[Key, bool]]:
        """Return unique (key, enabled) pairs for the footer. While a dialog is open, only global keys are listed."""
        shown_keys: dict[str, tuple[Key, bool]] = {}
        places = self.list_places() if self.overlay is None else (Where.APP,)
        for key in self._iterate_keys(places):
            if key.footer_rank and key.keys and key.first_key not in shown_keys and self._is_useful(key, places):
                shown_keys[key.first_key] = (key, self.console.is_key_enabled(key))
        return list(shown_keys.values())

    def _is_useful(self, key: Key, places: tuple[Where, ...]) -> bool:
        if self.console.failure:
            return key.id in DISCONNECTED_HINTS
        if key.where is Where.SCREEN and key.id in DASHBOARD_HINTS and Where.DASHBOARD not in places:
            return False
        if (key.where, key.id) in self._idle_keys or (key.id == "filter" and not self.HAS_FILTER):
            return False
        action_name, _, _ = key.action.partition("(")
        return self.check_action(action_name, ()) is not False

    def _iterate_keys(self, places: tuple[Where, ...]) -> Iterator[Key]:
        """Yield the keys of the given scopes, with the operator's keymap applied."""
        for where in places:
            for key in list_keys(where):
                yield apply_keymap(_label_rerun(key, self.checklist), self.console.keymap)

    def show_view(self, view: View, quiet: int = 0) -> None:
        """Display a view.

        Args:
            quiet: Seconds since the last observation.
        """
        with self.app.batch_update():
            self.quiet = quiet
            self.view = view

    def update_clock(self, now: float) -> None:
        """Update only the clock in the header."""
        for header in self.query_children(Header):  # A screen that is still being built has no header.
            header.show_clock(now)

    def watch_view(self, old: View, new: View) -> None:
        """Pass the view to the open dialog, and update the footer if the available keys have changed."""
        if self.overlay is not None:
            self.overlay.view = new
        idle_keys = list_idle_keys(new)
        if idle_keys != self._idle_keys or old.checklist is not new.checklist or _list_modes(old) != _list_modes(new):
            self._idle_keys = idle_keys
            self.refresh_chrome()

    def on_descendant_focus(self) -> None:
        self.refresh_chrome()

    @on(FilterChanged)
    def _apply_filter(self, message: FilterChanged) -> None:
        message.stop()
        self.set_filter(message.text)

    # Dialogs

    def pose_question(self) -> None:
        """Accept a confirmation only if it arrives after the next frame. Call this when `enter` gets a new meaning."""
        self.posed_question = Question(self)

    def set_focus(self, widget: Widget | None, scroll_visible: bool = True, from_app_focus: bool = False) -> None:
        """Move the focus, but never out of an open dialog."""
        if self.overlay is None or (widget is not None and self.overlay in widget.ancestors_with_self):
            super().set_focus(widget, scroll_visible, from_app_focus)

    def is_behind_dialog(self, x: int, y: int) -> bool:
        """Return whether an open dialog blocks a click here. The header and footer keep the kill switch usable."""
        if self.overlay is None:
            return False
        usable = (self.overlay, *self.query_children(Header), *self.query_children(Footer))
        return not any(widget.region.contains(x, y) for widget in usable)

    async def open_overlay(self, overlay: Overlay) -> None:
        """Open a dialog, replacing any open one. Returns once it has focus or has already been closed."""
        overlay.host = self
        if self.is_removed:
            return
        before = self.overlay
        self.overlay = overlay
        if before is None:
            self._focus_before = self.focused
            self.console.dismiss_notice()
        overlay.set_reactive(type(overlay).view, self.view)
        await self.mount(overlay)
        if overlay.is_open:
            lay_out_now(self)  # A key may arrive before the next frame, and a list has no rows until it has a size.
            overlay.sheet.rebuild()
            self.set_focus(overlay.focus_target)
            self.pose_question()
        if before is not None:  # Remove it after moving focus, or a pane would briefly get focus.
            await before.remove()

    def focus_behind_overlay(self, widget: Widget) -> None:
        """Focus a widget now, or when the open dialog closes."""
        if self.overlay is None:
            self.set_focus(widget)
        else:
            self._focus_before = widget

    def close_overlay(self) -> None:
        """Close the dialog and restore the previous focus."""
        if self.overlay is None:
            return
        overlay = self.overlay
        self.overlay = None
        before = self._focus_before
        self.set_focus(before if before is not None and before.is_mounted else None)
        overlay.remove()
        self.refresh_chrome()

    # Keys

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:  # noqa: ARG002
        """Return True to enable an action, None to show it as disabled, or False to hide it."""
        if self.overlay is not None and action in _INPUT_ACTIONS:
            can_arm = action == "arm" and self.overlay.can_arm
            if not can_arm:
                return False
        is_test_usable = self.overlay is None and self.view.playback is None
        if action in _TEST_ACTIONS and not (is_test_usable and action in _list_test_actions(self.checklist)):
            return False
        key = find_key(action)
        if key is not None and not self.console.is_key_enabled(key):
            return None
        return True

    def on_key(self, event: events.Key) -> None:
        """Clear the text selection on `esc` instead of going back, and show a notice for a disabled fault key."""
        if event.key == "escape" and self.selections:
            self.clear_selection()
            event.stop().prevent_default()
            return
        for key in self._iterate_keys(self.list_places()):
            if key.changes_cluster and event.key in key.keys.split(",") and not self.console.is_key_enabled(key):
                event.stop()
                self.console.show_notice(self.console.disabled_key_message, "warn")
                return

    def on_screen_resume(self) -> None:
        """Show the latest view immediately when this screen becomes active again."""
        if self.is_mounted and self.query(Header):
            self.show_view(self.console.view)
            self.pose_question()
            self.refresh_chrome()
