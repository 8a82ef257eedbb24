"""The prompts at the bottom of the screen: the command prompt with completion, and the filter prompt."""

from textual import events
from textual.app import ComposeResult
from textual.geometry import Region
from textual.widget import Widget
from textual.widgets import Input

from console.model.session.theme_names import THEME_NAMES
from console.ui.commands import (
    Problem,
    Suggestion,
    find_command_key,
    find_common_start,
    parse_command,
    suggest_completions,
)
from console.ui.messages import CommandEntered, FilterChanged
from console.ui.styled_text import Line, count_cells, fit_words, join_parts, line, pad
from console.ui.terminal.error_boundary import ErrorBoundary
from console.ui.widgets.listing import Row

from .base import Overlay

MAX_ROWS_SHOWN = 8
WORD_WIDTH = 26
ACTING_WITH_TEXT = ("arm", "ask", "check")  # Without an argument, these only open a dialog or a screen.


class LineInput(Input, ErrorBoundary):
    """An input field whose cursor does not blink, so that an idle prompt writes nothing to the terminal."""

    def __init__(self, value: str = "") -> None:
        super().__init__(value, select_on_focus=False, compact=True)
        self.cursor_blink = False

    def on_paste(self) -> None:
        self.call_after_refresh(self._scroll_to_cursor)  # `Input` scrolls before it has laid out the new text.

    def _scroll_to_cursor(self) -> None:
        column = count_cells(self.value[: self.cursor_position])
        self.scroll_to_region(Region(column, 0, 1, 1), force=True, animate=False)

    def on_unmount(self) -> None:
        self.screen.text_selection_started_signal.unsubscribe(self)  # `Input` never ends its subscription.


class Prompt(Overlay):
    """A dialog with an input field below its list."""

    docked = True

    def __init__(self, value: str = "") -> None:
        super().__init__()
        self.input = LineInput(value)

    def compose(self) -> ComposeResult:
        yield from super().compose()
        yield self.input

    @property
    def focus_target(self) -> Widget:
        return self.input

    def set_up(self) -> None:
        self.add_class("prompt")
        self.sheet.can_focus = False

    def fit_to_screen(self) -> None:
        super().fit_to_screen()
        rows = len(self.build_rows(self.app.size.width - 4))
        # The border and the input field add three rows. Keep the header visible.
        self.styles.height = min(min(MAX_ROWS_SHOWN, max(1, rows)) + 3, self.app.size.height - 1)

    async def on_input_submitted(self, event: Input.Submitted) -> None:
        event.stop()
        await self.action_accept()


class CommandPrompt(Prompt):
    """The `:` prompt. Tab completes. Up and down select a suggestion, or browse the history if the input is empty."""

    history: list[str] = []  # Shared within the process, oldest first.

    def __init__(self, value: str = "") -> None:
        super().__init__(value)
        self.suggestions: list[Suggestion] = []
        self._history_steps = 0  # How far back in the history the input is.
        self._theme_before = ""

    def set_up(self) -> None:
        super().set_up()
        self._theme_before = self.app.theme
        self.suggestions = suggest_completions(self.input.value, self.view)

    def get_title(self) -> str:
        return "Command"

    def build_footer(self) -> Line:
        parts = [
            line(("enter", "key"), (" run", "dim")),
            line(("tab", "key"), (" complete", "dim")),
            line(("↑↓", "key"), (" choose, history", "dim")),
            line(("esc", "key"), (" close", "dim")),
        ]
        return join_parts(parts, 60)

    def build_rows(self, columns: int) -> list[Row]:
        if not self.suggestions:
            problem = parse_command(self.input.value, self.view)
            message = problem.reason if isinstance(problem, Problem) else "enter to run"
            return [Row(fit_words(message, columns, "warn" if isinstance(problem, Problem) else "ok"))]
        return [
            Row(
                line(*pad(line((s.word, "strong")), WORD_WIDTH), *fit_words(s.hint, columns - WORD_WIDTH, "dim")),
                s.line,
            )
            for s in self.suggestions
        ]

    def on_input_changed(self) -> None:
        self.suggestions = suggest_completions(self.input.value, self.view)
        self._preview_theme()
        self.refresh_content()

    def _preview_theme(self) -> None:
        """Preview the theme while `theme NAME` is being typed."""
        verb, _, name = self.input.value.partition(" ")
        if verb == "theme" and name in THEME_NAMES:
            self.console.preview_theme(name)
        elif self.app.theme != self._theme_before:
            self.console.preview_theme(self._theme_before)

    def on_key(self, event: events.Key) -> None:
        """Handle the navigation and completion keys."""
        moves = {"up": -1, "down": 1, "ctrl+p": -1, "ctrl+n": 1}
        is_right_at_end = event.key == "right" and self._at_end
        if event.key in moves:
            event.stop()
            event.prevent_default()
            self._move_or_browse(moves[event.key])
        elif event.key == "tab" or is_right_at_end:
            event.stop()
            event.prevent_default()
            self._complete_input()

    @property
    def _at_end(self) -> bool:
        return self.input.cursor_position == len(self.input.value)

    def _move_or_browse(self, direction: int) -> None:
        """Move through the suggestions or the history. `direction` is -1 for up and 1 for down.

        Up on an empty input enters the history, and moving down past its newest entry leaves it.
        """
        into_history = not self.input.value and self.history and direction < 0
        if into_history or self._history_steps:
            self._history_steps = max(0, min(len(self.history), self._history_steps - direction))
            self._set_input(self.history[-self._history_steps] if self._history_steps else "")
        else:
            self.sheet.move_cursor(direction)

    def _complete_input(self) -> None:
        """Complete the input to the suggestions' common prefix, or else to the selected suggestion."""
        common_start = find_common_start([s.line for s in self.suggestions])
        if len(self.suggestions) == 1:
            self._set_input(common_start + " ")
        elif len(common_start) > len(self.input.value):
            self._set_input(common_start)
        elif self.sheet.cursor:
            self._set_input(self.sheet.cursor + " ")

    def _set_input(self, text: str) -> None:
        self.input.value = text
        self.input.cursor_position = len(text)

    def _resolve_line(self) -> str:
        """Return the typed line, or the selected suggestion if the input is only the start of it."""
        typed_text = self.input.value.strip()
        is_partial = typed_text and isinstance(parse_command(typed_text, self.view), Problem)
        # A row's key is its full completed line.
        return self.sheet.cursor if is_partial and self.sheet.cursor.startswith(typed_text) else typed_text

    @property
    def only_navigates(self) -> bool:
        command = parse_command(self._resolve_line(), self.view)
        if isinstance(command, Problem):
            return True
        if command.verb in ACTING_WITH_TEXT and command.text:
            return False
        key = find_command_key(command.verb)
        return key is not None and key.only_navigates

    async def accept(self) -> None:
        """Run the typed command, or the selected suggestion if the input is only the start of it.

        A suggestion that is not a valid command yet is put in the input instead, and the prompt stays open.
        """
        typed_text = self._resolve_line()
        is_suggestion = bool(typed_text) and typed_text == self.sheet.cursor
        if is_suggestion and isinstance(parse_command(typed_text, self.view), Problem):
            self._set_input(typed_text + " ")
            return
        self.close()
        if typed_text:
            if not self.history or self.history[-1] != typed_text:
                self.history.append(typed_text)
            self.host.post_message(CommandEntered(typed_text))

    async def cancel(self) -> None:
        if self.app.theme != self._theme_before:
            self.console.preview_theme(self._theme_before)
        self.close()


class FilterPrompt(Prompt):
    """The `/` prompt, which filters as you type. `enter` keeps the filter and `esc` clears it."""

    @property
    def only_navigates(self) -> bool:
        return True

    def get_title(self) -> str:
        return "Filter"

    def build_footer(self) -> Line:
        return line(("enter", "key"), (" apply", "dim"), (" · ", "faint"), ("esc", "key"), (" clear", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        help_line = "filter rows by text; !text excludes; events also accept from:docker, on:tikv1"
        return [Row(fit_words(help_line, columns, "dim"))]

    def on_input_changed(self) -> None:
        self.host.post_message(FilterChanged(self.input.value))

    async def accept(self) -> None:
        self.close()
        self.host.post_message(FilterChanged(self.input.value))

    async def cancel(self) -> None:
        self.close()
        self.host.post_message(FilterChanged(""))
