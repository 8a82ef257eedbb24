"""Test that panes fill the screen at any size without overlapping or moving.

From 72x20, all five panes have fixed places. A smaller screen expands only the focused pane (`opened`).
`bars` is the number of rows that status bars take from the panes.
"""

from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from textual.geometry import Region

from console.model.view import ChapterFocus
from console.ui.layout import AppsForm, LayoutInput, Places, arrange_accordion, choose_places
from console.util.structs import replace

from . import fakes
from .driving import open_app

PANE_INDEXES = st.integers(0, 4)
HEADER_AND_FOOTER_ROWS = 2
CAPTION_ROWS = 2


def is_covered_once(places: Places, columns: int, rows: int) -> bool:
    regions = [region for region in places if region.area]
    has_overlap = any(a.overlaps(b) for a, b in combinations(regions, 2))
    return sum(region.area for region in regions) == columns * rows and not has_overlap


@given(columns=st.integers(72, 300), screen_rows=st.integers(20, 120), bars=st.integers(0, 5), opened=PANE_INDEXES)
def test_panes_tile_screen_regardless_of_focus(columns, screen_rows, bars, opened) -> None:
    rows = screen_rows - HEADER_AND_FOOTER_ROWS - bars
    places = choose_places((columns, screen_rows), rows, LayoutInput(open_pane=opened))
    assert is_covered_once(places, columns, rows)
    assert places == choose_places((columns, screen_rows), rows, LayoutInput())
    assert min(places.topology.height, places.throughput.height, places.diagnosis.height) >= 5


@pytest.mark.thorough
@given(
    columns=st.integers(72, 300),
    screen_rows=st.integers(20, 120),
    bars=st.integers(0, 5),
    form=st.sampled_from([AppsForm.LINE, AppsForm.TABLE]),
    has_checklist=st.booleans(),
)
def test_apps_take_no_space_from_the_map_timer_or_diagnosis(columns, screen_rows, bars, form, has_checklist) -> None:
    rows = screen_rows - HEADER_AND_FOOTER_ROWS - bars
    usual = choose_places((columns, screen_rows), rows, LayoutInput(has_checklist=has_checklist))
    places = choose_places((columns, screen_rows), rows, LayoutInput(has_checklist=has_checklist, apps_form=form))
    assert is_covered_once(places, columns, rows)
    assert (places.topology, places.diagnosis, places.timer.size) == (usual.topology, usual.diagnosis, usual.timer.size)
    assert places.apps.width >= 40
    assert places.apps.height == (usual.throughput.height if form is AppsForm.TABLE and not has_checklist else 1)


@given(columns=st.integers(72, 300), screen_rows=st.integers(20, 120), focus=st.sampled_from(ChapterFocus))
def test_a_demo_chapter_never_shrinks_its_pane(columns: int, screen_rows: int, focus: ChapterFocus) -> None:
    rows = screen_rows - HEADER_AND_FOOTER_ROWS - CAPTION_ROWS
    places = choose_places((columns, screen_rows), rows, LayoutInput(focus=focus))
    assert is_covered_once(places, columns, rows)
    if focus is not ChapterFocus.CARD:
        usual = choose_places((columns, screen_rows), rows, LayoutInput())
        assert getattr(places, focus).height >= getattr(usual, focus).height


@pytest.mark.thorough
@pytest.mark.parametrize(("size", "min_rows"), [((80, 24), 8), ((120, 36), 13), ((160, 48), 20)])
async def test_chart_grows_when_its_chapter_begins(size: tuple[int, int], min_rows: int) -> None:
    view = fakes.build_demo()
    async with open_app(size=size, view=view) as ui:
        await ui.show(fakes.change_view(view, chapter=replace(view.chapter, focus=ChapterFocus.THROUGHPUT)))
        assert len(ui.read_text("#throughput").splitlines()) >= min_rows


@given(columns=st.integers(20, 71), rows=st.integers(10, 120), opened=PANE_INDEXES)
def test_a_small_screen_opens_one_pane(columns: int, rows: int, opened: int) -> None:
    places = choose_places((columns, rows + HEADER_AND_FOOTER_ROWS), rows, LayoutInput(open_pane=opened))
    assert is_covered_once(places, columns, rows)
    assert [n for n, region in enumerate(places) if region.height > 1] == [opened]


@given(columns=st.integers(1, 300), rows=st.integers(0, 9), opened=PANE_INDEXES)
def test_tiny_screen_collapses_every_pane_to_one_line(columns: int, rows: int, opened: int) -> None:
    """Expanding a pane takes 10 rows: 5 for the pane, and one each for the other four panes and the timeline."""
    assert list(arrange_accordion(columns, rows, opened)[:5]) == [Region(0, y, columns, 1) for y in range(5)]


@given(columns=st.integers(1, 300), rows=st.integers(1, 120), opened=PANE_INDEXES)
def test_single_pane_fills_the_screen(columns: int, rows: int, opened: int) -> None:
    places = choose_places((columns, rows + HEADER_AND_FOOTER_ROWS), rows, LayoutInput(open_pane=opened, zoomed=True))
    assert places[opened] == Region(0, 0, columns, rows)
    assert is_covered_once(places, columns, rows)


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(80, 24), (120, 40)])
async def test_map_chart_and_diagnosis_stay_visible_with_any_focus(size) -> None:
    view = fakes.build_explained()  # tikv1 was killed shortly before 05:00.
    async with open_app(size=size, view=view) as ui:
        for pane in "12345":
            await ui.press(pane)
            assert "down" in ui.read_text("#topology")
            assert "┴05:00" in ui.read_text("#throughput")
            assert "tikv1 was killed" in ui.read_text("#diagnosis")


@pytest.mark.thorough
async def test_enter_expands_collapsed_pane_and_escape_closes_it() -> None:
    async with open_app(size=(80, 24), view=fakes.build_explained()) as ui:
        await ui.press("4", "enter")  # At 80x24, the detection pane is collapsed.
        assert "to detect" in ui.screen_text
        await ui.press("escape")
        assert "Topology" in ui.screen_text
