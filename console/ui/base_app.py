"""The screen-independent base of the app: session, view, notices and theme. Dialogs and widgets depend on it."""

import asyncio
import os
from abc import abstractmethod
from collections.abc import Callable, Mapping
from functools import cached_property
from pathlib import Path

from textual.timer import Timer

from console.model.session.session_api import Demo, Live, SessionApi, Transport
from console.model.session.tasks import TEST_RUNNING
from console.model.view import View
from console.util.formatting import pluralize
from console.util.safe_output import clean_line

from . import themes
from .key_guard import GuardedApp
from .keys import Key, list_quit_keys
from .shutdown import Shutdown
from .status_labels import explain_read_only
lazy from .clipboard import deliver_copy

NOTICE_DURATION_S = {"info": 5.0, "good": 6.0, "warn": 9.0, "bad": 20.0}


class BaseApp(GuardedApp, inherit_bindings=False):
    """Base app with the state shared by screens, dialogs and widgets."""

    keymap: Mapping[str, str]
    failure: str  # The connection error, if connecting to the session failed.

    def __init__(
        self,
        view: View,
        shutdown: Shutdown,
        *,
        read_only: bool,
        revert_by_process: Callable[[], None],
        copied_file: Path | None,
        on_theme: Callable[[str], None] | None,
    ) -> None:
        self.view = view
        # Textual removes all colors for NO_COLOR only if `ansi_color` is enabled.
        super().__init__(ansi_color=True if os.environ.get("NO_COLOR") else None)
        self.animation_level = "none"
        self.session: SessionApi | None = None
        self.shutdown = shutdown
        self._read_only = read_only
        self.revert_by_process = revert_by_process
        self.copied_file = copied_file
        self._on_theme = on_theme
        self.notice = ("", "info")  # The message above the key hints, and its tone.
        self._notice_timer: Timer | None = None

    @abstractmethod
    def refresh_chrome(self) -> None:
        """Update the header and footer of the current screen."""

    @property
    def connected(self) -> bool:
        """True once the app has a session."""
        return self.session is not None

    @property
    def live(self) -> Live | None:
        """The session's live cluster interface, or None before connecting and during a replay."""
        return self.session.live if self.session is not None else None

    @property
    def transport(self) -> Transport | None:
        """The session's replay controls, or None before connecting and for a live cluster."""
        return self.session.transport if self.session is not None else None

    @property
    def demo(self) -> Demo | None:
        """The guided demo that is running, if any."""
        return self.session.demo if self.session is not None else None

    @property
    def read_only(self) -> bool:
        """Whether fault injection is disabled by an option, by the session, or because this is a replay."""
        return self._read_only or self.view.read_only or self.view.playback is not None

    @property
    def disabled_key_message(self) -> str:
        """The message shown when the operator presses a disabled fault key."""
        return TEST_RUNNING if self.view.is_testing else explain_read_only(self.view)

    @cached_property
    def quit_keys(self) -> frozenset[str]:
        """The keys that the driver delivers behind any backlog."""
        return list_quit_keys(self.keymap)

    def report_ignored_key(self, text: str) -> None:
        self.show_notice(text, "warn")

    def is_key_enabled(self, key: Key) -> bool:
        """Return whether a key is enabled. Fault keys are disabled in read-only mode and during a test."""
        if key.id == "tasks" and self.view.background_task is not None:  # It returns to that task.
            return True
        return not (key.changes_cluster and (self.read_only or self.view.is_testing))

    def show_notice(self, text: str, tone: str = "info", *, keep: bool = False) -> None:
        """Show a message above the footer, for a time set by `tone`. With `keep`, it stays until it is replaced."""
        if self._notice_timer is not None:
            self._notice_timer.stop()
        self.notice = (clean_line(text, 400), tone)
        self.refresh_chrome()
        self._notice_timer = None if keep else self.set_timer(NOTICE_DURATION_S.get(tone, 6.0), self.clear_notice)

    def dismiss_notice(self) -> None:
        """Clear the notice when the user goes elsewhere, unless it reports a failure or was shown with `keep`."""
        text, tone = self.notice
        if text and tone != "bad" and self._notice_timer is not None:
            self.clear_notice()

    def clear_notice(self) -> None:
        self.notice = ("", "info")
        if self.is_running:  # The timer may fire during shutdown.
            self.refresh_chrome()

    def copy_marked(self) -> bool:
        """Copy the selected text and clear the selection. Return False if nothing is selected."""
        text = self.screen.get_selected_text()
        if not text:
            return False
        self.copy_text(text, pluralize(text.count("\n") + 1, "line"))
        self.screen.clear_selection()
        return True

    def copy_text(self, text: str, subject: str) -> None:
        """Copy text to the clipboard and to `copied_file`, and then say where `subject`, such as `3 lines`, went."""

        async def deliver() -> None:
            message, tone = await asyncio.to_thread(deliver_copy, text, self.copied_file)
            self.show_notice(f"{subject} {message}", tone)

        self.copy_to_clipboard(text)
        self.run_worker(deliver())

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

    def exit_console(self) -> None:
        """Exit the app. The session must already be closed."""
        self.exit(return_code=self.shutdown.choose_exit_code(None))
