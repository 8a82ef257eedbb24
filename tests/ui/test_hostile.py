"""Test that names, log lines, errors and model output are shown as text and never control the terminal.

`HOSTILE_TEXT` has color and window title escapes, "[bold]" markup, wide characters and a right-to-left override.
`fakes.build_hostile()` puts it in names, events and the diagnosis.
"""

import unicodedata

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from console.model.component import Role
from console.model.servers.state import Instance
from console.model.view import ComponentDetails, TimelineEvent, View
from console.ui.keys import Where
from console.ui.panes.strip import build_event_line
from console.ui.styled_text import get_plain_text, measure_width
from console.ui.widgets.board import Board, find_changed_cells
from console.ui.widgets.header import build_header_fields, compose_header
from console.util.structs import replace

from . import fakes
from .driving import open_app, open_failing_app, read_board
from .fake_session import FakeSession
from .parts import HOSTILE_TEXT

# Unicode control, format, surrogate and private-use characters, and line and paragraph separators.
UNSAFE_CATEGORIES = {"Cc", "Cf", "Cs", "Co", "Zl", "Zp"}


def is_harmless(text: str) -> bool:
    return not {unicodedata.category(ch) for ch in text.replace("\n", "")} & UNSAFE_CATEGORIES


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(80, 24), (120, 40), (200, 60)])
async def test_hostile_text_reaches_no_screen(size: tuple[int, int]) -> None:
    session = FakeSession(fakes.build_hostile(), log=(f"{HOSTILE_TEXT}\x1b[2J[/]\x9b31m", "x" * 5000))
    async with open_app(session, size=size) as ui:
        # Visit the dashboard, diagnosis, faults, fault picker, timeline, incidents and component details.
        for keys in ((), ("5",), ("3",), ("f",), ("escape", "t"), ("escape", "i"), ("escape", "1", "enter")):
            await ui.press(*keys)
            text = ui.screen_text
            assert is_harmless(text)
            assert "\x1b" not in text
            assert all(len(row) <= size[0] for row in text.splitlines())
        assert "[bold]" in ui.screen_text  # markup is shown, not parsed


async def test_a_failure_to_connect_is_cleaned_and_redacted() -> None:
    from console.ui.app import ConsoleApp

    async def connect() -> FakeSession:
        raise OSError(f"cannot reach {HOSTILE_TEXT} with sk-ant-abcdefghijkl")

    app = ConsoleApp(connect, theme="chaos")
    async with app.run_test(size=(120, 40)) as pilot:
        for _ in range(5):
            await pilot.pause()
        shown = "\n".join(read_board(b) for b in app.screen.query(Board))
        assert "NO SESSION" in shown
        assert "cannot reach" in shown
        assert "r reconnect" in shown
        assert "sk-ant" not in shown
        assert is_harmless(shown)


@pytest.mark.thorough
@given(st.text(max_size=80), st.text(max_size=20))
def test_event_lines_are_sanitized(text: str, source: str) -> None:
    assert is_harmless(get_plain_text(build_event_line(TimelineEvent(t=1.0, source=source, text=text, tone="bad"))))


@settings(max_examples=40)
@given(st.text(max_size=40), st.integers(6, 240), st.sampled_from(sorted(fakes.STATES)))
def test_the_header_is_exactly_as_wide_as_the_screen(project: str, columns: int, state: str) -> None:
    view = replace(fakes.STATES[state], project=project)
    row = compose_header(
        build_header_fields(view, connected=True, failed=False, quiet=0, read_only=True),
        kill_style="kill",
        columns=columns,
    )
    assert measure_width(row) == columns
    badge_text, badge_style = row[-1]  # The kill switch badge is never dropped.
    assert badge_style == "kill"
    assert "ctrl+r" in badge_text or "^R" in badge_text


STYLED_SPANS = st.lists(st.tuples(st.text("ab ", max_size=4), st.sampled_from("xy")))  # (text, style)


@pytest.mark.thorough
@given(old_spans=STYLED_SPANS, new_spans=STYLED_SPANS)
def test_changed_range_covers_every_differing_cell(old_spans, new_spans) -> None:
    old_row = tuple((text, style) for text, style in old_spans if text)
    new_row = tuple((text, style) for text, style in new_spans if text)

    changed_range = find_changed_cells(old_row, new_row)

    old_cells = [(character, style) for text, style in old_row for character in text]
    new_cells = [(character, style) for text, style in new_row for character in text]
    if len(old_cells) != len(new_cells):  # Rows of different widths are redrawn in full.
        return

    for column, old_cell in enumerate(old_cells):
        if old_cell != new_cells[column]:
            assert changed_range is not None
            assert changed_range[0] <= column < changed_range[1]


@pytest.mark.thorough
async def test_unknown_container_does_not_break_the_screen() -> None:
    base = fakes.build_view()
    unknown = Instance("weird", "weird", Role.OTHER, "removed")
    broken = replace(
        base.cluster, instances={**base.cluster.instances, "weird": unknown, "tikv0": replace(unknown, service="tikv0")}
    )
    async with open_app(view=replace(base, cluster=broken)) as ui:
        await ui.press("v")  # Show the topology as a table.
        assert "removed" in ui.read_text("#topology")
        assert Where.TOPOLOGY in ui.app.current.list_places(), "the topology keys are still active"


@pytest.mark.thorough
async def test_hostile_details_are_sanitized() -> None:
    class HostileSession(FakeSession):
        async def inspect_component(self, component: str) -> ComponentDetails:
            return ComponentDetails(component, HOSTILE_TEXT, (HOSTILE_TEXT * 3,), "", ((HOSTILE_TEXT, HOSTILE_TEXT),))

    async with open_app(HostileSession()) as ui:
        await ui.press("enter")  # Open the selected store's details.
        assert is_harmless(ui.screen_text)


@pytest.mark.thorough
async def test_failed_frame_does_not_end_the_console() -> None:
    """`open_failing_app` expects the error, which the app catches and raises again on exit."""

    class FailingSession(FakeSession):
        def view(self) -> View:
            if self.fail_on == "view":
                raise ValueError("the number broke")
            return super().view()

    async with open_failing_app(session := FailingSession()) as ui:
        session.fail_on = "view"
        await ui.show(fakes.build_view())
        assert "the number broke" in ui.notice

        session.fail_on = ""
        await ui.press("ctrl+r")
        assert session.list_calls("revert_all")
