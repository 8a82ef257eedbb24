"""The base class of dialogs: an opaque box over a screen that receives all keys except the kill switch."""

from __future__ import annotations

from typing import Protocol, cast

from textual.app import ComposeResult
from textual.message import Message
from textual.reactive import reactive
from textual.widget import Widget

from console.model.view import View
from console.ui.base_app import BaseApp
from console.ui.host import BLANK_VIEW
from console.ui.keys import Where, build_bindings
from console.ui.styled_text import EMPTY_LINE, Line, line
from console.ui.terminal.error_boundary import ErrorBoundary
from console.ui.widgets.listing import Listing, Row


class OverlayHost(Protocol):
    """The screen under a dialog."""

    overlay: Overlay | None

    @property
    def is_removed(self) -> bool:
        """Whether the screen is closed."""

    async def open_overlay(self, overlay: Overlay) -> None:
        """Show a dialog in place of an open one."""

    def close_overlay(self) -> None:
        """Close the dialog."""

    def refresh_chrome(self) -> None:
        """Update header and footer."""

    def post_message(self, message: Message) -> bool:
        """Post a message that outlives the dialog."""


class Sheet(Listing):
    """The framed list inside a dialog; the dialog provides its rows and titles."""

    @property
    def shows_focus(self) -> bool:
        return True  # a dialog always receives the keys, directly or through its input line

    @property
    def owner(self) -> Overlay:
        """The dialog around it."""
        return cast("Overlay", self.parent)

    def build_rows(self, columns: int) -> list[Row]:
        return self.owner.build_rows(columns)

    def build_heading(self) -> Line:
        return line((self.owner.get_title(), "title-focus"))

    def build_footer(self) -> Line:
        return self.owner.build_footer() or super().build_footer()


class Overlay(ErrorBoundary):
    """The base class of all dialogs. An open dialog receives all keys except the priority keys of the app."""

    BINDINGS = build_bindings(Where.DIALOG)
    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)
    columns = 76  # maximum width in cells
    rows = 0  # maximum height in rows; 0: as high as the content
    docked = False  # whether it lies at the bottom of the screen, over the whole width
    host: OverlayHost  # the screen under the dialog, which sets this when it opens the dialog

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002
        super().__init__(id=id, classes="overlay")
        self.sheet = Sheet()  # an attribute, because a last key may arrive while the dialog is being removed

    @property
    def is_modal(self) -> bool:
        """True, so that Textual looks for key bindings no further than this dialog."""
        return True

    @property
    def console(self) -> BaseApp:
        """The app, with the interface that dialogs use."""
        return cast(BaseApp, self.app)

    @property
    def is_open(self) -> bool:
        """True until the dialog or its screen is closed. Keys and answers may still arrive after that."""
        return self.host.overlay is self and not self.host.is_removed

    def close(self) -> None:
        """Close this dialog, if it is still open."""
        if self.is_open:
            self.host.close_overlay()

    # for subclasses

    @property
    def can_arm(self) -> bool:
        """True if the key that arms the console works in this dialog."""
        return False

    def get_title(self) -> str:
        """Return the title in the upper border."""
        return ""

    def build_rows(self, columns: int) -> list[Row]:  # noqa: ARG002
        """Return the rows of the dialog."""
        return []

    def build_footer(self) -> Line:
        """Return the text in the lower border."""
        return EMPTY_LINE

    async def accept(self) -> None:
        """Handle `enter`."""

    async def cancel(self) -> None:
        """Handle `esc`."""
        self.close()

    # layout and drawing

    def compose(self) -> ComposeResult:
        yield self.sheet

    def on_mount(self) -> None:
        self.set_up()
        self.fit_to_screen()

    def set_up(self) -> None:
        """Prepare the dialog once all its widgets are mounted."""

    def fit_to_screen(self) -> None:
        """Fit the size to the content and to the screen."""
        screen = self.app.size
        columns = screen.width if self.docked else min(self.columns, screen.width - 2)
        self.styles.width = columns
        max_height = max(3, screen.height - 2)
        if not self.rows:
            self.styles.height = min(max_height, len(self.build_rows(columns - 4)) + 2)
        else:
            self.styles.height = min(max_height, self.rows)

    def refresh_content(self) -> None:
        """Draw the content again, with a new size if it needs one."""
        if self.is_mounted and self.is_open:
            self.fit_to_screen()
            self.sheet.rebuild()
            self.host.refresh_chrome()

    def watch_view(self) -> None:
        self.refresh_content()

    @property
    def focus_target(self) -> Widget:
        """The widget that receives the keys."""
        return self.sheet

    async def action_accept(self) -> None:
        if self.is_open:
            await self.accept()

    async def action_close(self) -> None:
        if self.is_open:
            await self.cancel()

    def action_less(self) -> None:
        """Lower the selected value by one step, where there is one."""

    def action_more(self) -> None:
        """Raise the selected value by one step, where there is one."""
