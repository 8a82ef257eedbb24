"""Test selecting and copying log text with the keyboard and mouse, including ctrl+c handling.

On the dashboard, enter opens a component's log. There, v starts a selection at the last line.
The arrow keys extend it, g and G move its end to the first and last line, and c copies it.
"""

from pathlib import Path

import pytest
from textual.geometry import Offset
from textual.selection import Selection

from console.model.view import ComponentDetails, TimelineEvent
from console.ui.screens.dashboard import Dashboard
from console.ui.screens.details import DetailsScreen, LogTail
from console.ui.screens.timeline import EventList
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.driving import Driver, open_app
from tests.ui.fake_session import FakeSession

TEXT_COLUMN = 2  # after the border and padding
LONG_LINE = "[WARN] " + " ".join(f"word{n}" for n in range(60))  # wrapped into several rows
LOG = (*(f"line {n}" for n in range(40)), LONG_LINE, "the last line")


class LoggingSession(FakeSession):
    async def inspect_component(self, component: str) -> ComponentDetails:
        return ComponentDetails(component, "docker", LOG)


async def drag(ui: Driver, selector: str, start: tuple[int, int], end: tuple[int, int]) -> None:
    await ui.pilot.mouse_down(selector, offset=start)
    await ui.pilot.hover(selector, offset=end)
    await ui.pilot.mouse_up(selector, offset=end)
    await ui.wait_until_idle()


def find_row(ui: Driver, text: str) -> int:
    return next(y for y, row in enumerate(ui.read_text("#log").splitlines()) if text in row)


@pytest.mark.thorough
@pytest.mark.parametrize("key", ["ctrl+c", "c"])
async def test_keyboard_selection_copies_original_lines(key: str, tmp_path: Path) -> None:
    async with open_app(LoggingSession(), copied_file=tmp_path / "copied.txt") as ui:
        await ui.press("enter", "v", "up", "up")
        assert "paused" in ui.read_text("#log"), "selecting pauses the log"

        await ui.press(key)
        text = f"line 39\n{LONG_LINE}\nthe last line"
        assert ui.app.clipboard == text
        assert (tmp_path / "copied.txt").read_text() == f"{text}\n"
        assert ui.notice.startswith("3 lines copied to the clipboard")
        assert not ui.app.current.selections
        assert "following" in ui.read_text("#log")


@pytest.mark.thorough
async def test_selection_can_shrink_and_extend_beyond_screen() -> None:
    async with open_app(LoggingSession()) as ui:
        await ui.press("enter", "v", "up", "up", "down")
        assert ui.app.current.get_selected_text() == f"{LONG_LINE}\nthe last line"

        await ui.press("g")
        assert ui.app.current.get_selected_text() == "\n".join(LOG)
        assert "line 0" in ui.read_text("#log")

        await ui.press("G")
        assert ui.app.current.get_selected_text() == "the last line"


@pytest.mark.thorough
async def test_mouse_selects_partial_lines() -> None:
    async with open_app(LoggingSession()) as ui:
        await ui.press("enter")
        y = find_row(ui, "line 37")
        # Drag from the "3" of "line 37" to the "e" of "line 38". Both ends are included.
        await drag(ui, "#log", start=(TEXT_COLUMN + len("line "), y), end=(TEXT_COLUMN + len("line") - 1, y + 1))
        assert ui.app.current.get_selected_text() == "37\nline"

        await ui.press("ctrl+c")
        assert ui.app.clipboard == "37\nline"

        # Drag from the top border to the "i" of "line 37".
        await drag(ui, "#log", start=(5, 0), end=(TEXT_COLUMN + 1, y))
        text = ui.app.current.get_selected_text()
        assert text is not None
        assert text.endswith("line 36\nli")

        # Drag across a wrapped line.
        wrapped = find_row(ui, "word1 ")
        await drag(ui, "#log", (TEXT_COLUMN, wrapped), (TEXT_COLUMN + 3, wrapped + 1))
        text = ui.app.current.get_selected_text()
        assert text is not None
        assert LONG_LINE.startswith(text), "no break where the row was wrapped"


@pytest.mark.thorough
async def test_selected_cells_are_highlighted() -> None:
    async with open_app(LoggingSession()) as ui:
        await ui.press("enter")
        log = ui.app.current.query_one(LogTail)
        y = find_row(ui, "line 39")
        plain = log.render_line(y)

        # Select the "39" in "line 39".
        row = log.first_row + y - 1  # Add the scroll offset, and subtract the top border.
        ui.app.current.selections = {log: Selection(Offset(5, row), Offset(7, row))}
        await ui.wait_until_idle()

        marked = log.render_line(find_row(ui, "line 39"))
        assert marked.text == plain.text
        background = {s.text: s.style.bgcolor for s in marked if s.style is not None}
        assert background["39"] != background["line "]


@pytest.mark.thorough
async def test_escape_clears_selection_before_leaving_screen() -> None:
    async with open_app(LoggingSession()) as ui:
        await ui.press("enter", "v", "escape")
        assert not ui.app.current.selections
        assert isinstance(ui.app.screen, DetailsScreen)

        await ui.press("escape")
        assert isinstance(ui.app.screen, Dashboard)


@pytest.mark.thorough
async def test_without_selection_c_shows_hint_and_ctrl_c_quits() -> None:
    async with open_app(LoggingSession()) as ui:
        await ui.press("enter", "c")
        assert "nothing selected" in ui.notice
        assert not ui.session.list_calls("close")

        await ui.press("ctrl+c")
        assert ui.app.shutdown.begun


@pytest.mark.thorough
async def test_ctrl_c_does_not_quit_if_quit_is_rebound() -> None:
    async with open_app(LoggingSession(), keymap={"quit": "ctrl+x"}) as ui:
        await ui.press("ctrl+c")
        assert not ui.app.shutdown.begun
        await ui.press("ctrl+x")
        assert ui.app.shutdown.begun


@pytest.mark.thorough
async def test_timeline_selection_survives_events_but_not_filter_change() -> None:
    view = fakes.build_detected()
    async with open_app(view=view) as ui:
        await ui.press("t", "v")  # Open the timeline, and select its last event.
        marked = ui.app.current.get_selected_text()
        assert marked is not None
        assert marked.endswith(view.timeline[-1].text)

        new_event = TimelineEvent(view.now, "docker", "something new", "info")
        await ui.show(replace(view, timeline=(*view.timeline, new_event)))
        assert ui.app.current.get_selected_text() == marked

        ui.app.current.query_one(EventList).set_filter("new")
        await ui.wait_until_idle()
        assert not ui.app.current.selections
