"""The part of the app that knows no screen: session, view, notices and theme. Dialogs and widgets use it."""

from __future__ import annotations

import os
from abc import abstractmethod
from collections.abc import Callable
from pathlib import Path

from textual.timer import Timer

from console.model.session_api import Demo, Live, SessionApi, Transport
from console.model.view import View
from console.util.formatting import pluralize
from console.util.safe_output import clean_line

from . import themes
from .keys import Key
from .shutdown import Shutdown
from .status_words import explain_read_only
from .terminal.app import TerminalApp

NOTICE_DURATION_S = {"info": 5.0, "good": 6.0, "warn": 9.0, "bad": 20.0}


class BaseApp(TerminalApp, inherit_bindings=False):
    """Holds the state of the console that screens, dialogs and widgets share."""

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
        # Textual drops all colours for NO_COLOR only if it believes that the terminal's own colours are wanted.
        super().__init__(ansi_color=True if os.environ.get("NO_COLOR") else None)
        self.animation_level = "none"
        self.session: SessionApi | None = None
        self.shutdown = shutdown
        self._read_only = read_only
        self.revert_by_process = revert_by_process
        self.copied_file = copied_file
        self._on_theme = on_theme
        self.notice = ("", "info")  # the message in place of the keys, and its tone
        self._notice_timer: Timer | None = None

    @abstractmethod
    def refresh_chrome(self) -> None:
        """Update header and footer of the screen that is shown."""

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

    def is_key_enabled(self, key: Key) -> bool:
        """Return whether a key works: in read-only mode those that change the system do not."""
        return not (key.fault and self.read_only)

    def show_notice(self, text: str, tone: str = "info", *, keep: bool = False) -> None:
        """Show one message in the footer: for some seconds by its tone, or with `keep` until the next one."""
        if self._notice_timer is not None:
            self._notice_timer.stop()
        self.notice = (clean_line(text, 400), tone)
        self.refresh_chrome()
        self._notice_timer = None if keep else self.set_timer(NOTICE_DURATION_S.get(tone, 6.0), self.clear_notice)

    def clear_notice(self) -> None:
        """Show the keys in the footer again."""
        self.notice = ("", "info")
        if self.is_running:  # the timer may fire while the app closes
            self.refresh_chrome()

    def copy_marked(self) -> bool:
        """Copy what is marked on the screen, and unmark it. Returns False if nothing is marked."""
        text = self.screen.get_selected_text()
        if not text:
            return False
        from .screen_copies import copy_text

        count = pluralize(text.count("\n") + 1, "line")
        self.show_notice(f"{count} {copy_text(self, text, self.copied_file)}", "good")
        self.screen.clear_selection()
        return True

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
        """Exit the app; the session is closed already."""
        self.exit(return_code=self.shutdown.choose_exit_code(None))
