"""The session summary screen, which is shown at the end of a demo and stays open afterward."""

from textual.app import ComposeResult

from console.model.view import ChapterFocus, View
from console.ui.closing_card import ClosingCard
from console.ui.keys import Key, Where, build_bindings
from console.ui.results.result_lines import draw_result
from console.ui.screen_copies import save_card
from console.ui.styled_text import Line, line
from console.ui.themes import find_style_sheets
from console.ui.widgets.listing import Row, ViewListing
from console.ui.widgets.text_listing import TextListing

from .base import ConsoleScreen
from .kinds import PlayableScreen


class CardText(ViewListing, TextListing):
    """Shows the session summary. The chart fills the remaining rows."""

    def build_heading(self) -> Line:
        return line((ClosingCard(self.view).title, "title-focus"))

    def build_rows(self, columns: int) -> list[Row]:
        return [Row(row) for row in draw_result(ClosingCard(self.view).build_result(), columns, self.body_height)]


class CardScreen(PlayableScreen, inherit_bindings=False):
    CSS_PATH = find_style_sheets("card")
    HAS_FILTER = False
    HAS_STATUS = True
    MAIN_LIST = CardText
    BINDINGS = [*build_bindings(Where.DEMO), *build_bindings(Where.SUMMARY), *build_bindings(Where.SCREEN)]

    def compose_body(self) -> ComposeResult:
        yield CardText().data_bind(ConsoleScreen.view)

    def list_places(self) -> tuple[Where, ...]:
        return (Where.SUMMARY, Where.OVER, *self.list_playing_places(), Where.SCREEN)

    def footer_keys(self) -> list[tuple[Key, bool]]:
        """Omit `space`, because the caption says what it does."""
        return [(key, is_enabled) for key, is_enabled in super().footer_keys() if key.id != "next"]

    def watch_view(self, old: View, new: View) -> None:
        super().watch_view(old, new)
        if old.focus is ChapterFocus.CARD and new.focus not in (ChapterFocus.CARD, None):  # The presenter went back.
            self.close()

    def action_card(self) -> None:
        self.console.show_notice(*save_card(self.console.view, self.console.screenshot_dir))
