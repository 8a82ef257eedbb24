"""The drill screen, which shows the question, timer and hints, and a form for the answer."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from textual import events, on
from textual.app import ComposeResult
from textual.message import Message

from console.model.component import natural_sort_key
from console.model.view import DrillEntry
from console.model.vocabulary import FaultType
from console.ui.formatting import format_clock
from console.ui.keys import Where, build_bindings
from console.ui.markdown import render_markdown
from console.ui.overlays.command import Prompt
from console.ui.screens.base import ConsoleScreen
from console.ui.styled_text import EMPTY_LINE, Line, line, wrap
from console.ui.table import Column, fit_grid
from console.ui.themes import find_style_sheets
from console.ui.widgets.listing import Listing, Row, ViewListing
from console.util.formatting import pluralize


@dataclass(eq=False)
class FieldFilled(Message):
    """Posted when the user saves a form field."""

    name: str
    text: str


class FieldPrompt(Prompt):
    """The prompt for editing one form field.

    Args:
        choices: The allowed values, or empty for free text.
        hint: One line of help.
    """

    def __init__(self, name: str, value: str, hint: str, choices: Sequence[str] = ()) -> None:
        super().__init__(value)
        self.field_name = name
        self.hint = hint
        self.choices = tuple(choices)

    def get_title(self) -> str:
        return self.field_name.capitalize()

    def build_footer(self) -> Line:
        return line(("enter", "key"), (" save", "dim"), (" · ", "faint"), ("esc", "key"), (" cancel", "dim"))

    def build_rows(self, columns: int) -> list[Row]:  # noqa: ARG002
        matching_rows = [
            Row(line((choice, "strong")), choice) for choice in self.choices if self.input.value.lower() in choice
        ]
        return matching_rows or [Row(line((self.hint, "dim")))]

    def on_input_changed(self) -> None:
        self.refresh_content()

    def on_key(self, event: events.Key) -> None:
        """Move through the choices with the up and down keys."""
        moves = {"up": -1, "down": 1}
        if event.key in moves:
            event.stop()
            event.prevent_default()
            self.sheet.move_cursor(moves[event.key])

    async def accept(self) -> None:
        typed_text = self.input.value.strip()
        highlighted_choice = self.sheet.cursor
        text = highlighted_choice if highlighted_choice and typed_text not in self.choices else typed_text
        self.close()
        self.host.post_message(FieldFilled(self.field_name, text))


NO_DRILL = (
    "In a drill, you diagnose a fault on a simulated cluster. Select one below; Enter reverts active faults, closes "
    "this console and starts the drill."
)
DRILL_COLUMNS = (
    Column("title", "DRILL", width=30, keep=100),
    Column("level", "LEVEL", width=12, keep=90),
    Column("best", "BEST", width=5, keep=80, right=True),
    Column("name", "NAME", width=14, keep=70),
)
SUBMIT_KEY = "give"
LITTLE_TIME_S = 60.0
FIELD_HINTS = {
    "kind": "the fault, or none",
    "component": "affected components, comma-separated; empty if none",
    "since": "timeline time (0:42) or time ago (30s)",
    "evidence": "the evidence for your answer",
    "action": "your recommended action",
    "sections": "the sections with a mistake, separated by spaces",
    "repair": "unpause, start, restart or connect, and the component, as in `unpause tikv1`",
}


class DrillQuestion(ViewListing):
    """Displays the drill's question, reading material, hints and result."""

    def __init__(self) -> None:
        super().__init__(id="drill")

    def build_heading(self) -> Line:
        drill = self.view.drill
        return line(("Drill ", "title"), (drill.title, "accent")) if drill is not None else line(("Drill", "title"))

    def build_status(self) -> Line:
        drill = self.view.drill
        if drill is None:
            return EMPTY_LINE
        if drill.points is not None:
            return line((f"{drill.points} points", "strong"))
        if drill.ends is None:
            return line((f"{drill.level} · nothing has happened yet", "dim"))
        remaining_s = max(0.0, drill.ends - self.view.now)
        return line(
            (f"{drill.level} · ", "dim"),
            (f"{format_clock(remaining_s)} left", "warn" if remaining_s < LITTLE_TIME_S else "strong"),
        )

    def build_rows(self, columns: int) -> list[Row]:
        drill = self.view.drill
        if drill is None:
            return [Row(line((part, "dim"))) for part in wrap(NO_DRILL, columns)]

        rows = [line((part, "strong")) for part in wrap(drill.goal, columns)]
        if drill.reading:
            rows += [EMPTY_LINE, *render_markdown(drill.reading, columns)]
        for number, hint in enumerate(drill.hints, 1):
            rows += [line((part, "info")) for part in wrap(f"Hint {number}: {hint}", columns)]
        if drill.points is None and drill.left:
            hints_text = f"{pluralize(drill.left, 'hint')} left, {drill.price} points each"
            rows += [EMPTY_LINE, line(("space", "key"), (f" {hints_text}", "dim"))]
        if drill.said:
            rows += [EMPTY_LINE, *(line((part, "accent")) for part in wrap(drill.said, columns))]
        if drill.points is not None:
            rows += [EMPTY_LINE, *(line((part, "t")) for part in drill.parts)]
            rows += [EMPTY_LINE, *(line((part, "ok")) for part in wrap(drill.learned, columns))]
            if drill.mode:
                reference = f"failure mode {drill.mode}: M lists it, with symptoms and similar modes"
                rows += [line((part, "dim")) for part in wrap(reference, columns)]
        if drill.tools:
            rows += [EMPTY_LINE, line(("for another terminal:", "dim")), *(line((t, "t")) for t in drill.tools)]
        return [Row(r) for r in rows]


class DrillForm(ViewListing):
    """The answer form, or the list of available drills if none is running."""

    BINDINGS = build_bindings(Where.DRILL)

    def __init__(self) -> None:
        super().__init__(id="drill-form")
        self.filled: dict[str, str] = {}
        self.drills: tuple[DrillEntry, ...] | None = None  # the available drills; None until loaded

    @property
    def open_fields(self) -> tuple[str, ...]:
        """The fields that can currently be filled in."""
        drill = self.view.drill
        return () if drill is None or drill.points is not None else drill.asks

    def watch_view(self) -> None:
        self.styles.height = "3fr" if self.view.drill is None else len(self.open_fields) + 3
        self.rebuild()

    def build_heading(self) -> Line:
        return line(("Drills" if self.view.drill is None else "Your answer", "title"))

    def build_rows(self, columns: int) -> list[Row]:
        drill = self.view.drill
        fields = self.open_fields
        if drill is None:
            return self._build_drill_rows(columns)
        if not fields:
            has_ended = drill.points is not None
            message = "The drill has ended." if has_ended else "This drill requires an action, not an answer."
            return [Row(line((message, "dim")))]

        rows = []
        for name in fields:
            value = self.filled.get(name)
            content = (value, "strong") if value else (FIELD_HINTS[name], "faint")
            rows.append(Row(line((f"{name:<10} ", "dim"), content), name))
        return [*rows, Row(line(("submit this answer", "accent")), SUBMIT_KEY)]

    def _build_drill_rows(self, columns: int) -> list[Row]:
        if self.drills is None:
            return [Row(line(("loading…", "dim")))]
        if not self.drills:
            return [Row(line(("No drill is running. Start one with `chaos-console drill run`.", "dim")))]

        table = fit_grid(DRILL_COLUMNS, columns)
        rows = [Row(table.build_header())]
        for drill in self.drills:
            best = ("—", "faint") if drill.best is None else (str(drill.best), "t")
            cells = {
                "title": (drill.title, "strong"),
                "level": (drill.level, "dim"),
                "best": best,
                "name": (drill.name, "dim"),
            }
            rows.append(Row(table.build_row(cells), drill.name))
        return rows

    @property
    def answer_text(self) -> str:
        """The form's content in `:answer` syntax."""
        given_fields = self.filled
        for field_name in ("sections", "repair"):
            if field_name in given_fields and field_name in self.open_fields:
                return given_fields[field_name]

        parts = [f"{given_fields.get('kind', '')} {given_fields.get('component', '')}".strip()]
        for name in ("since", "evidence", "action"):
            if value := given_fields.get(name):
                parts.append(f"{name} {value.replace(';', ',')}")  # a semicolon would start another field
        return "; ".join(parts)

    def action_next(self) -> None:
        """Show the next hint, which costs points."""
        if isinstance(self.screen, DrillScreen) and (demo := self.screen.console.demo) is not None:
            demo.next_chapter()


class DrillScreen(ConsoleScreen):
    CSS_PATH = find_style_sheets("drill")
    BINDINGS = build_bindings(Where.PAIR)
    HAS_FILTER = False
    MAIN_LIST = DrillForm
    PLACES = (Where.DRILL, Where.PAIR, Where.OVER, Where.SCREEN)

    def compose_body(self) -> ComposeResult:
        yield DrillQuestion().data_bind(ConsoleScreen.view)
        yield DrillForm().data_bind(ConsoleScreen.view)

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        if self.view.drill is None:
            return False if action == "next" else super().check_action(action, parameters)
        if action in ("choose", "next") and not self.query_one(DrillForm).open_fields:
            return False
        return super().check_action(action, parameters)

    def set_up(self) -> None:
        super().set_up()
        if self.console.view.drill is None:
            self.run_worker(self._load_drills(), name="drills")

    async def _load_drills(self) -> None:
        form = self.query_one(DrillForm)
        form.drills = await asyncio.to_thread(self.console.list_drills)
        form.rebuild()
        form.move_cursor(1)

    @on(Listing.Chosen)
    async def _open_field(self, message: Listing.Chosen) -> None:
        form = self.query_one(DrillForm)
        demo = self.console.demo
        if self.view.drill is None:
            self.console.start_drill(message.key)
            return
        if message.key != SUBMIT_KEY:
            value = form.filled.get(message.key, "")
            await self.open_overlay(
                FieldPrompt(message.key, value, FIELD_HINTS[message.key], self._list_choices(message.key))
            )
        elif demo is not None:
            self.console.show_notice(demo.answer(form.answer_text), "info")

    def _list_choices(self, field: str) -> tuple[str, ...]:
        if field == "kind":
            return ("none", *(w.value for w in FaultType if w != FaultType.UNKNOWN))
        cluster = self.view.cluster
        known_components = sorted({*cluster.stores, *cluster.members, *cluster.instances}, key=natural_sort_key)
        return tuple(known_components) if field == "component" else ()

    @on(FieldFilled)
    def _fill_field(self, message: FieldFilled) -> None:
        form = self.query_one(DrillForm)
        form.filled[message.name] = message.text
        form.rebuild()
        form.move_cursor(1)
