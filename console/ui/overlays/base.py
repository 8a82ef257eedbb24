"""The base class for dialogs, and the interface that a screen implements to host them."""

from typing import Protocol, cast

from textual import on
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

BORDER_ROWS = 2


class OverlayHost(Protocol):
    overlay: Overlay | None

    @property
    def is_removed(self) -> bool:
        """Whether the screen is closed."""

    async def open_overlay(self, overlay: Overlay) -> None:
        """Open a dialog, replacing any open dialog."""

    def close_overlay(self) -> None:
        """Close the dialog."""

    def refresh_chrome(self) -> None:
        """Update the header and footer."""

    def post_message(self, message: Message) -> bool:
        """Post a message from the screen, so that it is delivered even after the dialog closes."""


class Sheet(Listing):
    """The bordered list inside a dialog. The dialog provides its rows and titles."""

    @property
    def shows_focus(self) -> bool:
        return True  # A dialog always receives keys, directly or through its input field.

    @property
    def owner(self) -> Overlay:
        """The dialog that contains this list."""
        return cast("Overlay", self.parent)

    def build_rows(self, columns: int) -> list[Row]:
        return self.owner.build_rows(columns)

    def build_heading(self) -> Line:
        return line((self.owner.get_title(), "title-focus"))

    def build_footer(self) -> Line:
        return self.owner.build_footer() or super().build_footer()


class Overlay(ErrorBoundary):
    """Base class for dialogs. An open dialog receives all keys except the app's priority keys.

    Subclasses override `get_title`, `build_rows` and `accept`, and call `refresh_content` when their state changes.
    Open a dialog with the screen's `open_overlay`.
    """

    BINDINGS = build_bindings(Where.DIALOG)
    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)
    columns = 76  # Maximum width in cells.
    rows = 0  # Maximum height in rows. 0 fits the content.
    docked = False  # Whether the dialog spans the full width at the bottom of the screen.
    host: OverlayHost  # Set by the screen that opens the dialog.

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002
        super().__init__(id=id, classes="overlay")
        self.sheet = Sheet()  # Stored because a key may still arrive while the dialog is being removed.

    @property
    def is_modal(self) -> bool:
        """Always True, so that Textual does not look for key bindings outside this dialog."""
        return True

    @property
    def console(self) -> BaseApp:
        return cast(BaseApp, self.app)

    @property
    def is_open(self) -> bool:
        """True until the dialog or its screen is closed. Keys and responses may still arrive afterward."""
        return self.host.overlay is self and not self.host.is_removed

    def close(self) -> None:
        """Close this dialog, if it is still open."""
        if self.is_open:
            self.host.close_overlay()

    # Subclass hooks

    @property
    def can_arm(self) -> bool:
        """Whether the key that re-enables fault injection after the kill switch works while this dialog is open."""
        return False

    @property
    def only_navigates(self) -> bool:
        """Whether `accept` changes only what is shown. Otherwise, it needs a deliberate key."""
        return False

    def get_title(self) -> str:
        """Return the title for the top border."""
        return ""

    def build_rows(self, columns: int) -> list[Row]:  # noqa: ARG002
        return []

    def build_footer(self) -> Line:
        """Return the text for the bottom border."""
        return EMPTY_LINE

    async def accept(self) -> None:
        """Handle `enter`."""

    async def cancel(self) -> None:
        """Handle `esc`."""
        self.close()

    # Layout and drawing

    def compose(self) -> ComposeResult:
        yield self.sheet

    def on_mount(self) -> None:
        self.set_up()
        self.fit_to_screen()

    def set_up(self) -> None:
        """Prepare the dialog once all its widgets are mounted."""

    @property
    def max_height(self) -> int:
        """The height that the screen allows, including the border."""
        return max(3, self.app.size.height - 2)

    def fit_to_screen(self) -> None:
        """Size the dialog to its content, limited by the screen size."""
        screen = self.app.size
        columns = screen.width if self.docked else min(self.columns, screen.width - 2)
        self.styles.width = columns
        if not self.rows:
            self.styles.height = min(self.max_height, len(self.build_rows(columns - 4)) + BORDER_ROWS)
        else:
            self.styles.height = min(self.max_height, self.rows)

    def refresh_content(self) -> None:
        """Redraw the dialog, resizing it if needed."""
        if self.is_mounted and self.is_open:
            self.fit_to_screen()
            self.sheet.rebuild()
            self.host.refresh_chrome()

    def watch_view(self) -> None:
        self.refresh_content()

    @property
    def focus_target(self) -> Widget:
        """The widget that gets focus when the dialog opens."""
        return self.sheet

    @on(Listing.Chosen)
    @on(Listing.Moved)
    def _stop_list_message(self, message: Message) -> None:
        message.stop()  # The screen would take it for a message from its own list.

    async def action_accept(self) -> None:
        if self.is_open and (self.only_navigates or await self.console.check_deliberate()):
            await self.accept_if_open()

    async def accept_if_open(self) -> None:
        if self.is_open:
            await self.accept()

    async def action_close(self) -> None:
        if self.is_open:
            await self.cancel()

    def action_less(self) -> None:
        """Decrease the selected value by one step. Does nothing by default."""

    def action_more(self) -> None:
        """Increase the selected value by one step. Does nothing by default."""
